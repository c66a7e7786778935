package read

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/coretest"
)

// ms returns the timestamp with the given physical part in milliseconds.
var ms = coretest.MS

// rootMachine is implemented by every machine of this package.
type rootMachine interface {
	sm.Machine
	Failure() *sm.Failure
}

// newRunner returns a runner with the replies to reads.
func newRunner(m rootMachine) *coretest.Runner {
	r := coretest.NewRunner(m)
	r.Status = func() string { return status(m) }
	r.Define(map[string]coretest.Command{
		"get": parseGet,
		"batch": func(args []string) ports.Event {
			pairs, err := parsePairs(args)
			return coretest.Reply(&ports.BatchGetReply{Pairs: pairs, Err: err})
		},
		"scan": func(args []string) ports.Event {
			pairs, err := parsePairs(args)
			return coretest.Reply(&ports.ScanReply{Pairs: pairs, Err: err})
		},
		"elsewhere": func([]string) ports.Event { return coretest.ParseRegionError([]string{"RegionNotFound"}) },
		// Here the error names the leaders, and the region cache learns of the split.
		"splits": func(args []string) ports.Event {
			view := coretest.SplitCache(args[0])
			r.Env.Regions = view
			regions := []ports.Region{view[0].Region, view[1].Region}
			return coretest.RegionError(ports.RegionFault{Kind: ports.FaultEpochNotMatch, Regions: regions})
		},
	})
	return r
}

// status describes a machine for a transcript.
func status(m rootMachine) string {
	if f := m.Failure(); f.Failed() {
		return "= failed: " + failureText(f)
	}
	var s string
	switch m := m.(type) {
	case *Get:
		if value, found := m.Value(); found {
			s = fmt.Sprintf("= value %q", value)
			if m.CommitTS() != 0 {
				s += fmt.Sprintf(" of %d", m.CommitTS())
			}
		} else if m.Done() {
			s = "= absent"
		}
	case *BatchGet:
		if m.Done() {
			s = "= " + pairsText(m.Pairs())
			for _, ts := range m.CommitTS() {
				s += fmt.Sprintf(" of %d", ts)
			}
		}
	case *ScanPage:
		if m.Done() {
			s = "= " + pairsText(m.Pairs())
			if left, more := m.Next(); more {
				s += fmt.Sprintf(", then [%q,%q)", left.Start, left.End)
			} else {
				s += ", the end"
			}
		}
	case *Timestamp:
		if m.Done() {
			s = fmt.Sprintf("= %d", m.TS())
		}
	}
	if s == "" {
		return "= " + m.String()
	}
	return s
}

func pairsText(pairs []ports.KV) string {
	if len(pairs) == 0 {
		return "nothing"
	}
	var texts []string
	for _, p := range pairs {
		texts = append(texts, fmt.Sprintf("%s=%s", p.Key, p.Value))
	}
	return strings.Join(texts, " ")
}

func failureText(f *sm.Failure) string {
	s := coretest.CodeName(f.Code)
	if f.KeyError != nil {
		s += fmt.Sprintf(" for key error %d", f.KeyError.Kind)
		if f.KeyError.Key != nil {
			s += fmt.Sprintf(" of %q", f.KeyError.Key)
		}
	}
	if f.Cause.Text != "" {
		s += ": " + f.Cause.Text
	}
	if f.History.Count > 0 {
		s += fmt.Sprintf(" after %d attempts", f.History.Count)
	}
	if f.Text != "" {
		s += ": " + f.Text
	}
	return s
}

// parseLock parses "k!T10", a lock on k with start_ts T10 and primary p. "k!T10*" is a lock of a very large
// transaction. "k!max" is a key error other than KeyLocked.
func parseLock(name, start string) *ports.KeyError {
	if start == "max" {
		return &ports.KeyError{Kind: ports.KeyAbort, Text: "no"}
	}
	lock := coretest.Lock(name + "<p@" + strings.Replace(start, "*", ",size=100000", 1))
	return &ports.KeyError{Kind: ports.KeyLocked, Lock: lock}
}

// cutTS splits "v@T5" into the value and its commit_ts.
func cutTS(text string) ([]byte, ports.Timestamp) {
	value, at, _ := strings.Cut(text, "@")
	return []byte(value), coretest.TS(cmp.Or(at, "T0"))
}

// parsePairs parses "a=1 b!T10 c=3@T5". "!T10" without a key is a response-level error.
func parsePairs(args []string) (pairs []ports.Pair, responseErr *ports.KeyError) {
	for _, arg := range args {
		var p ports.Pair
		switch name, start, failed := strings.Cut(arg, "!"); {
		case !failed:
			name, text, _ := strings.Cut(arg, "=")
			p.Key = []byte(name)
			p.Value, p.CommitTS = cutTS(text)
		case name == "":
			return pairs, parseLock("k", start)
		default:
			if p.Err = parseLock(name, start); p.Err.Kind != ports.KeyLocked {
				p.Key = []byte(name)
			}
		}
		pairs = append(pairs, p)
	}
	return pairs, nil
}

func parseGet(args []string) ports.Event {
	r := &ports.GetReply{}
	switch name, start, locked := strings.Cut(args[0], "!"); {
	case locked:
		r.Err = parseLock(name, start)
	case args[0] == "absent":
		r.NotFound = true
	case args[0] == "empty":
		r.Value = []byte{}
	case args[0] == "newer":
		stored := append(key.AppendMemcomparable(nil, []byte("k")), make([]byte, 8)...)
		r.Err = &ports.KeyError{
			Kind: ports.KeyWriteConflict, Reason: ports.ConflictRCCheckTS, Key: stored, ConflictCommitTS: ms(120),
		}
	case args[0] == "written":
		r.Err = &ports.KeyError{Kind: ports.KeyWriteConflict, Key: []byte("k"), ConflictTS: ms(120)}
	default:
		r.Value, r.CommitTS = cutTS(args[0])
	}
	return coretest.Reply(r)
}

// second is the unit of deadlines in these tests.
const second = ports.Instant(time.Second)
