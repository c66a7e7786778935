package watch

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/sm/smtest"
	"github.com/tikvx/tikvx/core/ts"
	"github.com/tikvx/tikvx/ports"
)

func TestBadInputIsRefusedBeforeARequestToAStore(t *testing.T) {
	for name, spec := range map[string]Spec{
		"reversed": {Range: keys("b", "a")}, "empty": {Range: keys("a", "a")}, "all keys": {Range: keys("", "")},
		"within r": {Range: keys("r/1", "r/2")}, "into r": {Range: keys("a", "r\x00")}, "future": {After: current + 1},
	} {
		r := newRig(t, spec)
		r.reply = func(ports.Request) ports.Reply { panic(name) }
		r.begin()
		require.Equal(t, sm.FailMisuse, r.Failure().Code, name)
	}
	for _, allowed := range []ports.KeyRange{keys("", "r"), keys("s", "")} {
		require.False(t, live(t, Spec{Range: allowed}).Done())
	}
}

func TestFinalErrors(t *testing.T) {
	event := func(kind ports.FeedEventKind) func(*rig) {
		return func(r *rig) { r.send(r.registered[1], ports.FeedEvent{Kind: kind}) }
	}
	for name, c := range map[string]struct {
		cause func(*rig)
		want  sm.FailureCode
	}{
		"cancel":        {func(r *rig) { r.post(ports.Event{Kind: ports.EventCancel}) }, sm.FailCancelled},
		"no service":    {func(r *rig) { r.breakFeed(1, ports.CauseUnimplemented) }, sm.FailUnsupported},
		"rejected":      {func(r *rig) { r.breakFeed(1, ports.CauseRejected) }, sm.FailRejected},
		"incompatible":  {event(ports.FeedIncompatible), sm.FailUnsupported},
		"other cluster": {event(ports.FeedOtherCluster), sm.FailRejected},
		"wrong reply": {func(r *rig) {
			r.post(ports.Event{Kind: ports.EventReply, Tok: ports.Tok{Gen: uint32(r.streams[2])}, Reply: &ports.GetReply{}})
		}, sm.FailProtocol},
	} {
		r := live(t, Spec{}, "k")
		c.cause(r)
		require.True(t, r.Done(), name)
		require.Equal(t, c.want, r.Failure().Code, name)
		r.ticks(1)
		require.Equal(t, "cancel; cancel", r.effects(), name)
	}
}

func TestStartOutlastsAnOutageOfPD(t *testing.T) {
	r := newRig(t, Spec{})
	r.manual, r.env.SafePoint.Checked = true, true
	r.ticks(1) // before the start
	r.begin()
	r.ticks(10)
	down := ports.Cause{Kind: ports.CauseConnection}
	r.answer(sm.EffectTimestamp, ports.Event{Kind: ports.EventRefused, Cause: down})
	r.answer(sm.EffectTimestamp, ports.Event{Kind: ports.EventTimestamp, TS: current})
	r.ticks(10)
	r.answer(sm.EffectAsk, ports.Event{Kind: ports.EventTell, Cause: down})
	require.Empty(t, r.effects())
	r.manual = false
	r.answer(sm.EffectAsk, ports.Event{Kind: ports.EventTell})
	require.Equal(t, "open 1; register 1 [a,q) from 10", r.effects())

	r = newRig(t, Spec{})
	r.manual = true
	r.begin()
	r.answer(sm.EffectTimestamp, ports.Event{Kind: ports.EventRefused, Cause: ports.Cause{Kind: ports.CauseRejected}})
	require.Equal(t, sm.FailRejected, r.Failure().Code)
}

func TestNoBatchPassesAScanBeforeTheSafePointIsChecked(t *testing.T) {
	for safePoint, want := range map[ports.Timestamp]string{start: "b=1@21 through 50", start + 1: ""} {
		r := newRig(t, Spec{})
		r.begin()
		r.env.SafePoint.Checked = true
		r.rows(1, committed("b=1", 21), initialized)
		r.resolve(1, 50)
		require.Empty(t, r.next())
		r.env.SafePoint.TS = safePoint
		r.answer(sm.EffectAsk, ports.Event{Kind: ports.EventTell})
		require.Equal(t, want, r.next())
		require.Equal(t, want == "", r.Failure().Code == sm.FailTooOld)
	}
}

func TestEmptyBatchesComeAboutOnceASecond(t *testing.T) {
	r := live(t, Spec{})
	r.resolve(1, 20)
	r.demand()
	r.resolve(1, 21)
	require.Len(t, r.batches, 1)
	r.ticks(1)
	r.demand()
	require.Len(t, r.batches, 2)
	r.rows(1, committed("b=1", 22))
	r.resolve(1, 22)
	require.Len(t, r.batches, 3, "changes do not wait")
}

// held returns a watch whose first two regions have been held at 20 for long enough, and the lock scans that it sent.
func held(t *testing.T, reply func(ports.Request) ports.Reply) (r *rig, repeat func()) {
	r, now := live(t, Spec{}, "f", "k"), ports.Timestamp(30)
	r.reply = reply
	r.rows(1, prewritten("b=1", 20))
	repeat = func() {
		now++
		r.resolve(1, 20)
		r.resolve(2, 20)
		r.resolve(3, now)
	}
	r.ticks(heldTicks-1, repeat)
	return r, repeat
}

