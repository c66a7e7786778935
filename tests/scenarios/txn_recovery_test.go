package scenarios_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// recovery is a cluster in which a crashed writer has left expired locks. PD and the stores are one round trip away
// from the caller.
type recovery struct {
	*cluster
	caller   *app.Client
	keys     [][]byte
	requests *requestCounter
}

// newRecovery plants the locks of n keys, of which each region has perRegion.
func newRecovery(t *testing.T, cfg sim.Config, async bool, n, perRegion int) *recovery {
	var keys, bounds []string
	for i := range n {
		keys = append(keys, fmt.Sprintf("k%03d", i))
		if i > 0 && i%perRegion == 0 {
			bounds = append(bounds, keys[i])
		}
	}
	r := &recovery{cluster: newClusterWith(t, cfg, bounds...), keys: keyList(keys...)}
	r.caller, _ = r.client("caller", app.WithKnobs(sm.DefaultKnobs()), app.FastCommits())
	r.must(r.write(r.keys))
	r.awaitUnlocked(time.Minute)
	if async {
		r.plantAsyncLocks(time.Second, "new", keys[0], keys[1:]...)
	} else {
		r.plantLocks(leftover{primary: keys[0], keys: keys[1:], value: "new", ttl: time.Second})
	}
	r.idle(2 * time.Second)
	r.w.DelayPD("caller", lockedRoundTrip)
	r.requests = countRequests(r.w, "caller")
	intercept(r.w, "caller", ports.VerbNone, func(x *sim.Exchange) { x.Delay(lockedRoundTrip) })
	return r
}

func (r *recovery) idle(d time.Duration) { r.w.Run(r.w.Now().Add(d), func() bool { return false }) }

func (r *recovery) write(keys [][]byte) func(context.Context) error {
	return func(ctx context.Context) error {
		return r.caller.Update(ctx, func(_ context.Context, tx *app.Txn) error { return putAll(tx, keys) })
	}
}

// read requires the value of the crashed writer.
func (r *recovery) read(key []byte) func(context.Context) error {
	return func(ctx context.Context) error {
		value, err := r.caller.Get(ctx, key)
		if err == nil && string(value) != "new" {
			return fmt.Errorf("read %q", value)
		}
		return err
	}
}

// launch starts a call that must succeed within limit.
func (r *recovery) launch(limit time.Duration, call func(context.Context) error) *sim.Task {
	return r.w.Go("call", func(*sim.Task) {
		ctx, cancel := embed.Context(r.w, limit)
		defer cancel()
		assert.NoError(r.t, call(ctx))
	})
}

// together runs fifty calls at once, each for another key.
func (r *recovery) together(limit time.Duration, call func(key []byte) func(context.Context) error) {
	var tasks []*sim.Task
	for i := range 50 {
		tasks = append(tasks, r.launch(limit, call(r.keys[i*len(r.keys)/50])))
	}
	r.await(tasks...)
}

func TestClientRecoversAnAsyncCommitOnce(t *testing.T) {
	t.Parallel()
	commit := func(r *recovery) { r.must(r.write(r.keys)) }
	for name, c := range map[string]struct {
		regions, requests int
		meet              func(*recovery)
	}{
		"commit in 40 regions":  {40, 320, commit},
		"commit in 256 regions": {256, 1900, commit},
		"gets":                  {256, 650, func(r *recovery) { r.together(time.Second, r.read) }},
		"small commits": {256, 800, func(r *recovery) {
			r.together(time.Second, func(key []byte) func(context.Context) error { return r.write([][]byte{key}) })
		}},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRecovery(t, sim.Config{}, true, c.regions, 1)
			c.meet(r)
			t.Log("requests:", r.requests.total())
			require.LessOrEqual(t, r.requests.total(), c.requests)
			require.Equal(t, c.regions-1, r.requests.count(ports.VerbCheckSecondaryLocks))
		})
	}
}

// 500 reads a second meet the locks on stores with a bounded write queue, beside writes of other keys.
func TestRecoveryOfAnAsyncCommitFailsNoCaller(t *testing.T) {
	t.Parallel()
	r := newRecovery(t, sim.Config{Writes: sim.Capacity{PerSecond: 2000, Queue: 2000}}, true, 256, 1)
	var tasks []*sim.Task
	for i := range 1000 {
		key := r.keys[7*i%len(r.keys)]
		tasks = append(tasks, r.launch(time.Second, r.read(key)))
		if i%25 == 0 {
			tasks = append(tasks, r.launch(time.Second/2, r.write([][]byte{fmt.Appendf(nil, "%s/%d", key, i)})))
		}
		r.idle(2 * time.Millisecond)
	}
	r.await(tasks...)
}

