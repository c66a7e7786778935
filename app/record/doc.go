// Package record defines the records that clients write of their calls: the line format, and the [Log] that writes
// lines without blocking a call. Package audit checks the records.
//
// A record is text. Each line has a letter for its kind, followed by numbers of 16 hexadecimal digits:
//
//	o VERSION CLUSTER SHARE TS     a client started; TS is its newest timestamp, and hashes below SHARE are sampled
//	r TS KEY VALUE …               a read at TS has returned; a scan also lists known keys that it did not find
//	g START TS KEY VALUE …         a transaction has locked keys at TS, and read them
//	w START KEY VALUE …            a transaction is about to commit these writes, and the locks that it still holds
//	c START TS                     it is committed at TS
//	a START                        it is aborted
//	u START TS                     its outcome is unknown; TS is the client's newest timestamp
//	x TS                           until TS a range was deleted or flashed back without a transaction
//	l TS                           the rest of the record is lost; all lost lines are later than TS
//	e CALLS                        the client was closed; CALLS calls were omitted because the audit cannot check them
//
// START is a transaction's start_ts, which identifies it. KEY is the [Hash] of a key, including its keyspace prefix.
// VALUE is a [Value]. A record always covers a prefix of its client's history, without holes. Empty lines are ignored.
// Each record starts with an empty line, so that the record can be appended to a file that ends in a truncated line.
package record
