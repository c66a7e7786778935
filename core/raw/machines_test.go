package raw

import (
	"fmt"
	"math"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/sm/smtest"
	"github.com/tikvx/tikvx/ports"
)

func newPoint(init func(*Point)) func() (*Point, *smtest.Runner) {
	return func() (*Point, *smtest.Runner) {
		p := &Point{}
		init(p)
		return p, newRunner(p)
	}
}

func getA(p *Point) { p.InitGet([]byte("a"), Options{}, deadline) }
func putA(p *Point) { p.InitPut([]byte("a"), []byte("v"), 0, Options{}, deadline) }
func swapA(p *Point) {
	p.InitSwap([]byte("a"), Swap{Previous: []byte("u"), Value: []byte("v")}, Options{}, deadline)
}

func newBatch() (*Batch, *smtest.Runner) {
	b := &Batch{}
	b.InitPut([]ports.KV{{Key: []byte("a"), Value: []byte("v")}, {Key: []byte("z")}}, Options{}, deadline)
	return b, newRunner(b)
}

func newDeleteRange() (*DeleteRange, *smtest.Runner) {
	m := &DeleteRange{}
	m.Init(ports.KeyRange{Start: []byte("b")}, Options{}, deadline)
	return m, newRunner(m)
}

func newScan() (*ScanPage, *smtest.Runner) {
	m := &ScanPage{}
	m.Init(ports.KeyRange{Start: []byte("b")}, 2, false, false, Options{}, deadline)
	return m, newRunner(m)
}

// The test feeds every event kind in every state of every machine.
func TestTransitions(t *testing.T) {
	idle := map[ports.EventKind]bool{ports.EventStart: false}
	sent := func(reply, lost bool) map[ports.EventKind]bool {
		return map[ports.EventKind]bool{
			ports.EventReply: reply, ports.EventLost: lost, ports.EventUnsent: false, ports.EventCancel: true,
		}
	}
	paused := map[ports.EventKind]bool{ports.EventTimer: false, ports.EventTell: false, ports.EventCancel: true}
	put := &ports.RawWriteReply{Of: ports.VerbRawPut}
	puts := &ports.RawWriteReply{Of: ports.VerbRawBatchPut}
	emptied := &ports.RawWriteReply{Of: ports.VerbRawDeleteRange}

	checkTransitions(t, "get, idle", newPoint(getA), "", put, idle)
	checkTransitions(t, "get, sent", newPoint(getA), "start", &ports.RawGetReply{}, sent(true, false))
	checkTransitions(t, "get, paused", newPoint(getA), "start\nfault #1 busy", put, paused)
	checkTransitions(t, "get, finished", newPoint(getA), "start\nvalue #1 v", put, nil)
	checkTransitions(t, "swap, sent", newPoint(swapA), "start", &ports.RawCompareAndSwapReply{}, sent(true, true))
	checkTransitions(t, "put, wrong reply", newPoint(putA), "start", &ports.RawGetReply{}, sent(true, false))

	checkTransitions(t, "batch, idle", newBatch, "", puts, idle)
	checkTransitions(t, "batch, sent", newBatch, "start", puts, sent(false, false))
	checkTransitions(t, "batch, last", newBatch, "start\nputs #1", puts, sent(true, false))
	checkTransitions(t, "batch, failed", newBatch, "start\nputs #1 no", puts, map[ports.EventKind]bool{
		ports.EventReply: true, ports.EventLost: true, ports.EventUnsent: true, ports.EventCancel: true,
	})
	checkTransitions(t, "batch, regrouping", newBatch, "start\nputs #1\nfault #2 split a", puts, map[ports.EventKind]bool{
		ports.EventTell: false, ports.EventCancel: true,
	})
	checkTransitions(t, "batch, finished", newBatch, "start\nputs #1\nputs #2", puts, nil)

	checkTransitions(t, "delete range, idle", newDeleteRange, "", emptied, idle)
	checkTransitions(t, "delete range, sent", newDeleteRange, "start", emptied, sent(false, false))
	checkTransitions(t, "delete range, last", newDeleteRange, "start\nemptied #1", emptied, sent(true, false))
	checkTransitions(t, "delete range, finished", newDeleteRange, "start\nemptied #1\nemptied #2", emptied, nil)

	scanned := &ports.RawScanReply{}
	checkTransitions(t, "scan, idle", newScan, "", scanned, idle)
	checkTransitions(t, "scan, sent", newScan, "start", scanned, sent(true, false))
	checkTransitions(t, "scan, finished", newScan, "start\nscanned #1", scanned, nil)
}

