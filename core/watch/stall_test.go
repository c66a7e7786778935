package watch

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// lockStore answers a watch's searches. Its transactions are alive unless status is set.
type lockStore struct {
	locks   []ports.Lock
	status  *ports.CheckTxnStatusReply
	scanned []string
}

func (s *lockStore) reply(req ports.Request) ports.Reply {
	switch req := req.(type) {
	case *ports.ScanLockRequest:
		s.scanned = append(s.scanned, fmt.Sprintf("[%s,%s)", req.Range.Start, req.Range.End))
		reply := &ports.ScanLockReply{}
		for _, l := range s.locks {
			if req.Range.Contains(l.Key) && len(reply.Locks) < int(req.Limit) {
				reply.Locks = append(reply.Locks, l)
			}
		}
		return reply
	case *ports.CheckTxnStatusRequest:
		if s.status != nil {
			return s.status
		}
		return &ports.CheckTxnStatusReply{TTL: 1 << 40, Lock: &ports.Lock{StartTS: 20, TTL: 1 << 40}}
	}
	return nil
}

func lockOf(kind ports.LockKind, key string, startTS ports.Timestamp) ports.Lock {
	return ports.Lock{Kind: kind, Key: []byte(key), Primary: []byte(key), StartTS: startTS, TTL: 1}
}

// stalled returns a watch whose first two regions stand at 20 and are searched at the next tick, and a function that
// sends a round of resolved timestamps.
func stalled(t *testing.T, spec Spec, store *lockStore) (r *rig, repeat func()) {
	r = live(t, spec, "f", "k")
	r.clock.TS = 20 // so that 20 is not yet overdue
	if store != nil {
		r.reply = store.reply
	}
	r.rows(1, prewritten("b=1", 20))
	repeat = func() {
		r.resolve(1, 20)
		r.resolve(2, 20)
		r.resolve(3, r.pdTime())
	}
	r.ticks(stallTicks-1, repeat)
	return r, repeat
}

func TestPrewriteThatWasFoundEndsNoStall(t *testing.T) {
	for name, c := range map[string]struct {
		status *ports.CheckTxnStatusReply
		want   []NoticeKind
	}{
		"dead":    {&ports.CheckTxnStatusReply{CommitTS: 21}, nil},
		"alive":   {nil, []NoticeKind{NoticeBlocked}},
		"refused": {&ports.CheckTxnStatusReply{Err: &ports.KeyError{Kind: ports.KeyAbort}}, []NoticeKind{NoticeUnresolved}},
	} {
		store := &lockStore{locks: []ports.Lock{lockOf(ports.KindPut, "b", 20)}, status: c.status}
		r, repeat := stalled(t, Spec{}, store)
		require.Empty(t, store.scanned, name)
		r.ticks(1, repeat)
		require.Equal(t, "[a,f)", store.scanned[0], name)
		r.ticks(10*stallTicks, repeat)
		require.Equal(t, c.want, r.notices(), name)
		require.Empty(t, r.effects(), name)
	}
}

func TestLiveTransactionIsReadOnce(t *testing.T) {
	store := &lockStore{}
	for i := range lockPage + 1 {
		store.locks = append(store.locks, lockOf(ports.KindDelete, fmt.Sprintf("b%04d", i), 20))
	}
	r, repeat := stalled(t, Spec{}, store)
	r.ticks(1+searchBackoff+stallTicks, repeat)
	const probe = "[b0000,b0000\x00)"
	require.Equal(t, []string{"[a,f)", "[b1023\x00,f)", "[f,k)", probe, probe}, store.scanned)

	store.locks = nil // as after DeleteRange
	r.ticks(stallTicks+searchBackoff, repeat)
	require.Contains(t, r.effects(), "companion 1")
}

func TestWaitChecksOtherTransactionsBesideALiveOne(t *testing.T) {
	store := &lockStore{locks: []ports.Lock{lockOf(ports.KindPut, "b", 20)}}
	r, repeat := stalled(t, Spec{Mode: FirstCommit}, store)
	r.ticks(1, repeat)
	r.rows(2, prewritten("g=1", 30), prewritten("h=1", 30))
	store.scanned = nil
	r.ticks(searchBackoff, repeat)
	require.Equal(t, []string{"[b,b\x00)", "[g,g\x00)"}, store.scanned)
}

func TestStaleLockEndsWithAScanAndStallsNoMore(t *testing.T) {
	r, repeat := stalled(t, Spec{}, &lockStore{locks: []ports.Lock{
		lockOf(ports.KindPessimisticLock, "c", 15), lockOf(ports.KindLock, "d", 15), lockOf(ports.KindPut, "g", 50),
	}})
	r.next()
	r.ticks(1, repeat)
	require.Equal(t, "deregister 1; deregister 2; register 1 [a,f) from 20; companion 1; "+
		"register 2 [f,k) from 20; companion 2", r.effects())
	require.NotEqual(t, r.registered[1].Request, r.registered[3].Request, "the stale lock would hold back region 3")
	companion := func(ts ports.Timestamp) {
		for region := range ports.RegionID(2) {
			r.send(r.companions[region+1], ports.FeedEvent{Kind: ports.FeedResolved, Resolved: ts})
		}
	}
	r.send(r.companions[1], ports.FeedEvent{Rows: []ports.FeedRow{initialized}})
	companion(90)
	r.rows(2, prewritten("g=1", 50), initialized)
	require.Empty(t, r.next(), "a scan has not ended")
	r.rows(1, committed("b=1", 21), initialized)
	require.Equal(t, "b=1@21 through 50", r.next())

	companion(90)
	require.Empty(t, r.next(), "g is prewritten")
	r.rows(2, commit("g=1", 50, 60))
	companion(100)
	require.Equal(t, "g=1@60 through 100", r.next())

	r.rows(1, prewritten("b=2", 110))
	r.dropPrewrites()
	companion(120)
	require.Empty(t, r.next(), "b is prewritten, although the watch has dropped that")

	r.send(r.companions[1], ports.FeedEvent{Kind: ports.FeedRegionError})
	require.Equal(t, "deregister 1; deregister 1; register 1 [a,f) from 100", r.effects())
}

