package watch

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/smtest"
)

func TestThroughIsTheLowestResolvedTimestamp(t *testing.T) {
	r := newRig(t, Spec{}, "k")
	r.begin()
	require.Equal(t, "open 1; register 1 [a,k) from 10; open 2; register 2 [k,q) from 10", r.effects())
	r.rows(1, committed("b=1", 21), initialized)
	r.resolve(1, 40)
	r.resolve(2, 40) // before the end of its scan
	r.rows(2, committed("m=1", 21), initialized)
	require.Empty(t, r.next())
	r.resolve(1, 15) // goes back
	r.resolve(2, 30)
	require.Equal(t, "b=1@21 m=1@21 through 30", r.next())
	r.resolve(2, 50)
	require.Equal(t, "through 40", r.next())
}

func TestSplitAndMergeKeepProgress(t *testing.T) {
	r := live(t, Spec{})
	r.rows(1, committed("m=1", 31), prewritten("b=1", 32))
	r.resolve(1, 30)
	require.Equal(t, "through 30", r.next())
	old := r.registered[1]
	r.layout(2, "k")
	r.regionError(1, ports.FaultEpochNotMatch)
	require.Equal(t, "register 1 [a,k) from 30; open 2; register 2 [k,q) from 30", r.effects())
	r.rows(1, initialized)
	r.rows(2, committed("m=1", 31), initialized)
	r.send(old, ports.FeedEvent{Kind: ports.FeedResolved, Resolved: 90})
	r.resolve(2, 60)
	r.resolve(1, 40)
	require.Equal(t, "m=1@31 through 40", r.next())

	r.layout(3)
	r.regionError(1, ports.FaultEpochNotMatch)
	require.Equal(t, "deregister 2; register 1 [a,q) from 40", r.effects())
	r.ticks(1)
	require.Equal(t, "cancel", r.effects(), "store 2 leads nothing")

	r.layout(4, "f")
	r.regionError(1, ports.FaultEpochNotMatch)
	require.Equal(t, "register 1 [a,f) from 40; open 2; register 2 [f,q) from 40", r.effects())
	require.Len(t, r.spans.all, 2)
}

func TestMergeTakesOverASpanThatIsBeingLocated(t *testing.T) {
	r := live(t, Spec{}, "k", "n")
	r.manual = true
	r.regionError(1, ports.FaultEpochNotMatch)
	r.regionError(2, ports.FaultRegionNotFound)
	r.layout(2, "m")
	r.manual = false
	r.answer(sm.EffectSend, ports.Event{
		Kind: ports.EventReply, Reply: &ports.RawScanReply{ReplyHeader: ports.ReplyHeader{
			Fault: &ports.RegionFault{Kind: ports.FaultEpochNotMatch},
		}},
	})
	require.Equal(t, "register 1 [a,m) from 10; deregister 3; register 2 [m,q) from 10", r.effects())
	r.answer(sm.EffectSend, ports.Event{Kind: ports.EventReply, Reply: &ports.RawScanReply{}})
	require.Empty(t, r.effects())
}

// Region 1 has grown, but its store has not reported that yet.
func TestRegionIsRegisteredTwiceUnderDifferentIDs(t *testing.T) {
	r := live(t, Spec{}, "k")
	r.manual = true
	r.regionError(1, ports.FaultNotLeader)
	r.layout(2)
	r.regionError(2, ports.FaultRegionNotFound)
	served := ports.Event{Kind: ports.EventReply, Reply: &ports.RawScanReply{}}
	r.answer(sm.EffectSend, served)
	first := r.registered[1].FeedID
	r.answer(sm.EffectSend, served)
	require.Equal(t, "register 1 [a,k) from 10; register 1 [k,q) from 10", r.effects())
	require.NotEqual(t, first, r.registered[1].FeedID)
}

func TestRepeatedFailuresBackOff(t *testing.T) {
	r := live(t, Spec{Range: keys("s", "")})
	r.stall.backoff = 100 // a search would end the backoff
	var backoffs []int
	for range 8 {
		r.regionError(1, ports.FaultRegionNotFound)
		ticks := 0
		for ; r.spans.all[0].state != spanScanning; ticks++ {
			r.ticks(1)
		}
		backoffs = append(backoffs, ticks)
	}
	require.Equal(t, []int{0, 0, 1, 2, 3, 4, 4, 4}, backoffs)
	require.Equal(t, []NoticeKind{NoticeRawPrefix}, r.notices())
	r.rows(1, initialized)
	r.resolve(1, 20)
	r.effects()
	r.regionError(1, ports.FaultNotLeader)
	require.Equal(t, "register 1 [s,max) from 20", r.effects())
}

