package lock

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/sm/smtest"
	"github.com/tikvx/tikvx/ports"
)

// left is the fact that a read has met locks of the transaction that began at a millisecond.
func left(start int64, byRegion bool, keys ...string) ports.Event {
	f := &ports.Fact{Kind: ports.FactLocksLeft, StartTS: ms(start), CommitTS: ms(start + 5)}
	f.Left = &ports.LeftLocks{ByRegion: byRegion, Attributes: ports.Attributes{RequestSource: "x"}}
	for _, k := range keys {
		f.Left.Keys = append(f.Left.Keys, []byte(k))
	}
	return ports.Event{Kind: ports.EventLearn, Fact: f}
}

// sends returns the requests of the last event.
func sends(r *smtest.Runner) []sm.Effect {
	var list []sm.Effect
	for _, e := range r.Effects {
		if e.Kind == sm.EffectSend {
			list = append(list, kept(e))
		}
	}
	return list
}

func done(e sm.Effect) ports.Event {
	return ports.Event{Kind: ports.EventReply, Tok: e.Tok, Reply: &ports.ResolveLockReply{}}
}

func TestCleanerRemovesWhatIsLeft(t *testing.T) {
	var c Cleaner
	r := newRunner(&c)
	r.Feed(left(10, false, "a", "z"))
	first := sends(r)
	require.Len(t, first, 1)
	require.Equal(t, &ports.ResolveLockRequest{StartTS: ms(10), CommitTS: ms(15), Keys: [][]byte{[]byte("a")}},
		first[0].Request)
	require.Equal(t, "x", first[0].Header.RequestSource)
	require.Equal(t, 1, c.Len())
	r.Feed(done(first[0]))
	second := sends(r)
	require.Equal(t, [][]byte{[]byte("z")}, second[0].Request.(*ports.ResolveLockRequest).Keys)
	r.Feed(done(second[0]))
	require.Zero(t, c.Len())
	r.Feed(left(10, true, "a"))
	require.Empty(t, sends(r)[0].Request.(*ports.ResolveLockRequest).Keys, "the whole region")
	require.False(t, c.Done())

	for _, ev := range []ports.Event{
		{Kind: ports.EventLearn}, {Kind: ports.EventCancel}, left(11, false), done(second[0]),
		{Kind: ports.EventLearn, Fact: &ports.Fact{Kind: ports.FactLocksLeft}},
		{Kind: ports.EventLearn, Fact: &ports.Fact{Kind: ports.FactTxn, StartTS: 7}},
	} {
		r.Feed(ev)
		require.Empty(t, r.Effects)
	}
}

// A lock that cannot be removed at the moment costs the same however often it is read.
func TestReadsOfALockedKeyShareItsRemoval(t *testing.T) {
	costs := map[int]int{}
	for _, reads := range []int{10, 5000} {
		var c Cleaner
		r := newRunner(&c)
		var pending []sm.Effect
		take := func() {
			for _, e := range r.Effects {
				if e.Kind == sm.EffectSend {
					costs[reads]++
				}
				if e.Tok != (ports.Tok{}) {
					pending = append(pending, e)
				}
			}
		}
		for range reads {
			r.Feed(left(10, false, "a"))
			take()
			require.Equal(t, 1, c.Len())
		}
		for len(pending) > 0 {
			e := pending[0]
			pending = pending[1:]
			ev := ports.Event{Kind: ports.EventReply, Tok: e.Tok, Reply: &ports.ResolveLockReply{
				ReplyHeader: ports.ReplyHeader{Fault: &ports.RegionFault{Kind: ports.FaultDiskFull}}}}
			if e.Kind == sm.EffectArm {
				r.Now = max(r.Now, e.At)
				ev = ports.Event{Kind: ports.EventTimer, Tok: e.Tok}
			}
			r.Feed(ev)
			take()
		}
		require.Zero(t, c.Len(), "it is given up")
		require.LessOrEqual(t, r.Now, ports.Instant(cleanBudget+time.Second))
	}
	require.Equal(t, costs[10], costs[5000])
	require.Less(t, costs[10], 100)
}

