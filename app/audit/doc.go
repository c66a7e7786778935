// Package audit checks the records of a cluster's clients for violations of snapshot isolation. It orders events by PD
// timestamps, so the clients' clocks do not matter. It reports
//
//   - reads that do not return the value of the last commit at or before their timestamp: lost commits, old versions,
//     later versions, and values of aborted transactions ("aborted data");
//   - lost updates: a transaction changed a key that had changed since the transaction began, or since it locked the
//     key;
//   - transactions with an unknown outcome that some reads show and later ones do not ("commit undone");
//   - transactions that are reported as both committed and aborted ("two outcomes").
//
// The audit shows a key as the first 16 hexadecimal digits of its SHA-256. In a keyspace, prepend x and the 3-byte
// keyspace ID before hashing. These commands hash a key without a keyspace, and in the keyspace with ID 7:
//
//	printf %s KEY | sha256sum
//	printf 'x\0\0\7%s' KEY | sha256sum
//
// The audit assumes that every writing client is recorded. If a read returns a value that is in no record, an
// unrecorded client wrote the key, and the key is skipped. If a record ends early, a read is checked only if the
// missing part cannot explain it. An audit therefore reports no anomaly just because a client's record is truncated, or
// because an unrecorded client has written a new value. An unrecorded client's deletion is reported, because it looks
// like a lost commit.
//
// # Reading records
//
// Records are read in UTF-8 and UTF-16, with LF or CRLF, and with any white space between words. A line that cannot be
// read is counted and named in the [Report], which is then not OK. The last line of a record may be cut off, or
// end in zero bytes.
//
// Records have no checksum. Deleted lines and changed digits go unnoticed, and can hide anomalies or cause false ones.
//
// The audit reads its input twice, so the command "tikvx audit" copies piped input to a temporary file. Piped lines can
// have up to 16 MiB. If records are mixed into a log, pass --log to skip line prefixes and unrelated lines. The log
// must be plain text, and must not interleave several clients' records.
//
// Memory use grows with the number of sampled keys and their writes, not with the number of reads. To save memory,
// check only a share of the keys, as with --share 0.001. If that share contains no key, the command's exit status is 2.
//
// # Reads that are not checked
//
// Raw keys, reads with ReadCommitted and reads at MaxTimestamp are not checked. The audit notices that a scan has
// missed a key only if the scanning client had used that key recently, among its last 7,000 or so keys. Scans with
// Sample get no such check.
//
// The record of a crashed or running process may lack its last writes, so the audit skips the reads that might have
// seen them. Once a restarted process appends to that record, each key is checked again from its next write.
//
// When an Admin deletes, destroys or flashes back a range, the record does not say which range. The audit therefore
// skips the later reads of every key, until that key is written again. It also skips earlier reads, unless they are in
// the same file as the first such call, and precede that call.
package audit
