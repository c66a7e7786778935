package lock

import (
	"fmt"
	"strings"
	"testing"
	"unsafe"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/fanout"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/coretest"
	"github.com/tikvx/tikvx/tests/support/smtest"
)

// scenario is a script that brings a resolver into a state. The resolver then awaits its newest effect.
type scenario struct {
	purpose Purpose
	script  string
	state   string
}

var scenarios = map[string]scenario{
	"new":                 {Read, "", "resolved"},
	"fetching":            {Read, "meet k<p@T10", "fetching"},
	"fetching, no answer": {Read, "meet k<p@T10\nrefused #1 timeout", "fetching"},
	"checking":            {Write, "meet k<p@T10\npresent #1 T50", "settling"},
	"checking, absent":    {Write, "meet k<p@T10\npresent #1 T50\nstatus #2 absent", "settling"},
	"cleaning":            {Write, "meet k<p@T10\npresent #1 T50\nstatus #2 committed T20", "settling"},
	"rolling back":        {Write, "meet k<p@T10,pessimistic\npresent #1 T5000\nstatus #2 mismatch", "settling"},
	"left to the cleaner": {Read, "meet k<p@T10\npresent #1 T50\nstatus #2 committed T20", "resolved"},
	"resolved":            {Write, "meet k<p@T10\npresent #1 T50\nstatus #2 alive 3000", "resolved"},
	"failed":              {Write, "meet k<p@T10\npresent #1 T50\nstatus #2 error", "resolved"},
	"failed, more to do":  {Read, "meet a<p@T10 b<q@T11\npresent #1 T50\nstatus #3 error\n", "resolved"},
}

func (s scenario) run(t testing.TB) *resolverRunner {
	p := newResolverRunner(s.purpose)
	p.Script(t, s.script)
	require.Equal(t, s.state, resolverStates[p.caller.resolver.state])
	return p
}

// The test feeds every event kind in every scenario, with the awaited token and with a stray token. Unlisted events
// must leave the state unchanged and have no effects.
func TestResolverTransitions(t *testing.T) {
	inFlight := coretest.Moves{
		ports.EventReply: "resolved", ports.EventLost: "settling", ports.EventUnsent: "settling",
		ports.EventCancel: "resolved",
	}
	moves := map[string]coretest.Moves{
		"fetching": {
			ports.EventTimestamp: "settling", ports.EventRefused: "fetching", ports.EventCancel: "resolved",
		},
		"fetching, no answer": {ports.EventTimer: "fetching", ports.EventCancel: "resolved"},
		"checking, absent":    {ports.EventTimer: "settling", ports.EventCancel: "resolved"},
		"checking":            inFlight, "cleaning": inFlight, "rolling back": inFlight,
	}
	ev := ports.Event{TS: ms(50), Reply: &ports.GetReply{}, Cause: ports.Cause{Kind: ports.CauseTimeout}}
	for name, s := range scenarios {
		coretest.Transitions{
			New:    func() *coretest.Runner { return newResolverRunner(s.purpose).Runner },
			Script: s.script, State: s.state, Moves: moves[name], Event: ev, Final: "resolved", Child: true,
		}.Check(t, name)
	}
}

// An event is ignored if it is addressed to a worker that does not exist, is idle, or is in another stage.
func TestResolverIgnoresWrongAddresses(t *testing.T) {
	p := scenarios["checking"].run(t)
	sent, _ := p.Sent(2)
	before := p.caller.resolver.String()
	for hop := range 256 {
		for stage := range 4 {
			addr := ports.Addr(0).With(0, 1).With(1, uint8(hop)).With(2, uint8(stage)).With(3, hopCall)
			if addr == sent.Tok.Addr {
				continue
			}
			tok := ports.Tok{Addr: addr, Gen: sent.Tok.Gen}
			p.Feed(ports.Event{Kind: ports.EventReply, Tok: tok, Reply: &ports.GetReply{}})
			require.Empty(t, p.Effects)
			require.Equal(t, before, p.caller.resolver.String())
		}
	}
}

