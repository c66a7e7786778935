package limit_test

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/core/limit"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/smtest"
)

// latency is PD's response time.
const latency = time.Millisecond

// fakePD is a PD with one resource group, "g".
type fakePD struct {
	ports.ResourceGroup
	missing, unresponsive, unsupported bool
	tokens                             float64
	at                                 ports.Instant
	granted, wanted                    float64
	used                               ports.Consumption
	requests                           int
}

func (q *fakePD) answer(now ports.Instant, req *ports.AdminRequest) *ports.AdminReply {
	q.requests++
	if q.missing || req.Name != "g" {
		return &ports.AdminReply{Refusal: ports.AdminRefusedNoGroup}
	}
	if req.Kind == ports.AdminResourceGroup {
		return &ports.AdminReply{Resources: q.ResourceGroup}
	}
	t := &req.Tokens
	q.used.Add(&t.Used)
	q.wanted = t.Units
	q.tokens = min(q.tokens+q.FillRate*now.Sub(q.at).Seconds(), q.BurstLimit)
	q.at = now
	g := ports.TokenGrant{Units: t.Units}
	switch {
	case q.BurstLimit < 0:
		g.Unlimited = true
	case q.tokens < t.Units:
		there, pending := max(q.tokens, 0), q.FillRate*t.Period.Seconds()
		g.Units = max(min(t.Units, q.tokens+pending), min(t.Units, pending/2))
		if g.Over = t.Period; there > 0 {
			g.Over = min(g.Over, time.Duration((g.Units-there)/q.FillRate*float64(time.Second))+1)
		}
	}
	q.tokens -= g.Units
	q.granted += g.Units
	return &ports.AdminReply{Tokens: g}
}

// harness runs a limit.Groups against a fake PD in virtual time.
type harness struct {
	fakePD
	table     limit.Groups
	env       sm.Env
	now       ports.Instant
	scheduled []ports.Event
	// results holds each claim's result, by claim number.
	results map[uint64]claimResult
	// order lists the granted claims in the order in which they were granted.
	order  []uint64
	claims uint64
}

type claimResult struct {
	cause ports.CauseKind
	at    ports.Instant
}

func newHarness(fill, burst float64) *harness {
	knobs := sm.DefaultKnobs()
	b := &harness{results: map[uint64]claimResult{}, now: 1}
	b.ResourceGroup = ports.ResourceGroup{Name: "g", FillRate: fill, BurstLimit: burst}
	b.tokens, b.at = max(burst, 0), 1
	b.env.Knobs = &knobs
	b.step(ports.Event{Kind: ports.EventStart})
	b.post(time.Second, ports.Event{Kind: ports.EventSweep})
	return b
}

func (b *harness) post(after time.Duration, ev ports.Event) {
	ev.Now = b.now.Add(after)
	i, _ := slices.BinarySearchFunc(b.scheduled, ev.Now+1, func(e ports.Event, at ports.Instant) int {
		return int(e.Now - at)
	})
	b.scheduled = slices.Insert(b.scheduled, i, ev)
}

func (b *harness) step(ev ports.Event) {
	ev.Now = b.now
	out := sm.Effects{}
	b.table.Step(&b.env, &ev, &out)
	var views sm.Views
	if b.table.Publish(&views) {
		b.env.SetViews(&views)
	}
	for _, e := range out.List {
		switch e.Kind {
		case sm.EffectTell:
			b.results[e.Waiter.Op] = claimResult{e.Cause.Kind, b.now}
			if e.Cause.Kind == ports.CauseNone {
				b.order = append(b.order, e.Waiter.Op)
			}
		case sm.EffectArm:
			b.post(e.At.Sub(b.now), ports.Event{Kind: ports.EventTimer, Tok: e.Tok})
		case sm.EffectAdminister:
			switch {
			case b.unsupported:
				b.post(latency, ports.Event{
					Kind: ports.EventRefused, Tok: e.Tok, Cause: ports.Cause{Kind: ports.CauseUnimplemented},
				})
			case b.unresponsive:
				b.post(e.At.Sub(b.now), ports.Event{
					Kind: ports.EventRefused, Tok: e.Tok, Cause: ports.Cause{Kind: ports.CauseTimeout},
				})
			default:
				b.post(latency, ports.Event{Kind: ports.EventPlaced, Tok: e.Tok, Admin: b.answer(b.now, e.Admin)})
			}
		}
	}
}

