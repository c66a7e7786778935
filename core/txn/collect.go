package txn

import (
	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// writes are a transaction's mutations. They are never changed once collected, so
// that machines and their clones share them; keys and values are borrowed from the
// buffer.
type writes struct {
	// mutations are in key order, and keys are theirs.
	mutations []ports.Mutation `fp:"shared"`
	keys      [][]byte         `fp:"shared"`
	// actions are what a pessimistic transaction demands of the keys, one for one; nil otherwise.
	actions []ports.PessimisticAction `fp:"shared"`
	// expected are the timestamps that the locks of the keys must have, by index, 0 for any. It may
	// end early.
	expected []ports.Timestamp `fp:"shared"`
	// asserted: a mutation has an assertion. doubted: one of them may fail, since the locked version of its key is not
	// known. claimed are the keys of those that the transaction has asked for.
	asserted, doubted bool
	// shared: a key is locked by other transactions, too. holding: the primary has a pessimistic lock.
	shared, holding bool
	claimed         [][]byte `fp:"shared"`
	// locked are the keys that prewrite locks: all but those that are only checked.
	locked [][]byte `fp:"shared"`
	// primary is the index of the primary in keys, lead the one in locked.
	primary, lead int
	// size is the bytes of all keys and values.
	size int
}

// collect turns a view of the write buffer into mutations (kvrpcpb.Op).
func collect(v *buffer.View, l *Locks) writes {
	if len(l.Keys)+l.Claims.Len() > 0 || l.pessimistic() && v.Len() > 0 {
		return collectLocked(v, l)
	}
	n := v.Len()
	if n == 0 {
		return writes{}
	}
	w := writes{primary: -1, size: v.Size()}
	w.mutations, w.keys = lists(n)
	checks := 0
	for c := v.Ascend(ports.KeyRange{}); c.Valid(); c.Next() {
		m := ports.Mutation{Kind: kindOf(&c), Key: c.Key(), Value: c.Value()}
		switch {
		case m.Kind == ports.KindCheckNotExists:
			checks++
		case w.primary < 0:
			w.primary = len(w.keys)
		}
		w.mutations = append(w.mutations, m)
		w.keys = append(w.keys, m.Key)
	}
	// Without a key to lock the first check stands in: prewrite demands a primary.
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

// lists returns empty lists for n mutations and their keys. Those of small transactions are one allocation.
func lists(n int) ([]ports.Mutation, [][]byte) {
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

// kindOf returns what has to be prewritten for an entry. The tombstone of a key
// that the transaction inserted writes nothing, but the promise that the key was
// absent is still to be kept.
func kindOf(c *buffer.Cursor) ports.LockKind {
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
	h.Int(w.lead)
	h.Int(len(w.actions))
	for _, a := range w.actions {
		h.Uint(uint64(a))
	}
	hashTimestamps(h, w.expected)
	h.Bool(w.asserted)
	h.Bool(w.doubted)
	h.Bool(w.shared)
	h.Bool(w.holding)
	h.Keys(w.claimed)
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
