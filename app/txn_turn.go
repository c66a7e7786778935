package app

import (
	"bytes"
	"slices"
	"sync"
)

// turn is one run of a loop's body, for a pair that a reader from [Access.FreezeWrites] has returned.
type turn struct {
	loop *frozenReader
	pair KV
	// isStale is set if an earlier turn has changed the pair. The turn's first call of [Access.IsStale] for the pair's key
	// compares the values, and sets isCompared, because the turn's own writes follow that call.
	isCompared, isStale bool
}

// runningTurns has the current turn of each loop over a transaction. A loop may run outside the transaction's guard.
type runningTurns struct {
	mu   sync.Mutex
	list []turn
}

// RunTurn calls the body of a loop for a pair that a reader from [Access.FreezeWrites] has returned, and returns its
// result. Meanwhile [Access.IsStale] knows the pair.
func (Access) RunTurn(frozen Reader, pair KV, body func() bool) bool {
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

// IsStale reports whether a loop's body is running for the key, with a value that the transaction had overwritten or
// deleted before that turn. Call it before each write of the key.
func (Access) IsStale(t *Txn, key []byte) (isStale bool) {
	t.turns.mu.Lock()
	defer t.turns.mu.Unlock()
	for i := range t.turns.list {
		turn := &t.turns.list[i]
		if !bytes.Equal(turn.pair.Key, key) {
			continue
		}
		if !turn.isCompared {
			own, err := t.Written(key)
			turn.isCompared = true
			turn.isStale = err == nil && (own.Deleted || !bytes.Equal(own.Value, turn.pair.Value))
		}
		isStale = isStale || turn.isStale
	}
	return isStale
}