// run advances virtual time by d and delivers the events that are due.
func (b *harness) run(d time.Duration) {
	until := b.now.Add(d)
	for len(b.scheduled) > 0 && b.scheduled[0].Now <= until {
		ev := b.scheduled[0]
		b.scheduled, b.now = b.scheduled[1:], max(b.now, ev.Now)
		if ev.Kind == ports.EventSweep {
			b.post(time.Second, ev)
		}
		b.step(ev)
	}
	b.now = until
}

// claim claims tokens and returns the claim's number.
func (b *harness) claim(group string, units float64, timeout time.Duration) uint64 {
	b.claims++
	b.step(ports.Event{Kind: ports.EventAsk, Ask: &ports.Ask{
		Kind: ports.AskValue, Waiter: ports.Waiter{Op: b.claims}, Deadline: b.now.Add(timeout),
		Value: &limit.Claim{Group: group, Units: units},
	}})
	return b.claims
}

func (b *harness) learn(fact any) {
	b.step(ports.Event{Kind: ports.EventLearn, Fact: &ports.Fact{Kind: ports.FactValue, Value: fact}})
}

func (b *harness) spend(units, paid float64) {
	b.learn(&limit.Spent{Group: "g", Used: ports.Consumption{ReadUnits: units, Reads: 1}, Paid: paid})
}

// For any sequence of claims: each is answered once and by its deadline, claims are granted in order, and the granted
// tokens do not exceed PD's grants.
func TestClaimsAreGrantedInOrderWithinQuota(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		fill := float64(rapid.IntRange(1, 1000).Draw(t, "fill"))
		b := newHarness(fill, fill*float64(rapid.IntRange(1, 5).Draw(t, "burst")))
		deadlines, served := map[uint64]ports.Instant{}, map[uint64]float64{}
		for range rapid.IntRange(1, 100).Draw(t, "claims") {
			b.run(time.Duration(rapid.IntRange(0, 2000).Draw(t, "pause")) * time.Millisecond)
			units := fill * float64(rapid.IntRange(1, 300).Draw(t, "units")) / 100
			timeout := time.Duration(rapid.IntRange(1, 10_000).Draw(t, "timeout")) * time.Millisecond
			n := b.claim("g", units, timeout)
			deadlines[n], served[n] = b.now.Add(timeout), units
			sum := 0.0
			for _, n := range b.order {
				sum += served[n]
			}
			require.LessOrEqual(t, sum, b.granted+fill*latency.Seconds()*float64(b.requests+1)+0.001)
		}
		b.run(time.Minute)
		require.Len(t, b.results, len(deadlines))
		require.True(t, slices.IsSorted(b.order), "%v", b.order)
		for n, a := range b.results {
			require.LessOrEqual(t, a.at, deadlines[n])
		}
	})
}

// A client that uses less than the fill rate waits for PD only on its first claim.
func TestTokensAreAcquiredEarly(t *testing.T) {
	b := newHarness(1000, 1000)
	for i := range 2000 {
		n := b.claim("g", 1, time.Second)
		if i > 0 {
			require.Equal(t, claimResult{at: b.now}, b.results[n], "claim %d", i)
		}
		b.run(5 * time.Millisecond)
		b.spend(1, 1)
	}
	require.Less(t, b.requests, 50)
}

// An overloaded group grants claims at its fill rate, and immediately rejects a claim that would miss its deadline.
func TestThrottling(t *testing.T) {
	b := newHarness(10, 10)
	b.claim("g", 10, time.Minute)
	b.run(time.Second)
	for range 100 {
		b.claim("g", 5, time.Minute)
	}
	b.run(20 * time.Second)
	require.InDelta(t, 20*10/5, len(b.order), 12)
	late := b.claim("g", 1, time.Second)
	b.run(2 * latency) // the group may query PD first
	require.Equal(t, ports.CauseTimeout, b.results[late].cause)
	b.run(time.Minute)
	require.Len(t, b.results, int(b.claims))
}

