package proptest

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/ports"
)

// txnModel models the writes and locks of an open transaction.
type txnModel struct {
	number     int
	start      ports.Timestamp
	writes     map[string]write
	savepoints []savepointModel
	locks      map[string]lockedVersion
	// assertions maps each asserted key to whether it must exist.
	assertions map[string]bool
	// commitAfter is the timestamp that commit_ts must exceed.
	commitAfter ports.Timestamp
	// begin is the call that began the transaction.
	begin *step
	// readTS is the read timestamp. hasRead is set once the transaction has read from its snapshot.
	readTS  ports.Timestamp
	hasRead bool
	// serial is the number of the last write.
	serial int
	// hasMarks is set once an entry has been marked as unchanged or fresh.
	hasMarks bool
}

func newTxnModel(r *result) *txnModel {
	return &txnModel{
		number: r.txn, start: r.ts, readTS: r.ts, writes: map[string]write{}, locks: map[string]lockedVersion{},
		assertions: map[string]bool{}, commitAfter: r.commitAfter, begin: &r.step,
	}
}

// data returns the data visible to the transaction.
func (tx *txnModel) data(h history) map[string]string {
	data := h.at(tx.readTS)
	for k, v := range tx.locks {
		delete(data, k)
		if v.found {
			data[k] = v.value
		}
	}
	apply(data, tx.writes)
	return data
}

// savepointModel is a savepoint. gone is set after a rollback to an older savepoint, or a release. serial is the number
// of the last write before it.
type savepointModel struct {
	writes map[string]write
	gone   bool
	serial int
}

// put buffers a write. A key that was inserted earlier keeps the requirement that it was absent.
func (tx *txnModel) put(k string, w write) {
	w.inserted = w.inserted || tx.writes[k].inserted
	tx.serial++
	w.marks, w.serial = tx.writes[k].marks&^app.Unchanged, tx.serial
	tx.writes[k] = w
}

// checkTxnCall checks a call of a transaction, and applies it to the model.
func (ck *checker) checkTxnCall(r *result, tx *txnModel) string {
	data := tx.data(ck.history)
	switch s := &r.step; s.verb {
	case "begin":
	case "rollback":
		ck.attempts = append(ck.attempts, tx.attempt(r))
	case "put":
		tx.put(s.args[0], write{value: s.args[1]})
	case "delete":
		tx.put(s.args[0], write{deleted: true})
	case "insert":
		return tx.insert(r)
	case "assert-exists", "assert-absent":
		return tx.checkAssert(r)
	case "delete-range":
		return tx.deleteRange(r, data)
	case "savepoint":
		tx.savepoints = append(tx.savepoints, savepointModel{writes: maps.Clone(tx.writes), serial: tx.serial})
	case "undo":
		return tx.undo(r)
	case "lock", "get-for-update", "batch-get-for-update":
		return ck.checkLock(r, tx)
	case "mark", "release", "writes", "writes-since", "writes-before", "exists", "advance":
		return tx.checkEngineCall(r, data)
	case "commit":
		return ck.checkCommit(r, tx.committing())
	default:
		wrong := ck.checkRead(r, data)
		tx.hasRead = tx.hasRead || tx.readsSnapshot(r)
		tx.applyScanLoop(r)
		return wrong
	}
	if r.err != nil {
		return r.err.Error()
	}
	return ""
}

// checkSize compares the transaction's Len and Size with the model's writes.
func (tx *txnModel) checkSize(r *result) string {
	bytes := 0
	for k, w := range tx.writes {
		bytes += len(k) + len(w.value)
	}
	if r.keys != len(tx.writes) || r.bytes != bytes {
		return fmt.Sprintf("%d keys of %d bytes were written, not %d of %d", len(tx.writes), bytes, r.keys, r.bytes)
	}
	return ""
}

func (tx *txnModel) insert(r *result) string {
	w, written := tx.writes[r.step.args[0]]
	if !written && tx.assertions[r.step.args[0]] {
		if errors.Is(r.err, app.ErrMisuse) {
			return ""
		}
		return fmt.Sprintf("%v; the key was asserted to exist", r.err)
	}
	if v, held := tx.locks[r.step.args[0]]; !written && held && v.found && errors.Is(r.err, app.ErrKeyExists) {
		return "" // the client may have received the value when it locked the key
	} else if r.step.pessimistic() && !written && held && v.found && v.known && r.err == nil {
		return "the transaction knows that the key exists"
	}
	exists := written && !w.deleted
	if exists != errors.Is(r.err, app.ErrKeyExists) || !exists && r.err != nil {
		return fmt.Sprintf("%v; the transaction has put the key: %v", r.err, exists)
	}
	if !exists {
		tx.put(r.step.args[0], write{value: r.step.args[1], inserted: !written})
	}
	return ""
}

func (tx *txnModel) undo(r *result) string {
	if len(tx.savepoints) == 0 {
		return ""
	}
	n := r.step.at % len(tx.savepoints)
	if tx.savepoints[n].gone != errors.Is(r.err, app.ErrMisuse) || !tx.savepoints[n].gone && r.err != nil {
		return fmt.Sprintf("%v; the savepoint is gone: %v", r.err, tx.savepoints[n].gone)
	}
	if r.err == nil {
		tx.writes = maps.Clone(tx.savepoints[n].writes)
		for i := n + 1; i < len(tx.savepoints); i++ {
			tx.savepoints[i].gone = true
		}
	}
	return ""
}

func (tx *txnModel) deleteRange(r *result, data map[string]string) string {
	tx.hasRead = tx.hasRead || tx.readsSnapshot(r)
	switch {
	case r.err != nil && r.step.invalidRange() && errors.Is(r.err, app.ErrMisuse):
		return ""
	case r.err != nil:
		return r.checkError()
	}
	for k := range data {
		if r.step.covers(k) {
			tx.put(k, write{deleted: true})
		}
	}
	return ""
}

// readsSnapshot reports whether a read went beyond the keys that the transaction has written or locked.
func (tx *txnModel) readsSnapshot(r *result) bool {
	if r.err != nil && !errors.Is(r.err, app.ErrNotFound) && len(r.pairs) == 0 {
		return false
	}
	if r.step.verb == "get" || r.step.verb == "batch-get" {
		return slices.ContainsFunc(r.step.args, func(k string) bool { return !slices.Contains(tx.keys(), k) })
	}
	start, end := r.step.narrowed()
	return end == "" || start < end
}

// applyScanLoop applies the writes of a scan loop to the model.
func (tx *txnModel) applyScanLoop(r *result) {
	for _, kv := range r.pairs {
		switch {
		case r.step.has("delete-each"):
			tx.put(string(kv.Key), write{deleted: true})
		case r.step.has("copy-each"):
			tx.put(string(key.Next(kv.Key)), write{value: copied})
		}
	}
}
