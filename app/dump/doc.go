// Package dump copies keys between a cluster and a file. [Write] dumps a key range, and [Load] writes the pairs of a
// dump, of JSON Lines, or of a CSV or TSV file into a cluster. The commands "tikvx dump" and "tikvx load" call these
// two functions.
//
//	report, err := dump.Write(ctx, source, file, dump.WriteOptions{Range: tikvx.PrefixRange([]byte("user/"))})
//	…
//	loaded, err := dump.Load(ctx, target, file, dump.LoadOptions{})
//
// A dump is JSON Lines: a first line with a [Header], one line for each pair in key order, and a last line with the
// number of pairs and their checksum. The last line is written only if the dump succeeded, and Load rejects a dump
// without it. docs/dump-format.md specifies the format.
//
// Memory use depends on the options and on the size of the largest pair, not on the number of pairs.
package dump
