package txn

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/coretest"
	"github.com/tikvx/tikvx/tests/support/smtest"
)

// ms returns the timestamp with the given physical part in milliseconds.
var ms = coretest.MS

// write applies one line to a buffer: "put a 1", "insert b 2", "delete c".
func write(b *buffer.Buffer, line string) {
	f, result := strings.Fields(line), buffer.Accepted
	switch f[0] {
	case "put":
		result = b.Put([]byte(f[1]), []byte(f[2]))
	case "insert":
		result = b.Insert([]byte(f[1]), []byte(f[2]))
	case "delete":
		result = b.Delete([]byte(f[1]))
	default:
		panic("unknown write: " + line)
	}
	if result != buffer.Accepted {
		panic(fmt.Sprintf("%s: %s", line, result))
	}
}

// parseWrites parses a transaction's writes and its assertions ("exists a", "absent b").
func parseWrites(t testing.TB, lines []string) (written, claimed buffer.View) {
	t.Helper()
	var b, assertions buffer.Buffer
	for _, line := range lines {
		if k, claim := strings.CutPrefix(line, "exists "); claim {
			assertions.Put([]byte(k), []byte("yes"))
		} else if k, claim := strings.CutPrefix(line, "absent "); claim {
			assertions.Delete([]byte(k))
		} else if line != "" {
			write(&b, line)
		}
	}
	return b.View(), assertions.View()
}

// view applies the lines to a new write buffer and returns its view.
func view(t testing.TB, lines ...string) buffer.View {
	written, _ := parseWrites(t, lines)
	return written
}

// newRunner returns a runner with the replies to a transaction's requests. Its clock is at one second, and the client's
// newest timestamp is T1000.
func newRunner(m sm.Machine) *coretest.Runner {
	r := coretest.NewRunner(m)
	r.Now, r.Env.Stores, r.Env.Clock = began, smtest.Up(1, 2, 3), sm.Clock{TS: ms(1000), At: began}
	r.Define(map[string]coretest.Command{
		"prewritten": prewriteReply, "locked": lockedReply, "forced": forcedReply,
		"committed":  func(a []string) ports.Event { return coretest.Reply(&ports.CommitReply{Err: keyError(a)}) },
		"rolledback": func(a []string) ports.Event { return coretest.Reply(&ports.BatchRollbackReply{Err: keyError(a)}) },
		"beaten":     func(a []string) ports.Event { return coretest.Reply(&ports.TxnHeartBeatReply{Err: keyError(a)}) },
		"flushed":    func(a []string) ports.Event { return coretest.Reply(&ports.FlushReply{Errors: keyErrors(a)}) },
		"misreply":   coretest.Always(&ports.RawGetReply{}),
		"regions": func(ranges []string) ports.Event {
			r.Env.Regions = regions(ranges)
			return ports.Event{Kind: ports.EventSweep} // an event that every state ignores
		},
	})
	return r
}

// regions returns a region cache with the given ranges, as after a split. The first region keeps its ID, and each is on
// its own store.
func regions(ranges []string) smtest.Regions {
	var v smtest.Regions
	for i, rng := range ranges {
		if rng == "none" {
			continue
		}
		id := 2*i + 1
		v = append(v, smtest.Entry(fmt.Sprintf("%d:2.1 %s %d1@%d*", id, rng, id, i+1)))
	}
	return v
}

// began is the instant at which the scripts' transactions got their start_ts, T1000.
const began = ports.Instant(time.Second)

// params returns the parameters of a commit with start_ts T1000 and a deadline 20 s later.
func params(v buffer.View) Params {
	return Params{StartTS: ms(1000), Began: began, View: v, Deadline: began.Add(20 * time.Second)}
}

// commitRunner drives a Commit with scripts.
type commitRunner struct {
	*coretest.Runner
	c *Commit
}

func newCommitRunner(p Params) *commitRunner {
	c := &Commit{}
	c.Init(p)
	r := newRunner(c)
	r.Status = func() string { return "= " + describe(c) }
	r.Define(map[string]coretest.Command{
		// "garbage" sets the cached GC safe point and how long it is valid; by default it never expires.
		"garbage": func(args []string) ports.Event {
			r.Env.SafePoint = sm.SafePoint{Checked: true, TS: coretest.TS(args[0]), Until: ports.Never}
			if len(args) > 1 {
				r.Env.SafePoint.Until = r.Now.Add(coretest.Must(time.ParseDuration(args[1])))
			}
			return ports.Event{Kind: ports.EventSweep}
		},
		// "answered" gives the caller's decision on commit_ts.
		"answered": func(args []string) ports.Event {
			c.Allow(args[0] == "yes")
			return ports.Event{Kind: ports.EventStart}
		},
	})
	return &commitRunner{Runner: r, c: c}
}

