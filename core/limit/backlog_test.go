package limit

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// backlogRun repeats rollbacks at a gate, and counts those that are sent.
type backlogRun struct {
	*Gate
	now      ports.Instant
	inFlight []*Request
	order    []ports.Instant
}

// newBacklogRun returns a gate that has just begun to pace rollbacks, and at which n more are waiting.
func newBacklogRun(t *testing.T, n int) *backlogRun {
	r := &backlogRun{Gate: NewGate(&sm.Knobs{}), now: ports.Instant(time.Second)}
	for range backlogStart + 1 {
		r.send(nil)
	}
	r.Finish(r.inFlight[0], &ports.Event{Kind: ports.EventUnsent, Now: r.now})
	r.inFlight = r.inFlight[1:]
	require.True(t, r.Windows(r.now)[sm.Writes].Backlog)
	for i := range n {
		r.Enter(r.now, &Ticket{Expiry: ports.Never, Since: ports.Instant(i), Rollback: true})
	}
	require.Equal(t, n, r.Load(sm.Writes).Queued)
	return r
}

func (r *backlogRun) send(c *Ticket) {
	req := &Request{Verb: ports.VerbBatchRollback}
	r.Send(r.now, req, c)
	r.inFlight = append(r.inFlight, req)
}

// run lets time pass. The store answers each request after the latency, with the region error if there is one.
func (r *backlogRun) run(d, latency time.Duration, fault *ports.RegionFault) {
	for end := r.now.Add(d); r.now < end; r.now = r.now.Add(time.Millisecond) {
		for len(r.inFlight) > 0 && r.now.Sub(r.inFlight[0].sentAt) >= latency {
			reply := &ports.BatchRollbackReply{Fault: fault}
			r.Finish(r.inFlight[0], &ports.Event{Kind: ports.EventReply, Now: r.now, Reply: reply})
			r.inFlight = r.inFlight[1:]
		}
		if r.now >= r.Due() {
			r.Tick(r.now)
		}
		for c := r.Next(r.now); c != nil; c = r.Next(r.now) {
			r.send(c)
			r.order = append(r.order, c.Since)
		}
	}
}

func TestBacklogDrainsAtADistantStoreNewestFirst(t *testing.T) {
	r := newBacklogRun(t, 5000)
	r.run(3*time.Second, 300*time.Millisecond, nil)
	require.Len(t, r.order, 5000)
	slices.Reverse(r.order)
	require.True(t, slices.IsSorted(r.order))

	r.run(calmTime+maxTick, 300*time.Millisecond, nil)
	require.True(t, r.Idle())
}

func TestBacklogShrinksOnlyAtAnOverloadedStore(t *testing.T) {
	for _, overloaded := range []bool{false, true} {
		r := newBacklogRun(t, 5000)
		r.run(3*time.Millisecond, time.Millisecond, nil)
		if overloaded {
			r.windows[sm.Writes] = window{size: 2, neededAt: r.now}
		}
		r.run(time.Second, 100*time.Millisecond, nil)
		require.Equal(t, overloaded, r.backlog.size == minBacklog)
	}
}

// The first rollback has waited in the store's queue already, so no later one seems slow.
func TestBacklogShrinksDuringATrial(t *testing.T) {
	r := newBacklogRun(t, 5000)
	r.windows[sm.Writes] = window{size: 2, neededAt: r.now, trial: trial{latency: time.Second}}
	r.run(time.Second, 100*time.Millisecond, nil)
	require.Equal(t, minBacklog, r.backlog.size)
}

func TestBacklogIsNotEnlargedByResolveLock(t *testing.T) {
	r := newBacklogRun(t, 5000)
	req := &Request{Verb: ports.VerbResolveLock, Deferrable: true}
	r.Send(r.now, req, nil)
	r.Finish(req, &ports.Event{Kind: ports.EventReply, Now: r.now.Add(time.Millisecond), Reply: &ports.ResolveLockReply{}})
	require.Equal(t, backlogStart, r.backlog.size)
}

func TestBacklogShrinksWhileTheStoreRejectsRollbacks(t *testing.T) {
	r := newBacklogRun(t, 5000)
	r.run(3*time.Millisecond, time.Millisecond, nil)
	require.Greater(t, r.backlog.size, backlogStart)
	r.run(time.Second, time.Millisecond, &ports.RegionFault{Kind: ports.FaultServerIsBusy})
	require.Equal(t, minBacklog, r.backlog.size)
}

func TestBacklogPollsAFollowerSlowly(t *testing.T) {
	r := newBacklogRun(t, 5000)
	r.run(time.Second, time.Millisecond, &ports.RegionFault{Kind: ports.FaultNotLeader})
	require.InDelta(t, 300, len(r.order), 50)
}

func TestBacklogIsNotBlockedByRequestsThatGetNoResponse(t *testing.T) {
	r := newBacklogRun(t, 5000)
	r.run(time.Second, time.Minute, nil)
	require.GreaterOrEqual(t, len(r.order), 2*backlogStart)
}
