package sim_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/ports"
)

// interceptTimeout is the timeout of each request of an interceptFixture.
const interceptTimeout = time.Second

// interceptFixture is a cluster with raw keys in one region, and a client that records its results.
type interceptFixture struct {
	t       *testing.T
	w       *sim.World
	client  *sim.Client
	to      ports.Endpoint
	header  ports.Header
	results []ports.Event
}

func newInterceptFixture(t *testing.T) *interceptFixture {
	w, err := sim.New(sim.Config{RawKeys: true, Chooser: sim.Boring{}})
	require.NoError(t, err)
	t.Cleanup(w.Close)
	region := w.Regions()[0]
	leader, _ := region.Peer(region.Leader)
	return &interceptFixture{
		t: t, w: w, client: w.Client("ada"), header: ports.Header{Region: region.RegionVersion, Peer: leader},
		to: ports.Endpoint{Store: leader.Store, Address: w.Stores()[leader.Store-1].Address},
	}
}

// Post implements [ports.Sink].
func (f *interceptFixture) Post(ev ports.Event) { f.results = append(f.results, ev) }

func (f *interceptFixture) deadline() ports.Instant { return f.w.Now().Add(interceptTimeout) }

func (f *interceptFixture) submit(req ports.Request) {
	f.client.Submit(f.to, &f.header, req, f.deadline(), ports.Tok{Gen: 7}, f)
}

// result runs the world for d, and returns the client's only result.
func (f *interceptFixture) result(d time.Duration) ports.Event {
	f.t.Helper()
	require.Empty(f.t, f.results, "a result was posted outside a step")
	f.w.Run(f.w.Now().Add(d), nil)
	require.Len(f.t, f.results, 1)
	ev := f.results[0]
	require.Equal(f.t, ports.Tok{Gen: 7}, ev.Tok)
	f.results = nil
	return ev
}

func (f *interceptFixture) submitPut(value string) {
	f.submit(&ports.RawPutRequest{Key: []byte("k"), Value: []byte(value)})
}

func (f *interceptFixture) put(value string) ports.Event {
	f.submitPut(value)
	return f.result(time.Minute)
}

func (f *interceptFixture) get() string {
	f.submit(&ports.RawGetRequest{Key: []byte("k")})
	ev := f.result(time.Minute)
	if ev.Lease != nil {
		defer ev.Lease.Release()
	}
	return string(ev.Reply.(*ports.RawGetReply).Value)
}

// onReply returns an interceptor that applies an action to the reply.
func onReply(action func(*sim.Exchange)) func(*sim.Exchange) {
	return func(x *sim.Exchange) { x.OnReply(func(ports.Reply) { action(x) }) }
}

