package watch

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/ts"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/smtest"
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
		"too old":       {event(ports.FeedTooOld), sm.FailTooOld},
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
		r.env.SafePoint = sm.SafePoint{Checked: true, Until: ports.Never} // the cached one does not count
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

func TestSnapshotIsConfirmedByASafePointAfterItsScan(t *testing.T) {
	snapshot := fmt.Sprint("through ", uint64(current))
	for safePoint, want := range map[ports.Timestamp]string{current: snapshot, current + 1: ""} {
		r := newRig(t, Spec{Mode: AfterSnapshot})
		r.env.SafePoint = sm.SafePoint{Checked: true, Until: ports.Never}
		r.begin()
		require.Empty(t, r.pending)
		require.Equal(t, snapshot, r.next())
		require.Empty(t, r.batches)
		r.env.SafePoint.TS = safePoint
		r.answer(sm.EffectAsk, ports.Event{Kind: ports.EventTell})
		require.Equal(t, want, r.next())
		require.Equal(t, want == "", r.Failure().Code == sm.FailTooOld)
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
	require.Equal(t, "first commit, Mode(9)", fmt.Sprintf("%v, %v", FirstCommit, Mode(9)))
	require.Equal(t, "NoticeKind(99)", NoticeKind(99).String())

	r.env.Clock = sm.Clock{TS: ts.Add(current, time.Minute), At: r.now}
	r.post(ports.Event{Kind: ports.EventCancel})
	p, _, _ = r.TakeReport(&r.env, r.now)
	require.Equal(t, time.Minute, p.Lag)
	require.True(t, p.Ended)
}

func TestMachineContract(t *testing.T) {
	r, repeat := stalled(t, Spec{}, nil)
	r.manual = true
	r.rows(2, committed("g=1", 21))
	r.ticks(2, repeat)
	r.answer(sm.EffectTimestamp, ports.Event{Kind: ports.EventTimestamp, TS: current})
	r.stall.searches[0].page = []prewrite{{startTS: 20}}
	r.regionError(3, ports.FaultNotLeader)
	r.spans.free, r.spans.queue = []int{7}, []int{7}
	smtest.Contract(t, &r.Watch)
	r.spans.free, r.spans.queue = nil, nil
	require.Equal(t, "watch.Watch following, 2 of 3 spans registered on 2 stores", r.String())
	r.post(ports.Event{Kind: ports.EventCancel})
	require.Empty(t, r.notices())
}

func TestRestartedWatchRetriesAnotherClustersPDForAMinute(t *testing.T) {
	r := newRig(t, Spec{Mode: AfterSnapshot, Restarted: true})
	r.manual = true
	r.begin()
	for range 61 {
		require.False(t, r.Done())
		r.answer(sm.EffectTimestamp, ports.Event{Kind: ports.EventRefused, Cause: ports.Cause{Kind: ports.CauseOtherCluster}})
		r.ticks(1)
	}
	require.Equal(t, sm.FailRejected, r.Failure().Code)
}

func TestRunningWatchReplacesTheFeedFromAWrongServer(t *testing.T) {
	for name, deny := range map[string]func(*rig){
		"no service":    func(r *rig) { r.breakFeed(1, ports.CauseUnimplemented) },
		"other cluster": func(r *rig) { r.send(r.registered[1], ports.FeedEvent{Kind: ports.FeedOtherCluster}) },
	} {
		r := live(t, Spec{})
		r.resolve(1, 50)
		deny(r)
		require.Equal(t, "cancel; open 1; register 1 [a,q) from 50", r.effects(), name)
	}
}
