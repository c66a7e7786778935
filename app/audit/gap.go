package audit

import (
	"cmp"
	"slices"

	"github.com/tikvx/tikvx/app/record"
	"github.com/tikvx/tikvx/ports"
)

// gap is an interval of timestamps in which unrecorded writes may have happened.
type gap struct{ from, to ports.Timestamp }

// gapMargin widens each gap by ten seconds, for two reasons. A causally consistent commit can have a commit_ts below
// timestamps that were allocated earlier, and a store may execute a process's requests after the process has exited.
const gapMargin = ports.Timestamp(10_000 << ports.LogicalBits)

// rangeChange is a non-transactional deletion or flashback of a range. It can explain any read of a key that was last
// written before the timestamp to, except the reads that come before the line number in the field line, in the same
// source.
type rangeChange struct {
	source, line int
	to           ports.Timestamp
}

// section is the part of a source that one client has written.
type section struct {
	open bool
	// newest is the highest timestamp in this section, and previousNewest the highest in all earlier sections.
	newest, previousNewest ports.Timestamp
	// firstChangeLine is the line at which the section's first range change began, or 0. A record does not pair the starts
	// and ends of range changes, so any range change of the section may have begun at this line.
	firstChangeLine int
	// concurrent is set if the client started before an earlier client of the source had finished, as happens in
	// concatenated files.
	concurrent bool
}

// trackGaps updates the gaps and range changes for one line of a source.
func (h *history) trackGaps(s *section, l *record.Line, source int, at Place) {
	switch l.Kind {
	case record.Opened:
		began := l.TS(3) // 0 if the client had not fetched a timestamp
		switch {
		case !s.open:
		case began == 0:
			h.gaps = append(h.gaps, s.gap(ports.MaxTimestamp))
		case began < s.newest: // the previous client ran concurrently, and may still be running
			h.markUnclosed(s, at.Source)
		default:
			h.gaps = append(h.gaps, s.gap(began+gapMargin))
		}
		*s = section{open: true, newest: began, previousNewest: max(s.previousNewest, s.newest)}
		s.concurrent = s.overlaps(began)
	case record.Ended:
		s.open = false
	case record.Changed:
		s.firstChangeLine = cmp.Or(s.firstChangeLine, at.Line)
		c := rangeChange{source, s.firstChangeLine, l.TS(0) + gapMargin}
		if s.concurrent || s.overlaps(l.TS(0)) { // the lines are not in the order of the calls
			c.line = 0
		}
		h.changes = append(h.changes, c)
	case record.Lost:
		s.newest, s.open = l.TS(0), true
	case record.Read, record.Locked, record.Written, record.Committed, record.Aborted, record.Unknown:
		s.open = true // even if the section's first line was unreadable
		for _, n := range l.Numbers[:2] {
			s.newest = max(s.newest, ports.Timestamp(n))
		}
	default: // a truncated line
		s.open = true
	}
}

// overlaps reports whether a client that saw the timestamp ts ran concurrently with an earlier client of the source.
func (s *section) overlaps(ts ports.Timestamp) bool { return ts != 0 && ts < s.previousNewest }

// gap returns the interval from the end of the section to the given timestamp.
func (s *section) gap(to ports.Timestamp) gap { return gap{max(s.newest, gapMargin) - gapMargin, to} }

// markUnclosed adds an unbounded gap for a section whose client was not closed and may still be running.
func (h *history) markUnclosed(s *section, source string) {
	h.gaps = append(h.gaps, s.gap(ports.MaxTimestamp))
	if !slices.Contains(h.report.Open, source) {
		h.report.Open = append(h.report.Open, source)
	}
}

// changesFor maps line numbers of a source to the timestamp up to which range changes can explain the reads from that
// line on. The entry for line 0 applies to the whole source.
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