func TestOverloadedStoreGetsABackoff(t *testing.T) {
	for _, e := range []ports.FeedEvent{
		{Kind: ports.FeedCongested}, {Kind: ports.FeedRegionError, Fault: &ports.RegionFault{Kind: ports.FaultServerIsBusy}},
	} {
		r := live(t, Spec{})
		r.send(r.registered[1], e)
		require.Empty(t, r.effects())
		r.ticks(1)
		require.Equal(t, "cancel; open 1; register 1 [a,q) from 10", r.effects())
		require.Equal(t, []NoticeKind{NoticeCongested}, r.notices())
	}
}

func TestRegistrationsSurviveTheirFeed(t *testing.T) {
	r := live(t, Spec{}, "f", "k")
	r.resolve(1, 20)
	r.resolve(3, 30)
	r.breakFeed(1, ports.CauseConnection)
	require.Equal(t, "cancel; open 1; register 1 [a,f) from 20; register 3 [k,q) from 30", r.effects())
	r.send(r.registered[2], ports.FeedEvent{Kind: ports.FeedDuplicate})
	require.Equal(t, "deregister 2; register 2 [f,k) from 10", r.effects())

	moved := smtest.Up(1, 2)
	moved[0].Address = "elsewhere"
	r.env.Stores = moved
	r.regionError(3, ports.FaultNotLeader)
	require.Equal(t, "cancel; open 1; register 3 [k,q) from 30; register 1 [a,f) from 20", r.effects())
}

func TestSilenceIsEvidence(t *testing.T) {
	t.Run("hung store", func(t *testing.T) {
		r := live(t, Spec{})
		r.ticks(probeTicks)
		r.answer(sm.EffectProbe, ports.Event{Kind: ports.EventProbed, Cause: ports.Cause{Kind: ports.CauseTimeout}})
		require.Equal(t, "ping; cancel; open 1; register 1 [a,q) from 10", r.effects())
	})
	// answerPings lets store 1 answer a ping, if there was one.
	answerPings := func(r *rig) func() {
		return func() {
			r.answerProbes()
			if n := len(r.log); n > 0 && r.log[n-1] == "ping" {
				r.log = r.log[:n-1]
				r.send(sent{stream: r.streams[1]}, ports.FeedEvent{Kind: ports.FeedRegionError})
			}
		}
	}
	t.Run("stuck stream", func(t *testing.T) {
		r := live(t, Spec{}, "f", "k")
		r.ticks(probeTicks+pingTicks-1, r.answerProbes, func() { r.resolve(2, r.pdTime()) })
		require.Equal(t, "ping", r.effects())
		r.ticks(1)
		require.Equal(t, "cancel; open 1; register 1 [a,f) from 10; register 3 [k,q) from 10", r.effects())
		require.Equal(t, []NoticeKind{NoticeSilent}, r.notices())
	})
	t.Run("a scan gets more time with each attempt", func(t *testing.T) {
		r := newRig(t, Spec{})
		r.begin()
		for n := range 3 {
			r.effects()
			r.ticks(scanTicks<<n, answerPings(r))
			answerPings(r)()
			require.Empty(t, r.effects())
			for r.log == nil || r.spans.all[0].state != spanScanning {
				r.ticks(1, answerPings(r))
			}
			require.Contains(t, r.effects(), "register 1 [a,q) from 10")
			r.rows(1) // the silence begins anew
		}
	})
	t.Run("one region", func(t *testing.T) {
		r := live(t, Spec{}, "f", "k")
		r.ticks(1+silentTicks+1, func() {
			r.resolve(1, r.pdTime())
			r.resolve(2, r.pdTime())
		})
		require.Equal(t, "deregister 3; register 3 [k,q) from 10", r.effects())
	})
	t.Run("a long interval is none", func(t *testing.T) {
		r := live(t, Spec{})
		for round := range 6 {
			if round < 2 {
				r.ticks(40, answerPings(r))
				answerPings(r)()
			} else {
				r.ticks(40, r.answerProbes)
			}
			r.resolve(1, r.pdTime())
			require.NotEmpty(t, r.next())
			require.Empty(t, r.effects())
		}
	})
}

func TestRegionsShareRequestIDsAfterAnyNumberOfErrors(t *testing.T) {
	const regions = 200
	r := live(t, Spec{}, manyBounds(regions)...)
	for i := range 30 * regions {
		r.regionError(ports.RegionID(1+i*i%regions), ports.FaultNotLeader)
		if i%10 == 0 {
			r.ticks(1)
			for region := range ports.RegionID(regions) {
				r.resolve(region+1, r.pdTime())
			}
		}
	}
	requests := map[uint64]bool{}
	for _, g := range r.registered {
		requests[g.Request] = true
	}
	require.Less(t, len(requests), regions/10)
	require.LessOrEqual(t, r.feeds[0].ids, idsPerSpan*regions+spareIDs)
}

