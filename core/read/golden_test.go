package read

import (
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"

	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/coretest"
)

// TestTranscripts plays the scripts in testdata/conversations. The commands "get", "batchget", "scan" and "timestamp"
// each create a machine, and "go on" continues with the previous machine.
func TestTranscripts(t *testing.T) {
	datadriven.Walk(t, "testdata/conversations", func(t *testing.T, path string) {
		var r *coretest.Runner
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			if d.Cmd != "go" {
				r = newRunner(parseMachine(t, d))
				knobs := r.Env.Knobs
				knobs.RequestTimeout, knobs.ScanTimeout = 5*time.Second, 6*time.Second
				d.MaybeScanArgs(t, "workers", &knobs.Workers)
				d.MaybeScanArgs(t, "keys", &knobs.BatchGetKeys)
				d.MaybeScanArgs(t, "page", &knobs.ScanPage)
			}
			return r.Script(t, d.Input)
		})
	})
}

// parseMachine parses "get k at=T100", "batchget a b c", "scan a z limit=3 reverse keys-only" ("-" is an open bound) or
// "timestamp". Each accepts a deadline in seconds. Reads also accept "commit-ts", "rc" and "rc-check-ts".
func parseMachine(t *testing.T, d *datadriven.TestData) rootMachine {
	at, deadline, limit := ms(100), 20*second, 10
	var opt Options
	var reverse, keysOnly bool
	var names [][]byte
	for _, arg := range d.CmdArgs {
		switch arg.Key {
		case "at":
			at = coretest.TS(arg.Vals[0])
		case "deadline":
			deadline = ports.Instant(coretest.Number(arg.Vals[0])) * second
		case "limit":
			arg.Scan(t, 0, &limit)
		case "reverse":
			reverse = true
		case "keys-only":
			keysOnly = true
		case "labelled":
			opt = Options{
				Attributes: ports.Attributes{Priority: ports.PriorityHigh, RequestSource: "report"}, NotFillCache: true,
			}
		case "commit-ts":
			opt.CommitTS = true
		case "rc":
			opt.Isolation = ports.IsolationRC
		case "rc-check-ts":
			opt.Isolation = ports.IsolationRCCheckTS
		case "workers", "keys", "page":
		default:
			names = append(names, []byte(strings.Trim(arg.Key, "-")))
		}
	}
	switch d.Cmd {
	case "get":
		m := new(Get)
		m.Init(names[0], at, opt, deadline)
		return m
	case "batchget":
		m := new(BatchGet)
		m.Init(names, at, opt, deadline)
		return m
	case "scan":
		m := new(ScanPage)
		m.Init(ports.KeyRange{Start: names[0], End: names[1]}, at, limit, reverse, keysOnly, opt, deadline)
		return m
	case "timestamp":
		m := new(Timestamp)
		m.Init(deadline)
		return m
	}
	d.Fatalf(t, "unknown command")
	return nil
}
