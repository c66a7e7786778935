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
// missing part cannot explain it.
//
// Records are read in UTF-8 and UTF-16, with LF or CRLF, and with any white space between words. A line that cannot be
// read is counted and named in the [Report], which is then not OK. The last line of a record may be cut off, or
// end in zero bytes.
//
// Memory use grows with the number of sampled keys and their writes, not with the number of reads.
package audit
