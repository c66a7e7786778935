package embed_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// alone plays f with a client of its own on a cluster in which nothing collects garbage but what f does.
func alone(
	t require.TestingT, cfg sim.Config,
	f func(ctx context.Context, db *app.Client, task *sim.Task, w *sim.World), opts ...app.ClientOption,
) {
	w, err := sim.New(cfg)
	require.NoError(t, err)
	defer w.Close()
	db, _, err := embed.Tasks(w, "collector", cfg.Seed, opts...)
	require.NoError(t, err)
	done := false
	w.Go("collector", func(task *sim.Task) {
		ctx, cancel := embed.Context(w, 100*time.Hour)
		defer cancel()
		f(ctx, db, task, w)
		require.NoError(t, db.Close(ctx))
		done = true
	})
	w.Run(w.Now().Add(100*time.Hour), func() bool { return done })
	require.True(t, done)
}

// TestGC: old versions are dropped, what the present and young snapshots see stays, old snapshots are refused.
func TestGC(t *testing.T) {
	alone(t, sim.Config{}, func(ctx context.Context, db *app.Client, task *sim.Task, w *sim.World) {
		require.NoError(t, put(ctx, db, "k", "1"))
		old, err := db.Snapshot(ctx)
		require.NoError(t, err)
		require.NoError(t, put(ctx, db, "k", "2"))
		task.Sleep(time.Hour)
		young, err := db.Snapshot(ctx)
		require.NoError(t, err)
		require.NoError(t, put(ctx, db, "k", "3"))

		plan, err := db.Admin().GC(ctx, 10*time.Minute, app.DryRun())
		require.NoError(t, err)
		require.Equal(t, "1", value(ctx, old, "k"), "a dry run changes nothing")
		report, err := db.Admin().GC(ctx, 10*time.Minute)
		require.NoError(t, err)
		require.InDelta(t, plan.SafePoint.Physical(), report.SafePoint.Physical(), 1000)
		require.Empty(t, report.BlockedBy)
		require.Zero(t, report.Locks)
		state, err := db.Admin().GCState(ctx)
		require.NoError(t, err)
		require.Equal(t, app.GCState{TxnSafePoint: report.SafePoint, SafePoint: report.SafePoint}, state)

		w.Compact()
		require.Equal(t, "2", value(ctx, young, "k"))
		_, err = old.Get(ctx, []byte("k"))
		require.ErrorIs(t, err, app.ErrTooOld)
		again, err := db.Admin().GC(ctx, 24*time.Hour)
		require.NoError(t, err)
		require.Equal(t, report.SafePoint, again.SafePoint, "a safe point never goes back")
	})
}

func value(ctx context.Context, s *app.Snapshot, key string) string {
	v, err := s.Get(ctx, []byte(key))
	if err != nil {
		return err.Error()
	}
	return string(v)
}

// TestGCIsHeldBack: a barrier keeps what its timestamp sees, and the report names it.
func TestGCIsHeldBack(t *testing.T) {
	alone(t, sim.Config{}, func(ctx context.Context, db *app.Client, task *sim.Task, w *sim.World) {
		require.NoError(t, put(ctx, db, "k", "1"))
		old, err := db.Snapshot(ctx)
		require.NoError(t, err)
		admin := db.Admin()
		require.NoError(t, admin.SetBarrier(ctx, app.Barrier{Name: "backup", TS: old.TS(), TTL: 2 * time.Hour}))
		require.NoError(t, put(ctx, db, "k", "2"))
		task.Sleep(time.Hour)
		for _, opts := range [][]app.GCOption{{app.DryRun()}, nil} {
			report, err := admin.GC(ctx, time.Minute, opts...)
			require.NoError(t, err)
			require.Equal(t, old.TS(), report.SafePoint)
			require.Contains(t, report.BlockedBy, "backup")
		}
		w.Compact()
		require.Equal(t, "1", value(ctx, old, "k"))
		require.NoError(t, admin.DeleteBarrier(ctx, "backup"))
		require.NoError(t, admin.DeleteBarrier(ctx, "backup"))
		report, err := admin.GC(ctx, time.Minute)
		require.NoError(t, err)
		require.Greater(t, report.SafePoint, old.TS())
		err = admin.SetBarrier(ctx, app.Barrier{Name: "late", TS: old.TS(), TTL: time.Hour})
		require.ErrorIs(t, err, app.ErrTooOld)
	})
}

