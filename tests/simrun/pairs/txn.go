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
	// options has the options of the client and of the transaction. late lists those that Configure has added.
	options set
	late    []string
	// seen has the value that a call has last returned for each key, while the manual protects it from lost updates.
	seen map[string]value
	// stored has the results that calls have returned from the stores, apart from the discarded runs of statements.
	stored []read
	// readKeys has the keys of all reads, also of those discarded runs.
	readKeys []string
	// view has the reads without a lock since the read timestamp last moved, or is nil. floor is the least possible read
	// timestamp.
	view  *view
	floor ports.Timestamp
	// touched has the keys that calls have written, locked or asserted, or have tried to. inserts and claimed have those
	// of all inserts and assertions. maybeLocked has the keys that a call may have locked without saying so.
	// marked has those that have had an omitted entry.
	touched, inserts, maybeLocked, shared, marked map[string]bool
	claimed                                       map[claim]bool
	savepoints                                    []savepoint
	// serial counts the writes.
	serial int
	// lockAt is the argument of LockAt. approved, the bounds and memory are set by the callbacks of options.
	lockAt, approved, bound, addedBound ports.Timestamp
	memory                              int
	// id is the result of ID, if the call has succeeded. checked is the last error that was checked.
	id      *app.TxnID
	checked *app.Error
	// outcome and commit are what the caller has been told. ended is set after a commit or a rollback, aborted if
	// AbortTxn has come before that, and queried once the caller asks for the outcome.
	outcome                 app.Outcome
	commit                  app.Commit
	ended, aborted, queried bool
}

// undoable is the state that a failed statement restores.
type undoable struct {
	writes map[string]write
	// locked has, for each locked key, the timestamp after which no other transaction may write it.
	locked map[string]ports.Timestamp
	// asserted has whether each asserted key must exist.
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
	// entry is the stored version for which an omitted entry of the key has stood, or nil. It stays the basis of later
	// writes, whatever the read timestamp does.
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
	}
}

// unprotect forgets what the caller has seen of those keys that are not locked.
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

// hasWrites reports whether the commit writes a version. A key that was inserted and deleted is only checked.
func (t *txn) hasWrites() bool {
	for _, w := range t.writes {
		if (w.found || !w.inserted) && !w.omitted() {
			return true
		}
	}
	return false
}
