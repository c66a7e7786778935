package scenarios_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/core/gc"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

func TestHoldKeepsASnapshotReadableUntilReleased(t *testing.T) {
	t.Parallel()
	runTask(t, sim.Config{}, func(ctx context.Context, db *app.Client, task *sim.Task, w *sim.World) {
		require.NoError(t, put(ctx, db, "k", "1"))
		old, err := db.Snapshot(ctx)
		require.NoError(t, err)
		hold, err := old.Hold(ctx)
		require.NoError(t, err)
		require.NoError(t, put(ctx, db, "k", "2"))
		young, err := db.Snapshot(ctx)
		require.NoError(t, err)
		second, err := young.Hold(ctx)
		require.NoError(t, err)
		require.Len(t, liveBarriers(ctx, t, db), 1, "one for all holds")

		task.Sleep(time.Hour)
		report, err := db.Admin().GC(ctx, time.Minute)
		require.NoError(t, err)
		require.Equal(t, old.TS(), report.SafePoint)
		w.Compact()
		require.Equal(t, "1", valueText(ctx, old, "k"))

		require.NoError(t, hold.Release(ctx))
		require.NoError(t, hold.Release(ctx), "a second time it does nothing")
		require.Equal(t, young.TS(), liveBarriers(ctx, t, db)[0].TS, "the barrier moves on")
		require.NoError(t, second.Release(ctx))
		require.Empty(t, liveBarriers(ctx, t, db))
		_, err = db.Admin().GC(ctx, time.Minute)
		require.NoError(t, err)
		_, err = old.Hold(ctx)
		require.ErrorIs(t, err, app.ErrTooOld)
		_, err = db.SnapshotAt(ports.MaxTimestamp).Hold(ctx)
		require.ErrorIs(t, err, app.ErrMisuse)
		select {
		case <-hold.Lost():
			t.Error("a hold that was released is not lost")
		default:
		}
	})
}

func liveBarriers(ctx context.Context, t require.TestingT, db *app.Client) (live []app.Barrier) {
	state, err := db.Admin().GCState(ctx)
	require.NoError(t, err)
	for _, b := range state.Barriers {
		require.True(t, strings.HasPrefix(b.Name, gc.BarrierPrefix), b.Name)
		if b.TTL > 0 {
			live = append(live, b)
		}
	}
	return live
}

// A transaction with a GC hold can commit at any age. Both commit and rollback delete its GC barrier.
func TestTransactionWithHoldOutlivesGC(t *testing.T) {
	t.Parallel()
	runTask(t, sim.Config{}, func(ctx context.Context, db *app.Client, task *sim.Task, w *sim.World) {
		ends := map[string]func(tx *app.Txn) error{
			"commit":   func(tx *app.Txn) error { _, err := tx.Commit(ctx); return err },
			"rollback": func(tx *app.Txn) error { return tx.Rollback(ctx) },
		}
		for _, name := range []string{"commit", "rollback"} {
			tx, err := db.Begin(ctx, app.Pessimistic()) // without HoldGC, the transaction gets a hold after one minute
			require.NoError(t, err)
			_, err = tx.Lock(ctx, [][]byte{[]byte("k")})
			require.NoError(t, err)
			require.NoError(t, tx.Put([]byte("k"), []byte("v")))
			task.Sleep(10 * time.Minute)
			_, err = db.Admin().GC(ctx, time.Minute)
			require.NoError(t, err)
			require.NoError(t, ends[name](tx), name)
			task.Sleep(5 * time.Second)
			require.Empty(t, liveBarriers(ctx, t, db), name)
		}
		failure := errors.New("enough")
		for _, want := range []error{nil, failure} {
			err := db.Update(ctx, func(context.Context, *app.Txn) error {
				require.Len(t, liveBarriers(ctx, t, db), 1)
				return want
			}, app.HoldGC())
			require.ErrorIs(t, err, want)
			task.Sleep(5 * time.Second)
			require.Empty(t, liveBarriers(ctx, t, db))
		}
	})
}

