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

// txnModel is what an open transaction has written and locked.
type txnModel struct {
	number int
	start  ports.Timestamp
	writes map[string]write
	saves  []saved
	locks  map[string]version
	// claims are the keys that were asserted to exist, or to be absent.
	claims map[string]bool
	// later is what the commit timestamp has to exceed.
	later ports.Timestamp
	// begin is the call that has begun the transaction.
	begin *step
	// reads is the timestamp at which the transaction reads; read: it has.
	reads ports.Timestamp
	read  bool
}

func newTxnModel(r *result) *txnModel {
	return &txnModel{
		number: r.txn, start: r.ts, reads: r.ts, writes: map[string]write{}, locks: map[string]version{},
		claims: map[string]bool{}, later: r.later, begin: &r.step,
	}
}

// data returns what the transaction sees.
func (tx *txnModel) data(h history) map[string]string {
	data := h.at(tx.reads)
	for k, v := range tx.locks {
		delete(data, k)
		if v.found {
			data[k] = v.value
		}
	}
	apply(data, tx.writes)
	return data
}

// saved is a savepoint; it is gone after a rollback to an older one.
type saved struct {
	writes map[string]write
	gone   bool
}

// put writes a key. One that was inserted must still have been absent before the transaction.
func (tx *txnModel) put(k string, w write) {
	w.inserted = w.inserted || tx.writes[k].inserted
	tx.writes[k] = w
}

// inTxn judges a call of a transaction, and applies it to the model.
func (j *judge) inTxn(r *result, tx *txnModel) string {
	data := tx.data(j.history)
	switch s := &r.step; s.verb {
	case "begin":
	case "rollback":
		j.attempts = append(j.attempts, tx.attempt(r))
	case "put":
		tx.put(s.args[0], write{value: s.args[1]})
	case "delete":
		tx.put(s.args[0], write{deleted: true})
	case "insert":
		return tx.insert(r)
	case "assert-exists", "assert-absent":
		return tx.assert(r)
	case "delete-range":
		return tx.deleteRange(r, data)
	case "savepoint":
		tx.saves = append(tx.saves, saved{writes: maps.Clone(tx.writes)})
	case "undo":
		return tx.undo(r)
	case "lock", "get-for-update", "batch-get-for-update":
		return j.locked(r, tx)
	case "commit":
		return j.decided(r, tx)
	default:
		wrong := j.read(r, data)
		tx.read = tx.read || tx.asks(r)
		tx.loop(r)
		return wrong
	}
	if r.err != nil {
		return r.err.Error()
	}
	return ""
}

// measured compares what the transaction says that it has written with what it has.
func (tx *txnModel) measured(r *result) string {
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
	if !written && tx.claims[r.step.args[0]] {
		if errors.Is(r.err, app.ErrMisuse) {
			return ""
		}
		return fmt.Sprintf("%v; the key was asserted to exist", r.err)
	}
	if v, held := tx.locks[r.step.args[0]]; !written && held && v.found && errors.Is(r.err, app.ErrKeyExists) {
		return "" // the transaction may have learned the value that it has locked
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
	if len(tx.saves) == 0 {
		return ""
	}
	n := r.step.at % len(tx.saves)
	if tx.saves[n].gone != errors.Is(r.err, app.ErrMisuse) || !tx.saves[n].gone && r.err != nil {
		return fmt.Sprintf("%v; the savepoint is gone: %v", r.err, tx.saves[n].gone)
	}
	if r.err == nil {
		tx.writes = maps.Clone(tx.saves[n].writes)
		for i := n + 1; i < len(tx.saves); i++ {
			tx.saves[i].gone = true
		}
	}
	return ""
}

func (tx *txnModel) deleteRange(r *result, data map[string]string) string {
	tx.read = tx.read || tx.asks(r)
	switch {
	case r.err != nil && r.step.misused() && errors.Is(r.err, app.ErrMisuse):
		return ""
	case r.err != nil:
		return r.failed()
	}
	for k := range data {
		if r.step.covers(k) {
			tx.put(k, write{deleted: true})
		}
	}
	return ""
}

// asks reports whether a read has returned more than what the transaction has written and locked.
func (tx *txnModel) asks(r *result) bool {
	if r.err != nil && !errors.Is(r.err, app.ErrNotFound) && len(r.pairs) == 0 {
		return false
	}
	if r.step.verb == "get" || r.step.verb == "batch-get" {
		return slices.ContainsFunc(r.step.args, func(k string) bool { return !slices.Contains(tx.keys(), k) })
	}
	start, end := r.step.narrowed()
	return end == "" || start < end
}

// loop applies what the loop over a scan has written.
func (tx *txnModel) loop(r *result) {
	for _, kv := range r.pairs {
		switch {
		case r.step.has("delete-each"):
			tx.put(string(kv.Key), write{deleted: true})
		case r.step.has("copy-each"):
			tx.put(string(key.Next(kv.Key)), write{value: copied})
		}
	}
}