// The check that has the claim waits 30 s for a lost request. The other callers wait only until the claim expires.
func TestClaimOfAStuckCheckExpires(t *testing.T) {
	t.Parallel()
	r := newRecovery(t, sim.Config{}, true, 50, 1)
	lost := false
	intercept(r.w, "caller", ports.VerbCheckSecondaryLocks, func(x *sim.Exchange) {
		if !lost {
			lost = true
			x.Drop()
		}
	})
	first := r.launch(time.Minute, r.read(r.keys[0]))
	r.awaitCondition(time.Second, func() bool { return lost }, "no check")
	r.together(1500*time.Millisecond, r.read)
	r.await(first)
}

// One store's queue delays the requests of the lower priority by 8 s. The reads of the higher priority recover the
// commit themselves, and only once.
func TestReadWaitsForNoRecoveryOfLowerPriority(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		delayed       ports.Priority
		lower, higher []app.SnapshotOption
	}{
		"high":   {delayed: ports.PriorityNormal, higher: []app.SnapshotOption{app.HighPriority()}},
		"normal": {delayed: ports.PriorityLow, lower: []app.SnapshotOption{app.LowPriority()}},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRecovery(t, sim.Config{}, true, 3, 1)
			checks := 0
			intercept(r.w, "caller", ports.VerbCheckSecondaryLocks, func(x *sim.Exchange) {
				if x.Header.Priority == c.delayed {
					x.Delay(8 * time.Second)
				} else {
					checks++
				}
			})
			read := func(opts []app.SnapshotOption) func(context.Context) error {
				return func(ctx context.Context) error {
					return r.caller.View(ctx, func(ctx context.Context, s *app.Snapshot) error {
						return errorOf(s.Get(ctx, r.keys[0]))
					}, opts...)
				}
			}
			for range 8 {
				r.launch(time.Minute, read(c.lower))
			}
			r.idle(200 * time.Millisecond)
			r.together(200*time.Millisecond, func([]byte) func(context.Context) error { return read(c.higher) })
			require.Equal(t, 2, checks)
		})
	}
}

// All checks so far have lost a request, so the latest claim lasts for 4 s.
func TestLockWithoutWaitOutlastsNoLongClaim(t *testing.T) {
	t.Parallel()
	r := newRecovery(t, sim.Config{}, true, 3, 1)
	heal := r.w.Intercept(ports.VerbCheckSecondaryLocks, func(x *sim.Exchange) { x.Drop() })
	for range 10 {
		r.launch(time.Minute, r.read(r.keys[1]))
	}
	r.idle(3500 * time.Millisecond)
	heal()
	took, err := r.lockFirstKey(app.NoWait())
	require.NoError(t, err)
	require.Less(t, took, 1500*time.Millisecond)
}

func TestPermanentErrorOfARecoveryReachesAllCallers(t *testing.T) {
	t.Parallel()
	r := newRecovery(t, sim.Config{}, true, 50, 1)
	intercept(r.w, "caller", ports.VerbCheckSecondaryLocks, func(x *sim.Exchange) {
		x.Answer(&ports.CheckSecondaryLocksReply{Err: &ports.KeyError{Kind: ports.KeyErrorOther, Text: "no"}})
	})
	r.together(time.Second/2, func(key []byte) func(context.Context) error {
		return func(ctx context.Context) error {
			assert.ErrorIs(t, r.read(key)(ctx), app.ErrRejected)
			return nil
		}
	})
}

func TestClaimOfACallerThatLeavesIsReleased(t *testing.T) {
	t.Parallel()
	r := newRecovery(t, sim.Config{}, true, 256, 1)
	r.do(func(context.Context) {
		ctx, cancel := embed.Context(r.w, 5*lockedRoundTrip)
		defer cancel()
		assert.ErrorIs(t, r.read(r.keys[0])(ctx), context.DeadlineExceeded)
	})
	require.NotZero(t, r.requests.count(ports.VerbCheckSecondaryLocks))
	r.together(time.Second/2, r.read)
}

// The recovery takes 16 s, so claims expire. Each lasts twice as long as the one before, up to 4 s.
func TestFewChecksRecoverAnAsyncCommitOnSlowStores(t *testing.T) {
	t.Parallel()
	r := newRecovery(t, sim.Config{}, true, 17, 1)
	intercept(r.w, "caller", ports.VerbCheckSecondaryLocks, func(x *sim.Exchange) { x.Delay(16 * time.Second) })
	r.together(time.Minute, r.read)
	require.LessOrEqual(t, r.requests.count(ports.VerbCheckSecondaryLocks), 6*16)
}

// Callers that have no time for the recovery keep coming, and each would get the claim from the one before.
func TestCallerWithTimeGetsTheClaim(t *testing.T) {
	t.Parallel()
	r := newRecovery(t, sim.Config{}, true, 256, 1)
	var patient *sim.Task
	for i := range 600 {
		r.w.Go("brief", func(*sim.Task) {
			ctx, cancel := embed.Context(r.w, 200*time.Millisecond)
			defer cancel()
			_ = r.read(r.keys[i%len(r.keys)])(ctx)
		})
		if i == 100 {
			patient = r.launch(time.Minute, r.read(r.keys[0]))
		}
		r.idle(2 * time.Millisecond)
	}
	require.True(t, patient.Done())
}