// TestGCBesideTiDB: TiDB collects garbage itself.
func TestGCBesideTiDB(t *testing.T) {
	alone(t, sim.Config{}, func(ctx context.Context, db *app.Client, _ *sim.Task, w *sim.World) {
		w.RegisterTiDB(true)
		_, err := db.Admin().GC(ctx, time.Hour)
		require.ErrorIs(t, err, app.ErrBlocked)
		require.ErrorIs(t, db.Admin().ServeGC(ctx, time.Hour), app.ErrBlocked)
		_, err = db.Admin().GC(ctx, time.Hour, app.BesideTiDB())
		require.NoError(t, err)
	})
}

// TestGCResolvesLocks: whatever clients have left behind, in whatever regions, a collection leaves none of the locks of
// older transactions, and changes no outcome.
func TestGCResolvesLocks(t *testing.T) {
	total := 0
	rapid.Check(t, func(t *rapid.T) {
		cfg := sim.Config{Seed: rapid.Uint64().Draw(t, "seed")}
		for i := range rapid.IntRange(0, 12).Draw(t, "splits") {
			cfg.Splits = append(cfg.Splits, fmt.Appendf(nil, "k%02d", 8*i+5))
		}
		var opts []app.ClientOption
		if rapid.Bool().Draw(t, "fast") {
			opts = append(opts, app.FastCommits())
		}
		alone(t, cfg, func(ctx context.Context, db *app.Client, task *sim.Task, w *sim.World) {
			faults := injectWriteFaults(w, "writer", cfg.Seed)
			faults.rate = 0.5
			writer, _, err := embed.Tasks(w, "writer", cfg.Seed, opts...)
			require.NoError(t, err)
			committed := map[string]string{}
			for i := range 20 {
				keys := []string{fmt.Sprintf("k%02d", i), fmt.Sprintf("k%02d", 99-i)}
				short, cancel := embed.Context(w, 20*time.Millisecond)
				err := writer.Update(short, func(_ context.Context, tx *app.Txn) error {
					return firstError(tx.Put([]byte(keys[0]), []byte("v")), tx.Put([]byte(keys[1]), []byte("v")))
				})
				cancel()
				for _, k := range keys {
					committed[k] = app.OutcomeOf(err).String()
				}
			}
			task.Sleep(time.Minute)
			left := len(w.Locks())
			report, err := db.Admin().GC(ctx, time.Second)
			require.NoError(t, err)
			// To resolve one lock can mean to resolve others of its transaction, which are not met any more.
			require.LessOrEqual(t, report.Locks, left)
			require.Equal(t, left > 0, report.Locks > 0)
			require.Empty(t, w.Locks())
			total += left
			for k, outcome := range committed {
				_, err := db.SnapshotAt(ports.MaxTimestamp).Get(ctx, []byte(k))
				switch outcome {
				case app.Committed.String():
					require.NoError(t, err, k)
				case app.Aborted.String():
					require.ErrorIs(t, err, app.ErrNotFound, k)
				}
			}
		})
	})
	require.Greater(t, total, 50)
}

// TestGCEndsOldTransactions: a transaction that is older than what is kept is rolled back, and its commit says so. This
// one is too young to have a hold.
func TestGCEndsOldTransactions(t *testing.T) {
	alone(t, sim.Config{}, func(ctx context.Context, db *app.Client, task *sim.Task, w *sim.World) {
		tx, err := db.Begin(ctx, app.Pessimistic())
		require.NoError(t, err)
		_, err = tx.Lock(ctx, [][]byte{[]byte("k")})
		require.NoError(t, err)
		require.NoError(t, tx.Put([]byte("k"), []byte("v")))
		task.Sleep(30 * time.Second)
		_, err = db.Admin().GC(ctx, time.Second)
		require.NoError(t, err)
		_, err = tx.Commit(ctx)
		require.Error(t, err)
		require.Equal(t, app.Aborted, app.OutcomeOf(err))
		require.Empty(t, w.Locks())
	})
}

