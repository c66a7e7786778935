package read

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/sm/smtest"
	"github.com/tikvx/tikvx/ports"
)

// scenario is a script that brings a machine into a state. awaits is the number of the effect that the machine then
// awaits.
type scenario struct {
	machine string
	script  string
	state   string
	awaits  int
}

const untilStatus = "\npresent #2 T150\nstatus #3 committed T50"

var scenarios = map[string]scenario{
	"get":          {"get", "", "idle", 0},
	"get sent":     {"get", "start", "reading", 1},
	"get pausing":  {"get", "start\nelsewhere #1", "reading", 2},
	"get locating": {"get", "start\nforgets #1", "reading", 2},
	"get fetching": {"get", "start\nget #1 k!T10", "resolving", 2},
	"get checking": {"get", "start\nget #1 k!T10\npresent #2 T150", "resolving", 3},
	"get again":    {"get", "start\nget #1 k!T10" + untilStatus, "reading", 4},
	"get answered": {"get", "start\nget #1 v", "finished", 1},
	"newest overtaken": {
		"newest", "start\nget #1 k!T10\npresent #2 T150\nstatus #3 alive 3000\ntimer #4\nget #5 k!T140", "reading", 6,
	},
	"scan":           {"scan", "", "idle", 0},
	"scan sent":      {"scan", "start", "reading", 1},
	"scan checking":  {"scan", "start\nscan #1 b=1 c!T10\npresent #2 T150", "resolving", 3},
	"scan answered":  {"scan", "start\nscan #1 b=1", "finished", 1},
	"batch":          {"batch", "", "idle", 0},
	"batch sent":     {"batch", "start", "working", 1},
	"batch grouping": {"batch", "start\nforgets #1", "working", 3},
	"batch fetching": {"batch", "start\nbatch #2\nbatch #1 a!T10", "working", 3},
	"batch waiting":  {"batch", "start\nbatch #1 a!T10\nbatch #2 z!T20", "working", 3},
	"batch again":    {"batch", "start\nbatch #2\nbatch #1 a!T10\npresent #3 T150\nstatus #4 rolledback", "working", 5},
	"batch answered": {"batch", "start\nbatch #1\nbatch #2", "finished", 2},
	"ts":             {"timestamp", "", "idle", 0},
	"ts asked":       {"timestamp", "start", "fetching", 1},
	"ts paused":      {"timestamp", "start\nrefused #1 timeout", "fetching", 2},
	"ts answered":    {"timestamp", "start\npresent #1 T7", "finished", 1},
}

// transitions lists, for each scenario, the events that change the state or cause effects. The test's replies have the
// wrong command type, which every read must reject, and the test's Tell events report that the client is closed.
var transitions = map[string]map[ports.EventKind]string{
	"get":          {ports.EventStart: "reading"},
	"get sent":     inFlightTransitions("reading", "finished"),
	"get pausing":  {ports.EventTimer: "reading", ports.EventTell: "reading", ports.EventCancel: "finished"},
	"get locating": {ports.EventTell: "finished", ports.EventCancel: "finished"},
	"get fetching": {
		ports.EventTimestamp: "resolving", ports.EventRefused: "resolving", ports.EventCancel: "finished",
	},
	"get checking":     inFlightTransitions("resolving", "finished"),
	"get again":        inFlightTransitions("reading", "finished"),
	"newest overtaken": inFlightTransitions("reading", "finished"),
	"scan":             {ports.EventStart: "reading"},
	"scan sent":        inFlightTransitions("reading", "finished"),
	"scan checking":    inFlightTransitions("resolving", "finished"),
	"batch":            {ports.EventStart: "working"},
	"batch sent":       inFlightTransitions("working", "finished"),
	"batch grouping":   {ports.EventTell: "finished", ports.EventCancel: "finished"},
	"batch fetching": {
		ports.EventTimestamp: "working", ports.EventRefused: "working", ports.EventCancel: "finished",
	},
	"batch waiting": {
		ports.EventTimestamp: "working", ports.EventRefused: "working", ports.EventCancel: "finished",
	},
	"batch again": inFlightTransitions("working", "finished"),
	"ts":          {ports.EventStart: "fetching"},
	"ts asked": {
		ports.EventTimestamp: "finished", ports.EventRefused: "fetching", ports.EventCancel: "finished",
	},
	"ts paused": {ports.EventTimer: "fetching", ports.EventCancel: "finished"},
}