// describe returns a commit's state as a transcript shows it.
func describe(c *Commit) string {
	s := commitStates[c.state]
	if c.state == commitDeciding {
		s += ", fate " + knownOutcomeKinds[c.primary.outcome.kind]
	}
	if !c.heartbeat.Done() {
		s += ", kept alive"
	}
	if c.answered {
		s += "; answered " + outcomeText(c.Outcome())
	}
	if f := c.Trouble(); f != nil {
		s += "; trouble: " + failureText(f)
	}
	return s
}

func outcomeText(o Outcome) string {
	switch o.Kind {
	case Committed:
		if o.Mode != TwoPhase {
			return fmt.Sprintf("committed at %d, %s", o.CommitTS, modes[o.Mode])
		}
		return fmt.Sprintf("committed at %d", o.CommitTS)
	case Aborted:
		return "aborted: " + failureText(&o.Failure)
	default:
		return "unknown: " + failureText(&o.Failure)
	}
}

func failureText(f *sm.Failure) string {
	s := coretest.CodeName(f.Code)
	if f.Text != "" {
		s += " (" + f.Text + ")"
	}
	return s
}

// keyError parses a key error: "conflict k", "locked k<p@T10,ttl=3000", "exists k", "gone k", "expired k T120",
// "abort", "retryable", … It returns nil without arguments.
func keyError(args []string) *ports.KeyError {
	if len(args) == 0 {
		return nil
	}
	e := &ports.KeyError{}
	if len(args) > 1 {
		e.Key = []byte(args[1])
	}
	switch args[0] {
	case "conflict":
		e.Kind, e.Reason = ports.KeyWriteConflict, ports.ConflictOptimistic
	case "selfrolledback":
		e.Kind, e.Reason = ports.KeyWriteConflict, ports.ConflictSelfRolledBack
	case "exists":
		e.Kind = ports.KeyAlreadyExists
	case "unasserted": // followed by the key and the assertion
		e.Kind, e.Assertion = ports.KeyAssertionFailed, ports.AssertExist
		if args[2] == "absent" {
			e.Assertion = ports.AssertNotExist
		}
	case "gone":
		e.Kind = ports.KeyTxnLockNotFound
	case "expired":
		e.Kind, e.MinCommitTS = ports.KeyCommitTSExpired, coretest.TS(args[2])
	case "abort":
		e.Kind, e.Text = ports.KeyAbort, "k is not well"
	case "lost": // followed by TiKV's reason
		e.Kind, e.Text = ports.KeyAbort, "PessimisticLockNotFound { reason: "+args[2]+" }"
	case "retryable":
		e.Kind = ports.KeyRetryable
	case "notfound":
		e.Kind = ports.KeyTxnNotFound
	case "locked":
		e.Kind, e.Key, e.Lock = ports.KeyLocked, nil, coretest.Lock(args[1])
	default:
		panic("unknown key error: " + args[0])
	}
	return e
}

// keyErrors parses key errors that semicolons separate.
func keyErrors(args []string) (list []ports.KeyError) {
	for group := range strings.SplitSeq(strings.Join(args, " "), ";") {
		if group != "" {
			list = append(list, *keyError(strings.Fields(group)))
		}
	}
	return list
}

// prewriteReply builds a Prewrite reply: "prewritten #1" for two-phase locks, "prewritten #1 least T20" with an async
// commit's min_commit_ts, "prewritten #1 committed T20" with a one-phase commit's commit_ts, or key errors.
func prewriteReply(args []string) ports.Event {
	switch {
	case len(args) == 2 && args[0] == "least":
		return coretest.Reply(&ports.PrewriteReply{MinCommitTS: coretest.TS(args[1])})
	case len(args) == 2 && args[0] == "committed":
		return coretest.Reply(&ports.PrewriteReply{OnePCCommitTS: coretest.TS(args[1])})
	}
	return coretest.Reply(&ports.PrewriteReply{Errors: keyErrors(args)})
}
