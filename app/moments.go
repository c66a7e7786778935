package app

import (
	"maps"
	"slices"

	"github.com/tikvx/tikvx/ports"
)

// moments are those at which statements have read, beside the one at which the transaction reads. What the program
// writes may rest on each moment at which it has read the key. Each list is in ascending order.
type moments struct {
	last ports.Timestamp
	// scans are those at which any key may have been read.
	scans []ports.Timestamp
	keys  map[string][]ports.Timestamp
}

// add notes that a statement has read at a moment. The keys that it has locked count as read.
func (m *moments) add(ts ports.Timestamp, s *statement) {
	m.last = ts
	with := func(list []ports.Timestamp) []ports.Timestamp {
		if n := len(list); n > 0 && list[n-1] == ts {
			return list
		}
		return append(list, ts)
	}
	if s.scanned.Load() {
		m.scans = with(m.scans)
		return
	}
	if m.keys == nil {
		m.keys = map[string][]ports.Timestamp{}
	}
	for k := range s.asked {
		m.keys[k] = with(m.keys[k])
	}
	for k := range s.taken {
		m.keys[k] = with(m.keys[k])
	}
}

// of returns the moments at which one of some keys may have been read.
func (m *moments) of(keys [][]byte) []ports.Timestamp {
	if m == nil {
		return nil
	}
	all := map[ports.Timestamp]bool{}
	for _, ts := range m.scans {
		all[ts] = true
	}
	for _, k := range keys {
		for _, ts := range m.keys[string(k)] {
			all[ts] = true
		}
	}
	return slices.Sorted(maps.Keys(all))
}

// readsKeys notes that the program learns what some keys have at the moment at which the transaction reads.
func (t *Txn) readsKeys(keys ...[]byte) {
	t.reads.Store(true)
	s := t.statement.Load()
	if s == nil || !s.read {
		return
	}
	t.locks.mu.Lock()
	defer t.locks.mu.Unlock()
	if s.asked == nil {
		s.asked = map[string]struct{}{}
	}
	for _, k := range keys {
		s.asked[string(k)] = struct{}{}
	}
}

// readsRange is readsKeys for a range.
func (t *Txn) readsRange() {
	t.reads.Store(true)
	if s := t.statement.Load(); s != nil {
		s.scanned.Store(true)
	}
}