func TestStoreVersionIsCheckedForEachFeed(t *testing.T) {
	r := newRig(t, Spec{})
	stores := smtest.Up(1, 2)
	stores[0].Version = "8.5.7"
	r.env.Stores = stores
	version := func(v string) ports.Event {
		return ports.Event{Kind: ports.EventPlaced, Stores: []ports.Store{{ID: 1, Version: v}}}
	}
	r.begin()
	r.answer(sm.EffectQuery, ports.Event{Kind: ports.EventRefused, Cause: ports.Cause{Kind: ports.CauseTimeout}})
	require.Empty(t, r.effects())
	r.answer(sm.EffectQuery, version("8.5.4"))
	r.regionError(1, ports.FaultNotLeader)
	require.Equal(t, "open 1; register 1 [a,q) from 10; register 1 [a,q) from 10", r.effects())
	r.breakFeed(1, ports.CauseConnection)
	r.ticks(1)
	r.answer(sm.EffectQuery, version("8.5.3"))
	require.Equal(t, "cancel", r.effects())
	require.Equal(t, sm.FailUnsupported, r.Failure().Code)
}

// The rig checks the bounds of each registration.
func TestRegistrationEndsAboveItsStart(t *testing.T) {
	for _, keyspace := range []*key.Keyspace{nil, {ID: 1}, {ID: 1<<24 - 1}} {
		for _, n := range []int{1, key.DefaultLongest, key.DefaultLongest + 1, key.DefaultLongest + 21} {
			high := strings.Repeat("\xff", n)
			for start, bounds := range map[string][]string{high: nil, "s": {high}} {
				r := newRig(t, Spec{Range: keys(start, "")})
				r.env.Codec.Keyspace = keyspace
				r.layout(1, bounds...)
				r.begin()
				require.Len(t, r.registered, 1+len(bounds))
			}
		}
	}
}

func TestRawKeysAreRefusedBeforeARegistration(t *testing.T) {
	version := append(key.AppendMemcomparable(nil, []byte("long value")), "12345678"...)
	for name, c := range map[string]struct {
		pair    ports.Pair
		refused bool
	}{
		"short raw key":      {ports.Pair{Key: []byte("k")}, true},
		"long raw key":       {ports.Pair{Key: []byte("a raw key of many bytes")}, true},
		"transaction's data": {ports.Pair{Key: version}, false},
		"another API":        {ports.Pair{Err: &ports.KeyError{}}, false},
	} {
		r := newRig(t, Spec{})
		r.reply = func(ports.Request) ports.Reply { return &ports.RawScanReply{Pairs: []ports.Pair{c.pair}} }
		r.begin()
		require.Equal(t, c.refused, r.Failure().Code == sm.FailMisuse, name)
		require.Equal(t, c.refused, r.effects() == "", name)
	}
}

func TestLocatorOutlastsOutagesAndFlashbacks(t *testing.T) {
	r := live(t, Spec{})
	r.manual = true
	r.regionError(1, ports.FaultNotLeader)
	r.now = r.now.Add(stepTimeout)
	r.answer(sm.EffectSend, ports.Event{Kind: ports.EventLost, Cause: ports.Cause{Kind: ports.CauseTimeout}})
	fault := func(kind ports.FaultKind) ports.Event {
		header := ports.ReplyHeader{Fault: &ports.RegionFault{Kind: kind}}
		return ports.Event{Kind: ports.EventReply, Reply: &ports.RawScanReply{ReplyHeader: header}}
	}
	r.answer(sm.EffectSend, fault(ports.FaultFlashbackInProgress))
	require.Equal(t, []NoticeKind{NoticeUnavailable}, r.notices())
	r.ticks(1)
	r.answer(sm.EffectSend, fault(ports.FaultRaftEntryTooLarge))
	require.Equal(t, sm.FailRejected, r.Failure().Code)
}

func manyBounds(regions int) (bounds []string) {
	for i := 1; i < regions; i++ {
		bounds = append(bounds, fmt.Sprintf("k%06d", i))
	}
	return bounds
}

// BenchmarkRegions registers all regions, and follows them through ten resolved timestamps.
func BenchmarkRegions(b *testing.B) {
	for _, regions := range []int{1000, 10_000} {
		b.Run(fmt.Sprint(regions), func(b *testing.B) {
			bounds := manyBounds(regions)
			b.ReportAllocs()
			for b.Loop() {
				r, ts := live(b, Spec{}, bounds...), start
				r.ticks(10, func() {
					ts++
					for i := range regions {
						r.resolve(ports.RegionID(i+1), ts)
					}
					require.NotEmpty(b, r.next())
				})
			}
		})
	}
}