// A transaction that is never finished stops blocking GC once it is too old to commit.
func TestAbandonedTransactionStopsBlockingGC(t *testing.T) {
	t.Parallel()
	runTask(t, sim.Config{}, func(ctx context.Context, db *app.Client, task *sim.Task, _ *sim.World) {
		tx, err := db.Begin(ctx, app.Pessimistic())
		require.NoError(t, err)
		_, err = tx.Lock(ctx, [][]byte{[]byte("k")})
		require.NoError(t, err)
		require.Empty(t, liveBarriers(ctx, t, db), "a young transaction costs PD nothing")
		task.Sleep(50 * time.Minute)
		require.Equal(t, tx.StartTS()-1, liveBarriers(ctx, t, db)[0].TS)
		task.Sleep(15 * time.Minute)
		require.Empty(t, liveBarriers(ctx, t, db))
	})
}

// Goroutines take and release holds concurrently, also while their client is closing.
func TestConcurrentHoldsShareOneBarrier(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db, _, err := embed.Open(sim.Config{})
		require.NoError(t, err)
		var all sync.WaitGroup
		for i := range 20 {
			all.Go(func() {
				for n := 0; ; n++ {
					snap, err := db.Snapshot(t.Context())
					if err != nil {
						require.ErrorIs(t, err, app.ErrClosed)
						return
					}
					if hold, err := snap.Hold(t.Context()); err == nil {
						time.Sleep(time.Duration(i*n) * time.Millisecond)
						require.NoError(t, hold.Release(t.Context()))
					} else {
						require.ErrorIs(t, err, app.ErrClosed)
					}
				}
			})
		}
		time.Sleep(10 * time.Second)
		require.LessOrEqual(t, len(liveBarriers(t.Context(), t, db)), 1)
		require.NoError(t, db.Close(t.Context()))
		all.Wait()
	})
}

// holdWorkload runs tasks that take GC holds on several clients, concurrently with GC and with PD outages.
type holdWorkload struct {
	t      *rapid.T
	w      *sim.World
	random sm.Rand
	// maxOutage is the maximum duration of a PD outage. running is the number of unfinished tasks.
	maxOutage time.Duration
	running   int
	reads     int
	lost      int
}

func (c *holdWorkload) randomDuration(d time.Duration) time.Duration {
	return time.Duration(c.random.Below(uint64(d)))
}

func (c *holdWorkload) run(name string, f func(ctx context.Context, task *sim.Task)) {
	c.running++
	c.w.Go(name, func(task *sim.Task) {
		ctx, cancel := embed.Context(c.w, 100*time.Hour)
		defer cancel()
		f(ctx, task)
		c.running--
	})
}

// hold takes a GC hold on a new snapshot, and reads the snapshot repeatedly until it releases or loses the hold.
func (c *holdWorkload) hold(ctx context.Context, task *sim.Task, db *app.Client, key string, n int) {
	want := fmt.Sprint(n)
	for put(ctx, db, key, want) != nil { // retry during a PD outage
	}
	snap, err := db.Snapshot(ctx)
	for err != nil {
		snap, err = db.Snapshot(ctx)
	}
	hold, err := snap.Hold(ctx)
	if err != nil {
		require.True(c.t, errors.Is(err, app.ErrUnavailable) || errors.Is(err, app.ErrTooOld), "%v", err)
		return
	}
	for put(ctx, db, key, "newer") != nil {
	}
	for range c.random.Below(5) {
		task.Sleep(c.randomDuration(6 * time.Minute))
		got, err := snap.Get(ctx, []byte(key))
		select {
		case <-hold.Lost():
			c.lost++
			require.NotZero(c.t, c.maxOutage)
			return
		default:
		}
		if errors.Is(err, app.ErrUnavailable) {
			continue
		}
		require.NoError(c.t, err)
		require.Equal(c.t, want, string(got))
		c.reads++
	}
	if err := hold.Release(ctx); err != nil {
		require.ErrorIs(c.t, err, app.ErrUnavailable)
	}
}

