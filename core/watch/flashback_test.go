package watch

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

func barrierOf(f Flashback) ports.Barrier {
	return ports.Barrier{Name: f.Name(), TS: ports.MaxTimestamp}
}

func (r *rig) listBarriers(barriers ...ports.Barrier) {
	reply := &ports.AdminReply{GC: ports.GCState{Barriers: barriers}}
	r.answer(sm.EffectAdminister, ports.Event{Kind: ports.EventPlaced, Admin: reply})
}

// scanned returns a watch of ["b", "q") that has a change and a resolved timestamp, and waits for the barriers.
func scanned(t *testing.T) *rig {
	r := live(t, Spec{Range: keys("b", "q"), ChecksFlashbacks: true})
	r.rows(1, committed("b=1", 21))
	r.resolve(1, 50)
	require.Empty(t, r.next())
	return r
}

func TestFlashbackRecordKeepsItsStoredName(t *testing.T) {
	f := Flashback{Range: keys("a/\xff", ""), StartTS: 5, CommitTS: 6, Until: 7}
	require.Equal(t, "restored-5-6-7-612fff-", f.Name())
	parsed, isRecord := ParseFlashback(barrierOf(f))
	require.True(t, isRecord)
	require.Equal(t, f.Name(), parsed.Name())
	for _, name := range []string{"5-6-7-61-", "restored-5-6-7-6-", "restored-5-6-x-61-", "restored-5-6-7-61"} {
		_, isRecord := ParseFlashback(ports.Barrier{Name: name, TS: ports.MaxTimestamp})
		require.False(t, isRecord, name)
	}
	_, isRecord = ParseFlashback(ports.Barrier{Name: f.Name(), TS: 9})
	require.False(t, isRecord, "it holds back GC")
}

func TestOnlyAPositionWithinAWiderFlashbackIsTooOld(t *testing.T) {
	job := ports.Barrier{Name: "flashback-5-8-in-no-keyspace", TS: 2}
	for name, c := range map[string]struct {
		record Flashback
		fails  bool
	}{
		"at its commit":      {Flashback{Range: keys("a", "c"), CommitTS: start, Until: start + 1}, true},
		"at its end":         {Flashback{Range: keys("", ""), CommitTS: start - 1, Until: start}, true},
		"unfinished":         {Flashback{Range: keys("a", "c"), StartTS: 5, CommitTS: 6}, true},
		"without its job":    {Flashback{Range: keys("a", "c"), StartTS: 4, CommitTS: 6}, false},
		"before its commit":  {Flashback{Range: keys("a", "c"), StartTS: 5, CommitTS: start + 1}, false},
		"after its end":      {Flashback{Range: keys("a", "c"), CommitTS: 6, Until: start - 1}, false},
		"with the same lock": {Flashback{Range: keys("b", "z"), StartTS: 5, CommitTS: 6}, false},
		"within the watch":   {Flashback{Range: keys("c", "d"), StartTS: 5, CommitTS: 6}, false},
		"before the watch":   {Flashback{Range: keys("a", "b"), StartTS: 5, CommitTS: 6}, false},
	} {
		r := scanned(t)
		r.listBarriers(job, barrierOf(c.record))
		require.Equal(t, c.fails, r.Failure().Code == sm.FailTooOld, name)
		require.Equal(t, c.fails, r.next() == "", name)
	}
}

func TestFlashbacksAreCheckedAgainAfterEachScanAndOutage(t *testing.T) {
	r := scanned(t)
	r.answer(sm.EffectAdminister, ports.Event{Kind: ports.EventRefused, Cause: ports.Cause{Kind: ports.CauseTimeout}})
	require.Empty(t, r.next())
	r.ticks(1)
	r.listBarriers()
	require.Equal(t, "b=1@21 through 50", r.next())

	r.regionError(1, ports.FaultNotLeader)
	r.rows(1, initialized)
	r.listBarriers(barrierOf(Flashback{Range: keys("a", "c"), CommitTS: 40, Until: 60}))
	require.Equal(t, sm.FailTooOld, r.Failure().Code)
}

// A record is deleted once GC has passed it, so only a later safe point shows that none is missing.
func TestSafePointIsCheckedAfterTheFlashbacks(t *testing.T) {
	r := scanned(t)
	r.env.SafePoint = sm.SafePoint{Checked: true, TS: start + 1, Until: ports.Never}
	r.listBarriers()
	require.Empty(t, r.next())
	r.answer(sm.EffectAsk, ports.Event{Kind: ports.EventTell})
	require.Equal(t, sm.FailTooOld, r.Failure().Code)
}