func (r *recovery) lockFirstKey(opts ...app.LockOption) (took time.Duration, lockErr error) {
	return r.must(func(ctx context.Context) error {
		tx, err := r.caller.Begin(ctx, app.Pessimistic())
		if err != nil {
			return err
		}
		_, lockErr = tx.Lock(ctx, r.keys[:1], opts...)
		return tx.Rollback(ctx)
	}), lockErr
}

func TestLockWithTimeKeepsItsRecoveryAtABusyStore(t *testing.T) {
	t.Parallel()
	r := newRecovery(t, sim.Config{}, true, 40, 1)
	n := 0
	intercept(r.w, "caller", ports.VerbCheckSecondaryLocks, func(x *sim.Exchange) {
		if n++; n%20 == 0 {
			x.AnswerRegionError(ports.RegionFault{Kind: ports.FaultServerIsBusy})
		}
	})
	_, err := r.lockFirstKey(app.WaitUpTo(10 * time.Second))
	require.NoError(t, err)
	require.Less(t, n, 50)
}

// The region cache cannot follow the store, so the batches are grouped again and again.
func TestJobGivesUpARecoveryThatNoRegionServes(t *testing.T) {
	t.Parallel()
	r := newRecovery(t, sim.Config{}, true, 3, 1)
	intercept(r.w, "caller", ports.VerbCheckSecondaryLocks, func(x *sim.Exchange) {
		x.AnswerRegionError(ports.RegionFault{Kind: ports.FaultEpochNotMatch})
	})
	job := r.w.Go("job", func(*sim.Task) {
		_, err := r.caller.Admin().ResolveLocks(context.Background(), app.KeyRange{}, r.w.Reserve(1))
		assert.ErrorIs(t, err, app.ErrUnavailable)
	})
	r.await(job)
}

func TestResolveLocksWaitsForNoRegionInTurn(t *testing.T) {
	t.Parallel()
	r := newRecovery(t, sim.Config{}, true, 40, 1)
	took := r.must(func(ctx context.Context) error {
		return errorOf(r.caller.Admin().ResolveLocks(ctx, app.KeyRange{}, r.w.Reserve(1)))
	})
	require.Less(t, took, 20*lockedRoundTrip)
	require.Empty(t, r.w.Locks())
}

// The lock call checks the secondaries itself, or waits for a reader that does.
func TestLockWaitLimitHoldsWhileSecondariesAreBusy(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		readers int
		option  app.LockOption
		want    error
		within  time.Duration
	}{
		{0, app.WaitUpTo(2 * time.Second), app.ErrLockTimeout, 3 * time.Second},
		{10, app.WaitUpTo(2 * time.Second), app.ErrLockTimeout, 3500 * time.Millisecond},
	} {
		r := newRecovery(t, sim.Config{}, true, 3, 1)
		require.NoError(t, r.w.Script("busy verb=CheckSecondaryLocks times=100000"))
		for range c.readers {
			r.start(func(ctx context.Context) { _ = r.read(r.keys[1])(ctx) })
		}
		r.idle(8 * time.Second) // a claim of the longest TTL has just begun
		took, err := r.lockFirstKey(c.option)
		require.ErrorIs(t, err, c.want)
		require.Less(t, took, c.within)
	}
}

// The store reports one lock at a time.
func TestLockRemovesTheDeadPrewritesOfARegionTogether(t *testing.T) {
	t.Parallel()
	for _, async := range []bool{false, true} {
		r := newRecovery(t, sim.Config{}, async, 256, 256)
		took := r.must(func(ctx context.Context) error {
			tx, err := r.caller.Begin(ctx, app.Pessimistic())
			if err != nil {
				return err
			}
			return errors.Join(errorOf(tx.Lock(ctx, r.keys)), tx.Rollback(ctx))
		})
		require.Less(t, took, 50*lockedRoundTrip)
		require.Less(t, r.requests.total(), 20)
	}
}

// The first scan bypasses the locks after its first page, so it cannot have them removed. The second scan does, even if
// each page also meets a live writer.
func TestTwoScansRemoveTheLocksOfADeadWriter(t *testing.T) {
	t.Parallel()
	for _, liveWriter := range []bool{false, true} {
		r := newRecovery(t, sim.Config{}, false, 40, 1)
		var live []string
		if liveWriter {
			for _, k := range r.keys {
				live = append(live, string(k)+"/live")
			}
			r.plantLocks(leftover{primary: live[0], keys: live[1:], value: "new", ttl: time.Hour})
		}
		for range 2 {
			r.must(func(ctx context.Context) error {
				return r.caller.View(ctx, func(ctx context.Context, s *app.Snapshot) error { return loopError(s.Scan(ctx)) })
			})
			r.idle(3 * time.Second)
		}
		require.Len(t, r.w.Locks(), len(live))
	}
}
