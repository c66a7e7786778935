package app

import (
	"bytes"
	"slices"
	"sync"
	"sync/atomic"
)

// turn is one run of a loop's body, for a pair that a reader from [access.FreezeWrites] has returned.
type turn struct {
	loop *frozenReader
	pair KV
	// isStale is set if an earlier turn has changed the pair. The turn's first call of [access.IsStale] for the pair's key
	// compares the values, because the turn's own writes follow that call.
	isStale bool
	// comparison is the number of that comparison within the transaction, or 0 before it.
	comparison uint64
}

// runningTurns has the current turn of each loop over a transaction. A loop may run outside the transaction's guard.
type runningTurns struct {
	mu   sync.Mutex
	list []turn
	// comparisons counts the comparisons of all turns so far.
	comparisons atomic.Uint64
}

// rollbackTo forgets all comparisons but the first n. A rollback to a savepoint has undone the writes that followed
// them, and perhaps the earlier turns' writes that they saw.
func (r *runningTurns) rollbackTo(n uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i := range r.list {
		if r.list[i].comparison > n {
			r.list[i].comparison = 0
		}
	}
}

// RunTurn calls the body of a loop for a pair that a reader from [access.FreezeWrites] has returned, and returns its
// result. Meanwhile [access.IsStale] knows the pair.
func (access) RunTurn(frozen Reader, pair KV, body func() bool) bool {
	f, ok := frozen.(*frozenReader)
	if !ok || f.txn == nil {
		return body()
	}
	turns := &f.txn.turns
	turns.mu.Lock()
	turns.list = append(turns.list, turn{loop: f, pair: pair})
	turns.mu.Unlock()
	defer func() {
		turns.mu.Lock()
		defer turns.mu.Unlock()
		turns.list = slices.DeleteFunc(turns.list, func(t turn) bool { return t.loop == f })
	}()
	return body()
}

// IsStale reports whether a loop's body is running for the key, with a value that the transaction had overwritten,
// deleted or rolled back before that turn. Call it before each write of the key, with the key's latest value, which is
// nil if the key does not exist.
func (access) IsStale(t *Txn, key, latest []byte) (isStale bool) {
	t.turns.mu.Lock()
	defer t.turns.mu.Unlock()
	for i := range t.turns.list {
		turn := &t.turns.list[i]
		if !bytes.Equal(turn.pair.Key, key) {
			continue
		}
		if turn.comparison == 0 {
			_, err := t.Written(key)
			wasWritten := err == nil || turn.loop.writes.Has(key)
			turn.comparison = t.turns.comparisons.Add(1)
			turn.isStale = wasWritten && (latest == nil || !bytes.Equal(latest, turn.pair.Value))
		}
		isStale = isStale || turn.isStale
	}
	return isStale
}
