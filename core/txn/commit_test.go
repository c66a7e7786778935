package txn

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"
	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/coretest"
	"github.com/tikvx/tikvx/tests/support/smtest"
)

// TestCommitTranscripts runs the scripts in testdata/commit. Each gives a transaction's writes and the events of its
// commit.
func TestCommitTranscripts(t *testing.T) {
	datadriven.Walk(t, "testdata/commit", func(t *testing.T, path string) {
		var p *commitRunner
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			switch d.Cmd {
			case "txn":
				p = newCommitRunner(parseTxn(t, d))
				return writesText(p.c)
			case "play":
				transcript := p.Script(t, d.Input)
				// A reset skips the child machines that have not run. It must still clear all state, wherever the commit ends.
				var used Commit
				p.c.CloneInto(&used)
				used.Forget()
				require.Equal(t, coretest.Fingerprint(&Commit{}), coretest.Fingerprint(&used), d.Pos)
				return transcript
			default:
				d.Fatalf(t, "unknown command")
			}
			return ""
		})
	})
}

// parseTxn parses a "txn" command: the transaction's writes, assertions, options and deadline.
func parseTxn(t *testing.T, d *datadriven.TestData) Params {
	written, assertions := parseWrites(t, strings.Split(d.Input, "\n"))
	params := params(written)
	params.Locks.Claims = assertions
	for _, arg := range d.CmdArgs {
		switch arg.Key {
		case "fast":
			params.Fast = true
		case "causal":
			params.Causal = true
		case "flushed": // a Load has locked the keys from a to x
			params.Flushed = &Flushed{
				Primary: []byte("a"), Range: ports.KeyRange{Start: []byte("a"), End: []byte("x\x00")},
				Stores: []ports.StoreID{1, 2}, Alive: began.Add(20 * time.Second),
			}
		case "check":
			params.Check = true
		case "locked": // keys locked at T1100, the primary first; a value or "-" gives the locked version
			params.Locks = heldLocks(arg.Vals, assertions)
		case "after":
			params.CommitAfter = coretest.TS(arg.Vals[0])
		case "deadline":
			params.Deadline = began.Add(coretest.Must(time.ParseDuration(arg.Vals[0])))
		default:
			d.Fatalf(t, "unknown argument %q", arg.Key)
		}
	}
	return params
}

func heldLocks(keys []string, assertions buffer.View) Locks {
	l := Locks{ForUpdateTS: ms(1100), Claims: assertions}
	var held, seen buffer.Buffer
	for _, k := range keys {
		k, value, known := strings.Cut(k, ":")
		if l.Primary == nil {
			l.Primary = []byte(k)
		}
		held.Delete([]byte(k))
		switch {
		case value == "-":
			seen.Delete([]byte(k))
		case known:
			seen.Put([]byte(k), []byte(value))
		}
	}
	v := held.View()
	for c := v.Ascend(ports.KeyRange{}); c.Valid(); c.Next() {
		l.Keys = append(l.Keys, c.Key())
	}
	l.Seen = seen.View()
	return l
}

func writesText(c *Commit) string {
	return fmt.Sprintf("%d to prewrite, %d to lock, primary %q", len(c.writes.keys), len(c.writes.locked),
		c.common.primary)
}

// An expired context arrives as a cancel event, so the failure must say what the time was spent on.
func TestCancelFailureListsAttempts(t *testing.T) {
	for name, c := range map[string]struct {
		script string
		kind   OutcomeKind
		fault  ports.FaultKind
		tried  int
		wait   sm.Wait
	}{
		"while grouping": {"regions none\nstart", Aborted, 0, 0, sm.Wait{PD: sm.WaitRegion}},
		"while prewriting": {"start\nprewritten #2\nfault #1 MaxTimestampNotSynced", Aborted,
			ports.FaultMaxTimestampNotSynced, 1, sm.Wait{}},
		"while a lock is in the way": {
			"start\nprewritten #1 locked a<p@T10\npresent #3 T20\nfault #4 MaxTimestampNotSynced", Aborted,
			ports.FaultMaxTimestampNotSynced, 1,
			sm.Wait{Holder: ports.ComposeTimestamp(10, 0), Seen: ports.ComposeTimestamp(20, 0)},
		},
		"while the oracle is silent": {
			"start\nprewritten #1\nprewritten #2\nrefused #4 connection", Aborted, 0, 0, sm.Wait{PD: sm.WaitTimestamp},
		},
		"before the commit point": {
			"start\nprewritten #1\nprewritten #2\npresent #4 T1010\nfault #5 MaxTimestampNotSynced", Aborted,
			ports.FaultMaxTimestampNotSynced, 1, sm.Wait{},
		},
		"after the commit point": {
			"start\nprewritten #1\nprewritten #2\npresent #4 T1010\nfault #5 StaleCommand\ntimer #6", Unknown,
			ports.FaultStaleCommand, 1, sm.Wait{},
		},
	} {
		t.Run(name, func(t *testing.T) {
			p := newCommitRunner(params(view(t, "put a 1", "put z 2")))
			p.Script(t, c.script+"\ncancel")
			o := p.c.Outcome()
			require.Equal(t, c.kind, o.Kind)
			require.Equal(t, sm.FailCancelled, o.Failure.Code)
			require.Equal(t, c.fault, o.Failure.Fault)
			require.Equal(t, c.tried, o.Failure.History.Count)
			require.Equal(t, c.wait, o.Failure.Wait)
		})
	}
}