func TestInterceptorDecidesResultAndEffect(t *testing.T) {
	const none, broken, timeout = ports.CauseNone, ports.CauseConnection, ports.CauseTimeout
	const reply, lost, half = ports.EventReply, ports.EventLost, interceptTimeout / 2
	type action = func(*sim.Exchange)
	drop := func(x *sim.Exchange) { x.Drop() }
	fail := func(x *sim.Exchange) { x.Fail(broken) }
	answer := func(x *sim.Exchange) { x.Answer(&ports.RawWriteReply{Of: ports.VerbRawPut}) }
	delay := func(d time.Duration) action { return func(x *sim.Exchange) { x.Delay(d) } }
	unsent := func(x *sim.Exchange) { x.FailUnsent(broken); x.Release() }
	change := func(x *sim.Exchange) { x.Request.(*ports.RawPutRequest).Value = []byte("other") }
	for name, c := range map[string]struct {
		action action
		kind   ports.EventKind
		cause  ports.CauseKind
		took   time.Duration
		stored string
	}{
		"observe":              {func(*sim.Exchange) {}, reply, none, 0, "v"},
		"change":               {change, reply, none, 0, "other"},
		"drop":                 {drop, lost, timeout, interceptTimeout, ""},
		"drop and release":     {func(x *sim.Exchange) { x.Drop(); x.Release() }, lost, timeout, interceptTimeout, ""},
		"drop reply":           {onReply(drop), lost, timeout, interceptTimeout, "v"},
		"delay":                {delay(half), reply, none, half, "v"},
		"delay reply":          {onReply(delay(half)), reply, none, half, "v"},
		"delay too long":       {delay(3 * half), lost, timeout, interceptTimeout, "v"},
		"delay reply too long": {onReply(delay(3 * half)), lost, timeout, interceptTimeout, "v"},
		"ignore deadline":      {func(x *sim.Exchange) { x.IgnoreDeadline(); x.Delay(3 * half) }, reply, none, 3 * half, "v"},
		"answer":               {answer, reply, none, 0, ""},
		"answer, then fail":    {func(x *sim.Exchange) { answer(x); fail(x) }, reply, none, 0, ""},
		"fail":                 {fail, lost, broken, 0, ""},
		"fail reply":           {onReply(fail), lost, broken, 0, "v"},
		"fail, arrive late":    {func(x *sim.Exchange) { fail(x); x.Delay(30 * time.Second) }, lost, broken, 0, "v"},
		"unsent":               {unsent, ports.EventUnsent, broken, 0, ""},
	} {
		t.Run(name, func(t *testing.T) {
			f := newInterceptFixture(t)
			f.w.Intercept(ports.VerbRawPut, c.action)
			began := f.w.Now()
			ev := f.put("v")
			require.Equal(t, c.kind, ev.Kind)
			require.Equal(t, c.cause, ev.Cause.Kind)
			require.InDelta(t, c.took, ev.Now.Sub(began), float64(50*time.Millisecond))
			require.Equal(t, c.stored, f.get())
		})
	}
}

func TestObservingInterceptorLeavesTheRunUnchanged(t *testing.T) {
	plain, observed, seen := newInterceptFixture(t), newInterceptFixture(t), 0
	observed.w.Intercept(ports.VerbNone, onReply(func(x *sim.Exchange) {
		require.Equal(t, "ada", x.Client)
		seen++
	}))
	for _, f := range []*interceptFixture{plain, observed} {
		f.put("v")
		require.Equal(t, "v", f.get())
	}
	require.Equal(t, 2, seen)
	require.Equal(t, plain.w.Hash(), observed.w.Hash())
}

func TestInterceptorsRunInOrderUntilRemoved(t *testing.T) {
	f, calls := newInterceptFixture(t), ""
	var held *sim.Exchange
	var removeFirst func()
	removeFirst = f.w.Intercept(ports.VerbRawPut, func(x *sim.Exchange) {
		calls, held = calls+"1", x
		x.Hold()
		removeFirst()
	})
	removeSecond := f.w.Intercept(ports.VerbNone, func(*sim.Exchange) { calls += "2" })
	removeThird := f.w.Intercept(ports.VerbNone, func(*sim.Exchange) { calls += "3" })
	f.submitPut("v")
	require.Equal(t, "1", calls)
	removeSecond()
	held.Release()
	held.Release()
	require.Equal(t, ports.EventReply, f.result(time.Minute).Kind)
	require.Equal(t, "13", calls)

	removeFirst()
	f.w.Heal()
	f.put("v")
	require.Equal(t, "133", calls)
	removeThird()
	f.put("v")
	require.Equal(t, "133", calls)
}

func TestAnswerCancelsTheDelayOfTheRequest(t *testing.T) {
	f := newInterceptFixture(t)
	before := f.get()
	f.w.Intercept(ports.VerbRawPut, func(x *sim.Exchange) {
		x.Delay(time.Millisecond)
		x.AnswerRegionError(ports.RegionFault{Kind: ports.FaultStaleCommand})
	})
	require.Equal(t, ports.EventReply, f.put("v").Kind)
	require.Equal(t, before, f.get())
}

