package lock

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/sm/smtest"
	"github.com/tikvx/tikvx/ports"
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
	s := map[sm.FailureCode]string{
		sm.FailCancelled: "cancelled", sm.FailDeadline: "deadline", sm.FailRejected: "rejected",
		sm.FailProtocol: "protocol", sm.FailUnsupported: "unsupported",
	}[f.Code]
	if f.KeyError != nil {
		s += fmt.Sprintf(" for key error %d", f.KeyError.Kind)
	}
	if f.Text != "" {
		s += ": " + f.Text
	}
	return s
}

// ms returns the timestamp with the given physical time in milliseconds. Transcripts and scripts write it as T5, or as
// T5+3 with a logical part.
func ms(physical int64) ports.Timestamp { return ports.ComposeTimestamp(physical, 0) }

var bigNumber = regexp.MustCompile(`\b\d{6,20}\b`)

// formatTimestamps rewrites the timestamps in text in the notation of scripts.
func formatTimestamps(text string) string {
	return bigNumber.ReplaceAllStringFunc(text, func(s string) string {
		n, err := strconv.ParseUint(s, 10, 64)
		switch ts := ports.Timestamp(n); {
		case err != nil:
			return s
		case ts == ports.MaxTimestamp:
			return "max"
		case ts.Logical() > 0:
			return fmt.Sprintf("T%d+%d", ts.Physical(), ts.Logical())
		default:
			return fmt.Sprintf("T%d", ts.Physical())
		}
	})
}

func parseTS(text string) (ports.Timestamp, error) {
	if text == "max" {
		return ports.MaxTimestamp, nil
	}
	var physical, logical int64
	if !strings.HasPrefix(text, "T") {
		return 0, fmt.Errorf("timestamp %q", text)
	}
	p, l, _ := strings.Cut(text[1:], "+")
	physical, err := strconv.ParseInt(p, 10, 64)
	if err == nil && l != "" {
		logical, err = strconv.ParseInt(l, 10, 64)
	}
	return ports.ComposeTimestamp(physical, logical), err
}

// parseLock reads "key<primary@T10" with, after commas, ttl=3000, size=600, fu=T12,
// pessimistic, shared, async, file; and "key{lock|lock}" for a set of shared locks.
func parseLock(text string) (ports.Lock, error) {
	if name, members, ok := strings.Cut(strings.TrimSuffix(text, "}"), "{"); ok {
		l := ports.Lock{Key: []byte(name)}
		for _, m := range strings.Split(members, "|") {
			member, err := parseLock(m)
			if err != nil {
				return l, err
			}
			l.Shared = append(l.Shared, member)
		}
		return l, nil
	}
	fields := strings.Split(text, ",")
	name, rest, _ := strings.Cut(fields[0], "<")
	primary, start, ok := strings.Cut(rest, "@")
	if !ok {
		return ports.Lock{}, fmt.Errorf("lock %q", text)
	}
	l := ports.Lock{Key: []byte(name), Primary: []byte(primary), TTL: 3000, TxnSize: 1}
	var err error
	if l.StartTS, err = parseTS(start); err != nil {
		return l, err
	}
	for _, f := range fields[1:] {
		name, value, _ := strings.Cut(f, "=")
		switch name {
		case "ttl":
			l.TTL, err = strconv.ParseUint(value, 10, 64)
		case "size":
			l.TxnSize, err = strconv.ParseUint(value, 10, 64)
		case "fu":
			l.ForUpdateTS, err = parseTS(value)
		case "pessimistic":
			l.Kind = ports.KindPessimisticLock
		case "shared":
			l.Kind = ports.KindSharedLock
		case "async":
			l.UseAsyncCommit = true
		case "file":
			l.IsTxnFile = true
		default:
			err = fmt.Errorf("lock flag %q", f)
		}
		if err != nil {
			return l, err
		}
	}
	return l, nil
}

