package client_test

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

// TestHold: a snapshot that is held can be read for longer than garbage is kept, and no longer when it is released.
func TestHold(t *testing.T) {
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
		require.Len(t, barriersOf(ctx, t, db), 1, "one for all holds")

		task.Sleep(time.Hour)
		report, err := db.Admin().GC(ctx, time.Minute)
		require.NoError(t, err)
		require.Equal(t, old.TS(), report.SafePoint)
		w.Compact()
		require.Equal(t, "1", valueText(ctx, old, "k"))

		require.NoError(t, hold.Release(ctx))
		require.NoError(t, hold.Release(ctx), "a second time it does nothing")
		require.Equal(t, young.TS(), barriersOf(ctx, t, db)[0].TS, "the barrier moves on")
		require.NoError(t, second.Release(ctx))
		require.Empty(t, barriersOf(ctx, t, db))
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

func barriersOf(ctx context.Context, t require.TestingT, db *app.Client) (live []app.Barrier) {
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

// TestHoldGC: a transaction with a hold commits however old it is, and leaves no barrier, however it ends.
func TestHoldGC(t *testing.T) {
	t.Parallel()
	runTask(t, sim.Config{}, func(ctx context.Context, db *app.Client, task *sim.Task, w *sim.World) {
		ends := map[string]func(tx *app.Txn) error{
			"commit":   func(tx *app.Txn) error { _, err := tx.Commit(ctx); return err },
			"rollback": func(tx *app.Txn) error { return tx.Rollback(ctx) },
		}
		for _, name := range []string{"commit", "rollback"} {
			tx, err := db.Begin(ctx, app.Pessimistic()) // without the option it has a hold when it is a minute old
			require.NoError(t, err)
			_, err = tx.Lock(ctx, [][]byte{[]byte("k")})
			require.NoError(t, err)
			require.NoError(t, tx.Put([]byte("k"), []byte("v")))
			task.Sleep(10 * time.Minute)
			_, err = db.Admin().GC(ctx, time.Minute)
			require.NoError(t, err)
			require.NoError(t, ends[name](tx), name)
			task.Sleep(5 * time.Second)
			require.Empty(t, barriersOf(ctx, t, db), name)
		}
		failure := errors.New("enough")
		for _, want := range []error{nil, failure} {
			err := db.Update(ctx, func(context.Context, *app.Txn) error {
				require.Len(t, barriersOf(ctx, t, db), 1)
				return want
			}, app.HoldGC())
			require.ErrorIs(t, err, want)
			task.Sleep(5 * time.Second)
			require.Empty(t, barriersOf(ctx, t, db))
		}
	})
}

// TestForgottenTransaction: one that is never ended stops to hold garbage collection back when it cannot be committed
// any more.
func TestForgottenTransaction(t *testing.T) {
	t.Parallel()
	runTask(t, sim.Config{}, func(ctx context.Context, db *app.Client, task *sim.Task, _ *sim.World) {
		tx, err := db.Begin(ctx, app.Pessimistic())
		require.NoError(t, err)
		_, err = tx.Lock(ctx, [][]byte{[]byte("k")})
		require.NoError(t, err)
		require.Empty(t, barriersOf(ctx, t, db), "a young transaction costs PD nothing")
		task.Sleep(50 * time.Minute)
		require.Equal(t, tx.StartTS(), barriersOf(ctx, t, db)[0].TS)
		task.Sleep(15 * time.Minute)
		require.Empty(t, barriersOf(ctx, t, db))
	})
}

// TestConcurrentHolds: goroutines share the barrier of their client, also while it is closed.
func TestConcurrentHolds(t *testing.T) {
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
		require.LessOrEqual(t, len(barriersOf(t.Context(), t, db)), 1)
		require.NoError(t, db.Close(t.Context()))
		all.Wait()
	})
}

// crowd are the holders of some clients, with a collector and a PD that is silent for long.
type crowd struct {
	t      *rapid.T
	w      *sim.World
	random sm.Rand
	// silence is how long PD is silent at most, busy the number of tasks that have not ended.
	silence time.Duration
	busy    int
	reads   int
	lost    int
}

func (c *crowd) upTo(d time.Duration) time.Duration { return time.Duration(c.random.Below(uint64(d))) }

func (c *crowd) run(name string, f func(ctx context.Context, task *sim.Task)) {
	c.busy++
	c.w.Go(name, func(task *sim.Task) {
		ctx, cancel := embed.Context(c.w, 100*time.Hour)
		defer cancel()
		f(ctx, task)
		c.busy--
	})
}

