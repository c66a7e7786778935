package batch

import (
	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/ports"
)

// contents is the sum of the accepted runs.
type contents struct {
	// writes has the last write of each key. locks is the set of the locked keys, stored as tombstones.
	writes, locks buffer.Buffer
	reads         int
}

// sumOf returns the sum of the last runs of some calls.
func sumOf(calls []*Call) *contents {
	s := new(contents)
	s.writes.Reset(&buffer.Limits{EmptyValues: true}) // each run has checked its own limits
	for _, c := range calls {
		s.add(c.run)
	}
	return s
}

// add applies a run. The buffer keeps the existence check of a key whose first write is an insertion.
func (s *contents) add(r *Run) {
	s.reads += len(r.keys) + len(r.ranges)
	for at := r.Writes.Ascend(ports.KeyRange{}); at.Valid(); at.Next() {
		switch {
		case at.Inserted():
			s.writes.Insert(at.Key(), at.Value())
		case !at.Deleted():
			s.writes.Set(at.Key(), at.Value())
		}
		if at.Deleted() {
			s.writes.Delete(at.Key())
		}
	}
	for at := r.Locks.Ascend(ports.KeyRange{}); at.Valid(); at.Next() {
		s.locks.Delete(at.Key())
	}
}
