// Package audit checks the records of a cluster's clients for violations of snapshot isolation. It orders events by PD
// timestamps, so the clients' clocks do not matter. It reports
//
//   - reads that do not return the value of the last commit at or before their timestamp: lost commits, old versions,
//     later versions, and values of aborted transactions;
//   - lost updates: a transaction changed a key that had changed since the transaction began, or since it locked the
//     key;
//   - transactions with an unknown outcome that some reads show and later ones do not;
//   - transactions that are reported with two outcomes.
//
// The audit assumes that every writing client is recorded. If a read returns a value that is in no record, an
// unrecorded client wrote the key, and the key is skipped. If a record ends early, a read is checked only if the
// missing part cannot explain it. An audit therefore reports no anomaly just because a client's record is truncated, or
// because an unrecorded client has written a new value. An unrecorded client's deletion is reported, because it looks
// like a lost commit.
//
// A key that is missing from a scan is detected only if the scanning client has used that key recently.
//
// Records are read in UTF-8 and UTF-16, with LF or CRLF, and with any white space between words. A line that cannot be
// read is counted and named in the [Report], which is then not OK. The last line of a record may be cut off, or
// end in zero bytes.
//
// Memory use grows with the number of sampled keys and their writes, not with the number of reads.
//
// # Reads that are not checked
//
// The record of a crashed or running process may lack its last writes, so the audit skips the reads that might have
// seen them. Once a restarted process appends to that record, each key is checked again from its next write.
//
// When an Admin deletes, destroys or flashes back a range, the record does not say which range. The audit therefore
// skips the later reads of every key, until that key is written again. It also skips earlier reads, unless they are in
// the same file as the first such call, and precede that call.
package audit