// Any failure of a child machine ends the round with a failure.
func TestEveryFailureOfAChildEndsTheRound(t *testing.T) {
	for name, purpose := range map[string]Purpose{
		"fetching": Read, "checking": Write, "cleaning": Write, "rolling back": Write,
	} {
		for cause := ports.CauseNone; cause <= ports.CauseHung; cause++ {
			p := scenarios[name].run(t)
			p.Now = p.caller.spec.Deadline
			kind := ports.EventLost
			if name == "fetching" {
				kind = ports.EventRefused
			}
			p.RespondLast(ports.Event{Kind: kind, Cause: ports.Cause{Kind: cause}})
			r := &p.caller.resolver
			require.True(t, r.Resolved(), "%s, %v, cause %d", name, purpose, cause)
			require.True(t, r.Result().Failure.Failed(), "%s, cause %d", name, cause)
			require.Zero(t, r.Result().Wait)
		}
	}
}

// A round that fails before it has the current timestamp reports the lock's age from the client's newest timestamp.
func TestRoundWithoutCurrentTSReportsLockAge(t *testing.T) {
	for name, end := range map[string]func(*resolverRunner){
		"cancel":  func(p *resolverRunner) { p.Feed(ports.Event{Kind: ports.EventCancel}) },
		"refusal": func(p *resolverRunner) { p.Script(t, "refused #1 rejected") },
	} {
		p := newResolverRunner(Write)
		p.Env.Clock.TS = ms(40)
		p.Script(t, "meet k<p@T10")
		end(p)
		want := sm.Wait{PD: sm.WaitTimestamp, Holder: ms(10), Seen: ms(40)}
		require.Equal(t, want, p.caller.resolver.Result().Failure.Wait, name)
	}
}

// The failure of a cancelled round records the attempts.
func TestCancelledRoundsCarryTheirHistory(t *testing.T) {
	for text, attempts := range map[string]int{
		"meet k<p@T10\nrefused #1 connection":                                               0,
		"meet k<p@T10\npresent #1 T50\nlost #2 connection":                                  1,
		"meet k<p@T10\npresent #1 T50\nstatus #2 committed T20":                             0,
		"meet k<p@T10 l<q@T11\npresent #1 T50\nstatus #2 committed T20\nlost #3 connection": 1,
	} {
		p := newResolverRunner(Write)
		p.Script(t, text)
		p.Feed(ports.Event{Kind: ports.EventCancel})
		f := p.caller.resolver.Result().Failure
		require.Equal(t, sm.FailCancelled, f.Code, text)
		require.Equal(t, attempts, f.History.Count, text)
		if !strings.Contains(text, "committed") {
			require.Equal(t, ports.ComposeTimestamp(10, 0), f.Wait.Holder, "%s: the lock holder", text)
		}
		p.Feed(ports.Event{Kind: ports.EventCancel})
		require.Equal(t, f, p.caller.resolver.Result().Failure, "the round is over")
	}
}

// Cancel ends the round without a result. A reader hands the locks that it was removing to the client's cleaner.
func TestCancelHandsReadersLocksToCleaner(t *testing.T) {
	for _, purpose := range []Purpose{Read, Write} {
		p := newResolverRunner(purpose)
		p.Script(t, "meet a<p@T10 z<q@T11\npresent #1 T50\nstatus #2 rolledback none\nstatus #3 alive 3000")
		if purpose == Read {
			p.Env.Txns = smtest.Txns{ms(10): {}}
			p.Script(t, "meet a<p@T10")
		}
		require.False(t, p.caller.resolver.Resolved())
		var out sm.Effects
		p.caller.resolver.Cancel(&out)
		require.Equal(t, Result{Failure: sm.Failure{Code: sm.FailCancelled}}, *p.caller.resolver.Result())
		if purpose == Write {
			require.Empty(t, out.List)
			continue
		}
		require.Len(t, out.List, 1)
		require.Equal(t, &ports.Fact{
			Kind: ports.FactLocksLeft, StartTS: ms(10), Left: &ports.LeftLocks{Keys: [][]byte{[]byte("a")}},
		}, out.List[0].Fact)
	}
}