// In every state, a clone of a Commit shares no memory and the fingerprint covers every field.
func TestCommitKeepsMachineContract(t *testing.T) {
	full := &Commit{}
	for name, script := range map[string]string{
		"idle":       "",
		"prewriting": "start",
		"resolving":  "start\nprewritten #1 locked a<p@T10\npresent #3 T5000",
		"regrouping": "start\nfault #1 EpochNotMatch 1:2.1/,b/11@1 3:2.1/b,m/31@1",
		"fetching":   "start\nprewritten #1\nprewritten #2",
		"deciding":   "start\nprewritten #1\nprewritten #2\npresent #4 T1010",
		"lagging": "start\nprewritten #1\nprewritten #2\npresent #4 T1010\ncommitted #5 expired a T1020\n" +
			"present #6 T1011",
		"sweeping":      "start\nprewritten #1\nprewritten #2\npresent #4 T1010\ncommitted #5",
		"rolling back":  "start\nprewritten #1\nprewritten #2 conflict x",
		"kept alive":    "start\nprewritten #1\ntimer #3",
		"with troubles": "start\nprewritten #1\nprewritten #2\npresent #4 T1010\ncommitted #5\ncommitted #6 abort",
	} {
		t.Run(name, func(t *testing.T) {
			p := newCommitRunner(params(view(t, "put a 1", "insert b 2", "insert c 3", "delete c", "put x 4")))
			p.Script(t, script)
			smtest.Contract(t, p.c) // also checks the child machines
			p.c.CloneInto(full)     // the destination still holds an earlier clone
			require.Equal(t, coretest.Fingerprint(p.c), coretest.Fingerprint(full))
			require.NotEmpty(t, p.c.String())
		})
	}
}

func TestPipelinedCommitKeepsMachineContract(t *testing.T) {
	for name, script := range map[string]string{
		"fetching":     "start",
		"sweeping":     "start\npresent #2 T1010\ncommitted #3",
		"leading":      "start\ncancel",
		"rolling back": "start\ncancel\nrolledback #3",
	} {
		t.Run(name, func(t *testing.T) {
			params := params(view(t))
			params.Flushed = &Flushed{
				Primary: []byte("a"), Range: ports.KeyRange{Start: []byte("a"), End: []byte("y")},
				Stores: []ports.StoreID{1}, Alive: began.Add(time.Second),
			}
			p := newCommitRunner(params)
			p.Script(t, script)
			smtest.Contract(t, p.c)
			require.NotEmpty(t, p.c.String())
		})
	}
}

func TestChildMachinesKeepMachineContract(t *testing.T) {
	p := newCommitRunner(params(view(t, "put a 1", "insert c 3", "delete c", "put x 4")))
	p.Script(t, "start\nprewritten #1\ntimer #3")
	smtest.Contract(t, &p.c.prewrite)
	smtest.Contract(t, &p.c.heartbeat)
	p.Script(t, "prewritten #2\npresent #5 T1010")
	smtest.Contract(t, &p.c.primary)
	p.Script(t, "committed #6")
	smtest.Contract(t, &p.c.finisher)
}

