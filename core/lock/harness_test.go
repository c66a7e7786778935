package lock

import (
	"fmt"
	"time"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/coretest"
)

// resolverRoot is a minimal root machine that runs a Resolver. EventStart begins a round for locks.
type resolverRoot struct {
	spec     Spec
	locks    []ports.Lock
	resolver Resolver
}

func (c *resolverRoot) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	env.Enter(1)
	if ev.Kind == ports.EventStart {
		c.resolver.Start(env, ev.Now, c.spec, c.locks, out)
	} else {
		c.resolver.Step(env, ev, out)
	}
	env.Leave()
}

func (c *resolverRoot) Done() bool             { return c.resolver.Resolved() }
func (c *resolverRoot) Fingerprint(h *sm.Hash) { c.resolver.Fingerprint(h) }
func (c *resolverRoot) String() string         { return c.resolver.String() }

// status describes the resolver for a transcript.
func (c *resolverRoot) status() string {
	r := &c.resolver
	if !r.Resolved() {
		return "= " + resolverStates[r.state]
	}
	s := "= resolved"
	switch res := r.Result(); {
	case res.Failure.Failed():
		s = "= failed: " + failureText(&res.Failure)
	case res.Wait > 0:
		s += ", a transaction lives for " + res.Wait.String()
	}
	for _, list := range []struct {
		name string
		txns []ports.Timestamp
	}{{"may ignore", r.ResolvedLocks()}, {"may read through", r.CommittedLocks()}} {
		if len(list.txns) > 0 {
			s += fmt.Sprintf(", %s %v", list.name, list.txns)
		}
	}
	return s
}

func failureText(f *sm.Failure) string {
	s := coretest.CodeName(f.Code)
	if f.KeyError != nil {
		s += fmt.Sprintf(" for key error %d", f.KeyError.Kind)
	}
	if f.Text != "" {
		s += ": " + f.Text
	}
	return s
}

// ms returns the timestamp with the given physical part in milliseconds.
var ms = coretest.MS

var newRunner = coretest.NewRunner

// parseSecondaries parses a CheckSecondaryLocks response for the transaction with start_ts T10: "locked T20 plain",
// "committed T20", "rolledback" or "error". After "locked", a timestamp is the min_commit_ts of an async commit lock,
// and "plain" is an ordinary lock.
func parseSecondaries(args []string) ports.Event {
	r := &ports.CheckSecondaryLocksReply{}
	switch args[0] {
	case "locked", "foreign":
		for _, text := range args[1:] {
			l := ports.Lock{StartTS: ms(10), UseAsyncCommit: text != "plain"}
			if args[0] == "foreign" {
				l.StartTS = ms(11)
			}
			if l.UseAsyncCommit {
				l.MinCommitTS = coretest.TS(text)
			}
			r.Locks = append(r.Locks, l)
		}
	case "committed":
		r.CommitTS = coretest.TS(args[1])
	case "rolledback":
	case "error":
		r.Err = &ports.KeyError{Kind: ports.KeyErrorOther, Text: "no"}
	default:
		panic("unknown state of secondaries: " + args[0])
	}
	return coretest.Reply(r)
}

// resolverRunner is a runner with the script commands for lock resolution.
type resolverRunner struct {
	*coretest.Runner
	caller *resolverRoot
}

// newResolverRunner creates a resolver in a cluster of two regions: [,m) on store 1 and [m,) on store 2. The caller's
// timestamp is T100.
func newResolverRunner(purpose Purpose) *resolverRunner {
	c := &resolverRoot{spec: Spec{Purpose: purpose, CallerTS: ms(100), Deadline: ports.Instant(20 * time.Second)}}
	p := &resolverRunner{Runner: newRunner(c), caller: c}
	p.Status = c.status
	p.Define(map[string]coretest.Command{
		"secondaries": parseSecondaries,
		// "meet" begins a round for locks.
		"meet": func(locks []string) ports.Event {
			c.locks = nil
			for _, text := range locks {
				c.locks = append(c.locks, coretest.Lock(text))
			}
			return ports.Event{Kind: ports.EventStart}
		},
		// "cached" puts the start_ts and the commit_ts of a transaction into the status cache.
		"cached": func(args []string) ports.Event {
			var cache Cache
			cache.add(coretest.TS(args[0]), coretest.TS(args[1]), 1)
			p.Env.Txns = cache.View()
			return ports.Event{Kind: ports.EventTimer}
		},
		// "reading" sets the caller's read timestamp for the following rounds.
		"reading": func(args []string) ports.Event {
			c.spec.CallerTS = coretest.TS(args[0])
			return ports.Event{Kind: ports.EventTimer}
		},
	})
	return p
}

// prewriteLock returns a prewrite lock of the transaction with start_ts T10 and primary p.
func prewriteLock(name string) ports.Lock {
	return ports.Lock{Key: []byte(name), Primary: []byte("p"), StartTS: ms(10), TTL: 3000, TxnSize: 1}
}