// A round after the deadline sends no request.
func TestResolverSendsNothingAfterDeadline(t *testing.T) {
	p := newResolverRunner(Write)
	p.Now = p.caller.spec.Deadline
	p.Script(t, "meet k<p@T10")
	require.Equal(t, sm.FailDeadline, p.caller.resolver.Result().Failure.Code)
	require.Empty(t, p.Effects)

	p = newResolverRunner(Write)
	p.Script(t, "meet k<p@T10")
	p.Now = p.caller.spec.Deadline
	p.Script(t, "present #1 T50")
	require.Equal(t, sm.FailDeadline, p.caller.resolver.Result().Failure.Code, "the status was not asked for any more")

	p = newResolverRunner(Write)
	p.Env.Txns = smtest.Txns{ms(10): {CommitTS: ms(20)}}
	p.Now = p.caller.spec.Deadline
	p.Script(t, "meet k<p@T10")
	require.Equal(t, sm.FailDeadline, p.caller.resolver.Result().Failure.Code, "nothing is removed any more")
}

func TestZeroResolver(t *testing.T) {
	var r Resolver
	require.True(t, r.Resolved())
	require.Empty(t, r.ResolvedLocks())
	require.Empty(t, r.CommittedLocks())
	require.Zero(t, *r.Result())
	var out sm.Effects
	r.Cancel(&out)
	require.Zero(t, *r.Result(), "there was no round to be cancelled")
	require.LessOrEqual(t, unsafe.Sizeof(r), uintptr(512), "reads that meet no lock embed it")
	require.Zero(t, testing.AllocsPerRun(100, func() { r.Cancel(&out); _ = r.ResolvedLocks() }))
}

// Later rounds do not modify the slices returned by ResolvedLocks and CommittedLocks.
func TestListsAreNeverOverwritten(t *testing.T) {
	p := newResolverRunner(Read)
	p.Script(t, "meet k<p@T10 l<q@T11\npresent #1 T50\nstatus #2 alive 3000 pushed\nstatus #3 committed T20")
	ignore, through := p.caller.resolver.ResolvedLocks(), p.caller.resolver.CommittedLocks()
	var clone Resolver
	p.caller.resolver.CloneInto(&clone)
	p.Script(t, "meet k<p@T12 l<q@T13\npresent #4 T50\nstatus #5 rolledback none\nstatus #6 committed T20")
	p.Script(t, "reading T300\nmeet k<p@T14\npresent #7 T310\nstatus #8 alive 3000 pushed")
	require.Equal(t, []ports.Timestamp{ms(14)}, p.caller.resolver.ResolvedLocks())
	require.Empty(t, p.caller.resolver.CommittedLocks())
	require.Equal(t, []ports.Timestamp{ms(10)}, ignore)
	require.Equal(t, []ports.Timestamp{ms(11)}, through)
	require.Equal(t, ignore, clone.ResolvedLocks())
	require.Equal(t, cap(ignore), len(ignore), "an append to the list allocates memory of its own")
}