// Consumption above the claimed amount delays later claims.
func TestDebtsArePaid(t *testing.T) {
	b := newHarness(10, 10)
	b.claim("g", 1, time.Second)
	b.run(time.Second)
	b.spend(101, 1)
	n := b.claim("g", 1, time.Second)
	b.run(time.Second)
	require.Equal(t, ports.CauseTimeout, b.results[n].cause)
	n = b.claim("g", 1, time.Minute)
	b.run(time.Minute)
	require.Equal(t, ports.CauseNone, b.results[n].cause)
	require.Greater(t, b.results[n].at, ports.Instant(5*time.Second))
}

func TestGroupsWithoutQuota(t *testing.T) {
	b := newHarness(10, -1)
	require.True(t, limit.Limits(&b.env, "g"))
	b.claim("g", 1e6, time.Second)
	b.run(time.Second)
	require.Equal(t, ports.CauseNone, b.results[1].cause)
	require.False(t, limit.Limits(&b.env, "g"))
	require.True(t, limit.Limits(&b.env, "other"))
	require.False(t, limit.Limits(&sm.Env{}, "g"), "without the table there are no limits")

	b.BurstLimit = 10 // the group gets a quota, which the next grant reveals
	b.spend(1, 0)
	b.run(2 * limit.Period)
	require.True(t, limit.Limits(&b.env, "g"))
	n := b.claim("g", 1e6, time.Second)
	b.run(time.Second)
	require.Equal(t, ports.CauseTimeout, b.results[n].cause)
}

func TestUnknownGroups(t *testing.T) {
	b := newHarness(10, 10)
	n := b.claim("missing", 1, time.Second)
	b.run(time.Second)
	require.Equal(t, ports.CauseNotFound, b.results[n].cause)
	asked := b.requests
	n = b.claim("missing", 1, time.Second)
	require.Equal(t, claimResult{ports.CauseNotFound, b.now}, b.results[n])
	require.Equal(t, asked, b.requests, "PD is not asked for each claim")

	b.missing = true
	n = b.claim("g", 1, time.Second)
	b.run(limit.Period)
	require.Equal(t, ports.CauseNotFound, b.results[n].cause)
	b.missing = false
	n = b.claim("g", 1, time.Second)
	b.run(time.Second)
	require.Equal(t, ports.CauseNone, b.results[n].cause, "it was created")

	b.missing = true // a group that is deleted while in use becomes unlimited
	b.spend(1, 1)
	b.run(2 * limit.Period)
	n = b.claim("g", 1e6, time.Second)
	require.Equal(t, claimResult{at: b.now}, b.results[n])
}

// While PD is unresponsive, tokens arrive at the last known rate. The consumption is reported once PD is back.
func TestTokensArriveWhilePDIsUnresponsive(t *testing.T) {
	b := newHarness(10, 10)
	b.claim("g", 1, time.Second)
	b.run(time.Second)
	b.unresponsive = true
	b.run(time.Minute)
	for range 1000 {
		b.claim("g", 1, time.Hour)
	}
	served := len(b.order)
	b.run(time.Minute)
	require.InDelta(t, 600, len(b.order)-served, 60)
	b.spend(7, 7)
	b.run(time.Minute)
	b.unresponsive = false
	b.run(2 * limit.Period)
	require.Equal(t, ports.Consumption{ReadUnits: 7, Reads: 1}, b.used)

	b = newHarness(10, 10)
	b.unresponsive = true
	n := b.claim("g", 100, time.Minute)
	b.run(10 * time.Second)
	require.Equal(t, ports.CauseNone, b.results[n].cause, "a group of which nothing is known limits nothing")

	b = newHarness(10, 10)
	b.unsupported = true
	n = b.claim("g", 100, time.Minute)
	b.run(time.Second)
	require.Equal(t, ports.CauseNone, b.results[n].cause, "a PD without resource groups limits nothing")
	require.False(t, limit.Limits(&b.env, "g"))
}

