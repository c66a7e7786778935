package lock

import (
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"

	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/coretest"
	"github.com/tikvx/tikvx/tests/support/smtest"
)

// TestTranscripts plays the scripts in testdata/resolver. The commands "reader" and "writer" create a resolver.
// Arguments select lite mode, a single worker, an earlier deadline, or cached statuses ("known=(T10,T20)" is committed,
// "known=T10" is rolled back).
func TestTranscripts(t *testing.T) {
	datadriven.Walk(t, "testdata/resolver", func(t *testing.T, path string) {
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			var p *resolverRunner
			switch d.Cmd {
			case "reader":
				p = newResolverRunner(Read)
			case "writer":
				p = newResolverRunner(Write)
			default:
				d.Fatalf(t, "unknown command")
			}
			for _, arg := range d.CmdArgs {
				p.configure(t, d, arg)
			}
			return p.Script(t, d.Input)
		})
	})
}

func (p *resolverRunner) configure(t *testing.T, d *datadriven.TestData, arg datadriven.CmdArg) {
	switch arg.Key {
	case "lite":
		p.caller.spec.Lite = true
	case "source":
		p.caller.spec.Attributes.RequestSource = arg.Vals[0]
	case "at":
		p.caller.spec.CallerTS = coretest.TS(arg.Vals[0])
	case "deadline":
		p.caller.spec.Deadline = ports.Instant(coretest.Must(time.ParseDuration(arg.Vals[0])))
	case "one-worker":
		p.Env.Knobs.Workers = 1
	case "known":
		p.Env.Txns = smtest.Txns{coretest.TS(arg.Vals[0]): {CommitTS: coretest.TS(append(arg.Vals, "T0")[1])}}
	default:
		d.Fatalf(t, "unknown argument %s", arg.Key)
	}
}