// fallibleMachine is a machine that reports a failure.
type fallibleMachine interface {
	sm.Machine
	Failure() *sm.Failure
}

// A failed call finishes the machine with a failure, whatever the cause.
func TestEveryFailureOfACallEndsTheMachine(t *testing.T) {
	for name, newMachine := range map[string]func() (fallibleMachine, *smtest.Runner){
		"point":        func() (fallibleMachine, *smtest.Runner) { return newPoint(putA)() },
		"batch":        func() (fallibleMachine, *smtest.Runner) { return newBatch() },
		"delete range": func() (fallibleMachine, *smtest.Runner) { return newDeleteRange() },
		"scan":         func() (fallibleMachine, *smtest.Runner) { return newScan() },
	} {
		for cause := ports.CauseNone; cause <= ports.CauseHung; cause++ {
			m, r := newMachine()
			script(t, r, "start")
			r.Now = deadline
			for n := 1; n <= r.Pending() && !m.Done(); n++ {
				sent, _ := r.Sent(n)
				r.Feed(ports.Event{Kind: ports.EventLost, Tok: sent.Tok, Cause: ports.Cause{Kind: cause}})
			}
			require.True(t, m.Done(), "%s, cause %d", name, cause)
			require.True(t, m.Failure().Failed(), "%s, cause %d", name, cause)
		}
	}
}

// A batch fails if its keys cannot be grouped by region.
func TestBatchFailsIfGroupingFails(t *testing.T) {
	b, r := newBatch()
	r.Env.Regions = smtest.Regions(nil)
	script(t, r, "start\ntold #1 closed")
	require.True(t, b.Done())
	require.Equal(t, sm.FailRejected, b.Failure().Code)
	require.Equal(t, NotApplied, b.Outcome(), "nothing was sent")
}

// The protocol guarantees no order of pairs, but allows at most one pair for each requested key.
func TestBatchGetRejectsDuplicateKeys(t *testing.T) {
	for answer, code := range map[string]sm.FailureCode{
		"a=1 b=2": sm.FailNone, "b=2 a=1": sm.FailNone, "b=2": sm.FailNone,
		"a=1 a=1": sm.FailProtocol, "b=2 a=1 b=2": sm.FailProtocol, "a=1 c=3": sm.FailProtocol,
	} {
		b := &Batch{}
		b.InitGet([][]byte{[]byte("a"), []byte("b")}, Options{}, deadline)
		newRunner(b).Play("start\npairs #1 " + answer)
		require.True(t, b.Done(), answer)
		require.Equal(t, code, b.Failure().Code, answer)
	}
}

// An event addressed to an idle or nonexistent worker is ignored.
func TestBatchIgnoresWrongAddresses(t *testing.T) {
	b, r := newBatch()
	script(t, r, "start\nputs #1")
	sent, _ := r.Sent(2)
	before := b.String()
	for hop := range 256 {
		if addr := ports.Addr(0).With(0, uint8(hop)); addr != sent.Tok.Addr {
			r.Feed(ports.Event{Kind: ports.EventReply, Tok: ports.Tok{Addr: addr, Gen: sent.Tok.Gen}})
			require.Equal(t, before, b.String())
		}
	}
}