// A reused machine behaves like a new machine, whatever state the previous transaction has left in it.
func TestReusedCommitBehavesLikeNew(t *testing.T) {
	first := params(view(t, "put a 1", "put b 2", "put x 4"))
	script := "start\nprewritten #1 locked a<p@T10\npresent #3 T5000\nstatus #4 rolledback\nremoved #5\nprewritten #2"
	for name, forget := range map[string]func(c *Commit){
		"at once": func(*Commit) {}, "forgotten in between": (*Commit).Forget,
	} {
		t.Run(name, func(t *testing.T) {
			used := newCommitRunner(first)
			used.Script(t, "start\nprewritten #1 locked a<p@T10\npresent #3 T5000\ncancel")
			forget(used.c)
			used.c.Init(first)
			fresh := &Commit{}
			fresh.Init(first)
			require.Equal(t, coretest.Fingerprint(fresh), coretest.Fingerprint(used.c))
			require.Equal(t, newRunner(fresh).Play(script), newRunner(used.c).Play(script))
		})
	}
}

// Forget keeps small buffers but drops their references, and frees the buffers that only a large transaction needs.
func TestForgetDropsReferences(t *testing.T) {
	p := newCommitRunner(params(view(t, "put a 1", "put x 4")))
	p.Script(t, "start\nprewritten #1\nprewritten #2\npresent #4 T1010\ncommitted #5\ncommitted #6")
	p.c.Forget()
	require.Empty(t, p.c.writes.keys)
	require.Nil(t, p.c.prewrite.mutations)
	require.Zero(t, p.c.prewrite.fan.Workers())
	require.Zero(t, p.c.finisher.fan.Workers())
}

// stubStore responds to a one-key commit with preallocated replies.
type stubStore struct {
	prewrite ports.PrewriteReply
	commit   ports.CommitReply
	events   []ports.Event
}

// commitOnce commits and returns the number of steps.
func (s *stubStore) commitOnce(c *Commit, env *sm.Env, out *sm.Effects, p Params) int {
	c.Init(p)
	s.events = append(s.events[:0], ports.Event{Kind: ports.EventStart})
	steps := 0
	for ; len(s.events) > 0; steps++ {
		ev := s.events[0]
		s.events = append(s.events[:0], s.events[1:]...)
		ev.Now = began
		out.Reset()
		c.Step(env, &ev, out)
		for i := range out.List {
			switch e := &out.List[i]; e.Kind {
			case sm.EffectSend:
				answer := ports.Event{Kind: ports.EventReply, Tok: e.Tok, Reply: &s.prewrite}
				if e.Request.Verb() == ports.VerbCommit {
					answer.Reply = &s.commit
				}
				s.events = append(s.events, answer)
			case sm.EffectTimestamp:
				s.events = append(s.events, ports.Event{Kind: ports.EventTimestamp, Tok: e.Tok, TS: ms(1010)})
			case sm.EffectArm, sm.EffectQuery, sm.EffectProbe, sm.EffectAsk, sm.EffectLearn, sm.EffectTell,
				sm.EffectForget, sm.EffectAnswer:
			}
		}
	}
	return steps
}

// Committing one key takes at most 2 allocations in a reused machine, and 12 in a new machine.
func TestAllocations(t *testing.T) {
	p := params(view(t, "put k 1"))
	r := newRunner(&Commit{})
	var s stubStore
	var out sm.Effects
	var used Commit
	require.Equal(t, 4, s.commitOnce(&used, &r.Env, &out, p))
	require.Equal(t, Committed, used.Outcome().Kind)
	require.LessOrEqual(t, testing.AllocsPerRun(100, func() { s.commitOnce(&used, &r.Env, &out, p) }), 2.0)
	require.LessOrEqual(t, testing.AllocsPerRun(100, func() {
		var fresh Commit
		s.commitOnce(&fresh, &r.Env, &out, p)
	}), 12.0)
}

func BenchmarkCommitOneKey(b *testing.B) {
	p := params(view(b, "put k 1"))
	r := newRunner(&Commit{})
	var s stubStore
	var out sm.Effects
	var c Commit
	b.ReportAllocs()
	for b.Loop() {
		s.commitOnce(&c, &r.Env, &out, p)
	}
}

// The requests that commit the secondaries get the same timeout with and without a caller's deadline.
func TestSecondariesIgnoreCallerDeadline(t *testing.T) {
	last := func(leaves ports.Instant) sm.Effect {
		p := params(view(t, "put a 1", "put z 2"))
		p.Leaves = leaves
		play := newCommitRunner(p)
		play.Script(t, "start\nprewritten #1\nprewritten #2\npresent #4 T1010\ncommitted #5")
		return play.Effects[len(play.Effects)-1]
	}
	stays, leaves := last(0), last(began.Add(4*time.Second))
	require.Equal(t, sm.EffectSend, stays.Kind)
	require.Equal(t, stays.At, leaves.At)
}
