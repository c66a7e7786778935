package feed_test

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/feed"
	"github.com/tikvx/tikvx/ports"
)

func TestOnlyLargeTransactionsAreDivided(t *testing.T) {
	const maxStep = 8
	sizes := []int{3, 1, 8, 9, 2, 7, 30, 8, 1, 1, 5, 5, 5, 17, 4}
	for failEvery := 2; failEvery <= 6; failEvery++ {
		simulate(t, sim.Config{}, func(s *service) {
			s.opts.MaxStep = maxStep
			s.create()
			sizeOf, total := map[ports.Timestamp]int{}, 0
			for _, size := range sizes {
				s.write(0, size)
				total += size
			}
			var steps [][]app.Change
			s.before = func(changes []app.Change) error {
				steps = append(steps, changes)
				if len(steps)%failEvery == 0 {
					return &app.Error{Code: app.ErrUnavailable, Outcome: app.NotApplied}
				}
				return nil
			}
			s.requireApplies(total, time.Minute)
			for _, c := range slices.Concat(steps...) {
				if _, isKnown := sizeOf[c.StartTS]; !isKnown {
					sizeOf[c.StartTS] = sizes[len(sizeOf)]
				}
			}
			for _, step := range steps {
				require.LessOrEqual(s, len(step), maxStep)
				counts := map[ports.Timestamp]int{}
				for _, c := range step {
					counts[c.StartTS]++
				}
				for start, count := range counts {
					require.True(s, count == sizeOf[start] || sizeOf[start] > maxStep, "%d of %d changes", count, sizeOf[start])
				}
			}
		})
	}
}

// One commit of the deletes would take longer than the default timeout.
func TestSlowFeedPassesADeletedRange(t *testing.T) {
	simulate(t, sim.Config{}, func(s *service) {
		s.write(0, 600)
		s.create()
		_, err := s.db.DeleteRange(s.Context(), orders)
		s.NoErr(err)
		s.slowDown(time.Second)
		s.NoErr(s.runFor(time.Minute))
		require.InDelta(s, 50, s.applied(), 20)
		s.requireApplies(600, 10*time.Minute)
	})
}

func TestOneErrorDoesNotSlowABacklog(t *testing.T) {
	for _, failing := range []int{2, 10} {
		simulate(t, sim.Config{}, func(s *service) {
			s.create()
			s.writeEach(2000)
			steps := 0
			s.before = func([]app.Change) error {
				steps++
				if steps == failing {
					return errBroken
				}
				return nil
			}
			s.requireApplies(2000, time.Minute)
			require.LessOrEqual(s, steps, 20)
			require.Contains(s, s.logged(), `msg="a feed is delayed"`)
		})
	}
}

func TestBadChangeStopsTheFeedJustBeforeIt(t *testing.T) {
	simulate(t, sim.Config{}, func(s *service) {
		s.create()
		s.writeEach(200)
		s.before = func(changes []app.Change) error {
			if string(changes[len(changes)-1].Key) >= string(orderKey(150)) {
				return errBroken
			}
			return nil
		}
		require.Equal(s, errBroken, s.runFor(time.Minute))
		require.Equal(s, 150, s.applied())
		s.before = nil
		s.requireApplies(200, time.Minute)
	})
}

// The older transaction has the higher key.
func TestTransactionsWithTheSameCommitTimestamp(t *testing.T) {
	simulate(t, sim.Config{}, func(s *service) {
		ctx := s.Context()
		s.opts.MaxStep = 1
		s.create()
		var open []*app.Txn
		for i := 3; i > 0; i-- {
			tx, err := s.db.Begin(ctx, app.CausalConsistency())
			s.NoErr(err)
			s.NoErr(tx.Put(orderKey(i), []byte("x")))
			open = append(open, tx)
		}
		_, err := open[2].Get(ctx, orderKey(4)) // raises the store's max_ts
		require.ErrorIs(s, err, app.ErrNotFound)
		for _, tx := range open {
			_, err := tx.Commit(ctx)
			s.NoErr(err)
		}
		var seen []app.Change
		s.before = func(changes []app.Change) error {
			seen = append(seen, changes...)
			return nil
		}
		s.requireApplies(3, 5*time.Second)
		require.Equal(s, seen[0].CommitTS, seen[2].CommitTS)
	}, app.FastCommits())
}

