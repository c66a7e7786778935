package audit

import (
	"cmp"
	"slices"

	"github.com/tikvx/tikvx/app/record"
	"github.com/tikvx/tikvx/ports"
)

// gap is a time in which data may have changed in a way that no record has.
type gap struct{ from, to ports.Timestamp }

// slack widens gaps. A causally consistent commit can have a timestamp that is older than some that were given before,
// and requests of a process may be executed after its end.
const slack = ports.Timestamp(10_000 << ports.LogicalBits)

// change is a deletion or flashback of a range without a transaction. It explains reads of all keys that were last
// written before a timestamp, except the reads that precede a line of its source.
type change struct {
	source, line int
	to           ports.Timestamp
}

// section is what one client has written into a source.
type section struct {
	open bool
	// newest is the greatest timestamp of the section, earlier that of the sections before it.
	newest, earlier ports.Timestamp
	// changed is the line where the first change of the section began, or 0. A record does not pair the beginnings and
	// ends of changes, so that each may have begun there.
	changed int
	// concurrent: the client began before an earlier one of the source had ended, as in files that were joined.
	concurrent bool
}

// follow notes what a line of a source says about gaps and changes.
func (h *history) follow(s *section, l *record.Line, source int, at Place) {
	switch l.Kind {
	case record.Opened:
		began := l.TS(3) // 0 if the client had asked for none
		switch {
		case !s.open:
		case began == 0:
			h.gaps = append(h.gaps, s.gap(ports.MaxTimestamp))
		case began < s.newest: // not the next process of the same file, so that the other one may still run
			h.leaveOpen(s, at.Source)
		default:
			h.gaps = append(h.gaps, s.gap(began+slack))
		}
		*s = section{open: true, newest: began, earlier: max(s.earlier, s.newest)}
		s.concurrent = s.overlaps(began)
	case record.Ended:
		s.open = false
	case record.Changed:
		s.changed = cmp.Or(s.changed, at.Line)
		c := change{source, s.changed, l.TS(0) + slack}
		if s.concurrent || s.overlaps(l.TS(0)) { // the order of the lines is not that of the calls
			c.line = 0
		}
		h.changes = append(h.changes, c)
	case record.Lost:
		s.newest, s.open = l.TS(0), true
	case record.Read, record.Locked, record.Written, record.Committed, record.Aborted, record.Unknown:
		s.open = true // also if its first line was unreadable
		for _, n := range l.Numbers[:2] {
			s.newest = max(s.newest, ports.Timestamp(n))
		}
	default: // cut off
		s.open = true
	}
}

// overlaps reports whether a client that had a timestamp ran concurrently with an earlier one of the source.
func (s *section) overlaps(ts ports.Timestamp) bool { return ts != 0 && ts < s.earlier }

// gap returns the time from the end of the section to a timestamp.
func (s *section) gap(to ports.Timestamp) gap { return gap{max(s.newest, slack) - slack, to} }

// leaveOpen notes a section whose client was not closed, and may still run.
func (h *history) leaveOpen(s *section, source string) {
	h.gaps = append(h.gaps, s.gap(ports.MaxTimestamp))
	if !slices.Contains(h.report.Open, source) {
		h.report.Open = append(h.report.Open, source)
	}
}

// changesFor returns up to which timestamp changes explain the reads of a source: for each line where that grows, and
// under 0 for its beginning.
func (h *history) changesFor(source int) map[int]ports.Timestamp {
	from := map[int]ports.Timestamp{}
	for _, c := range h.changes {
		if c.source != source {
			c.line = 0
		}
		from[c.line] = max(from[c.line], c.to)
	}
	return from
}
