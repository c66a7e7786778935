// Package audit holds the records of the clients of a cluster against snapshot isolation. Timestamps of PD order
// everything, so that clocks do not matter. It reports
//
//   - reads that do not return the value of the last commit at or before their timestamp: lost commits, old versions,
//     later versions, and values of aborted transactions;
//   - lost updates: a transaction changed a key that had changed since the transaction began, or since it locked the
//     key;
//   - transactions with an unknown outcome that some reads show and later ones do not;
//   - transactions that are reported with two outcomes.
//
// It takes for granted that every client which writes is recorded. If a read returns a value that no record has, a
// client without a record wrote the key, and the key is left out. Where a record ends early, a read is only judged if
// the missing part cannot explain it.
//
// Records are read in UTF-8 and UTF-16, with LF or CRLF, and with any white space between words. A line that cannot be
// read is counted and named in the [Report], which is then not OK. The last line of a record may be cut off, or
// end in zero bytes.
//
// Memory grows with the sampled keys and what was written there, not with the reads.
package audit
