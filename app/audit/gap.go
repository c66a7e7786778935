package audit

import (
	"github.com/tikvx/tikvx/app/record"
	"github.com/tikvx/tikvx/ports"
)

// gap is a time in which data may have changed in a way that no record has.
type gap struct{ from, to ports.Timestamp }

// slack widens gaps. A causally consistent commit can have a timestamp that is older than some that were given before,
// and requests of a process may be executed after its end.
const slack = ports.Timestamp(10_000 << ports.LogicalBits)

// section is what one client has written into a source.
type section struct {
	open   bool
	newest ports.Timestamp
}

// follow notes what a line says about the end of the section. It returns the gap that it closes, or opens for good.
func (s *section) follow(l *record.Line) (g gap, found bool) {
	from := max(s.newest, slack) - slack
	switch l.Kind {
	case record.Opened:
		g, found = gap{from, l.TS(3) + slack}, s.open
		if l.TS(3) == 0 { // the client had asked for none
			g.to = ports.MaxTimestamp
		}
		*s = section{open: true, newest: l.TS(3)}
	case record.Ended:
		s.open = false
	case record.Changed:
		return gap{0, l.TS(0) + slack}, true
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
	return g, found
}
