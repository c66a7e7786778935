package simtest

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
)

// allOrders is withAndWithoutReduce without faults.
func allOrders(t *testing.T, test func(*World, *app.Client) string) searched {
	t.Helper()
	return withAndWithoutReduce(t, sim.Config{}, sim.Bounds{}, test)
}

// withAndWithoutReduce requires that both searches pass with the same outcomes, and returns the reduced one.
func withAndWithoutReduce(t *testing.T, cfg sim.Config, b sim.Bounds, test func(*World, *app.Client) string) searched {
	t.Helper()
	b.AllOrders = true
	whole := searchFor(t, cfg, b, test)
	b.Reduce = true
	reduced := searchFor(t, cfg, b, test)
	require.Empty(t, whole.failure+reduced.failure)
	require.Equal(t, whole.outcomes, reduced.outcomes)
	require.NotContains(t, whole.failure+reduced.failure, "do not repeat")
	t.Logf("%d runs, %d reduced", whole.runs, reduced.runs)
	return reduced
}

type taskFunc = func(context.Context, *World, *app.Client) string

// writer writes each key in a transaction of its own.
func writer(keys ...string) taskFunc {
	return func(ctx context.Context, w *World, db *app.Client) string {
		for _, key := range keys {
			w.NoErr(write(ctx, db, key))
		}
		return ""
	}
}

// sees returns the key if it exists, and otherwise ".".
func sees(ctx context.Context, w *World, db *app.Client, key string) string {
	_, err := db.Get(ctx, []byte(key))
	if errors.Is(err, app.ErrNotFound) {
		return "."
	}
	w.NoErr(err)
	return key
}

// locker locks the keys in turn, and appends a byte to each. It returns the former length of the last.
func locker(keys ...string) taskFunc {
	return func(ctx context.Context, w *World, db *app.Client) (before string) {
		w.NoErr(db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
			for _, key := range keys {
				v, err := tx.GetForUpdate(ctx, []byte(key))
				if err != nil && !errors.Is(err, app.ErrNotFound) {
					return err
				}
				before = fmt.Sprint(len(v))
				w.NoErr(tx.Put([]byte(key), append(v, 'o')))
			}
			return nil
		}, app.Pessimistic()))
		return before
	}
}

func TestAllOrdersRunsEachOrderOnce(t *testing.T) {
	got := searchFor(t, sim.Config{}, sim.Bounds{AllOrders: true}, func(w *World, db *app.Client) (order string) {
		steps := func(ctx context.Context, name string) error {
			for range 2 {
				rawPutWithin(ctx, db, time.Second)
				order += name
			}
			return nil
		}
		w.Go("a", func(ctx context.Context) error { return steps(ctx, "a") })
		w.Go("b", func(ctx context.Context) error { return steps(ctx, "b") })
		w.NoErr(steps(w.Context(), "t"))
		w.Wait()
		return order
	})
	require.Len(t, got.outcomes, 90)
	require.Equal(t, 90, got.runs)
	require.Contains(t, got.report, "the requests inside a step are not interleaved")
}

// Another task can step between a write and Close, and Close can come between two reads of a snapshot.
func TestCloseIsAStep(t *testing.T) {
	closer := func(ctx context.Context, w *World, db *app.Client) string {
		w.NoErr(write(ctx, db, "k"))
		w.NoErr(db.Close(ctx))
		return ""
	}
	reader := func(ctx context.Context, _ *World, db *app.Client) (seen string) {
		_ = db.View(ctx, func(ctx context.Context, s *app.Snapshot) error { // seen shows how far it gets
			for _, key := range []string{"k", "l"} {
				found, err := s.Exists(ctx, []byte(key))
				if err != nil {
					return err
				}
				seen += fmt.Sprint(found, " ")
			}
			return nil
		})
		return seen
	}
	got := allOrders(t, tasksOf(closer, reader))
	require.Equal(t, []string{"", "false ", "false false ", "true ", "true false "}, got.outcomes)
}