var actionNames = map[string]ports.TxnAction{
	"none": ports.ActionNone, "expired": ports.ActionTTLExpireRollback, "missing": ports.ActionLockNotExistRollback,
	"pushed": ports.ActionMinCommitTSPushed, "unlocked": ports.ActionTTLExpirePessimisticRollback,
	"nothing": ports.ActionLockNotExistDoNothing,
}

// parseStatus parses a CheckTxnStatus response: "committed T20", "rolledback expired", "alive 3000 [pushed] [async]",
// "absent", "mismatch [lock]" or "error". "async=T20/k/m" is a primary with min_commit_ts T20 and the secondaries k and
// m.
func parseStatus(args []string) (ports.Event, error) {
	r := &ports.CheckTxnStatusReply{}
	ev := ports.Event{Kind: ports.EventReply, Reply: r}
	var err error
	switch args[0] {
	case "committed":
		r.CommitTS, err = parseTS(args[1])
	case "rolledback":
		action, ok := actionNames[args[1]]
		if r.Action = action; !ok {
			err = fmt.Errorf("action %q", args[1])
		}
	case "alive":
		r.TTL, err = strconv.ParseUint(args[1], 10, 64)
		r.Lock = &ports.Lock{TTL: r.TTL}
		for _, f := range args[2:] {
			f, list, _ := strings.Cut(f, "=")
			switch f {
			case "pushed":
				r.Action = ports.ActionMinCommitTSPushed
			case "async":
				r.Lock.UseAsyncCommit = true
				if minCommitTS, keys, _ := strings.Cut(list, "/"); minCommitTS != "" {
					r.Lock.MinCommitTS, err = parseTS(minCommitTS)
					for _, k := range strings.FieldsFunc(keys, func(c rune) bool { return c == '/' }) {
						r.Lock.Secondaries = append(r.Lock.Secondaries, []byte(k))
					}
				}
			default:
				err = fmt.Errorf("flag %q", f)
			}
		}
	case "absent":
		r.Err = &ports.KeyError{Kind: ports.KeyTxnNotFound}
	case "mismatch":
		r.Err = &ports.KeyError{Kind: ports.KeyPrimaryMismatch}
		if len(args) > 1 {
			r.Err.Lock, err = parseLock(args[1])
		}
	case "error":
		r.Err = &ports.KeyError{Kind: ports.KeyErrorOther, Text: "no"}
	default:
		err = fmt.Errorf("status %q", args[0])
	}
	return ev, err
}

// parseSecondaries parses a CheckSecondaryLocks response for the transaction with start_ts T10: "locked T20 plain",
// "committed T20", "rolledback" or "error". After "locked", a timestamp is the min_commit_ts of an async commit lock,
// and "plain" is an ordinary lock.
func parseSecondaries(args []string) (ports.Event, error) {
	r := &ports.CheckSecondaryLocksReply{}
	var err error
	switch args[0] {
	case "locked", "foreign":
		for _, text := range args[1:] {
			l := ports.Lock{StartTS: ms(10), UseAsyncCommit: text != "plain"}
			if args[0] == "foreign" {
				l.StartTS = ms(11)
			}
			if l.UseAsyncCommit && err == nil {
				l.MinCommitTS, err = parseTS(text)
			}
			r.Locks = append(r.Locks, l)
		}
	case "committed":
		r.CommitTS, err = parseTS(args[1])
	case "rolledback":
	case "error":
		r.Err = &ports.KeyError{Kind: ports.KeyErrorOther, Text: "no"}
	default:
		err = fmt.Errorf("secondaries %q", args[0])
	}
	return ports.Event{Kind: ports.EventReply, Reply: r}, err
}

// resolverRunner is a runner with the script commands for lock resolution.
type resolverRunner struct {
	*smtest.Runner
	caller *resolverRoot
}

