package feed_test

import (
	"context"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/feed"
	"github.com/tikvx/tikvx/ports"
)

// The feed resumes after 20 hours, and is four times as fast as its writer. A simulated test would count as stuck.
func TestBarrierFollowsABacklog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const changes = 750
		db, _, err := embed.Open(sim.Config{FeedInterval: 20 * time.Second})
		require.NoError(t, err)
		defer db.Close(context.Background())
		apply := func(ctx context.Context, tx *app.Txn, step []app.Change) error {
			time.Sleep(30 * time.Second * time.Duration(len(step)))
			return add(ctx, tx, countKey, len(step))
		}
		require.NoError(t, runFor(t.Context(), db, apply, feed.Options{}, time.Second))
		go func() {
			for i := range changes {
				_ = db.Update(t.Context(), func(_ context.Context, tx *app.Txn) error { return tx.Put(orderKey(i), []byte("x")) })
				time.Sleep(2 * time.Minute)
			}
		}()
		time.Sleep(20 * time.Hour)
		go func() { _ = db.Admin().ServeGC(t.Context(), 10*time.Minute) }()
		require.NoError(t, runFor(t.Context(), db, apply, feed.Options{}, 8*time.Hour))
		count, err := db.Get(t.Context(), countKey)
		require.NoError(t, err)
		require.Equal(t, "750", string(count))
	})
}

func TestBarrierIsNeverAheadAndLastsForMaxLag(t *testing.T) {
	simulate(t, sim.Config{}, func(s *service) {
		s.opts = feed.Options{MaxLag: time.Hour, MaxStep: 1}
		s.create()
		for i := range 30 {
			s.write(i, i+1)
			time.Sleep(25 * time.Second)
		}
		s.before = func([]app.Change) error {
			position, barrier := s.position(), s.barriers()[0]
			require.Equal(s, "feed-:feed%2Fcount", barrier.Name)
			require.LessOrEqual(s, barrier.TS, position)
			require.WithinDuration(s, position.Time(), barrier.TS.Time(), time.Minute)
			expiry := s.snapshot().TS().Time().Add(barrier.TTL)
			require.WithinRange(s, expiry, position.Time().Add(time.Hour-time.Second), position.Time().Add(62*time.Minute))
			return nil
		}
		s.requireApplies(30, 5*time.Minute)
		require.WithinDuration(s, s.snapshot().TS().Time(), s.barriers()[0].TS.Time(), 65*time.Second, "the range is idle")
	})
}

func TestLostChangesAreAnError(t *testing.T) {
	for _, existing := range []bool{false, true} {
		simulate(t, sim.Config{}, func(s *service) {
			s.write(0, 3)
			s.opts = feed.Options{MaxLag: 20 * time.Minute, Existing: existing}
			s.before = func([]app.Change) error { return errBroken }
			require.Equal(s, existing, s.runFor(time.Second) != nil)
			s.write(0, 3)
			time.Sleep(time.Hour)
			s.collect()
			err := s.runFor(time.Minute)
			require.ErrorIs(s, err, app.ErrTooOld)
			require.ErrorContains(s, err, "has lost changes")
			require.ErrorContains(s, err, "MaxLag (20m0s)")
			require.Equal(s, 1, strings.Count(err.Error(), "tikvx:"))
			require.False(s, app.Retryable(err))
		})
	}
}

// pause is a hook that delays the first call with a name.
type pause struct {
	op   string
	d    time.Duration
	once sync.Once
}

func (p *pause) OnCallStart(_ context.Context, c app.CallStart) context.Context {
	if c.Op == p.op {
		p.once.Do(func() { time.Sleep(p.d) })
	}
	return nil
}

func (p *pause) OnCallEnd(context.Context, app.CallEnd) {}

// While the slow process is paused, the other one moves on, and GC follows it.
func TestSlowRivalGetsNoFalseError(t *testing.T) {
	for _, op := range []string{"scan", "watch"} {
		simulate(t, sim.Config{FeedInterval: 5 * time.Second}, func(s *service) {
			s.opts.Existing = true
			s.writeEach(3)
			slow := s.Client("slow", app.WithHooks(&pause{op: op, d: 30 * time.Minute}))
			s.Go("slow", func(ctx context.Context) error { return runFor(ctx, slow, s.apply, s.opts, 35*time.Minute) })
			s.Go("quick", func(context.Context) error {
				time.Sleep(time.Second)
				s.writeEach(2)
				s.NoErr(s.runFor(20 * time.Minute))
				s.collect()
				s.writeEach(1)
				return nil
			})
			s.WaitFor(0, time.Hour)
			require.Equal(s, 6, s.applied())
		})
	}
}

// The winner begins first, but locks last. The loser loses its lock, sets its barrier late, and stops at its commit.
func TestRivalsThatCreateAFeedLeaveNoBarrierAhead(t *testing.T) {
	simulate(t, sim.Config{}, func(s *service) {
		s.Intercept(ports.VerbTxnHeartBeat, func(x *sim.Exchange) { x.FailUnsent(ports.CauseConnection) })
		winner := s.Client("winner", app.WithHooks(&pause{op: "get for update", d: time.Second}))
		s.Go("winner", func(ctx context.Context) error { return runFor(ctx, winner, s.apply, s.opts, 27*time.Second) })
		s.Go("loser", func(ctx context.Context) error {
			time.Sleep(time.Second / 2)
			ctx, cancel := context.WithCancel(ctx)
			defer cancel()
			hooks := app.WithHooks(&pause{op: "set barrier", d: 30 * time.Second}, onEnd{"set barrier", cancel})
			return runFor(ctx, s.Client("loser", hooks), s.apply, s.opts, time.Minute)
		})
		s.WaitFor(0, time.Hour)
		require.Less(s, s.barriers()[0].TS, s.position())
	})
}

// onEnd is a hook that calls a function after each call with a name.
type onEnd struct {
	op string
	f  func()
}

func (onEnd) OnCallStart(context.Context, app.CallStart) context.Context { return nil }

func (h onEnd) OnCallEnd(_ context.Context, c app.CallEnd) {
	if c.Op == h.op {
		h.f()
	}
}

func TestExistingPairsThatOutlastMaxLagWarnAndNameIt(t *testing.T) {
	simulate(t, sim.Config{GCLife: 10 * time.Minute, FeedInterval: 20 * time.Second}, func(s *service) {
		s.write(0, 90)
		s.opts = feed.Options{Existing: true, MaxStep: 1, MaxLag: 15 * time.Minute}
		s.slowDown(20 * time.Second)
		s.NoErr(s.runFor(7 * time.Minute))
		require.Empty(s, s.logged())
		s.NoErr(s.runFor(2 * time.Minute))
		require.Contains(s, s.logged(), "raise MaxLag")
		err := s.runFor(30 * time.Minute)
		require.ErrorIs(s, err, app.ErrTooOld)
		require.ErrorContains(s, err, "its existing pairs and downtime took longer than MaxLag (15m0s)")
	})
}

// The barrier's TTL is a difference, which can be as small and as fractional as a bare number.
func TestBarrierIsSetJustBeforeMaxLag(t *testing.T) {
	simulate(t, sim.Config{}, func(s *service) {
		s.opts.MaxLag = 10*time.Second + time.Microsecond
		s.opts.After = s.snapshot().TS()
		time.Sleep(11*time.Second - 50*time.Millisecond)
		s.NoErr(s.runFor(time.Second))
	})
}