func TestEarlierDelayDoesNotReleaseTheReply(t *testing.T) {
	f := newInterceptFixture(t)
	f.w.Intercept(ports.VerbRawPut, func(x *sim.Exchange) {
		x.OnReply(func(ports.Reply) { x.Hold() })
		x.Delay(interceptTimeout / 2)
		x.Release()
	})
	require.Equal(t, ports.EventLost, f.put("v").Kind)
}

func TestInterceptedMessagesShareNoMemory(t *testing.T) {
	f := newInterceptFixture(t)
	f.w.Intercept(ports.VerbRawPut, func(x *sim.Exchange) { x.Delay(time.Millisecond) })
	req := &ports.RawPutRequest{Key: []byte("k"), Value: []byte("v")}
	f.submit(req)
	req.Value[0] = 'x' // the client reuses its buffer
	f.result(time.Minute)

	var kept []*ports.RawGetReply
	remove := f.w.Intercept(ports.VerbRawGet, func(x *sim.Exchange) {
		x.OnReply(func(r ports.Reply) { kept = append(kept, r.(*ports.RawGetReply)) })
	})
	for range 3 {
		f.submit(&ports.RawGetRequest{Key: []byte("k")})
		f.result(time.Minute).Reply.(*ports.RawGetReply).Value[0] = 'x' // the application changes its value
	}
	remove()
	require.Equal(t, "v", f.get())
	require.Len(t, kept, 3)
	for _, r := range kept {
		require.Equal(t, "v", string(r.Value))
	}

	answer := &ports.RawGetReply{Value: []byte("a")}
	f.w.Intercept(ports.VerbRawGet, func(x *sim.Exchange) {
		x.Answer(answer)
		answer.Value[0]++
	})
	require.Equal(t, "a", f.get())
	require.Equal(t, "b", f.get())
}

// verbRequest is a request of any command type. It cannot be sent to a store.
type verbRequest struct{ Of ports.Verb }

func (r *verbRequest) Verb() ports.Verb { return r.Of }

func TestInterceptorAnswersEveryCommandType(t *testing.T) {
	f := newInterceptFixture(t)
	for verb := ports.VerbNone + 1; int(verb) < ports.Verbs; verb++ {
		remove := f.w.Intercept(verb, func(x *sim.Exchange) {
			x.AnswerRegionError(ports.RegionFault{Kind: ports.FaultServerIsBusy})
		})
		f.submit(&verbRequest{verb})
		reply := f.result(time.Millisecond).Reply
		require.Equal(t, verb, reply.Verb())
		require.Equal(t, ports.FaultServerIsBusy, reply.Region().Kind)
		remove()

		f.w.Intercept(verb, (*sim.Exchange).AnswerMalformed)
		f.submit(&verbRequest{verb})
		require.NotEqual(t, verb, f.result(time.Millisecond).Reply.Verb())
	}
}

func TestHeldRequestEndsWithItsClient(t *testing.T) {
	closed, crashed := newInterceptFixture(t), newInterceptFixture(t)
	for _, f := range []*interceptFixture{closed, crashed} {
		f.w.Intercept(ports.VerbRawPut, func(x *sim.Exchange) { x.Hold() })
		f.submitPut("v")
	}
	closed.client.Close()
	ev := closed.result(time.Millisecond)
	require.Equal(t, ports.EventLost, ev.Kind)
	require.Equal(t, ports.CauseClosed, ev.Cause.Kind)
	require.Equal(t, ports.EventUnsent, closed.put("v").Kind)

	crashed.client.Crash()
	crashed.w.Run(crashed.w.Now().Add(time.Minute), nil)
	require.Empty(t, crashed.results)
}