// newResolverRunner creates a resolver in a cluster of two regions: [,m) on store 1 and [m,) on store 2. The caller's
// timestamp is T100.
func newResolverRunner(purpose Purpose) *resolverRunner {
	c := &resolverRoot{spec: Spec{Purpose: purpose, CallerTS: ms(100), Deadline: ports.Instant(20 * time.Second)}}
	p := &resolverRunner{Runner: newRunner(c), caller: c}
	p.Status = c.status
	p.Commands = map[string]func([]string) (ports.Event, error){
		"meet":        p.meet,
		"present":     parseCurrentTS,
		"status":      parseStatus,
		"secondaries": parseSecondaries,
		"removed":     parseResolveLock,
		"unlocked":    parsePessimisticRollback,
		"splits":      p.splitRegion,
		"reading":     p.setReadTS,
		"undefined":   func([]string) (ports.Event, error) { return ports.Event{Kind: ports.EventReply}, nil },
	}
	return p
}

func newRunner(m sm.Machine) *smtest.Runner {
	r := smtest.NewRunner(m)
	r.Env.Codec = key.Codec{Mode: key.Raw}
	r.Env.Regions = smtest.Regions{smtest.Entry("1:1.1 [,m) 11@1*"), smtest.Entry("2:1.1 [m,) 21@2*")}
	r.Env.Stores = smtest.Up(1, 2)
	return r
}

// meet begins a round for the locks in args.
func (p *resolverRunner) meet(args []string) (ports.Event, error) {
	p.caller.locks = nil
	for _, text := range args {
		l, err := parseLock(text)
		if err != nil {
			return ports.Event{}, err
		}
		p.caller.locks = append(p.caller.locks, l)
	}
	return ports.Event{Kind: ports.EventStart}, nil
}

// setReadTS sets the caller's read timestamp for the following rounds.
func (p *resolverRunner) setReadTS(args []string) (ports.Event, error) {
	var err error
	p.caller.spec.CallerTS, err = parseTS(args[0])
	return ports.Event{Kind: ports.EventTimer}, err
}

// splitRegion responds with an EpochNotMatch error in which region 1 is split at the given key.
func (p *resolverRunner) splitRegion(args []string) (ports.Event, error) {
	f := &ports.RegionFault{Kind: ports.FaultEpochNotMatch}
	for _, text := range []string{"1:2.1 [," + args[0] + ") 11@1", "3:2.1 [" + args[0] + ",m) 31@1"} {
		r, err := smtest.ParseRegion(text)
		if err != nil {
			return ports.Event{}, err
		}
		f.Regions = append(f.Regions, r)
	}
	return ports.Event{
		Kind: ports.EventReply, Reply: &ports.ResolveLockReply{ReplyHeader: ports.ReplyHeader{Fault: f}},
	}, nil
}

func parseCurrentTS(args []string) (ports.Event, error) {
	ts, err := parseTS(args[0])
	return ports.Event{Kind: ports.EventTimestamp, TS: ts}, err
}

func parseResolveLock(args []string) (ports.Event, error) {
	r := &ports.ResolveLockReply{}
	if len(args) > 0 {
		r.Err = &ports.KeyError{Kind: ports.KeyAbort, Text: args[0]}
	}
	return ports.Event{Kind: ports.EventReply, Reply: r}, nil
}

func parsePessimisticRollback(args []string) (ports.Event, error) {
	r := &ports.PessimisticRollbackReply{}
	if len(args) > 0 {
		r.Errors = []ports.KeyError{{Kind: ports.KeyErrorOther, Text: args[0]}}
	}
	return ports.Event{Kind: ports.EventReply, Reply: r}, nil
}

// script plays a script, and fails the test if the script is invalid.
func (p *resolverRunner) script(t testing.TB, text string) string {
	t.Helper()
	transcript := formatTimestamps(p.Play(text))
	if strings.Contains(transcript, "script error") {
		t.Fatal(transcript)
	}
	return transcript
}

// prewriteLock returns a prewrite lock of the transaction with start_ts T10 and primary p.
func prewriteLock(name string) ports.Lock {
	return ports.Lock{Key: []byte(name), Primary: []byte("p"), StartTS: ms(10), TTL: 3000, TxnSize: 1}
}