func TestTaskThatWaitsForALockLetsTheOthersStep(t *testing.T) {
	test := tasksOf(locker("k"), locker("k"), locker("k"))
	got := searchFor(t, sim.Config{}, sim.Bounds{AllOrders: true, Reduce: true}, test)
	require.Empty(t, got.failure)
	require.Equal(t, []string{"012", "021", "102", "120", "201", "210"}, got.outcomes)
	require.Contains(t, got.report, "not tried: timeouts of lock waits")

	require.Equal(t, []string{"01", "10"}, allOrders(t, tasksOf(locker("x", "y"), locker("y", "x"))).outcomes)
	require.Len(t, allOrders(t, tasksOf(locker("k"), writer("k"))).outcomes, 2)
}

func TestSleeperCanOvertakeACallWithAShortDeadline(t *testing.T) {
	quick := func(ctx context.Context, _ *World, db *app.Client) string { return rawPutWithin(ctx, db, time.Second) }
	late := func(ctx context.Context, _ *World, db *app.Client) string {
		time.Sleep(10 * time.Second)
		v, _ := db.Raw(app.Atomic()).Get(ctx, []byte("k"))
		return string(v)
	}
	require.Equal(t, []string{"+", "+v", "-"}, allOrders(t, tasksOf(quick, late)).outcomes)
}

func TestSearchOfAPollingTaskEnds(t *testing.T) {
	for _, pause := range []time.Duration{0, 10 * time.Millisecond} {
		for rounds, want := range map[int][]string{20: {".", "gave up", "y"}, 1 << 30: {".", "y"}} {
			got := allOrders(t, tasksOf(func(ctx context.Context, w *World, db *app.Client) string {
				for range rounds {
					if sees(ctx, w, db, "x") == "x" {
						return sees(ctx, w, db, "y")
					}
					time.Sleep(pause)
				}
				return "gave up"
			}, writer("x", "y")))
			require.Equal(t, want, got.outcomes)
			require.Contains(t, got.report, "a task that polls")
		}
	}
}

func TestTaskMayWaitForAnotherOnAChannel(t *testing.T) {
	got := searchFor(t, sim.Config{}, sim.Bounds{AllOrders: true}, func(w *World, db *app.Client) string {
		written := make(chan struct{})
		return tasksOf(func(ctx context.Context, w *World, db *app.Client) string {
			writer("x")(ctx, w, db)
			close(written)
			return writer("y")(ctx, w, db)
		}, func(ctx context.Context, w *World, db *app.Client) string {
			<-written
			return sees(ctx, w, db, "x") + sees(ctx, w, db, "y")
		})(w, db)
	})
	require.Empty(t, got.failure)
	require.Equal(t, []string{"x.", "xy"}, got.outcomes)
	require.Contains(t, got.report, "2 runs ignored")
}

func TestOthersStepWhileAFaultDelaysACall(t *testing.T) {
	key := []byte("k")
	put := func(ctx context.Context, _ *World, db *app.Client) string {
		_ = db.Raw(app.Unordered()).Put(ctx, key, []byte("a")) // the client sends it again
		return ""
	}
	take := func(ctx context.Context, _ *World, db *app.Client) string {
		before, _ := db.Raw().Get(ctx, key)
		if db.Raw().Delete(ctx, key) != nil {
			return "failed"
		}
		after, _ := db.Raw().Get(ctx, key)
		return string(before) + string(after)
	}
	require.Contains(t, withAndWithoutReduce(t, lostReplies, oneLoss, tasksOf(put, take)).outcomes, "aa")
}

func TestKillsHaveABudgetOfTheirOwn(t *testing.T) {
	test := func(w *World, _ *app.Client) (starts string) {
		w.Process("p", func(ctx context.Context, db *app.Client) error {
			starts += "s"
			starts += sees(ctx, w, db, "x")
			return write(ctx, db, "x")
		})
		w.Wait()
		return starts
	}
	want := []string{"s.", "s.s.", "s.sx", "ss."}
	got := withAndWithoutReduce(t, sim.Config{}, sim.Bounds{Kills: 1}, test)
	require.Equal(t, want, got.outcomes)
	require.Contains(t, got.report, "Kills is 1")
	require.Contains(t, searchFor(t, sim.Config{}, sim.Bounds{AllOrders: true, Kills: 2}, test).outcomes, "s.s.sx")
	require.Equal(t, want, searchFor(t, sim.Config{}, sim.Bounds{Kills: 1}, test).outcomes)
}

