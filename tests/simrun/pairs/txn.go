package pairs

import (
	"maps"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// txn is one attempt of a caller's transaction, with its model.
type txn struct {
	*app.Txn
	undoable
	caller                 *caller
	start                  ports.Timestamp
	pessimistic, pipelined bool
	// options holds the options of the client and of the transaction. late lists those that Configure has added.
	options set
	late    []string
	// seen maps a key to the value that a call has last returned for it, as long as the manual protects that read from
	// lost updates.
	seen map[string]value
	// stored lists the results that calls have returned from the stores, except in the discarded runs of statements.
	stored []read
	// readKeys lists the keys of all reads, including those in discarded runs of statements.
	readKeys []string
	// view holds the reads without a lock since the read timestamp last moved, or is nil. floor is a lower bound of the
	// read timestamp.
	view  *view
	floor ports.Timestamp
	// touched holds the keys that calls have written, locked or asserted, or have tried to. inserts holds the keys of all
	// inserts, and claimed all assertions. maybeLocked holds the keys that a call may have locked without reporting it.
	// shared is true for the keys with a shared lock. marked holds the keys for which [caller.keepEntry] has buffered an
	// entry that the commit omits.
	touched, inserts, maybeLocked, shared, marked map[string]bool
	claimed                                       map[claim]bool
	savepoints                                    []savepoint
	// awaited holds the keys that a retry may lock first, and is true for those that it must. awaitedShared lists the
	// keys of calls with Shared, which it must lock if it locks a later key. prefixMayEnd is set after a lock call at
	// which it may stop.
	awaited       map[string]bool
	awaitedShared []string
	prefixMayEnd  bool
	// serial counts the writes.
	serial int
	// lockAt is the argument of LockAt. The callbacks of CheckCommitTS, ValidUntil, AlsoValidUntil and OnMemory set
	// approved, bound, addedBound and memory, respectively.
	lockAt, approved, bound, addedBound ports.Timestamp
	memory                              int
	// id is the result of ID, if the call has succeeded. checked is the last error that was checked.
	id      *app.TxnID
	checked *app.Error
	// outcome and commit are the results that the caller has received. ended is set after a commit or a rollback. aborted
	// is set if the caller has called AbortTxn before the transaction ended. queried is set once the caller has called
	// AbortTxn or ResolveOutcome.
	outcome                 app.Outcome
	commit                  app.Commit
	ended, aborted, queried bool
}

// undoable is the state that a failed statement restores.
type undoable struct {
	writes map[string]write
	// locked maps each locked key to the timestamp after which no other transaction may write it.
	locked map[string]ports.Timestamp
	// asserted maps a key to whether it must exist.
	asserted map[string]bool
}

func (u undoable) clone() undoable {
	return undoable{maps.Clone(u.writes), maps.Clone(u.locked), maps.Clone(u.asserted)}
}

// write is an entry of the write buffer.
type write struct {
	value
	inserted bool
	marks    app.Marks
	serial   int
	// basis is the value that the write must replace, or nil if the caller has not seen one.
	basis *value
	// entry is the stored value that the caller had read when [caller.keepEntry] marked the key as Unchanged or Fresh, or
	// nil. It stays the basis of later writes, even if the read timestamp moves.
	entry *value
}

// omitted reports whether the commit leaves the entry out.
func (w *write) omitted() bool {
	return w.marks&app.Unchanged != 0 || w.marks&app.Fresh != 0 && !w.found
}

// claim is an assertion that a key exists, or that it is absent.
type claim struct {
	key    string
	exists bool
}

func newTxn(c *caller, tx *app.Txn) *txn {
	return &txn{
		Txn: tx, caller: c, start: tx.StartTS(), floor: tx.StartTS(), outcome: app.Aborted,
		options: c.scopes.txn, pessimistic: c.scopes.txn.has("Pessimistic"),
		pipelined: c.scopes.txn.has("Pipelined"),
		undoable:  undoable{map[string]write{}, map[string]ports.Timestamp{}, map[string]bool{}},
		seen:      map[string]value{}, touched: map[string]bool{}, inserts: map[string]bool{},
		maybeLocked: map[string]bool{}, shared: map[string]bool{}, marked: map[string]bool{}, claimed: map[claim]bool{},
		awaited: map[string]bool{},
	}
}

// unprotect exempts the given keys from the check for lost updates, by forgetting the values that the caller has read.
// It skips locked keys.
func (t *txn) unprotect(keys ...string) {
	for _, k := range keys {
		if _, locked := t.locked[k]; locked {
			continue
		}
		delete(t.seen, k)
		forget := func(writes map[string]write) {
			if w, written := writes[k]; written {
				w.basis = w.entry
				writes[k] = w
			}
		}
		forget(t.writes)
		for _, s := range t.savepoints {
			forget(s.writes)
		}
	}
}

// hasWrites reports whether the commit writes a version. It writes none for a key that was inserted and then deleted:
// it only checks that such a key is absent.
func (t *txn) hasWrites() bool {
	for _, w := range t.writes {
		if (w.found || !w.inserted) && !w.omitted() {
			return true
		}
	}
	return false
}
