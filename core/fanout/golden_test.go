package fanout

import (
	"testing"

	"github.com/cockroachdb/datadriven"

	"github.com/tikvx/tikvx/ports"
)

// TestConversations plays the scripts in testdata/conversations.
func TestConversations(t *testing.T) {
	datadriven.RunTest(t, "testdata/conversations", func(t *testing.T, d *datadriven.TestData) string {
		var rules Rules
		var keys []string
		workers := 128
		for _, arg := range d.CmdArgs {
			n := 0
			if arg.Key != "keys" && len(arg.Vals) > 0 {
				arg.Scan(t, 0, &n)
			}
			switch arg.Key {
			case "keys":
				keys = arg.Vals
			case "workers":
				workers = n
			case "most":
				rules.Keys = n
			case "bytes":
				rules.Bytes = n
			case "within":
				rules.Within = true
			case "backwards":
				rules.Backwards = true
			case "early":
				rules.Leads, rules.Lead = Early, n
			case "alone":
				rules.Leads, rules.Lead = Alone, n
			case "mutations":
				for range keys {
					rules.Mutations = append(rules.Mutations, ports.Mutation{Value: make([]byte, n)})
				}
			case "values":
				for range keys {
					rules.Pairs = append(rules.Pairs, ports.KV{Value: make([]byte, n)})
				}
			default:
				d.Fatalf(t, "unknown argument %s", arg.Key)
			}
		}
		r := newRunner(newCommand(rules, keys...))
		r.Env.Knobs.Workers = workers
		return r.Script(t, d.Input)
	})
}