// Locks and replies are borrowed, so the resolver must not retain their memory.
func TestResolverRetainsNoBorrowedMemory(t *testing.T) {
	p := newResolverRunner(Write)
	l := prewriteLock("k")
	p.caller.locks = []ports.Lock{l}
	p.Feed(ports.Event{Kind: ports.EventStart})
	l.Key[0], l.Primary[0] = '!', '!'
	p.Script(t, "present #1 T50")
	require.Equal(t, "p", string(p.Effects[1].Request.(*ports.CheckTxnStatusRequest).Primary))
	p.Script(t, "status #2 committed T20")
	require.Equal(t, "k", string(p.Effects[1].Request.(*ports.ResolveLockRequest).Keys[0]))

	reply := &ports.ResolveLockReply{Err: &ports.KeyError{Kind: ports.KeyAbort, Key: []byte("k")}}
	p.Respond(3, coretest.Reply(reply))
	reply.Err.Key[0], reply.Err.Kind = '!', 0
	kept := p.caller.resolver.Result().Failure.KeyError
	require.Equal(t, &ports.KeyError{Kind: ports.KeyAbort, Key: []byte("k")}, kept)
}

// A shared lock without a key inherits the key of its set.
func TestSharedMembersWithoutAKey(t *testing.T) {
	member := prewriteLock("")
	member.Key = nil
	jobs, ok := groupLocks([]ports.Lock{{Key: []byte("k"), Shared: []ports.Lock{member}}})
	require.True(t, ok)
	require.Equal(t, [][]byte{[]byte("k")}, jobs[0].keys)
}

func TestJobTakesMaxTTLAndTxnSize(t *testing.T) {
	a, b := prewriteLock("a"), prewriteLock("b")
	a.TTL, a.TxnSize, b.IsTxnFile, b.ForUpdateTS = 9000, 7, true, ms(11)
	jobs, _ := groupLocks([]ports.Lock{b, a})
	require.Len(t, jobs, 1, "the statements of a prewritten transaction do not matter")
	require.Equal(t, uint64(9000), jobs[0].ttl)
	require.Equal(t, uint64(7), jobs[0].txnSize)
	require.True(t, jobs[0].txnFile)
	require.Equal(t, [][]byte{[]byte("a"), []byte("b")}, jobs[0].keys)
}

// Only a few requests are in flight initially, however many transactions block the caller.
func TestWorkersAreBounded(t *testing.T) {
	p := newResolverRunner(Read)
	for i := range 300 {
		l := prewriteLock("k")
		l.StartTS = ms(int64(10 + i))
		p.caller.locks = append(p.caller.locks, l)
	}
	p.Feed(ports.Event{Kind: ports.EventStart})
	p.Script(t, "present #1 T500")
	require.Len(t, p.caller.resolver.pool.workers, fanout.FirstPace)
	require.LessOrEqual(t, hopWorkers+fanout.MaxWorkers, 255, "every worker has an address")
}

// Each of 100,000 finished transactions costs one status check. No event may scan or shift the job queue; otherwise
// this test takes minutes.
func TestRoundsOverManyTransactions(t *testing.T) {
	const many = 100_000
	p := newResolverRunner(Read)
	p.caller.spec.Deadline = ports.Never
	for i := range many {
		l := prewriteLock("p")
		l.StartTS = ms(10) + ports.Timestamp(i)
		p.caller.locks = append(p.caller.locks, l)
	}
	var out sm.Effects
	pending := 0
	inFlight := map[ports.Tok]bool{}
	feed := func(ev ports.Event) {
		out.Reset()
		p.caller.Step(&p.Env, &ev, &out)
		for i := range out.List {
			if e := &out.List[i]; e.Kind == sm.EffectSend {
				inFlight[e.Tok] = true
				pending++
			}
		}
	}
	feed(ports.Event{Kind: ports.EventStart})
	currentTS := ports.Event{Kind: ports.EventTimestamp, Tok: out.List[0].Tok, TS: ms(50_000)}
	w := p.caller.resolver.pool
	feed(currentTS)
	third := &w.checks[2]
	answered := 0
	for pending > 0 {
		for tok := range inFlight {
			delete(inFlight, tok)
			pending--
			answered++
			feed(ports.Event{Kind: ports.EventReply, Tok: tok, Reply: &ports.CheckTxnStatusReply{}})
			if answered == 1 {
				// The response frees one worker and raises the concurrency limit by one.
				require.Same(t, third, &w.checks[0], "an event moved the queue")
			}
			break
		}
	}
	require.Equal(t, many, answered)
	require.True(t, p.caller.resolver.Resolved())
	require.Len(t, p.caller.resolver.ResolvedLocks(), many)
}

