package txn

import (
	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// writes holds a transaction's mutations. They never change once collected, so machines and their clones share them.
// Keys and values are borrowed from the write buffer.
type writes struct {
	// mutations are in key order; keys[i] is the key of mutations[i].
	mutations []ports.Mutation `fp:"shared"`
	keys      [][]byte         `fp:"shared"`
	// actions has the prewrite's pessimistic action for each mutation. It is nil in an optimistic transaction.
	actions []ports.PessimisticAction `fp:"shared"`
	// expectedTS has, by index, the for_update_ts that a key's lock must have, or 0 for any. It may be shorter than keys.
	expectedTS []ports.Timestamp `fp:"shared"`
	// hasAssertions is set if a mutation has an assertion. assertionMayFail is set if the locked version of such a key is
	// not known to satisfy it.
	hasAssertions, assertionMayFail bool
	// hasSharedLocks is set if a key has a shared lock, and primaryLocked if the primary has a pessimistic lock.
	// assertedKeys are the keys of the application's assertions.
	hasSharedLocks, primaryLocked bool
	assertedKeys                  [][]byte `fp:"shared"`
	// locked are the keys that the prewrite locks: all but the CheckNotExists keys.
	locked [][]byte `fp:"shared"`
	// primary is the primary's index in keys, and primaryInLocked its index in locked.
	primary, primaryInLocked int
	// size is the total size of keys and values in bytes.
	size int
}

// collectWrites turns a view of the write buffer into mutations (kvrpcpb.Op).
func collectWrites(v *buffer.View, l *Locks) writes {
	if len(l.Keys)+l.Claims.Len() > 0 || l.pessimistic() && v.Len() > 0 {
		return collectLockedWrites(v, l)
	}
	n := v.Len()
	if n == 0 {
		return writes{}
	}
	w := writes{primary: -1, size: v.Size()}
	w.mutations, w.keys = allocMutations(n)
	checks := 0
	for c := v.Ascend(ports.KeyRange{}); c.Valid(); c.Next() {
		m := ports.Mutation{Kind: mutationKind(&c), Key: c.Key(), Value: c.Value()}
		switch {
		case m.Kind == ports.KindCheckNotExists:
			checks++
		case w.primary < 0:
			w.primary = len(w.keys)
		}
		w.mutations = append(w.mutations, m)
		w.keys = append(w.keys, m.Key)
	}
	// A prewrite needs a primary. If no key is locked, the first CheckNotExists key serves.
	w.primary = max(w.primary, 0)
	w.locked = w.keys
	if checks > 0 {
		w.locked = make([][]byte, 0, n-checks)
		for i := range w.mutations {
			if w.mutations[i].Kind != ports.KindCheckNotExists {
				w.locked = append(w.locked, w.keys[i])
			}
		}
	}
	return w
}

// allocMutations returns empty slices for n mutations and their keys. For a small transaction they share one
// allocation.
func allocMutations(n int) ([]ports.Mutation, [][]byte) {
	const few = 2
	if n > few {
		return make([]ports.Mutation, 0, n), make([][]byte, 0, n)
	}
	both := new(struct {
		mutations [few]ports.Mutation
		keys      [few][]byte
	})
	return both.mutations[:0:n], both.keys[:0:n]
}

// mutationKind returns the kind of mutation for a buffer entry. A key that the transaction inserted and then deleted is
// not written, but the prewrite must still check that it does not exist.
func mutationKind(c *buffer.Cursor) ports.LockKind {
	switch deleted, inserted := c.Deleted(), c.Inserted(); {
	case deleted && inserted:
		return ports.KindCheckNotExists
	case deleted:
		return ports.KindDelete
	case inserted:
		return ports.KindInsert
	}
	return ports.KindPut
}

func (w *writes) fingerprint(h *sm.Hash) {
	hashMutations(h, w.mutations)
	h.Keys(w.keys)
	h.Keys(w.locked)
	h.Int(w.primary)
	h.Int(w.primaryInLocked)
	h.Int(len(w.actions))
	for _, a := range w.actions {
		h.Uint(uint64(a))
	}
	hashTimestamps(h, w.expectedTS)
	h.Bool(w.hasAssertions)
	h.Bool(w.assertionMayFail)
	h.Bool(w.hasSharedLocks)
	h.Bool(w.primaryLocked)
	h.Keys(w.assertedKeys)
	h.Int(w.size)
}

func hashMutations(h *sm.Hash, mutations []ports.Mutation) {
	h.Int(len(mutations))
	for i := range mutations {
		h.Uint(uint64(mutations[i].Kind))
		h.Uint(uint64(mutations[i].Assertion))
		h.Bytes(mutations[i].Key)
		h.Bytes(mutations[i].Value)
	}
}