// However much is reported while nothing can be removed, what is kept has a bound, and what
// is kept is removed afterwards.
func TestCleanerIsBounded(t *testing.T) {
	var c Cleaner
	r := newRunner(&c)
	var out []sm.Effect
	feed := func(ev ports.Event) {
		r.Feed(ev)
		out = append(out, sends(r)...)
	}
	many := make([]string, 2*maxLeft)
	for i := range many {
		many[i] = fmt.Sprintf("k%08d", i)
	}
	for i := range 3 * maxLeft {
		feed(left(int64(10+i), false, many[i%len(many)]))
	}
	require.Len(t, out, maxCleaning)
	require.Equal(t, maxLeft, c.keys)
	require.Len(t, c.order, maxLeft)
	for len(out) > 0 {
		e := out[0]
		out = out[1:]
		feed(done(e))
	}
	require.Zero(t, c.keys)
	require.Zero(t, c.Len())
	require.Empty(t, c.waiting)
	for range maxCleaning {
		feed(left(9, false, "a"))
		feed(left(8, false, "a"))
	}
	require.Len(t, out, 2)
	feed(left(7, false, many...))
	require.Len(t, out, 3, "of a transaction with more locks than may wait the first are removed")
	require.Len(t, c.workers[2].leftover.keys, maxLeft)
}

// Whatever is reported, in any order and with answers in any order, is removed once all
// answers are there, with the verdict of its transaction and no other.
func TestCleanerAgainstASet(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var c Cleaner
		r := newRunner(&c)
		knobs := *r.Env.Knobs
		knobs.Workers = rapid.IntRange(1, 3).Draw(t, "workers")
		r.Env.Knobs = &knobs
		names := []string{"a", "b", "l", "n", "z"}
		want, got := map[string]bool{}, map[string]bool{}
		var pending []sm.Effect
		for steps := rapid.IntRange(1, 40).Draw(t, "steps"); steps > 0 || len(pending) > 0; steps-- {
			if steps > 0 && (len(pending) == 0 || rapid.Bool().Draw(t, "report")) {
				start := rapid.Int64Range(10, 13).Draw(t, "start")
				from := rapid.IntRange(0, len(names)-1).Draw(t, "from")
				keys := names[from:rapid.IntRange(from+1, len(names)).Draw(t, "to")]
				for _, k := range keys {
					want[fmt.Sprintf("%d %s", start, k)] = true
				}
				r.Feed(left(start, false, keys...))
			} else {
				i := rapid.IntRange(0, len(pending)-1).Draw(t, "answered")
				e := pending[i]
				pending = append(pending[:i], pending[i+1:]...)
				q := e.Request.(*ports.ResolveLockRequest)
				if q.CommitTS.Physical() != q.StartTS.Physical()+5 {
					t.Fatalf("%v was not committed at %v", q.StartTS, q.CommitTS)
				}
				for _, k := range q.Keys {
					got[fmt.Sprintf("%d %s", q.StartTS.Physical(), k)] = true
				}
				r.Feed(done(e))
			}
			pending = append(pending, sends(r)...)
			if len(pending) > knobs.Workers {
				t.Fatalf("%d requests of %d workers", len(pending), knobs.Workers)
			}
		}
		if len(got) != len(want) || c.Len() != 0 || c.keys != 0 {
			t.Fatalf("removed %v of %v; %s", got, want, &c)
		}
	})
}

func TestCleanerContract(t *testing.T) {
	var c Cleaner
	smtest.Contract(t, &c)
	r := newRunner(&c)
	knobs := *r.Env.Knobs
	knobs.Workers = 1
	r.Env.Knobs = &knobs
	for i := range int64(3) {
		r.Feed(left(10+i, i == 2, "a", "z"))
	}
	r.Feed(left(11, false, "b"))
	require.Equal(t, "lock.Cleaner removing: 3 transactions, 2 wait", c.String())
	require.Equal(t, 5, c.keys)
	smtest.Contract(t, &c)
}