func TestRivalThatHasWaitedForTheLockSeesAllEffects(t *testing.T) {
	simulate(t, sim.Config{}, func(s *service) {
		s.create()
		s.writeEach(20)
		apply := func(ctx context.Context, tx *app.Txn, changes []app.Change) error {
			time.Sleep(100 * time.Millisecond)
			if n, err := number(ctx, tx, countKey); err == nil && string(changes[0].Key) != string(orderKey(n)) {
				s.Errorf("the step at %s sees %d effects", changes[0].Key, n)
			}
			return s.apply(ctx, tx, changes)
		}
		for _, name := range []string{"feed", "rival"} {
			s.Go(name, func(ctx context.Context) error { return runFor(ctx, s.Client(name), apply, s.opts, 10*time.Second) })
		}
		s.Wait()
		require.Equal(s, 20, s.applied())
	})
}

func TestStepThatNeverFitsItsTimeoutSaysWhy(t *testing.T) {
	simulate(t, sim.Config{}, func(s *service) {
		s.create()
		s.write(0, 250)
		s.slowDown(200 * time.Millisecond)
		s.requireApplies(0, 5*time.Minute)
		require.GreaterOrEqual(s, strings.Count(s.logged(), "250 changes may need a lower MaxStep"), 3)
		s.opts.MaxStep = 100
		s.requireApplies(250, 5*time.Minute)
	})
}

func TestStepsGrowWithinTheTimeout(t *testing.T) {
	simulate(t, sim.Config{}, func(s *service) {
		s.create()
		s.writeEach(100)
		s.before = func([]app.Change) error {
			time.Sleep(time.Minute)
			return nil
		}
		s.requireApplies(100, 8*time.Minute)
	}, app.WithDefaultTimeout(3*time.Minute))
}

func TestErrorOfTheFunctionIsNoLossOfChanges(t *testing.T) {
	simulate(t, sim.Config{}, func(s *service) {
		s.create()
		s.write(0, 1)
		own := fmt.Errorf("another watch: %w", app.ErrTooOld)
		s.before = func([]app.Change) error { return own }
		require.Equal(s, own, s.runFor(time.Minute))
	})
}

// Another system never responds to one call. The function may wrap, replace or swallow the error of its context.
func TestUnansweredCallEndsWithItsStep(t *testing.T) {
	for _, result := range []error{fmt.Errorf("post: %w", context.DeadlineExceeded), errBroken, nil} {
		simulate(t, sim.Config{}, func(s *service) {
			s.create()
			s.write(0, 1)
			calls := 0
			s.NoErr(runFor(s.Context(), s.db, func(ctx context.Context, tx *app.Txn, changes []app.Change) error {
				calls++
				if calls == 1 {
					<-ctx.Done()
					return result
				}
				return s.apply(ctx, tx, changes)
			}, s.opts, 45*time.Second))
			require.Equal(s, 1, s.applied())
		})
	}
}

func TestRivalTakesOverFromAFunctionThatIgnoresItsContext(t *testing.T) {
	simulate(t, sim.Config{}, func(s *service) {
		s.create()
		s.write(0, 1)
		s.Go("hung", func(ctx context.Context) error {
			return runFor(ctx, s.Client("hung"), func(ctx context.Context, tx *app.Txn, changes []app.Change) error {
				time.Sleep(3 * time.Minute)
				return s.apply(ctx, tx, changes)
			}, s.opts, 4*time.Minute)
		})
		time.Sleep(5 * time.Second)
		s.NoErr(feed.Start(s.Context(), s.db, feedKey, orders, s.opts)) // it does not wait for the lock
		s.requireApplies(1, 65*time.Second)
		s.WaitFor(0, time.Hour)
		require.Equal(s, 1, s.applied())
	})
}

// Both processes repeat their steps at the same pace, so the healthy one always gets the lock after a long wait.
func TestWaitForAHungRivalLeavesAStepItsTime(t *testing.T) {
	simulate(t, sim.Config{FeedInterval: 5 * time.Second}, func(s *service) {
		s.create()
		s.Go("hung", func(ctx context.Context) error {
			s.write(0, 1)
			return runFor(ctx, s.Client("hung"), func(ctx context.Context, _ *app.Txn, _ []app.Change) error {
				<-ctx.Done()
				return ctx.Err()
			}, s.opts, 2*time.Minute)
		})
		s.Go("healthy", func(ctx context.Context) error {
			time.Sleep(10 * time.Second)
			return runFor(ctx, s.db, func(ctx context.Context, tx *app.Txn, changes []app.Change) error {
				select {
				case <-ctx.Done():
					return ctx.Err()
				case <-time.After(35 * time.Second):
					return s.apply(ctx, tx, changes)
				}
			}, s.opts, 2*time.Minute)
		})
		s.WaitFor(0, time.Hour)
		require.Equal(s, 1, s.applied())
	})
}

