package watch

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/ts"
	"github.com/tikvx/tikvx/ports"
)

// overflow fills the buffer of a live watch with room for two changes, and lets the caller process them.
func (r *rig) overflow(regions int) {
	from := r.Through()
	r.rows(1, committed("b=1", from+2), committed("b=2", from+4), committed("b=3", from+10))
	for region := range regions {
		r.resolve(ports.RegionID(region+1), from+50)
	}
	r.log = nil
	require.Len(r.t, r.batches[0].Changes, 2)
	r.next()
}

// catchingUp returns a watch at timestamp 19 whose catch-up has just registered its regions.
func catchingUp(t *testing.T, bounds ...string) *rig {
	spec := room(2)
	spec.Spills = true
	r := live(t, spec, bounds...)
	r.overflow(len(bounds) + 1)
	r.log = nil
	return r
}

// finish takes the batch that is ready, which must have the given action, and responds to it.
func (r *rig) finish(action Action, d Demand) Batch {
	r.t.Helper()
	require.NotEmpty(r.t, r.batches)
	b := r.batches[0]
	require.Equal(r.t, action, b.Action)
	r.batches = r.batches[1:]
	r.post(ports.Event{Kind: ports.EventLearn, Fact: &ports.Fact{Value: &d}})
	return b
}

func (r *rig) waiting() string {
	p, _, _ := r.TakeReport(&r.env, r.now)
	return p.Waiting
}

func TestCatchUpYieldsTheSortedBacklogWithoutFeeds(t *testing.T) {
	r := catchingUp(t)
	r.rows(1, committed("b=4", 40), committed("c=5", 30), committed("d=6", 30), committed("e=7", current+1), initialized)
	spilled := r.finish(Spill, Demand{})
	require.Len(t, spilled.Changes, 3, "the change after the start of the catch-up is not kept")
	require.Equal(t, ports.Timestamp(19), spilled.Through)
	r.resolve(1, current+5)
	require.Equal(t, "cancel", r.effects())
	require.Equal(t, current, r.finish(Read, Demand{Sorted: spilled.Changes[:1]}).Through)
	require.Equal(t, "through 29", r.next())
	r.finish(Read, Demand{Sorted: spilled.Changes[1:]})
	r.ticks(20)
	require.Equal(t, "the body of its loop", r.waiting())
	require.Equal(t, "c=5@30 d=6@30 through 39", r.next())
	r.finish(Read, Demand{Last: true})
	require.Empty(t, r.effects())
	require.Equal(t, "b=4@40 through 1073741824", r.next())
	require.Equal(t, "open 1; register 1 [a,q) from 1073741824", r.effects())
	require.Equal(t, catchUp{}, r.catchUp)
}

func TestOnlyAFullBufferThatIsFarBehindSpills(t *testing.T) {
	for lag, want := range map[time.Duration]bool{Tick: false, 3 * Tick: true} {
		spec := room(2)
		spec.Spills, spec.SpillLag, spec.After = true, 2*Tick, ts.Add(current, -lag)
		r := live(t, spec)
		r.rows(1, commit("b=", spec.After+1, spec.After+3)) // its prewrite is missing
		r.resolve(1, spec.After+5)
		r.next()
		require.False(t, r.catchUp.active())
		r.rows(1, initialized)
		r.overflow(1)
		require.Equal(t, want, r.catchUp.active(), lag)
	}
}

func TestSpilledChangesAreNoProgress(t *testing.T) {
	r := catchingUp(t, "k")
	r.rows(2, initialized)
	r.resolve(2, 25)
	next := ports.Timestamp(30)
	r.ticks(reportTicks, func() {
		next++
		r.rows(1, committed("b=4", next))
		r.finish(Spill, Demand{})
		r.resolve(2, next)
	})
	require.Equal(t, "the scan of region 1 on store 1", r.waiting())
	r.rows(1, initialized)
	r.resolve(1, current)
	r.ticks(1)
	require.Contains(t, r.waiting(), "region 2 on store 2", "a region that has advanced is still below the ceiling")
}

func TestSlowDiskLeavesNoFeedUnread(t *testing.T) {
	r := catchingUp(t)
	for range 2 {
		r.rows(1, committed("b=4", 30))
		r.rows(1, committed("b=5", 40))
		r.ticks(heldTicks - 1)
		require.Empty(t, r.effects())
		r.ticks(1)
		require.Equal(t, "cancel", r.effects())
		r.ticks(reportTicks)
		require.Empty(t, r.effects(), "nothing is registered meanwhile")
		require.Equal(t, "its temporary file", r.waiting())
		r.finish(Spill, Demand{})
		r.finish(Spill, Demand{})
		require.Equal(t, "open 1; register 1 [a,q) from 19", r.effects())
	}
}