// Even small consumption is reported, and an unused group is eventually dropped.
func TestConsumptionIsReported(t *testing.T) {
	b := newHarness(1000, -1)
	for range 3 {
		b.spend(0.5, 0)
		b.run(limit.Period + 2*time.Second)
	}
	require.Equal(t, ports.Consumption{ReadUnits: 1.5, Reads: 3}, b.used)
	require.Equal(t, "limit.Groups: 1", b.table.String())
	b.run(11 * time.Minute)
	require.Equal(t, "limit.Groups: 0", b.table.String())
	require.False(t, b.table.Done())
}

func TestGroupsContract(t *testing.T) {
	b := newHarness(10, 10)
	b.claim("g", 1, time.Minute)
	b.run(time.Second)
	b.spend(50, 1)
	b.claim("g", 1, time.Minute)
	b.run(limit.Period)
	b.BurstLimit = -1
	b.run(limit.Period)
	b.BurstLimit = 1
	b.claim("g", 5, time.Minute)
	b.learn(&limit.Spent{Group: "g", Store: 1})
	smtest.Contract(t, &b.table)
}

func TestCost(t *testing.T) {
	costs := limit.CostsOf(&sm.Env{})
	write := costs.Known(ports.VerbPrewrite, 2048, 3)
	require.InDelta(t, 3*(1.7+2), write.WriteUnits, 1e-9)
	write.WriteUnits = 0
	require.Equal(t, ports.Consumption{Writes: 1, WriteBytes: 2048}, write)
	require.InDelta(t, 0.475, costs.Known(ports.VerbGet, 5, 3).ReadUnits, 1e-9)
	read := costs.Answered(ports.VerbGet, &ports.GetReply{}, ports.Expense{Read: 64 << 10, Served: 6 * time.Millisecond})
	require.Equal(t, ports.Consumption{ReadBytes: 64 << 10, CPU: 6 * time.Millisecond, ReadUnits: 3}, read)
	value := make([]byte, 60)
	pairs := []ports.Pair{{Key: make([]byte, 4), Value: value}}
	for _, r := range []ports.Reply{
		&ports.BatchGetReply{Pairs: pairs}, &ports.ScanReply{Pairs: pairs}, &ports.RawScanReply{Pairs: pairs},
		&ports.RawBatchGetReply{Pairs: pairs}, &ports.RawGetReply{Value: make([]byte, 64)},
		&ports.GetReply{Value: make([]byte, 64)},
	} {
		require.EqualValues(t, 64, costs.Answered(r.Verb(), r, ports.Expense{}).ReadBytes, "%T", r)
	}
	key := make([]byte, 4)
	mutations := []ports.Mutation{{Key: key, Value: value}}
	for _, r := range []ports.Request{
		&ports.PrewriteRequest{Mutations: mutations}, &ports.FlushRequest{Mutations: mutations},
		&ports.PrewriteRequest{Primary: value, Secondaries: [][]byte{key}}, &ports.CommitRequest{Keys: [][]byte{key, value}},
		&ports.RawPutRequest{Key: key, Value: value}, &ports.RawBatchPutRequest{Pairs: []ports.KV{{Key: key, Value: value}}},
		&ports.RawDeleteRequest{Key: make([]byte, 64)}, &ports.RawBatchDeleteRequest{Keys: [][]byte{key, value}},
		&ports.RawCompareAndSwapRequest{Key: key, Value: value},
	} {
		require.Equal(t, 64, limit.SizeOf(r), "%T", r)
	}
	require.Zero(t, limit.SizeOf(&ports.GetRequest{Key: key}))
}

// The claims of a finished operation take no tokens and delay no other claims.
func TestClaimsOfEndedOperationsAreDropped(t *testing.T) {
	b := newHarness(10, 10)
	gone, next := b.claim("g", 200, time.Minute), b.claim("g", 1, time.Minute)
	b.run(time.Second)
	require.Empty(t, b.results)
	b.learn(&sm.Departure{Op: gone})
	require.Equal(t, claimResult{at: b.now}, b.results[next])
	b.run(time.Minute)
	require.NotContains(t, b.results, gone)
}