func TestSlowStepsOfRivalsOrWithADeadlineAreNoStall(t *testing.T) {
	for _, hasDeadline := range []bool{false, true} {
		simulate(t, sim.Config{FeedInterval: 5 * time.Second}, func(s *service) {
			s.create()
			s.writeEach(40)
			s.slowDown(9 * time.Second)
			for i := range 3 {
				s.Go(fmt.Sprint("feed-", i), func(ctx context.Context) error {
					time.Sleep(time.Duration(i) * 7 * time.Second)
					if hasDeadline {
						var cancel context.CancelFunc
						ctx, cancel = context.WithTimeout(ctx, time.Hour)
						defer cancel()
					}
					db := s.Client(fmt.Sprint("client-", i), app.WithLogger(slog.New(slog.NewTextHandler(s, nil))))
					return runFor(ctx, db, s.apply, s.opts, 7*time.Minute)
				})
			}
			s.WaitFor(0, time.Hour)
			require.Equal(s, 40, s.applied())
			require.NotContains(s, s.logged(), "does not move")
		})
	}
}

// A step may use all of the default timeout, or all the time until the deadline of Run.
func TestSlowStepKeepsItsLockAndCommits(t *testing.T) {
	for _, d := range []time.Duration{39500 * time.Millisecond, 3 * time.Minute} {
		simulate(t, sim.Config{}, func(s *service) {
			s.create()
			s.write(0, 1)
			calls := 0
			s.before = func([]app.Change) error {
				calls++
				time.Sleep(d)
				return nil
			}
			for _, name := range []string{"feed", "rival"} {
				s.Go(name, func(ctx context.Context) error {
					if d > app.DefaultTimeout {
						var cancel context.CancelFunc
						ctx, cancel = context.WithTimeout(ctx, time.Hour)
						defer cancel()
					}
					return runFor(ctx, s.Client(name), s.apply, s.opts, d+10*time.Second)
				})
			}
			s.WaitFor(0, time.Hour)
			require.Equal(s, 1, s.applied())
			require.Equal(s, 1, calls)
		})
	}
}

// watchReports is a hook that keeps the reports of watches.
type watchReports []app.WatchProgress

func (r *watchReports) OnWatchProgress(_ context.Context, p app.WatchProgress) { *r = append(*r, p) }

func TestOutageOfAnotherSystemKeepsTheWatch(t *testing.T) {
	var reports watchReports
	simulate(t, sim.Config{}, func(s *service) {
		s.NoErr(feed.Start(s.Context(), s.db, feedKey, orders, s.opts))
		s.write(0, 1)
		recovery := time.Now().Add(2 * time.Minute)
		s.before = func([]app.Change) error {
			if time.Now().Before(recovery) {
				return fmt.Errorf("the search engine is down: %w", app.ErrUnavailable)
			}
			return nil
		}
		s.requireApplies(1, 3*time.Minute)
		require.GreaterOrEqual(s, strings.Count(s.logged(), "the search engine is down"), 3)
		require.Contains(s, s.logged(), "a watch does not move")
	}, app.WithHooks(&reports))
	registrations := 0
	for _, p := range reports {
		registrations += p.Registrations
	}
	require.Equal(t, 1, registrations)
}

func TestMovingFeedHasTheLagOfItsPositionAndIsNotStalled(t *testing.T) {
	var reports watchReports
	simulate(t, sim.Config{}, func(s *service) {
		s.opts.MaxStep = 1
		s.NoErr(feed.Start(s.Context(), s.db, feedKey, orders, s.opts))
		s.writeEach(5)
		time.Sleep(time.Hour)
		s.slowDown(20 * time.Second)
		s.requireApplies(5, 2*time.Minute)
		require.Empty(s, s.logged())
	}, app.WithHooks(&reports))
	require.InDelta(t, 3660, reports[60].Lag.Seconds(), 10)
	require.Less(t, reports[len(reports)-2].Lag, 5*time.Second)
	for _, p := range reports {
		require.Empty(t, p.Waiting)
	}
}
