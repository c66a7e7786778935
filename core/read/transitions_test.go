package read

import (
	"testing"

	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/coretest"
	"github.com/tikvx/tikvx/tests/support/smtest"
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
var transitions = map[string]coretest.Moves{
	"get":          {ports.EventStart: "reading"},
	"get sent":     coretest.InFlight("finished", "reading"),
	"get pausing":  {ports.EventTimer: "reading", ports.EventCancel: "finished"},
	"get locating": {ports.EventTell: "finished", ports.EventCancel: "finished"},
	"get fetching": {
		ports.EventTimestamp: "resolving", ports.EventRefused: "resolving", ports.EventCancel: "finished",
	},
	"get checking":     coretest.InFlight("finished", "resolving"),
	"get again":        coretest.InFlight("finished", "reading"),
	"newest overtaken": coretest.InFlight("finished", "reading"),
	"scan":             {ports.EventStart: "reading"},
	"scan sent":        coretest.InFlight("finished", "reading"),
	"scan checking":    coretest.InFlight("finished", "resolving"),
	"batch":            {ports.EventStart: "working"},
	"batch sent":       coretest.InFlight("finished", "working"),
	"batch grouping":   {ports.EventTell: "finished", ports.EventCancel: "finished"},
	"batch fetching": {
		ports.EventTimestamp: "working", ports.EventRefused: "working", ports.EventCancel: "finished",
	},
	"batch waiting": {
		ports.EventTimestamp: "working", ports.EventRefused: "working", ports.EventCancel: "finished",
	},
	"batch again": coretest.InFlight("finished", "working"),
	"ts":          {ports.EventStart: "fetching"},
	"ts asked": {
		ports.EventTimestamp: "finished", ports.EventRefused: "fetching", ports.EventCancel: "finished",
	},
	"ts paused": {ports.EventTimer: "fetching", ports.EventCancel: "finished"},
}

func (s scenario) newRunner() *coretest.Runner {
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
	return newRunner(m)
}

// The test feeds every event kind in every scenario, with the awaited token and with a stray token. Unlisted events
// must change nothing and have no effects.
func TestTransitions(t *testing.T) {
	ev := ports.Event{TS: ms(150), Reply: &ports.RawWriteReply{}, Cause: ports.Cause{Kind: ports.CauseTimeout}}
	for name, s := range scenarios {
		coretest.Transitions{
			New: s.newRunner, Script: s.script, State: s.state, Moves: transitions[name], Awaits: s.awaits,
			Event: ev, Tell: ports.CauseClosed,
		}.Check(t, name)
	}
}

func TestContracts(t *testing.T) {
	for _, s := range scenarios {
		r := s.newRunner()
		r.Script(t, s.script)
		switch m := r.Machine.(type) {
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