// The store's resolved timestamp moves from one old lock to the next.
func TestOldLockIsSearchedForAlthoughItsSpanHasJustAdvanced(t *testing.T) {
	store := &lockStore{}
	r := live(t, Spec{})
	r.reply = store.reply
	r.resolve(1, 20)
	r.ticks(1, func() { r.resolve(1, 30) })
	require.Empty(t, store.scanned, "a feed that is only late repeats no timestamp")
	r.ticks(1, func() { r.resolve(1, 30) })
	require.Equal(t, []string{"[a,q)"}, store.scanned)
	require.Empty(t, r.effects(), "the lock may have been removed since the store's last timestamp")

	r.ticks(searchBackoff, func() {
		r.resolve(1, r.spans.all[0].resolved+1)
		r.resolve(1, r.spans.all[0].resolved)
	})
	require.Equal(t, "deregister 1; register 1 [a,q) from 32; companion 1", r.effects())
}

func TestScanThatBeganBeforeASearchResolvesNothing(t *testing.T) {
	r, repeat := stalled(t, Spec{}, nil)
	r.manual = true
	r.ticks(1, repeat)
	r.manual = false
	r.regionError(1, ports.FaultNotLeader)
	r.answer(sm.EffectTimestamp, ports.Event{Kind: ports.EventTimestamp, TS: current})
	r.rows(1, initialized)
	r.rows(2, initialized)
	require.Equal(t, []ports.Timestamp{20, current}, []ports.Timestamp{r.spans.all[0].resolved, r.spans.all[1].resolved})
}

func TestSearchCoversOnlyWholeSpans(t *testing.T) {
	searched := []ports.KeyRange{keys("c", "f"), keys("k", "")}
	for r, want := range map[[2]string]bool{
		{"c", "f"}: true, {"d", "e"}: true, {"m", ""}: true, {"b", "d"}: false, {"e", "g"}: false, {"g", "h"}: false,
		{"c", ""}: false,
	} {
		require.Equal(t, want, covers(searched, keys(r[0], r[1])), r)
	}
}

func TestWatchThatDoesNotMoveSaysWhatItWaitsFor(t *testing.T) {
	each := func(r *rig, f func()) (*rig, func()) {
		return r, func() {
			r.answerProbes()
			r.send(sent{stream: r.streams[1]}, ports.FeedEvent{Kind: ports.FeedRegionError})
			f()
		}
	}
	begun := func(spec Spec, prepare func(*rig)) (*rig, func()) {
		r := newRig(t, spec)
		prepare(r)
		r.begin()
		return each(r, func() {})
	}
	for want, start := range map[string]func() (*rig, func()){
		"a timestamp from PD": func() (*rig, func()) { return begun(Spec{}, func(r *rig) { r.manual = true }) },
		"the GC safe point from PD": func() (*rig, func()) {
			return begun(Spec{}, func(r *rig) { r.env.SafePoint.Checked = true })
		},
		"the scan of region 1":    func() (*rig, func()) { return begun(Spec{}, func(*rig) {}) },
		"its snapshot":            func() (*rig, func()) { return begun(Spec{Mode: AfterSnapshot}, func(*rig) {}) },
		"a resolved timestamp of": func() (*rig, func()) { return each(live(t, Spec{}), func() {}) },
		"the body of its loop": func() (*rig, func()) {
			r := live(t, Spec{})
			return each(r, func() { r.resolve(1, r.pdTime()) })
		},
		"the running transaction 20": func() (*rig, func()) {
			r, repeat := stalled(t, Spec{}, &lockStore{locks: []ports.Lock{lockOf(ports.KindPut, "b", 20)}})
			r.next()
			return r, repeat
		},
		"store 1, which is too busy": func() (*rig, func()) {
			r := live(t, Spec{})
			r.stall.backoff = 100
			r.manual = true
			r.send(r.registered[1], ports.FeedEvent{Kind: ports.FeedCongested})
			return r, func() {}
		},
	} {
		r, step := start()
		r.ticks(reportTicks/2, step)
		p, _, _ := r.TakeReport(&r.env, r.now)
		require.Empty(t, p.Waiting, want)
		r.ticks(patientTicks, step)
		p, notices, _ := r.TakeReport(&r.env, r.now)
		require.Contains(t, p.Waiting, want)
		require.Equal(t, NoticeStalled, notices[len(notices)-1].Kind)
	}
}

func TestManyStalledRegionsAreSearchedConcurrently(t *testing.T) {
	const searches = 3
	const regions = searches * searchRanges * rangeSpans
	store := &lockStore{locks: []ports.Lock{lockOf(ports.KindPut, "b", 60), lockOf(ports.KindPut, "k000050", 50)}}
	r := live(t, Spec{}, manyBounds(regions)...)
	r.clock.TS = 20 // so that 20 is not yet overdue
	r.reply = store.reply
	r.ticks(stallTicks, func() {
		for i := range ports.RegionID(regions) {
			r.resolve(i+1, 20)
		}
	})
	require.Len(t, store.scanned, regions)
	require.Equal(t, []string{"[a,k000001)", "[k000032,k000033)", "[k000064,k000065)"}, store.scanned[:searches])
	require.EqualValues(t, 50, r.stall.blocker.startTS)
	for _, s := range r.spans.inOrder() {
		require.EqualValues(t, 50, s.lockFree)
	}
}