// After a failure, a batch does not retry a request, even if it could do so immediately.
func TestBatchRepeatsNothingAfterAFailure(t *testing.T) {
	b, r := newBatch()
	r.Env.Regions = smtest.Regions{smtest.Entry("1:1.1 [,m) 11@1* 12@2"), smtest.Entry("2:1.1 [m,) 21@2*")}
	script(t, r, "start\nputs #1 invalid cf name: x\nunsent #2 connection")
	require.True(t, b.Done())
	require.Equal(t, []Outcome{NotApplied, NotApplied}, b.Outcomes())
	require.Equal(t, 2, r.Pending(), "the second peer was not asked")
}

// An event with the right generation but the wrong address is ignored.
func TestSingleCallsIgnoreOtherAddresses(t *testing.T) {
	for name, newMachine := range map[string]func() (fallibleMachine, *smtest.Runner){
		"point":        func() (fallibleMachine, *smtest.Runner) { return newPoint(putA)() },
		"delete range": func() (fallibleMachine, *smtest.Runner) { return newDeleteRange() },
		"scan":         func() (fallibleMachine, *smtest.Runner) { return newScan() },
	} {
		m, r := newMachine()
		script(t, r, "start")
		sent, _ := r.Sent(1)
		before := m.String()
		r.Feed(ports.Event{Kind: ports.EventLost, Tok: ports.Tok{Addr: 2, Gen: sent.Tok.Gen}})
		require.Equal(t, before, m.String(), name)
	}
}

// A failure records the attempts.
func TestFailuresCarryTheirHistory(t *testing.T) {
	for _, tt := range []struct {
		newMachine func() (fallibleMachine, *smtest.Runner)
		text       string
	}{
		{func() (fallibleMachine, *smtest.Runner) { return newPoint(swapA)() }, "start\nlost #1 connection"},
		{func() (fallibleMachine, *smtest.Runner) { return newPoint(putA)() }, "start\nlost #1 connection\ncancel"},
		{func() (fallibleMachine, *smtest.Runner) { return newBatch() }, "start\nlost #1 connection\ncancel"},
		{func() (fallibleMachine, *smtest.Runner) { return newDeleteRange() }, "start\nlost #1 connection\ncancel"},
		{func() (fallibleMachine, *smtest.Runner) { return newScan() }, "start\nlost #1 connection\ncancel"},
	} {
		m, r := tt.newMachine()
		script(t, r, tt.text)
		require.True(t, m.Done())
		f := m.Failure()
		require.Equal(t, 1, f.History.Count, "%s", m)
		require.Equal(t, ports.CauseConnection, f.Cause.Kind)
	}
}

// A page limit is capped at the maximum that a request can hold.
func TestHugePageLimitIsCapped(t *testing.T) {
	m := &ScanPage{}
	m.Init(ports.KeyRange{}, math.MaxInt, false, false, Options{}, deadline)
	r := newRunner(m)
	script(t, r, "start")
	largest := min(uint64(math.MaxInt), math.MaxUint32) // an int may have 32 bits
	require.EqualValues(t, largest, r.Effects[0].Request.(*ports.RawScanRequest).Limit)
}

// Equal outcomes combine to the same outcome. Different outcomes combine to Unknown.
func TestJoinOutcomes(t *testing.T) {
	all := []Outcome{NotApplied, Applied, Unknown}
	for _, a := range all {
		for _, b := range all {
			want := Unknown
			if a == b {
				want = a
			}
			require.Equal(t, want, joinOutcomes(a, b))
		}
	}
	require.Equal(t, "[not applied applied unknown invalid]",
		fmt.Sprint([]Outcome{NotApplied, Applied, Unknown, Unknown + 1}))
}