func TestInterceptorMisusePanics(t *testing.T) {
	w := newInterceptFixture(t).w
	require.PanicsWithValue(t, "sim: Intercept: the function is nil", func() { w.Intercept(ports.VerbGet, nil) })
	require.PanicsWithValue(t, "sim: InterceptPD: the function is nil", func() { w.InterceptPD(nil) })
	require.PanicsWithValue(t, "sim: Intercept: unknown command type", func() {
		w.Intercept(ports.Verb(ports.Verbs), func(*sim.Exchange) {})
	})
	failUnsent := func(x *sim.Exchange) { x.FailUnsent(ports.CauseHung) }
	for text, action := range map[string]func(*sim.Exchange){
		"this *ports.GetReply is not a reply for RawPut": func(x *sim.Exchange) { x.Answer(&ports.GetReply{}) },
		"this *ports.RawWriteReply is not a reply for RawPut": func(x *sim.Exchange) {
			x.Answer((*ports.RawWriteReply)(nil))
		},
		"this <nil> is not a reply for RawPut":               func(x *sim.Exchange) { x.Answer(nil) },
		"this *ports.GetRequest is not a request for RawPut": func(x *sim.Exchange) { x.Request = &ports.GetRequest{} },
		"a failure needs a cause":                            func(x *sim.Exchange) { x.Fail(ports.CauseNone) },
		"OnReply: the function is nil":                       func(x *sim.Exchange) { x.OnReply(nil) },
		"OnReply: the request has been sent":                 onReply(onReply(func(*sim.Exchange) {})),
		"FailUnsent: the request has been sent":              onReply(failUnsent),
	} {
		f := newInterceptFixture(t)
		f.w.Intercept(ports.VerbRawPut, action)
		f.submitPut("v") // a client would recover a panic here
		require.PanicsWithValue(t, "sim: "+text, func() { f.result(time.Minute) })
	}
	f := newInterceptFixture(t)
	var sent *sim.Exchange
	f.w.Intercept(ports.VerbRawPut, func(x *sim.Exchange) { sent = x })
	f.submitPut("v")
	require.PanicsWithValue(t, "sim: the message has already been passed on", sent.Hold)
}

func TestInterceptPDChangesAnswersAndFails(t *testing.T) {
	f := newInterceptFixture(t)
	var action func(*sim.PDExchange)
	f.w.InterceptPD(func(x *sim.PDExchange) { action(x) })
	lookup := func() ports.Event {
		f.client.Ask(&ports.Query{Kind: ports.QueryStores}, f.deadline(), ports.Tok{Gen: 7}, f)
		return f.result(time.Minute)
	}
	administer := func() ports.Event {
		f.client.Administer(&ports.AdminRequest{Kind: ports.AdminFindTiDB}, f.deadline(), ports.Tok{Gen: 7}, f)
		return f.result(time.Minute)
	}
	action = func(x *sim.PDExchange) { x.OnReply(func(r *sim.PDReply) { r.Stores[0].Address = "elsewhere" }) }
	require.Equal(t, "elsewhere", lookup().Stores[0].Address)
	action = func(x *sim.PDExchange) { require.Equal(t, ports.QueryStores, x.Query.Kind) }
	require.NotEqual(t, "elsewhere", lookup().Stores[0].Address)

	action = func(x *sim.PDExchange) { x.Answer(sim.PDReply{Admin: &ports.AdminReply{Found: true}}) }
	require.True(t, administer().Admin.Found)
	require.Panics(t, func() { lookup() })

	action = func(x *sim.PDExchange) { x.Drop() }
	ev := administer()
	require.Equal(t, ports.EventRefused, ev.Kind)
	require.Equal(t, ports.CauseTimeout, ev.Cause.Kind)
	require.Equal(t, ports.EventReply, f.put("v").Kind)
}

func TestWallReleasesHeldReply(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newInterceptFixture(t)
		held := make(chan *sim.Exchange, 1)
		f.w.Intercept(ports.VerbRawPut, onReply(func(x *sim.Exchange) {
			x.Hold()
			held <- x
		}))
		wall := sim.NewWall(f.w)
		defer wall.Close()
		wall.Client("bob").Submit(f.to, &f.header, &ports.RawPutRequest{Key: []byte("k")}, ports.Never, ports.Tok{}, f)
		x := <-held
		synctest.Wait()
		require.Empty(t, f.results)
		wall.Do(func(*sim.World) { x.Release() })
		synctest.Wait()
		require.Len(t, f.results, 1)
		require.Equal(t, ports.EventReply, f.results[0].Kind)
	})
}
