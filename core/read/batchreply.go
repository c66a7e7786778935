package read

import (
	"bytes"
	"slices"

	"github.com/tikvx/tikvx/core/fanout"
	"github.com/tikvx/tikvx/core/rows"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// maxValueChunk limits the memory allocated in advance for values.
const maxValueChunk = 1 << 20

// onReply handles the reply to worker i's request.
func (m *BatchGet) onReply(i int, reply ports.Reply, out *sm.Effects) {
	r, ok := reply.(*ports.BatchGetReply)
	switch {
	case !ok:
		m.complete(protocolFailure("a batch get was answered with another verb"), out)
		return
	case r.Err != nil && r.Err.Kind == ports.KeyLocked:
		// The store aborted the request, so the reply's pairs are incomplete and unusable.
		m.queueLocks(i, []ports.Lock{r.Err.Lock})
		return
	case r.Err != nil:
		m.complete(keyErrorFailure(r.Err), out)
		return
	}
	if err := firstNonLockError(r.Pairs); err != nil {
		m.complete(keyErrorFailure(err), out)
		return
	}
	if m.options.CommitTS && slices.ContainsFunc(r.Pairs, lacksCommitTS) {
		m.complete(commitTSUnsupported(), out)
		return
	}
	w := m.fan.Worker(i)
	locked, ok := m.storePairs(&w.Batch, r.Pairs, r.Owned)
	switch {
	case !ok:
		m.complete(protocolFailure("a batch get was answered with keys that were not asked for, or twice"), out)
	case len(locked) > 0:
		w.Batch = fanout.Batch{Keys: locked, From: fanout.Scattered, Region: w.Batch.Region}
		m.queueLocks(i, locksOf(r.Pairs))
	default:
		m.fan.Release(i)
	}
}

// storePairs stores the values of a reply and returns the batch's locked keys in sorted order. ok is false if the reply
// has an unrequested or duplicate key.
func (m *BatchGet) storePairs(b *fanout.Batch, pairs []ports.Pair, owned bool) (locked [][]byte, ok bool) {
	if !owned {
		m.growValueBuf(b, pairs)
	}
	places := rows.PlacesAmong(b.Keys)
	for i := range pairs {
		p := &pairs[i]
		at, found := places.Of(pairs, i)
		if !found {
			return nil, false
		}
		switch {
		case p.Err != nil:
			if locked == nil {
				locked = make([][]byte, 0, len(pairs)-i)
			}
			locked = append(locked, b.Keys[at])
		case len(p.Value) > 0:
			// As in Get, an empty value means that the key is absent.
			m.storeValue(b, at, p, owned)
		}
	}
	if !places.Ordered() {
		slices.SortFunc(locked, bytes.Compare)
	}
	return locked, true
}

// lacksCommitTS reports whether a pair has a value but no commit_ts.
func lacksCommitTS(p ports.Pair) bool { return p.Err == nil && len(p.Value) > 0 && p.CommitTS == 0 }

// storeValue stores the value of the batch's key at index at. It copies the value unless the reply is owned.
func (m *BatchGet) storeValue(b *fanout.Batch, at int, p *ports.Pair, owned bool) {
	index := b.From + at
	if b.From == fanout.Scattered {
		index, _ = rows.Find(m.keys, b.Keys[at])
	}
	value := p.Value
	if !owned {
		value, m.valueBuf = rows.Carve(m.valueBuf, value)
	}
	m.pairs[index].Key, m.pairs[index].Value = m.keys[index], value
	if m.commitTSs != nil {
		m.commitTSs[index] = p.CommitTS
	}
}

// growValueBuf ensures that valueBuf can hold the values of a reply. The first chunk is sized for all keys,
// extrapolated from this batch. Each later chunk is twice as large as the previous one.
func (m *BatchGet) growValueBuf(b *fanout.Batch, pairs []ports.Pair) {
	size := 0
	for i := range pairs {
		size += len(pairs[i].Value)
	}
	if cap(m.valueBuf)-len(m.valueBuf) >= size && m.valueBuf != nil {
		return
	}
	estimate := 2 * cap(m.valueBuf)
	if m.valueBuf == nil {
		estimate = size * len(m.keys) / len(b.Keys)
	}
	m.valueBuf = make([]byte, 0, max(size, min(estimate, maxValueChunk)))
}