// A free-text error may contain keys, so it goes into Failure.KeyError instead of Failure.Text.
func TestErrorTextGoesIntoKeyError(t *testing.T) {
	for text, applied := range map[string]bool{
		"ttl is not enabled, but get put request with ttl": false, "Key mode mismatched, key: 61": false,
		"61 ttl is not enabled": true, "storage is closed.": true,
	} {
		f, mayBeApplied := textFailure(text)
		require.Equal(t, applied, mayBeApplied, text)
		require.Equal(t, sm.FailRejected, f.Code)
		require.Empty(t, f.Text)
		require.Equal(t, text, f.KeyError.Text)
	}
}

// Results are copied out of the reply, which is only borrowed.
func TestResultsAreCopiedFromReply(t *testing.T) {
	value := []byte("v")
	p, r := newPoint(getA)()
	script(t, r, "start")
	sent, _ := r.Sent(1)
	r.Feed(ports.Event{Kind: ports.EventReply, Tok: sent.Tok, Reply: &ports.RawGetReply{Value: value}})
	value[0] = '!'
	got, _ := p.Value()
	require.Equal(t, "v", string(got))

	borrowed := []ports.Pair{{Key: []byte("b"), Value: []byte("v")}, {Key: []byte("c"), Value: []byte{}}}
	b := &Batch{}
	b.InitGet(keysOf("b", "c"), Options{}, deadline)
	r = newRunner(b)
	script(t, r, "start")
	sent, _ = r.Sent(1)
	r.Feed(ports.Event{Kind: ports.EventReply, Tok: sent.Tok, Reply: &ports.RawBatchGetReply{Pairs: borrowed}})
	s, r2 := newScan()
	script(t, r2, "start")
	sent, _ = r2.Sent(1)
	r2.Feed(ports.Event{Kind: ports.EventReply, Tok: sent.Tok, Reply: &ports.RawScanReply{Pairs: borrowed}})
	borrowed[0].Key[0], borrowed[0].Value[0] = '!', '!'
	want := []ports.KV{{Key: []byte("b"), Value: []byte("v")}, {Key: []byte("c"), Value: []byte{}}}
	require.Equal(t, want, b.Pairs())
	require.Equal(t, want, s.Pairs(), "an empty value is not nil")
	_ = append(b.Pairs()[0].Key, '!')
	require.Equal(t, "v", string(b.Pairs()[0].Value), "appending to a key must not overwrite the value")
}

func TestContracts(t *testing.T) {
	for _, init := range []func(*Point){
		getA, putA, swapA,
		func(p *Point) { p.InitTTL([]byte("a"), Options{CF: "c", ForCAS: true}, deadline) },
		func(p *Point) {
			p.InitDelete([]byte("a"), Options{CF: "c", Attributes: ports.Attributes{Priority: ports.PriorityLow}}, deadline)
		},
	} {
		p, r := newPoint(init)()
		script(t, r, "start\nfault #1 busy")
		smtest.Contract(t, p)
	}
	p, r := newPoint(getA)()
	script(t, r, "start\nvalue #1 v")
	smtest.Contract(t, p)
	p, r = newPoint(putA)()
	script(t, r, "start\nput #1 no")
	smtest.Contract(t, p)

	for _, text := range []string{
		"start", "start\nfault #1 busy", "start\nfault #1 split a", "start\nlost #1 connection\nputs #2 no\ncancel",
	} {
		b, r := newBatch()
		script(t, r, text)
		smtest.Contract(t, b)
	}
	b := &Batch{}
	b.InitGet(keysOf("a", "b", "c", "z"), Options{CF: "c"}, deadline)
	r = newRunner(b)
	knobs := *r.Env.Knobs
	knobs.Workers, knobs.RawBatchKeys = 1, 2
	r.Env.Knobs = &knobs
	script(t, r, "start\npairs #1 z=26\npairs #2 a=1\nfault #3 busy")
	smtest.Contract(t, b)

	d, r := newDeleteRange()
	script(t, r, "start\nemptied #1\nfault #2 busy")
	smtest.Contract(t, d)
	s, r := newScan()
	script(t, r, "start\nfault #1 busy")
	smtest.Contract(t, s)
	plugin := &Plugin{}
	plugin.Init(ports.KeyRange{Start: []byte("b")}, "count", "*", []byte("data"), Options{}, deadline)
	r = newRunner(plugin)
	script(t, r, "start")
	smtest.Contract(t, plugin)
}