// TestServeGC: of several processes one collects at a time, and when one dies the others go on.
func TestServeGC(t *testing.T) {
	w, err := sim.New(sim.Config{})
	require.NoError(t, err)
	defer w.Close()
	const keep = 10 * time.Minute
	ended := 0
	for i := range 3 {
		db, _, err := embed.Tasks(w, fmt.Sprint("collector", i), uint64(i))
		require.NoError(t, err)
		w.Go(fmt.Sprint("collector", i), func(*sim.Task) {
			ctx, cancel := embed.Context(w, time.Duration(i+1)*3*time.Hour)
			defer cancel()
			err := db.Admin().ServeGC(ctx, keep)
			require.True(t, errors.Is(err, context.DeadlineExceeded), "%v", err)
			ended++
		})
	}
	moves, last := 0, ports.Timestamp(0)
	for range 9 * 60 {
		w.Run(w.Now().Add(time.Minute), nil)
		state := w.GCStates()
		if len(state) == 0 || state[0].GCSafePoint == last {
			continue
		}
		moves, last = moves+1, state[0].GCSafePoint
	}
	behind := time.Duration(w.Allocated().Physical()-last.Physical()) * time.Millisecond
	require.Less(t, behind, 2*keep+5*time.Minute)
	require.InDelta(t, 9*60/11, moves, 10, "rounds in nine hours")
	w.Run(w.Now().Add(time.Minute), nil)
	require.Equal(t, 3, ended)
}

// TestResolveLocks: expired locks of a range go, in steps that can be repeated; those of live transactions and of other
// ranges stay.
func TestResolveLocks(t *testing.T) {
	cfg := sim.Config{}
	for i := range 100 {
		cfg.Splits = append(cfg.Splits, fmt.Appendf(nil, "k%02d", i))
	}
	alone(t, cfg, func(ctx context.Context, db *app.Client, task *sim.Task, w *sim.World) {
		lock := func(keys ...string) *app.Txn {
			tx, err := db.Begin(ctx, app.Pessimistic())
			require.NoError(t, err)
			for _, k := range keys {
				_, err = tx.Lock(ctx, [][]byte{[]byte(k)})
				require.NoError(t, err)
			}
			return tx
		}
		o := &foreign{world: w, task: task, Client: w.Client("dead")}
		for i := range 100 {
			k := fmt.Sprintf("k%02d5", i)
			o.call(k, &ports.PrewriteRequest{
				Mutations: []ports.Mutation{{Key: []byte(k), Value: []byte("v")}}, Primary: []byte(k),
				StartTS: w.Reserve(1), TTL: 3000, TxnSize: 1,
			})
		}
		dead := len(w.Locks())
		require.Equal(t, 100, dead)
		tx := lock("k17", "z")
		task.Sleep(10 * time.Second)
		now, err := db.Timestamp(ctx)
		require.NoError(t, err)
		steps := 0
		report, err := db.Admin().ResolveLocks(ctx, app.KeyRange{End: []byte("y")}, now, app.Parallel(3),
			app.OnProgress(func(app.RangeReport) { steps++ }))
		require.NoError(t, err)
		require.Equal(t, dead, report.Items)
		require.Greater(t, steps, 1)
		require.Nil(t, report.Rest)
		require.Len(t, w.Locks(), 2)
		require.NoError(t, tx.Rollback(ctx))

		_, err = db.Admin().ResolveLocks(ctx, app.KeyRange{}, now, app.Parallel(65))
		require.ErrorIs(t, err, app.ErrMisuse)
	})
}

// TestAbortTxn: a transaction that is alive is rolled back at once, and its commit says so; one that is committed
// stays.
func TestAbortTxn(t *testing.T) {
	alone(t, sim.Config{}, func(ctx context.Context, db *app.Client, _ *sim.Task, w *sim.World) {
		for _, opts := range [][]app.TxnOption{nil, {app.Pessimistic()}} {
			tx, err := db.Begin(ctx, opts...)
			require.NoError(t, err)
			if opts != nil {
				_, err = tx.Lock(ctx, [][]byte{[]byte("k")})
				require.NoError(t, err)
			}
			require.NoError(t, tx.Put([]byte("k"), []byte("v")))
			id, err := tx.ID()
			require.NoError(t, err)
			begin := w.Now()
			_, err = db.AbortTxn(ctx, id)
			require.ErrorIs(t, err, app.ErrTxnAborted)
			require.Equal(t, app.Aborted, app.OutcomeOf(err))
			require.Less(t, w.Now().Sub(begin), time.Second)
			_, err = tx.Commit(ctx)
			require.Error(t, err)
			require.Equal(t, app.Aborted, app.OutcomeOf(err))
			require.Empty(t, w.Locks())
		}
		tx, err := db.Begin(ctx)
		require.NoError(t, err)
		require.NoError(t, tx.Put([]byte("k"), []byte("v")))
		id, err := tx.ID()
		require.NoError(t, err)
		commit, err := tx.Commit(ctx)
		require.NoError(t, err)
		found, err := db.AbortTxn(ctx, id)
		require.NoError(t, err)
		require.Equal(t, commit.TS, found.TS)
	})
}