// hold reads a snapshot again and again while it is held.
func (c *crowd) hold(ctx context.Context, task *sim.Task, db *app.Client, key string, n int) {
	want := fmt.Sprint(n)
	for put(ctx, db, key, want) != nil { // PD is silent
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
		task.Sleep(c.upTo(6 * time.Minute))
		got, err := snap.Get(ctx, []byte(key))
		select {
		case <-hold.Lost():
			c.lost++
			require.NotZero(c.t, c.silence)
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

// disturb collects garbage, silences PD and counts barriers until all holders have ended.
func (c *crowd) disturb(admin *app.Client, clients int) {
	within := func(name string, f func(ctx context.Context, task *sim.Task)) {
		c.w.Go(name, func(task *sim.Task) {
			ctx, cancel := embed.Context(c.w, 100*time.Hour)
			defer cancel()
			for c.busy > 0 {
				f(ctx, task)
			}
		})
	}
	within("collector", func(ctx context.Context, task *sim.Task) {
		_, err := admin.Admin().GC(ctx, time.Second)
		require.True(c.t, err == nil || c.silence > 0, "%v", err)
		c.w.Compact()
		task.Sleep(c.upTo(time.Minute))
	})
	if c.silence > 0 {
		within("silence", func(_ context.Context, task *sim.Task) {
			task.Sleep(c.upTo(20 * time.Minute))
			c.w.SilencePD(c.upTo(c.silence))
		})
		return
	}
	within("auditor", func(ctx context.Context, task *sim.Task) {
		require.LessOrEqual(c.t, len(barriersOf(ctx, c.t, admin)), clients)
		task.Sleep(c.upTo(10 * time.Second))
	})
}

// TestHoldsAmongCollectors: whatever holders come and go, a snapshot can be read until its hold is lost, which takes a
// PD that is silent for minutes. No client has two barriers, and none remains in the end.
func TestHoldsAmongCollectors(t *testing.T) {
	t.Parallel()
	reads, lost := 0, 0
	rapid.Check(t, func(t *rapid.T) {
		seed := rapid.Uint64().Draw(t, "seed")
		w, err := sim.New(sim.Config{Seed: seed})
		require.NoError(t, err)
		defer w.Close()
		c := &crowd{t: t, w: w, random: sm.NewRand(seed)}
		c.silence = time.Duration(rapid.SampledFrom([]int{0, 0, 1, 15}).Draw(t, "silence")) * time.Minute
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
						task.Sleep(c.upTo(10 * time.Minute))
						c.hold(ctx, task, db, key, n)
					}
				})
			}
		}
		c.disturb(all[0], clients)
		end := w.Now().Add(100 * time.Hour)
		w.Run(end, func() bool { return c.busy == 0 })
		require.Zero(t, c.busy)
		w.ResumePD()
		w.Run(w.Now().Add(20*time.Minute), nil)
		c.run("end", func(ctx context.Context, _ *sim.Task) {
			require.Empty(t, barriersOf(ctx, t, all[0]))
			for _, db := range all {
				require.NoError(t, db.Close(ctx))
			}
		})
		w.Run(end, func() bool { return c.busy == 0 })
		require.Zero(t, c.busy)
		reads, lost = reads+c.reads, lost+c.lost
	})
	t.Logf("%d reads, %d holds lost", reads, lost)
	require.Greater(t, reads, 100)
	require.Greater(t, lost, 0)
}

// TestCloseDeletesTheBarrier: a client that is closed leaves nothing behind, and its holds are lost.
func TestCloseDeletesTheBarrier(t *testing.T) {
	t.Parallel()
	runTask(t, sim.Config{}, func(ctx context.Context, db *app.Client, _ *sim.Task, w *sim.World) {
		other, _, err := embed.Tasks(w, "other", 7)
		require.NoError(t, err)
		snap, err := other.Snapshot(ctx)
		require.NoError(t, err)
		hold, err := snap.Hold(ctx)
		require.NoError(t, err)
		require.Len(t, barriersOf(ctx, t, db), 1)
		require.NoError(t, other.Close(ctx))
		require.Empty(t, barriersOf(ctx, t, db))
		<-hold.Lost()
		require.NoError(t, hold.Release(ctx))
		_, err = snap.Hold(ctx)
		require.ErrorIs(t, err, app.ErrClosed)
	})
}

// TestBarriersOfDeadClients: clients that die with a hold do not stop garbage collection, however many they are.
func TestBarriersOfDeadClients(t *testing.T) {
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

// underBothPDs runs a test under a PD with GC states, and under one without.
func underBothPDs(t *testing.T, test func(*simtest.World, *tikvx.Client)) {
	t.Run("GC states", func(t *testing.T) { run(t, sim.Config{}, test) })
	t.Run("no GC states", func(t *testing.T) { run(t, releasedPD, test) })
}

// The job's barrier has held a collection back, and is gone when the next job sets its own.
func TestCancelledFlashbackCanBeginAgainAfterACollection(t *testing.T) {
	t.Parallel()
	underBothPDs(t, func(w *simtest.World, db *tikvx.Client) {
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

// PD would list it under another name, by which it cannot be deleted.
func TestBarrierNameMustBeUTF8(t *testing.T) {
	t.Parallel()
	underBothPDs(t, func(w *simtest.World, db *tikvx.Client) {
		barrier := tikvx.Barrier{Name: "backup\xff", TS: overwrite(w, db, "v").TS(), TTL: tikvx.Forever}
		require.ErrorIs(w, db.Admin().SetBarrier(w.Context(), barrier), tikvx.ErrMisuse)
		state, err := db.Admin().GCState(w.Context())
		w.NoErr(err)
		require.Empty(w, state.Barriers)
	})
}