// surveyLeft is the fact that a caller has left the survey of the transaction that began at T10, with primary p.
func surveyLeft() ports.Event {
	ev := left(10, false, "p")
	ev.Fact.CommitTS, ev.Fact.Left.ExpiredAt = 0, ms(3011)
	return ev
}

// respond answers the only request of the last event, and returns it.
func respond(t *testing.T, r *smtest.Runner, parse func([]string) (ports.Event, error), args ...string) ports.Request {
	t.Helper()
	sent := sends(r)
	require.Len(t, sent, 1)
	ev, err := parse(args)
	require.NoError(t, err)
	ev.Tok = sent[0].Tok
	r.Feed(ev)
	return sent[0].Request
}

// The survey runs once however many callers leave it, and may take longer than the budget if each region responds.
func TestCleanerFinishesSurvey(t *testing.T) {
	var c Cleaner
	r := newRunner(&c)
	r.Feed(surveyLeft())
	asked := respond(t, r, parseStatus, "alive", "3000", "async=T20/a/z")
	require.Equal(t, ms(3011), asked.(*ports.CheckTxnStatusRequest).CurrentTS)
	smtest.Contract(t, &c)
	r.Now = r.Now.Add(cleanBudget + time.Second)
	respond(t, r, parseSecondaries, "locked", "T30")
	r.Now = r.Now.Add(cleanBudget - time.Second)
	respond(t, r, parseSecondaries, "locked", "T25")
	require.Equal(t, &ports.Fact{Kind: ports.FactTxn, StartTS: ms(10), CommitTS: ms(30)}, r.Effects[0].Fact)
	require.Equal(t, &ports.ResolveLockRequest{StartTS: ms(10), CommitTS: ms(30), Keys: [][]byte{[]byte("a")}},
		respond(t, r, removed))
	last := sends(r)[0]
	require.Equal(t, [][]byte{[]byte("p"), []byte("z")}, last.Request.(*ports.ResolveLockRequest).Keys)
	r.Feed(surveyLeft())
	require.Empty(t, r.Effects)
	r.Feed(done(last))
	require.Zero(t, c.Len())
}

// A survey without an outcome removes nothing and reports nothing.
func TestCleanerDropsUndecidedSurvey(t *testing.T) {
	for _, status := range [][]string{{"error"}, {"alive", "9000", "async=T20/a"}} {
		var c Cleaner
		r := newRunner(&c)
		r.Feed(surveyLeft())
		respond(t, r, parseStatus, status...)
		require.Empty(t, r.Effects)
		require.Zero(t, c.Len())
	}
}

// A survey's fact has no commit timestamp. Merged with a known outcome in either order, it rolls nothing back.
func TestKnownOutcomeReplacesWaitingSurvey(t *testing.T) {
	for _, facts := range [][]ports.Event{{surveyLeft(), left(10, false, "a")}, {left(10, false, "a"), surveyLeft()}} {
		var c Cleaner
		r := newRunner(&c)
		knobs := *r.Env.Knobs
		knobs.Workers = 1
		r.Env.Knobs = &knobs
		r.Feed(left(5, false, "b"))
		other := sends(r)[0]
		r.Feed(facts[0])
		r.Feed(facts[1])
		r.Feed(done(other))
		require.Equal(t, &ports.ResolveLockRequest{StartTS: ms(10), CommitTS: ms(15), Keys: [][]byte{[]byte("a")}},
			respond(t, r, removed))
		require.Zero(t, c.Len())
		require.Zero(t, c.keys)
	}
}

// The garbage collector's keys are not those of the client's keyspace, so that the cleaner must not get them.
func TestCollectorKeepsItsSurvey(t *testing.T) {
	transcript := newPlay(Collect).script(t,
		"meet k<p@T10,async\npresent #1 T50\nstatus #2 alive 3000 async=T20/k/y\ncancel")
	require.Contains(t, transcript, "CheckSecondaryLocksRequest")
	require.NotContains(t, transcript, "locks left")
}