func TestStringsNameWhatIsAwaited(t *testing.T) {
	p, r := newPoint(getA)()
	script(t, r, "start")
	require.Equal(t, "raw.Point routed: route.Call sending, region 1:1.1, attempt 1 at store 1", p.String())
	b, r := newBatch()
	script(t, r, "start\nputs #1")
	require.Equal(t, "raw.Batch working; route.Call sending, region 1:1.1, attempt 1 at store 1", b.String())
	d, r := newDeleteRange()
	script(t, r, "start")
	require.Equal(t, "raw.DeleteRange routed: route.Call sending, region 1:1.1, attempt 1 at store 1", d.String())
	s, r := newScan()
	script(t, r, "start\nscanned #1")
	require.Equal(t, "raw.ScanPage finished: route.Call finished, region 1:1.1, attempt 1 at store 1", s.String())
}

// Get is the hottest path. With a reused machine it allocates only the value.
func TestPointAllocations(t *testing.T) {
	k, answer := []byte("a"), &ports.RawGetReply{Value: []byte("v")}
	p := &Point{}
	r := newRunner(p)
	out := &sm.Effects{List: make([]sm.Effect, 0, 4)}
	allocs := testing.AllocsPerRun(100, func() {
		p.InitGet(k, Options{}, deadline)
		out.Reset()
		p.Step(&r.Env, &ports.Event{Kind: ports.EventStart}, out)
		tok := out.List[0].Tok
		p.Step(&r.Env, &ports.Event{Kind: ports.EventReply, Tok: tok, Reply: answer}, out)
	})
	require.LessOrEqual(t, allocs, 1.0)
}

// A reused batch allocates only the outcomes.
func TestBatchAllocations(t *testing.T) {
	keys, answer := keysOf("a", "z"), &ports.RawWriteReply{Of: ports.VerbRawBatchDelete}
	b := &Batch{}
	r := newRunner(b)
	out := &sm.Effects{List: make([]sm.Effect, 0, 4)}
	run := func() {
		b.InitDelete(keys, Options{}, deadline)
		out.Reset()
		b.Step(&r.Env, &ports.Event{Kind: ports.EventStart}, out)
		toks := [2]ports.Tok{out.List[0].Tok, out.List[1].Tok}
		for _, tok := range toks {
			b.Step(&r.Env, &ports.Event{Kind: ports.EventReply, Tok: tok, Reply: answer}, out)
		}
		if !b.Done() || b.Outcome() != Applied {
			t.Fatal(b.String())
		}
		b.Forget()
	}
	run()
	require.LessOrEqual(t, testing.AllocsPerRun(100, run), 1.0)
	require.Empty(t, b.Outcomes())
	require.False(t, b.Failure().Failed())
}

func TestBatchIsSplitByKeyBytes(t *testing.T) {
	for name, start := range map[string]func(*Batch){
		"get":    func(b *Batch) { b.InitGet(keysOf("a1", "b2", "c3"), Options{}, deadline) },
		"delete": func(b *Batch) { b.InitDelete(keysOf("a1", "b2", "c3"), Options{}, deadline) },
	} {
		b := &Batch{}
		start(b)
		r := newRunner(b)
		knobs := *r.Env.Knobs
		knobs.BatchKeyBytes = 4
		r.Env.Knobs = &knobs
		text := script(t, r, "start")
		require.Contains(t, text, `Keys:["a1" "b2"]`, name)
		require.Contains(t, text, `Keys:["c3"]`, name)
	}
}
