// Package record has the records that clients write of their calls, for audits: the lines, and the [Log] that writes
// them without holding a call up. Package audit reads them.
//
// A record is text. Each line has a letter for its kind, and numbers of 16 hexadecimal digits:
//
//	o VERSION CLUSTER SHARE TS     a client has begun; the oracle has given TS, and keys below SHARE are recorded
//	r TS KEY VALUE …               a read at TS has returned; a scan also lists known keys that it did not find
//	g START TS KEY VALUE …         a transaction has locked keys at TS, and read them
//	w START KEY VALUE …            a transaction is about to commit what it has written, and the locks that it still has
//	c START TS                     it is committed at TS
//	a START                        it is aborted
//	u START TS                     its outcome is unknown, after the oracle has given TS
//	x TS                           until TS a range was deleted or flashed back without a transaction
//	l TS                           what follows is missing, all of it later than TS
//	e CALLS                        the client was closed; so many calls were left out, since no rule covers them
//
// START is the start timestamp of a transaction, and names it. KEY is [Hash] of a key, in a keyspace behind its prefix,
// VALUE a [Value]. A record is always the beginning of what its client did. Empty lines mean nothing: one precedes each
// record, so that it can follow another in the same file which ends within a line.
package record
