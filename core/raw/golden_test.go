package raw

import (
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/coretest"
)

// arguments holds the parsed arguments of a command in testdata.
type arguments struct {
	options           Options
	key, value        string
	start, end        string
	ttl               uint64
	limit             int
	keys              []string
	swap              Swap
	reverse, keysOnly bool
	deadline          ports.Instant
	knobs             sm.Knobs
}

// TestTranscripts plays the scripts in testdata/command.
func TestTranscripts(t *testing.T) {
	datadriven.Walk(t, "testdata/command", func(t *testing.T, path string) {
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			a := parseArguments(t, d)
			r := newRunner(a.machine(t, d))
			r.Env.Knobs = &a.knobs
			return r.Script(t, d.Input)
		})
	})
}

func (a *arguments) machine(t *testing.T, d *datadriven.TestData) sm.Machine {
	var p Point
	var b Batch
	rng := ports.KeyRange{Start: []byte(a.start), End: []byte(a.end)}
	switch d.Cmd {
	case "get":
		p.InitGet([]byte(a.key), a.options, a.deadline)
	case "ttl":
		p.InitTTL([]byte(a.key), a.options, a.deadline)
	case "put":
		p.InitPut([]byte(a.key), []byte(a.value), a.ttl, a.options, a.deadline)
	case "delete":
		p.InitDelete([]byte(a.key), a.options, a.deadline)
	case "swap":
		a.swap.TTL = a.ttl
		p.InitSwap([]byte(a.key), a.swap, a.options, a.deadline)
	case "batch-get":
		b.InitGet(coretest.Keys(a.keys...), a.options, a.deadline)
		return &b
	case "batch-put":
		var pairs []ports.KV
		for i, k := range a.keys {
			pairs = append(pairs, ports.KV{Key: []byte(k), Value: []byte(a.value), TTL: uint64(i)})
		}
		b.InitPut(pairs, a.options, a.deadline)
		return &b
	case "batch-delete":
		b.InitDelete(coretest.Keys(a.keys...), a.options, a.deadline)
		return &b
	case "delete-range":
		var m DeleteRange
		m.Init(rng, a.options, a.deadline)
		return &m
	case "scan":
		var m ScanPage
		m.Init(rng, a.limit, a.reverse, a.keysOnly, a.options, a.deadline)
		return &m
	default:
		d.Fatalf(t, "unknown command")
	}
	return &p
}

func parseArguments(t *testing.T, d *datadriven.TestData) *arguments {
	a := &arguments{limit: 10, deadline: deadline, knobs: sm.DefaultKnobs()}
	for _, arg := range d.CmdArgs {
		value := ""
		if len(arg.Vals) > 0 {
			value = arg.Vals[0]
		}
		switch arg.Key {
		case "key":
			a.key = value
		case "value":
			a.value = value
		case "start":
			a.start = value
		case "end":
			a.end = value
		case "keys":
			a.keys = arg.Vals
		case "cf":
			a.options.CF = value
		case "atomic":
			a.options.Mode = Atomic
		case "high":
			a.options.Attributes.Priority = ports.PriorityHigh
		case "limit":
			arg.Scan(t, 0, &a.limit)
		case "life":
			arg.Scan(t, 0, &a.ttl)
		case "reverse":
			a.reverse = true
		case "keys-only":
			a.keysOnly = true
		case "from":
			a.swap.Previous = []byte(value)
		case "from-absent":
			a.swap.PreviousAbsent = true
		case "to":
			a.swap.Value = []byte(value)
		case "to-absent":
			a.swap.Delete = true
		case "deadline":
			a.deadline = ports.Instant(coretest.Must(time.ParseDuration(value)))
		case "workers":
			arg.Scan(t, 0, &a.knobs.Workers)
		case "batch-keys":
			arg.Scan(t, 0, &a.knobs.RawBatchKeys)
		case "batch-bytes":
			arg.Scan(t, 0, &a.knobs.RawBatchBytes)
		default:
			d.Fatalf(t, "unknown argument %s", arg.Key)
		}
	}
	return a
}