func TestScansThatKeepBreakingOffEndACatchUp(t *testing.T) {
	for name, interrupt := range map[string]func(*rig){
		"region error":  func(r *rig) { r.regionError(1, ports.FaultNotLeader) },
		"broken stream": func(r *rig) { r.breakFeed(1, ports.CauseConnection) },
	} {
		r := catchingUp(t)
		for range 2 * maxLostScans { // an outage stores nothing twice
			interrupt(r)
			r.ticks(maxBackoff)
		}
		for range maxLostScans {
			require.Empty(t, r.batches, name)
			r.rows(1, committed("b=4", 30))
			r.finish(Spill, Demand{})
			interrupt(r)
			r.ticks(maxBackoff)
		}
		r.ticks(reportTicks)
		require.Equal(t, "its temporary file", r.waiting(), name)
		require.Equal(t, Batch{Action: Read, Through: 19, LosesGround: true}, r.finish(Read, Demand{Last: true}), name)
		require.Equal(t, catchUp{backoff: catchUpBackoff}, r.catchUp, name)
	}
}

func TestLostScansAreRepeatedFirstAndFewAtATime(t *testing.T) {
	r := catchingUp(t, strings.Split("cdefghijklmnop", "")...)
	const last = 15
	for _, scans := range []int{scansAfterLoss, 1} {
		r.rows(last, committed("p=4", 30))
		r.finish(Spill, Demand{})
		r.breakFeed(2, ports.CauseConnection)
		r.breakFeed(1, ports.CauseConnection)
		r.ticks(1)
		require.Equal(t, scans, r.registeredSpans())
		require.Contains(t, r.effects(), "register 15 ")
	}
	r.rows(last, initialized)
	r.resolve(last, current)
	r.ticks(maxBackoff)
	require.Equal(t, last, r.registeredSpans())
}

func TestSpillsAreSmallerThanTheBuffer(t *testing.T) {
	r, value := catchingUp(t), strings.Repeat("v", minSpill/2)
	r.rows(1, committed("b="+value, 30), committed("c="+value, 30), committed("d="+value, 30))
	require.Len(t, r.finish(Spill, Demand{}).Changes, 2)
	require.Len(t, r.finish(Spill, Demand{}).Changes, 1)
}

func TestCatchUpDropsPrewritesThatExceedTheBuffer(t *testing.T) {
	r := catchingUp(t)
	r.rows(1, initialized, prewritten("b=1", 20), prewritten("c=1", 20), prewritten("d=1", 20))
	require.Zero(t, r.Buffered())
	r.rows(1, commit("b=", 20, 31))
	r.resolve(1, 40)
	require.Equal(t, ports.Timestamp(30), r.finish(Read, Demand{Last: true}).Through)
}

func TestFailedCatchUpIsRepeatedAfterABackoff(t *testing.T) {
	r := catchingUp(t)
	r.rows(1, committed("b=4", 30))
	r.finish(Spill, Demand{Failed: true})
	require.Equal(t, "cancel; open 1; register 1 [a,q) from 19", r.effects())
	r.rows(1, initialized)
	r.overflow(1)
	require.False(t, r.catchUp.active())
	r.rows(1, initialized)
	r.ticks(catchUpBackoff, func() {
		r.resolve(1, r.Through()+1)
		r.next()
	})
	r.overflow(1)
	require.True(t, r.catchUp.active())
}

func TestLockDoesNotHoldBackTheBacklogBeforeIt(t *testing.T) {
	lock := ports.Lock{Key: []byte("c"), Primary: []byte("c"), Kind: ports.KindPut, StartTS: 35, TTL: 1 << 40}
	for name, found := range map[string]*ports.ScanLockReply{
		"its transaction runs": {Locks: []ports.Lock{lock}},
		"the search fails":     {Err: &ports.KeyError{Kind: ports.KeyAbort}},
	} {
		r := catchingUp(t)
		r.reply = func(q ports.Request) ports.Reply {
			switch q.(type) {
			case *ports.ScanLockRequest:
				return found
			case *ports.CheckTxnStatusRequest:
				return &ports.CheckTxnStatusReply{TTL: lock.TTL, Lock: &lock}
			}
			return nil
		}
		r.rows(1, committed("b=4", 30), committed("b=5", 40), prewritten("c=6", 35), initialized)
		r.finish(Spill, Demand{})
		r.ticks(3*stallTicks, func() { r.resolve(1, 35) })
		require.Equal(t, ports.Timestamp(35), r.finish(Read, Demand{Last: true}).Through, name)
	}
}