// startBackground runs GC until all tasks have finished. It also injects PD outages. In a run without outages it checks
// the number of GC barriers instead.
func (c *holdWorkload) startBackground(admin *app.Client, clients int) {
	repeat := func(name string, f func(ctx context.Context, task *sim.Task)) {
		c.w.Go(name, func(task *sim.Task) {
			ctx, cancel := embed.Context(c.w, 100*time.Hour)
			defer cancel()
			for c.running > 0 {
				f(ctx, task)
			}
		})
	}
	repeat("collector", func(ctx context.Context, task *sim.Task) {
		_, err := admin.Admin().GC(ctx, time.Second)
		require.True(c.t, err == nil || c.maxOutage > 0, "%v", err)
		c.w.Compact()
		task.Sleep(c.randomDuration(time.Minute))
	})
	if c.maxOutage > 0 {
		repeat("silence", func(_ context.Context, task *sim.Task) {
			task.Sleep(c.randomDuration(20 * time.Minute))
			c.w.SilencePD(c.randomDuration(c.maxOutage))
		})
		return
	}
	repeat("auditor", func(ctx context.Context, task *sim.Task) {
		require.LessOrEqual(c.t, len(liveBarriers(ctx, c.t, admin)), clients)
		task.Sleep(c.randomDuration(10 * time.Second))
	})
}

// Holds are taken and released at random while GC runs. A snapshot is readable until its hold is lost. Only a PD outage
// of minutes can cause that loss. No client has two GC barriers, and no barrier remains at the end.
func TestHeldSnapshotsStayReadableDuringGC(t *testing.T) {
	t.Parallel()
	reads, lost := 0, 0
	rapid.Check(t, func(t *rapid.T) {
		seed := rapid.Uint64().Draw(t, "seed")
		w, err := sim.New(sim.Config{Seed: seed})
		require.NoError(t, err)
		defer w.Close()
		c := &holdWorkload{t: t, w: w, random: sm.NewRand(seed)}
		c.maxOutage = time.Duration(rapid.SampledFrom([]int{0, 0, 1, 15}).Draw(t, "silence")) * time.Minute
		clients := rapid.IntRange(1, 3).Draw(t, "clients")
		all := make([]*app.Client, clients+1)
		for i := range all {
			all[i], _, err = embed.Tasks(w, fmt.Sprint("client", i), seed+uint64(i))
			require.NoError(t, err)
		}
		for i, db := range all[1:] {
			for j := range rapid.IntRange(1, 4).Draw(t, "holders") {
				key := fmt.Sprintf("k%d/%d", i, j)
				c.run(key, func(ctx context.Context, task *sim.Task) {
					for n := range 4 {
						task.Sleep(c.randomDuration(10 * time.Minute))
						c.hold(ctx, task, db, key, n)
					}
				})
			}
		}
		c.startBackground(all[0], clients)
		end := w.Now().Add(100 * time.Hour)
		w.Run(end, func() bool { return c.running == 0 })
		require.Zero(t, c.running)
		w.ResumePD()
		w.Run(w.Now().Add(20*time.Minute), nil)
		c.run("end", func(ctx context.Context, _ *sim.Task) {
			require.Empty(t, liveBarriers(ctx, t, all[0]))
			for _, db := range all {
				require.NoError(t, db.Close(ctx))
			}
		})
		w.Run(end, func() bool { return c.running == 0 })
		require.Zero(t, c.running)
		reads, lost = reads+c.reads, lost+c.lost
	})
	t.Logf("%d reads, %d holds lost", reads, lost)
	if !testing.Short() { // a short run has too few cases
		require.Greater(t, reads, 100)
		require.Greater(t, lost, 0)
	}
}

// Close deletes the client's GC barrier and reports its holds as lost.
func TestCloseDeletesTheBarrier(t *testing.T) {
	t.Parallel()
	runTask(t, sim.Config{}, func(ctx context.Context, db *app.Client, _ *sim.Task, w *sim.World) {
		other, _, err := embed.Tasks(w, "other", 7)
		require.NoError(t, err)
		snap, err := other.Snapshot(ctx)
		require.NoError(t, err)
		hold, err := snap.Hold(ctx)
		require.NoError(t, err)
		require.Len(t, liveBarriers(ctx, t, db), 1)
		require.NoError(t, other.Close(ctx))
		require.Empty(t, liveBarriers(ctx, t, db))
		<-hold.Lost()
		require.NoError(t, hold.Release(ctx))
		_, err = snap.Hold(ctx)
		require.ErrorIs(t, err, app.ErrClosed)
	})
}

