package watchmodel

import (
	"cmp"
	"slices"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/watch"
	"github.com/tikvx/tikvx/ports"
)

// disk is where the caller keeps the changes of a catch-up.
type disk struct {
	// changes are sorted, and have no duplicates. Clones share their memory.
	changes []watch.Change
	// began is the timestamp that the watch has last fetched before a round.
	began ports.Timestamp
	// pending is the action that the caller is performing, and through is the bound of a read.
	pending watch.Action
	through ports.Timestamp
	errors  int
}

func compareChanges(a, b watch.Change) int {
	return cmp.Or(cmp.Compare(a.CommitTS, b.CommitTS), cmp.Compare(a.StartTS, b.StartTS), slices.Compare(a.Key, b.Key))
}

// spill stores the changes of a batch.
func (s *state) spill(batch watch.Batch) {
	for _, c := range batch.Changes {
		if c.CommitTS > s.disk.began {
			s.violate("a catch-up from %d stores a change at %d", s.disk.began, c.CommitTS)
		}
		if i, found := slices.BinarySearchFunc(s.disk.changes, c, compareChanges); !found {
			s.disk.changes = slices.Insert(slices.Clone(s.disk.changes), i, c)
		}
	}
}

// finish completes the pending action. A read returns one change, so that it can end within a commit.
func (d *disk) finish(fails bool) (result watch.Demand) {
	switch {
	case fails:
		d.errors++
		d.changes, result.Failed = nil, true
	case d.pending != watch.Read:
	case len(d.changes) == 0 || d.changes[0].CommitTS > d.through:
		d.changes, result.Last = nil, true
	default:
		result.Sorted, d.changes = d.changes[:1], d.changes[1:]
	}
	d.pending, d.through = watch.Yield, 0
	return result
}

func (d *disk) fingerprint(h *sm.Hash) {
	for _, c := range d.changes {
		h.Bytes(c.Key)
		h.Bytes(c.Value)
		h.TS(c.CommitTS)
	}
	h.TS(d.began)
	h.Uint(uint64(d.pending))
	h.Int(d.errors)
}