func TestHeldResolvedTimestampMakesTheWatchResolveLocks(t *testing.T) {
	lock := ports.Lock{Key: []byte("b"), Primary: []byte("b"), StartTS: 20, TTL: 1}
	alive := ports.Lock{StartTS: 20, TTL: 1 << 40}
	for name, c := range map[string]struct {
		status ports.CheckTxnStatusReply
		want   []NoticeKind
	}{
		"dead":    {ports.CheckTxnStatusReply{CommitTS: 21}, nil},
		"alive":   {ports.CheckTxnStatusReply{TTL: alive.TTL, Lock: &alive}, []NoticeKind{NoticeHeld}},
		"refused": {ports.CheckTxnStatusReply{Err: &ports.KeyError{Kind: ports.KeyAbort}}, []NoticeKind{NoticeUnresolved}},
	} {
		var scanned []ports.KeyRange
		r, repeat := held(t, func(req ports.Request) ports.Reply {
			switch req := req.(type) {
			case *ports.ScanLockRequest:
				if scanned = append(scanned, req.Range); req.Range.Contains(lock.Key) {
					return &ports.ScanLockReply{Locks: []ports.Lock{lock}}
				}
			case *ports.CheckTxnStatusRequest:
				return &c.status
			}
			return nil
		})
		require.Empty(t, scanned, name)
		r.ticks(1, repeat)
		require.Equal(t, []ports.KeyRange{keys("a", "f"), keys("f", "k")}, scanned, name)
		for len(r.pending) > 0 {
			r.answer(sm.EffectArm, ports.Event{Kind: ports.EventTimer})
		}
		require.Equal(t, c.want, r.notices(), name)
		r.ticks(10*heldTicks, repeat)
		require.Empty(t, r.effects(), name)
	}
}

// The store still tracks a lock that was removed without a write record.
func TestHeldSpanWithoutLocksAdvancesAfterANewScan(t *testing.T) {
	r, repeat := held(t, nil)
	r.next()
	r.ticks(1, repeat)
	require.Contains(t, r.effects(), "deregister 1; deregister 2")
	require.Len(t, r.spans.byID, 3)
	lockFree := r.spans.all[0].lockFree
	require.Greater(t, lockFree, ports.Timestamp(21))
	r.rows(1, committed("b=1", 21), ports.FeedRow{Kind: ports.RowInitialized})
	require.EqualValues(t, 20, r.through())
	r.rows(2, ports.FeedRow{Kind: ports.RowInitialized})
	r.resolve(3, current)
	require.Equal(t, lockFree, r.through())
	require.Contains(t, r.next(), "b=1")
}

func TestSearchForLocksPassesOnlyItsOwnSpans(t *testing.T) {
	for name, c := range map[string]struct {
		searched heldRange
		want     []ports.RegionID
	}{
		"in the middle":       {heldRange{keys: keys("c", "k"), first: 1}, []ports.RegionID{2, 3}},
		"last span has grown": {heldRange{keys: keys("c", "g"), first: 1}, []ports.RegionID{2}},
		"index was reused":    {heldRange{keys: keys("c", "k"), first: 3}, nil},
	} {
		r := live(t, Spec{}, "c", "f", "k")
		var out sm.Effects
		c.searched.resolved = start
		r.passRemovedLocks(&c.searched, 50, &out)
		var passed []ports.RegionID
		for _, e := range out.List {
			passed = append(passed, e.Registration.Region)
		}
		require.Equal(t, c.want, passed, name)
	}
}

func TestReports(t *testing.T) {
	r := live(t, Spec{}, "k")
	_, _, due := r.TakeReport(&r.env, r.now)
	require.False(t, due)
	r.rows(1, committed("b=1", 21))
	r.resolve(1, current)
	r.resolve(2, current)
	r.breakFeed(2, ports.CauseConnection)
	r.ticks(2)
	p, notices, _ := r.TakeReport(&r.env, r.now)
	require.Equal(t, ports.WatchProgress{
		Through: current, Lag: 2 * time.Second, Regions: 2, Buffered: changeOverhead + 2, Changes: 1, Registrations: 3,
	}, p)
	require.Len(t, notices, 1)
	require.Contains(t, notices[0].Kind.String(), "has ended")
	require.Equal(t, "NoticeKind(99)", NoticeKind(99).String())

	r.env.Clock = sm.Clock{TS: ts.Add(current, time.Minute), At: r.now}
	r.post(ports.Event{Kind: ports.EventCancel})
	p, _, _ = r.TakeReport(&r.env, r.now)
	require.Equal(t, time.Minute, p.Lag)
	require.True(t, p.Ended)
}

func TestMachineContract(t *testing.T) {
	r, repeat := held(t, nil)
	r.manual = true
	r.rows(2, committed("g=1", 21))
	r.ticks(2, repeat)
	r.regionError(3, ports.FaultNotLeader)
	r.spans.free, r.spans.queue = []int{7}, []int{7}
	smtest.Contract(t, &r.Watch)
	r.spans.free, r.spans.queue = nil, nil
	require.Equal(t, "watch.Watch following, 2 of 3 spans registered on 2 stores", r.String())
	r.post(ports.Event{Kind: ports.EventCancel})
	require.Empty(t, r.notices())
}