// inFlightTransitions returns the transitions of a machine with a request in flight. A reply of the wrong type or a
// cancel finishes the machine; a lost request does not.
func inFlightTransitions(lost, ended string) map[ports.EventKind]string {
	return map[ports.EventKind]string{
		ports.EventReply: ended, ports.EventLost: lost, ports.EventUnsent: lost, ports.EventCancel: ended,
	}
}

func (s scenario) run(t testing.TB) (rootMachine, *smtest.Runner) {
	var m rootMachine
	switch s.machine {
	case "get", "newest":
		at := ms(100)
		if s.machine == "newest" {
			at = ports.MaxTimestamp
		}
		g := new(Get)
		g.Init([]byte("k"), at, Options{Attributes: ports.Attributes{RequestSource: "report"}}, 20*second)
		m = g
	case "scan":
		g := new(ScanPage)
		g.Init(ports.KeyRange{Start: []byte("b"), End: []byte("z")}, ms(100), 5, false, false, Options{}, 20*second)
		m = g
	case "batch":
		g := new(BatchGet)
		g.Init([][]byte{[]byte("a"), []byte("b"), []byte("z")}, ms(100), Options{}, 20*second)
		m = g
	case "timestamp":
		g := new(Timestamp)
		g.Init(20 * second)
		m = g
	}
	r := newRunner(m)
	require.NotContains(t, r.Play(s.script), "script error")
	require.Equal(t, s.state, stateOf(m))
	return m, r
}

// stateOf returns the state name, which is the second word of the machine's String.
func stateOf(m rootMachine) string {
	return strings.FieldsFunc(m.String(), func(c rune) bool { return strings.ContainsRune(" :;", c) })[1]
}

// The test feeds every event kind in every scenario, with the awaited token and with a stray token. Unlisted events
// must change nothing and have no effects.
func TestTransitions(t *testing.T) {
	for name, s := range scenarios {
		for kind := range ports.EventKind(ports.EventKinds) {
			for _, ownToken := range []bool{true, false} {
				m, r := s.run(t)
				ev := ports.Event{Kind: kind, TS: ms(150), Reply: &ports.RawWriteReply{}}
				ev.Cause.Kind = ports.CauseTimeout
				if kind == ports.EventTell {
					ev.Cause.Kind = ports.CauseClosed
				}
				if awaited, ok := r.Sent(s.awaits); ok {
					ev.Tok = awaited.Tok
				}
				if !ownToken {
					ev.Tok.Gen += 50
				}
				tokenless := kind == ports.EventStart || kind == ports.EventCancel // these events need no token
				want, moved := transitions[name][kind]
				if !moved || !ownToken && !tokenless {
					want = s.state
				}
				before := fingerprint(m)
				r.Feed(ev)
				require.Equal(t, want, stateOf(m), "%s on %d, mine %v", name, kind, ownToken)
				require.Equal(t, want == "finished", m.Done())
				if !moved || !ownToken && !tokenless {
					require.Empty(t, r.Effects, "%s on %d, mine %v", name, kind, ownToken)
					require.Equal(t, before, fingerprint(m), "%s on %d, mine %v", name, kind, ownToken)
				}
			}
		}
	}
}

func fingerprint(m sm.Machine) uint64 {
	h := sm.NewHash()
	m.Fingerprint(h)
	return h.Sum()
}

func TestContracts(t *testing.T) {
	for _, s := range scenarios {
		m, _ := s.run(t)
		switch m := m.(type) {
		case *Get:
			smtest.Contract(t, m)
		case *ScanPage:
			smtest.Contract(t, m)
		case *BatchGet:
			smtest.Contract(t, m)
		case *Timestamp:
			smtest.Contract(t, m)
		}
	}
}