func TestReduceKeepsWhatAFailedAttemptHasRead(t *testing.T) {
	got := allOrders(t, tasksOf(func(ctx context.Context, w *World, db *app.Client) (seen string) {
		w.NoErr(db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
			exists, err := tx.Exists(ctx, []byte("x"))
			seen += fmt.Sprint(exists)[:1]
			return errors.Join(err, tx.Delete([]byte("y")))
		}))
		return seen
	}, writer("x", "y")))
	require.Equal(t, []string{"f", "ft", "t", "tt"}, got.outcomes)
}

func TestReduceGivesWayToATestThatReadsTimestamps(t *testing.T) {
	got := allOrders(t, func(w *World, db *app.Client) string {
		var snapshots [2]*app.Snapshot
		for i := range snapshots {
			w.Go("reader", func(ctx context.Context) (err error) {
				snapshots[i], err = db.Snapshot(ctx)
				sees(ctx, w, db, "x")
				return err
			})
		}
		w.Wait()
		return fmt.Sprint(snapshots[0].TS() < snapshots[1].TS())
	})
	require.Len(t, got.outcomes, 2)
	require.Contains(t, got.report, "not reduced, because the test uses Snapshot.TS")
}

func TestReduceGrowsWithTheStatesAndNotWithTheOrders(t *testing.T) {
	test := tasksOf(writer("a", "b"), writer("c", "d"), writer("e", "f")) // 34,650 orders
	got := searchFor(t, sim.Config{}, sim.Bounds{AllOrders: true, Reduce: true}, test)
	require.Empty(t, got.failure)
	require.Less(t, got.runs, 5*5*5)
}

func TestLimitedLockWaitCanTimeOut(t *testing.T) {
	impatient := func(ctx context.Context, _ *World, db *app.Client) string {
		return fmt.Sprint(errors.Is(db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
			_, err := tx.Lock(ctx, [][]byte{[]byte("k")}, app.WaitUpTo(500*time.Millisecond))
			return err
		}, app.Pessimistic()), app.ErrLockTimeout))
	}
	require.Equal(t, []string{"0false", "0true"}, allOrders(t, tasksOf(locker("k"), impatient)).outcomes)

	b := oneLoss
	b.AllOrders, b.Reduce = true, true
	require.Contains(t, searchFor(t, lostReplies, b, tasksOf(writer("k"), impatient)).outcomes, "true")
}

func TestReduceSeparatesReadsOnceTimeMatters(t *testing.T) {
	reader := func(ctx context.Context, w *World, db *app.Client) (slow string) {
		w.NoErr(db.View(ctx, func(ctx context.Context, s *app.Snapshot) error {
			began := time.Now()
			_, err := s.Exists(ctx, []byte("k"))
			slow = fmt.Sprint(time.Since(began) > 250*time.Millisecond)
			return err
		}))
		return slow
	}
	napper := func(ctx context.Context, w *World, db *app.Client) string {
		for i := range 3 {
			time.Sleep(90 * time.Millisecond)
			sees(ctx, w, db, fmt.Sprint(i))
		}
		return ""
	}
	require.Equal(t, []string{"false", "true"}, allOrders(t, tasksOf(reader, napper)).outcomes)
}

func TestStallCanDelayTheStartOfATask(t *testing.T) {
	cfg := sim.Config{Faults: sim.FaultsOf(sim.FaultStall)}
	b := sim.Bounds{AllOrders: true, Sites: []sim.Site{sim.SiteStall}, Depth: -1, Most: 1}
	got := searchFor(t, cfg, b, func(w *World, _ *app.Client) (order string) {
		for _, name := range []string{"a", "b"} {
			w.Go(name, func(context.Context) error { order += name; return nil })
		}
		w.Wait()
		return order
	})
	require.Equal(t, []string{"ab", "ba"}, got.outcomes)
	require.Contains(t, got.report, "not tried: stalls of more than 30s")
}
