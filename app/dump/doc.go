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
// without it. docs/internals/formats.md specifies the format.
//
// Memory use depends on the options and on the size of the largest pair, not on the number of pairs.
//
// # Speed of a raw dump
//
// TiKV's scans do not return TTLs, so a dump of raw keys asks for each key's TTL. It keeps up to 128 of these requests
// in flight for each region that it is reading. At a simulated round trip of 30 ms, it reads 3,700 keys a second from
// one region, and 58,000 without TTLs:
//
//	go test ./app/dump -v -run TTLsAreNotBound
//
// Stores count TTLs in whole seconds. To copy expiry times exactly, Write and Load pause for about 120 ms at the turn
// of each second while they copy keys that expire. This relies on the stores' clocks being within 20 ms of PD's. A slow
// request can still make a key expire later.
//
// # Speed of a load
//
// In this measurement, each simulated store writes 16 MB a second, and another client commits single keys during the
// load:
//
//	TIKVX_FULL_SIZE=1 go test ./app/dump -v -run LargeLoad
//
//	stores  round trip  regions  Parallel  MB/s  share of the capacity  other client's median commit
//	 3       1 ms        4 MiB    32        45   92%                    16 ms
//	 3       1 ms        4 MiB   256        48   97%                    80 ms
//	30       1 ms       64 MiB    32        51   10%                     7 ms
//	30       1 ms       64 MiB   256       382   78%                     8 ms
//	30      20 ms        4 MiB   256        64   13%                    64 ms
//
// With 20 ms round trips, rerunning a 100 MB load that stopped at 90% takes 24% of a whole load's time. The rerun takes
// longer with Replace or Atomic, which read the existing keys twice.
//
// On an AMD EPYC, encrypting and decrypting temporary files take 0.04 s of CPU time for 100 MB:
//
//	go test ./internal/tempfile -run - -bench .
package dump
