package read

import (
	"bytes"
	"slices"

	"github.com/tikvx/tikvx/ports"
)

// Merged is the result of a BatchGet or RawBatchGet that was sent in place of several gets. It decides which of those
// gets it answers. The zero value answers none.
//
// The batch is read at the highest timestamp of its gets. The newest version at that timestamp is also the newest at
// each earlier one that is not below its commit_ts. A lock that blocks an earlier read also blocks the batch, unless
// the batch is at MaxTimestamp (tikv: txn_types/src/lock.rs, check_ts_conflict_si). The batch raises the store's max_ts
// at least as far as each get would, so no async commit can later fall below a get's timestamp.
type Merged struct {
	ts     ports.Timestamp
	pairs  []ports.Pair
	usable bool
}

// NewMerged interprets the reply to a batch of sorted keys that was read at ts, which is 0 for raw keys. It borrows the
// reply.
func NewMerged(keys [][]byte, ts ports.Timestamp, reply ports.Reply) Merged {
	m := Merged{ts: ts}
	switch r := reply.(type) {
	case *ports.BatchGetReply:
		// One lock in the store's memory fails the whole batch (tikv: src/storage/mod.rs, prepare_snap_ctx).
		m.pairs, m.usable = r.Pairs, r.Fault == nil && r.Err == nil
	case *ports.RawBatchGetReply:
		m.pairs, m.usable = r.Pairs, r.Fault == nil
	}
	for i := range m.pairs {
		// Absent keys have no pair. A pair that names none of the keys could be the error of any of them.
		if _, asked := slices.BinarySearchFunc(keys, keyOfPair(&m.pairs[i]), bytes.Compare); !asked {
			return Merged{}
		}
	}
	return m
}

// keyOfPair returns the key that a pair is about, or nil. Of the errors, only locks name their key.
func keyOfPair(p *ports.Pair) []byte {
	switch {
	case p.Err == nil:
		return p.Key
	case p.Err.Kind == ports.KeyLocked:
		return p.Err.Lock.Key
	}
	return nil
}

// Answer returns what a get of one of the batch's keys at ts would have got: a pair with a value or a lock, or nil if
// the key is absent. If ok is false, the batch does not show that, and the get must be sent alone.
func (m *Merged) Answer(key []byte, ts ports.Timestamp) (p *ports.Pair, ok bool) {
	for i := range m.pairs {
		if bytes.Equal(keyOfPair(&m.pairs[i]), key) {
			p = &m.pairs[i]
		}
	}
	switch {
	case !m.usable, ts > m.ts:
		return nil, false
	case ts == m.ts:
		return p, true
	case m.ts == ports.MaxTimestamp: // such a read ignores primary locks
		return nil, false
	case p == nil: // the key may have been deleted after ts
		return nil, false
	case p.Err != nil: // the lock may be too new to block this get
		return nil, false
	case p.CommitTS == 0: // a store before 8.5.6 ignores need_commit_ts
		return nil, false
	}
	return p, p.CommitTS <= ts
}
