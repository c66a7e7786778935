package watch

import (
	"bytes"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// findPrewrite returns the position of the prewrite that a row belongs to.
func (s *span) findPrewrite(key []byte, row *ports.FeedRow) (position, bool) {
	return s.prewrites.find(&Change{Key: key, StartTS: row.StartTS})
}

func (w *Watch) addPrewrite(s *span, at position, p *entry) {
	s.prewrites.insert(at, p)
	w.prewriteBytes += p.size()
}

func (w *Watch) removePrewrite(s *span, at position) *entry {
	p := s.prewrites.remove(at)
	w.prewriteBytes -= p.size()
	return p
}

// commit turns a prewrite that is in no set into a change.
func (e *entry) commit(commitTS ports.Timestamp) *entry {
	*e = entry{Change: e.Change}
	e.CommitTS = commitTS
	return e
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
			w.buffer.add(&entry{Change: changeOf(key, row)})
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
	c := changeOf(key, row)
	c.CommitTS = 0
	at, known := s.findPrewrite(key, row)
	if !known {
		w.addPrewrite(s, at, &entry{Change: c, written: true})
		return
	}
	old := s.prewrites.at(at)
	differs := old.written && (old.Deleted != c.Deleted || !bytes.Equal(old.Value, c.Value))
	s.prewrites.bytes += c.size() - old.size()
	w.prewriteBytes += c.size() - old.size()
	old.Change, old.written, old.ambiguous = c, true, s.state == spanScanning && (old.ambiguous || differs)
}

// noteOutcome notes a commit or a rollback that comes during the scan.
func (w *Watch) noteOutcome(s *span, key []byte, row *ports.FeedRow) {
	var p *entry
	switch at, known := s.findPrewrite(key, row); {
	case known:
		p = s.prewrites.at(at)
	case row.StartTS < w.ceiling:
		p = &entry{Change: Change{Key: bytes.Clone(key), StartTS: row.StartTS}}
		w.addPrewrite(s, at, p)
	default:
		return
	}
	if row.Kind == ports.RowCommit && w.keeps(s, row.CommitTS) {
		p.committed = row.CommitTS
	} else {
		p.rolledBack = true
	}
}

// onOutcome matches a commit or a rollback with its prewrite, after the scan.
func (w *Watch) onOutcome(s *span, key []byte, row *ports.FeedRow) {
	var p *entry
	if at, known := s.findPrewrite(key, row); known {
		p = w.removePrewrite(s, at)
	}
	if row.Kind == ports.RowRollback || !w.keeps(s, row.CommitTS) {
		return
	}
	if p == nil || p.ambiguous || p.Deleted != row.Deleted || len(row.Value) > 0 && !bytes.Equal(p.Value, row.Value) {
		w.lowerCeiling(row.CommitTS)
		return
	}
	w.buffer.add(p.commit(row.CommitTS))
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
	noted := s.prewrites
	s.prewrites, w.prewriteBytes = entries{}, w.prewriteBytes-noted.bytes
	for p := range noted.all() {
		switch {
		case p.committed == 0 && !p.rolledBack:
			s.prewrites.add(p)
		case p.committed == 0 || p.committed > w.ceiling:
		case p.written && !p.ambiguous:
			w.buffer.add(p.commit(p.committed))
		default:
			// The scan has usually found this commit as a complete version.
			if _, found := w.buffer.find(&p.commit(p.committed).Change); !found {
				w.lowerCeiling(p.CommitTS)
			}
		}
	}
	w.prewriteBytes += s.prewrites.bytes
}

// dropPrewrites frees the prewrites of all spans. A later commit of one of them lowers the ceiling.
func (w *Watch) dropPrewrites() {
	for i := range w.spans.all {
		s := &w.spans.all[i]
		if s.state == spanScanning {
			for p := range s.prewrites.all() {
				if s.lossy = true; p.committed != 0 {
					w.lowerCeiling(p.committed)
				}
			}
		}
		s.prewrites = entries{}
	}
	w.prewriteBytes = 0
}