func TestResolverContract(t *testing.T) {
	for name, s := range scenarios {
		t.Run(name, func(t *testing.T) { smtest.Contract(t, &s.run(t).caller.resolver) })
	}
	p := newResolverRunner(Read)
	p.caller.spec.Attributes.RequestSource = "x"
	p.Script(t, "meet a<p@T10 b<q@T11 c<q@T12 d<q@T13,pessimistic\npresent #1 T50\nstatus #2 committed T20\n"+
		"status #3 rolledback none\nstatus #4 alive 3000")
	smtest.Contract(t, &p.caller.resolver)
}

func TestStringsNameWhatIsAwaitedWithoutKeys(t *testing.T) {
	for name, want := range map[string]string{
		"new":      "lock.Resolver resolved",
		"fetching": "lock.Resolver fetching; ts.Fetch asked; 1 queued",
		"checking": "lock.Resolver settling; lock.check asking: route.Call sending, region 2:1.1, attempt 1 at store 2",
		"cleaning": "lock.Resolver settling; lock.clean removing: route.Call sending, region 1:1.1, attempt 1 at store 1",
	} {
		require.Equal(t, want, scenarios[name].run(t).caller.resolver.String())
	}
}

// Locks are grouped into the same jobs regardless of their order.
func TestJobsDoNotDependOnTheOrder(t *testing.T) {
	var locks []ports.Lock
	for _, text := range []string{
		"c<p@T10,pessimistic,fu=T12", "d<p@T10", "e<q@T10,pessimistic,fu=T12", "a<p@T10,pessimistic,fu=T13",
		"b<p@T10", "b<p@T9", "a<p@T10,pessimistic,fu=T12",
	} {
		locks = append(locks, coretest.Lock(text))
	}
	want, _ := groupLocks(locks)
	require.Len(t, want, 5)
	for range locks {
		locks = append(locks[1:], locks[0])
		jobs, ok := groupLocks(locks)
		require.True(t, ok)
		require.Equal(t, want, jobs)
	}
}

// Another client has resolved the lock, and GC has removed a record. Only GC itself takes that for a failure.
func TestCallerLooksAgainIfALockIsGone(t *testing.T) {
	const text = "Error(Txn(Error(Mvcc(Error(%s { start_ts: TimeStamp(1), key: [107] })))))"
	for _, c := range []struct {
		purpose Purpose
		status  string
		err     ports.KeyError
		fails   bool
	}{
		{Write, "committed T20", ports.KeyError{Kind: ports.KeyTxnLockNotFound, Key: []byte("k")}, false},
		{Write, "committed T20", ports.KeyError{Kind: ports.KeyRetryable, Text: fmt.Sprintf(text, "TxnLockNotFound")}, false},
		{Write, "rolledback expired", ports.KeyError{Kind: ports.KeyAbort, Text: fmt.Sprintf(text, "Committed")}, false},
		{Write, "committed T20", ports.KeyError{Kind: ports.KeyAbort, Text: fmt.Sprintf(text, "BadFormat")}, true},
		{Collect, "committed T20", ports.KeyError{Kind: ports.KeyTxnLockNotFound, Key: []byte("k")}, true},
	} {
		p := scenario{c.purpose, "meet k<p@T10\npresent #1 T50\nstatus #2 " + c.status, "settling"}.run(t)
		p.RespondLast(coretest.Reply(&ports.ResolveLockReply{Err: &c.err}))
		require.True(t, p.caller.resolver.Resolved(), "%+v", c)
		result := p.caller.resolver.Result()
		require.Equal(t, c.fails, result.Failure.Failed(), "%+v", c)
		require.Equal(t, c.fails, result.Wait == 0, "%+v", c)
	}
}
