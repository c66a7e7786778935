package watch

import (
	"bytes"
	"slices"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// prewrite is what a registration knows of one transaction's write of one key. During the scan, live rows and scanned
// rows come in any order, so a commit (CommitTS) or a rollback is only noted until RowInitialized.
type prewrite struct {
	Change
	// written is set if a prewrite row has come. ambiguous is set if two different ones came during the scan.
	written, ambiguous, rolledBack bool
}

type prewriteID struct {
	startTS ports.Timestamp
	key     string
}

// prewrites is a set of prewrites with a deterministic order.
type prewrites struct {
	list  []prewrite
	index map[prewriteID]int `fp:"-"`
	bytes int
}

// find returns the position of a prewrite.
func (p *prewrites) find(startTS ports.Timestamp, key []byte) (int, bool) {
	i, ok := p.index[prewriteID{startTS, string(key)}]
	return i, ok
}

// addPrewrite adds an entry for a write that has none, and returns it.
func (w *Watch) addPrewrite(p *prewrites, c Change) *prewrite {
	if p.index == nil {
		p.index = map[prewriteID]int{}
	}
	p.index[prewriteID{c.StartTS, string(c.Key)}] = len(p.list)
	p.list = append(p.list, prewrite{Change: c})
	w.countPrewrite(p, c.size())
	return &p.list[len(p.list)-1]
}

func (w *Watch) countPrewrite(p *prewrites, size int) {
	p.bytes += size
	w.prewriteBytes += size
}

// keptPrewrites is the capacity above which an empty set gives its memory back.
const keptPrewrites = 64

// removePrewrite removes and returns the entry at position i. The last entry takes its place.
func (w *Watch) removePrewrite(p *prewrites, i int) prewrite {
	removed, last := p.list[i], len(p.list)-1
	w.countPrewrite(p, -removed.size())
	delete(p.index, prewriteID{removed.StartTS, string(removed.Key)})
	if moved := &p.list[last]; i != last {
		p.list[i], p.index[prewriteID{moved.StartTS, string(moved.Key)}] = *moved, i
	}
	p.list[last], p.list = prewrite{}, p.list[:last]
	if last == 0 && cap(p.list) > keptPrewrites {
		*p = prewrites{}
	}
	return removed
}

// onRow handles a row of a span's registration.
func (w *Watch) onRow(s *span, row *ports.FeedRow) {
	if row.Kind == ports.RowInitialized {
		w.onInitialized(s)
		return
	}
	key, ok := bytes.CutPrefix(row.Key, w.prefix)
	if !ok || !s.keys.Contains(key) {
		return
	}
	if w.spec.First {
		if (row.Kind == ports.RowCommit || row.Kind == ports.RowCommitted) && row.CommitTS > w.spec.After {
			w.state, w.found = watchFinished, row.CommitTS
		}
		return
	}
	switch row.Kind {
	case ports.RowCommitted:
		if w.keeps(s, row.CommitTS) {
			w.buffer.add(changeOf(key, row))
		}
	case ports.RowPrewrite:
		w.onPrewrite(s, key, row)
	case ports.RowCommit, ports.RowRollback:
		if s.state == spanScanning {
			w.noteOutcome(s, key, row)
		} else {
			w.onOutcome(s, key, row)
		}
	case ports.RowUnknown, ports.RowInitialized:
	}
	if w.Buffered() > w.spec.Buffer {
		w.shed()
	}
}

// keeps reports whether a commit of a span belongs into the buffer. A secondary can be committed long after its
// commit_ts, which may then be below the watch's start. A commit below a yielded batch breaks the store's promise.
func (w *Watch) keeps(s *span, commitTS ports.Timestamp) bool {
	switch {
	case commitTS <= w.spec.After, s.state == spanScanning && commitTS <= s.resolved:
		return false
	case commitTS <= w.yielded:
		w.fail(sm.Failure{
			Code: sm.FailProtocol,
			Text: "a store reported a commit at or below a timestamp that was already yielded: scan the range again",
		})
		return false
	}
	return commitTS <= w.ceiling
}

// onPrewrite keeps a prewrite. It can come again with another value, from a later flush of a pipelined transaction.
// After the scan the last one counts.
func (w *Watch) onPrewrite(s *span, key []byte, row *ports.FeedRow) {
	if row.StartTS >= w.ceiling || s.lossy {
		return
	}
	p, c := &s.prewrites, changeOf(key, row)
	c.CommitTS = 0
	i, known := p.find(row.StartTS, key)
	if !known {
		w.addPrewrite(p, c).written = true
		return
	}
	old := &p.list[i]
	differs := old.written && (old.Deleted != c.Deleted || !bytes.Equal(old.Value, c.Value))
	w.countPrewrite(p, c.size()-old.size())
	c.CommitTS = old.CommitTS
	old.Change, old.written, old.ambiguous = c, true, s.state == spanScanning && (old.ambiguous || differs)
}

// noteOutcome notes a commit or a rollback that comes during the scan.
func (w *Watch) noteOutcome(s *span, key []byte, row *ports.FeedRow) {
	var p *prewrite
	if i, known := s.prewrites.find(row.StartTS, key); known {
		p = &s.prewrites.list[i]
	} else if row.StartTS < w.ceiling {
		p = w.addPrewrite(&s.prewrites, Change{Key: bytes.Clone(key), StartTS: row.StartTS})
	} else {
		return
	}
	if row.Kind == ports.RowCommit && w.keeps(s, row.CommitTS) {
		p.CommitTS = row.CommitTS
	} else {
		p.rolledBack = true
	}
}

// onOutcome matches a commit or a rollback with its prewrite, after the scan.
func (w *Watch) onOutcome(s *span, key []byte, row *ports.FeedRow) {
	var p prewrite
	if i, known := s.prewrites.find(row.StartTS, key); known {
		p = w.removePrewrite(&s.prewrites, i)
	}
	if row.Kind == ports.RowRollback || !w.keeps(s, row.CommitTS) {
		return
	}
	contradicted := p.Deleted != row.Deleted || len(row.Value) > 0 && !bytes.Equal(p.Value, row.Value)
	if !p.written || p.ambiguous || contradicted {
		w.lowerCeiling(row.CommitTS)
		return
	}
	p.CommitTS = row.CommitTS
	w.buffer.add(p.Change)
}

// onInitialized ends a span's scan, and applies the commits and rollbacks that came during it.
func (w *Watch) onInitialized(s *span) {
	if s.state != spanScanning {
		return
	}
	s.state, s.lossy = spanLive, false
	w.unchecked = min(w.unchecked, s.resolved)
	if s.lockFree > s.resolved {
		w.spans.raise(s, s.lockFree)
	}
	var unmatched []Change
	for i := len(s.prewrites.list) - 1; i >= 0; i-- {
		if p := &s.prewrites.list[i]; p.CommitTS == 0 && !p.rolledBack {
			continue
		}
		switch p := w.removePrewrite(&s.prewrites, i); {
		case p.CommitTS == 0 || p.CommitTS > w.ceiling:
		case p.written && !p.ambiguous:
			w.buffer.add(p.Change)
		default:
			unmatched = append(unmatched, p.Change)
		}
	}
	if len(unmatched) == 0 {
		return
	}
	// The scan has usually found these commits as complete versions.
	w.buffer.sort()
	for i := range unmatched {
		if _, found := slices.BinarySearchFunc(w.buffer.list, unmatched[i], compareChanges); !found {
			w.lowerCeiling(unmatched[i].CommitTS)
		}
	}
}

// dropPrewrites frees the prewrites of all spans. A later commit of one of them lowers the ceiling.
func (w *Watch) dropPrewrites() {
	for i := range w.spans.all {
		s := &w.spans.all[i]
		for n := range s.prewrites.list {
			if commitTS := s.prewrites.list[n].CommitTS; commitTS != 0 {
				w.lowerCeiling(commitTS)
			}
		}
		s.lossy = s.lossy || s.state == spanScanning && len(s.prewrites.list) > 0
		s.prewrites = prewrites{}
	}
	w.prewriteBytes = 0
}