// Crashed clients have left 200 expired GC barriers. GC must pass and delete them.
func TestExpiredBarriersDoNotBlockGC(t *testing.T) {
	t.Parallel()
	runTask(t, sim.Config{}, func(ctx context.Context, db *app.Client, task *sim.Task, w *sim.World) {
		now, err := db.Timestamp(ctx)
		require.NoError(t, err)
		for i := range 200 {
			b := app.Barrier{Name: fmt.Sprint(gc.BarrierPrefix, i), TS: now, TTL: time.Minute}
			require.NoError(t, db.Admin().SetBarrier(ctx, b))
		}
		task.Sleep(time.Hour)
		report, err := db.Admin().GC(ctx, time.Minute)
		require.NoError(t, err)
		require.Greater(t, report.SafePoint, now)
		state, err := db.Admin().GCState(ctx)
		require.NoError(t, err)
		require.Empty(t, state.Barriers)
	})
}

// runOnBothPDs runs a test twice: on a PD with the GC state API, and on a PD without it.
func runOnBothPDs(t *testing.T, test func(*simtest.World, *tikvx.Client)) {
	t.Run("GC states", func(t *testing.T) { run(t, sim.Config{}, test) })
	t.Run("no GC states", func(t *testing.T) { run(t, pdWithoutGCStates, test) })
}

// The first job's GC barrier has stopped the txn safe point. Cancelling the job deletes the barrier. A second job must
// still be able to flash back to the same timestamp.
func TestCancelledFlashbackCanRestartAfterGC(t *testing.T) {
	t.Parallel()
	runOnBothPDs(t, func(w *simtest.World, db *tikvx.Client) {
		ctx, admin, keys := w.Context(), db.Admin(), tikvx.PrefixRange(b("k"))
		good := overwrite(w, db, "good")
		overwrite(w, db, "mistake")
		var job tikvx.FlashbackJob
		died := errors.New("the program has died")
		_, err := admin.Flashback(ctx, keys, good.TS(), func(j tikvx.FlashbackJob) error {
			if job = j; j.Phase == app.FlashbackFinishing {
				return died
			}
			return nil
		})
		require.ErrorIs(w, err, died)
		time.Sleep(time.Hour)
		_, err = admin.GC(ctx, 10*time.Minute)
		require.ErrorIs(w, err, tikvx.ErrRejected, "it cannot resolve the locks of a closed range")
		state, err := admin.GCState(ctx)
		w.NoErr(err)
		require.Equal(w, good.TS(), state.TxnSafePoint)

		w.NoErr(admin.CancelFlashback(ctx, keys, job.StartTS))
		_, err = admin.Flashback(ctx, keys, good.TS(), func(tikvx.FlashbackJob) error { return nil })
		w.NoErr(err)
		now, err := db.Snapshot(ctx)
		w.NoErr(err)
		value, err := now.Get(ctx, b("k"))
		w.NoErr(err)
		require.Equal(w, "good", string(value))
	})
}

// A name that is not UTF-8 is rejected. PD would list the barrier under a different name, and the listed name could not
// be used to delete the barrier.
func TestBarrierNameMustBeUTF8(t *testing.T) {
	t.Parallel()
	runOnBothPDs(t, func(w *simtest.World, db *tikvx.Client) {
		barrier := tikvx.Barrier{Name: "backup\xff", TS: overwrite(w, db, "v").TS(), TTL: tikvx.Forever}
		require.ErrorIs(w, db.Admin().SetBarrier(w.Context(), barrier), tikvx.ErrMisuse)
		state, err := db.Admin().GCState(w.Context())
		w.NoErr(err)
		require.Empty(w, state.Barriers)
	})
}