// Tokens claimed for a request that is never sent go to the next claim.
func TestUnusedTokensAreReturned(t *testing.T) {
	b := newHarness(10, 10)
	b.claim("g", 100, time.Minute)
	next := b.claim("g", 100, time.Minute)
	b.run(15 * time.Second)
	require.Len(t, b.order, 1)
	b.learn(&limit.Spent{Group: "g", Paid: 100})
	require.Equal(t, claimResult{at: b.now}, b.results[next])
}

// A client that is short of tokens sends two token requests per Period, and an idle client sends none.
func TestRequestsToPDAreFew(t *testing.T) {
	b := newHarness(10, 10)
	for range 120 {
		b.claim("g", 5, time.Hour)
	}
	b.run(10 * time.Second)
	before := b.requests
	b.run(40 * time.Second)
	require.LessOrEqual(t, b.requests-before, 2*int(40*time.Second/limit.Period))
	b.run(time.Minute)
	before = b.requests
	b.run(time.Hour)
	require.Equal(t, before, b.requests)
}

// Requests carry the group's priority, and their penalties add up to the group's consumption on the other stores.
func TestStoresAreToldPriorityAndPenalty(t *testing.T) {
	b := newHarness(10, -1)
	b.Priority = 16
	var told [3]ports.Penalty
	request := func(store ports.StoreID, used ports.Consumption) {
		_, penalty := limit.Scheduling(&b.env, "g", store)
		told[store].CPU += penalty.CPU
		told[store].WriteBytes += penalty.WriteBytes
		b.learn(&limit.Spent{Group: "g", Used: used, Store: store, Penalty: penalty})
	}
	request(2, ports.Consumption{Writes: 1})
	for i := range 1200 {
		read, write := ports.Consumption{Reads: 1}, ports.Consumption{Writes: 1}
		if i < 1000 {
			read.CPU, write.WriteBytes = time.Millisecond, 100
		}
		request(1, read)
		if i%10 == 0 {
			request(2, write)
		}
		b.run(20 * time.Millisecond)
	}
	require.InDelta(t, 100*100, told[1].WriteBytes, 50)
	require.InEpsilon(t, time.Second, told[2].CPU, 0.02)
	require.Zero(t, told[1].CPU)
	require.Zero(t, told[2].WriteBytes)
	priority, _ := limit.Scheduling(&b.env, "g", 1)
	require.EqualValues(t, 16, priority)
}

// release starts a [limit.Release], and returns its request to limit.Groups and its timer event.
func (b *harness) release(r *limit.Release) (ask *ports.Ask, timer ports.Event) {
	var out sm.Effects
	r.Step(&b.env, &ports.Event{Kind: ports.EventStart, Now: b.now}, &out)
	for _, e := range out.List {
		if e.Kind == sm.EffectAsk {
			ask = e.Ask
		} else {
			timer = ports.Event{Kind: ports.EventTimer, Tok: e.Tok, Now: e.At}
		}
	}
	return ask, timer
}

func TestReleaseGivesUpSharesAndReportsUsage(t *testing.T) {
	b := newHarness(10, 10)
	var unused, r limit.Release
	ask, _ := b.release(&unused)
	require.Nil(t, ask)
	require.True(t, unused.Done(), "a client without groups does not wait")

	b.claim("g", 1, time.Second)
	b.run(time.Second)
	b.spend(1, 1)
	ask, timer := b.release(&r)
	require.True(t, b.table.Answers(ask))
	smtest.Contract(t, &r)
	b.step(ports.Event{Kind: ports.EventAsk, Ask: ask})
	require.NotContains(t, b.results, uint64(0))
	b.run(time.Second)
	require.Contains(t, b.results, uint64(0))
	require.Zero(t, b.wanted)
	require.Equal(t, ports.Consumption{ReadUnits: 1, Reads: 1}, b.used)

	require.False(t, r.Done())
	r.Step(&b.env, &timer, &sm.Effects{})
	require.True(t, r.Done(), "it does not depend on an answer")
}
