package scenarios_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// gcLifeTimes has two GC life times. With the short life time, clients check the GC safe point, below which stores drop
// data. With the long life time, clients check the safe point that the GC worker publishes in advance.
var gcLifeTimes = []time.Duration{2 * time.Second, 12 * time.Minute}

// runWithGC runs f on a cluster whose GC removes all old versions after the given life time.
func runWithGC(
	t *testing.T, lifeTime time.Duration, seed uint64, f func(ctx context.Context, db *app.Client, task *sim.Task),
) {
	w, err := sim.New(sim.Config{GCLife: lifeTime, Seed: seed})
	require.NoError(t, err)
	defer w.Close()
	db, process, err := embed.Tasks(w, "reader", seed)
	require.NoError(t, err)
	ended := false
	w.Go("reader", func(task *sim.Task) {
		ctx, cancel := embed.Context(w, 100*lifeTime)
		defer cancel()
		f(ctx, db, task)
		w.Heal()
		require.NoError(t, db.Close(ctx))
		ended = true
	})
	w.Run(w.Now().Add(100*lifeTime), nil)
	require.True(t, ended)
	require.Zero(t, process.Pending())
}

// Reads of an old snapshot return the correct value or ErrTooOld. They never report a collected key as missing. A
// transaction below the safe point cannot commit.
func TestReadsBelowTheSafePointFail(t *testing.T) {
	t.Parallel()
	for _, lifeTime := range gcLifeTimes {
		for seed := range uint64(5) {
			runWithGC(t, lifeTime, seed, func(ctx context.Context, db *app.Client, task *sim.Task) {
				for _, k := range []string{"a", "b", "c"} {
					require.NoError(t, put(ctx, db, k, "old"))
				}
				tx, err := db.Begin(ctx)
				require.NoError(t, err)
				require.NoError(t, tx.Put([]byte("d"), []byte("late")))
				snap := db.SnapshotAt(tx.StartTS())
				reads := []func() (string, error){
					func() (string, error) { v, err := snap.Get(ctx, []byte("a")); return string(v), err },
					func() (string, error) { v, err := tx.Get(ctx, []byte("b")); return string(v), err },
					func() (string, error) {
						pairs, err := snap.BatchGet(ctx, [][]byte{[]byte("a"), []byte("c")})
						if err != nil {
							return "", err
						}
						require.Len(t, pairs, 2)
						return string(pairs[1].Value), nil
					},
					func() (string, error) {
						n := 0
						for _, err := range snap.Scan(ctx) {
							if err != nil {
								return "", err
							}
							n++
						}
						require.Equal(t, 3, n)
						return "old", nil
					},
				}
				refused := map[int]bool{}
				for i := 0; len(refused) < len(reads); i++ {
					require.Less(t, i, 40, "the safe point never comes")
					for _, k := range []string{"a", "b", "c"} {
						require.NoError(t, put(ctx, db, k, fmt.Sprint(i)))
					}
					for r, read := range reads {
						value, err := read()
						switch {
						case errors.Is(err, app.ErrTooOld):
							refused[r] = true
						default:
							require.NoError(t, err)
							require.Equal(t, "old", value)
							require.False(t, refused[r], "safe points never go back")
						}
					}
					task.Sleep(lifeTime / 8)
				}
				_, err = tx.Commit(ctx)
				require.ErrorIs(t, err, app.ErrTooOld)
				require.Equal(t, app.Aborted, app.OutcomeOf(err))
				_, err = db.SnapshotAt(ports.MaxTimestamp).Get(ctx, []byte("d"))
				require.ErrorIs(t, err, app.ErrNotFound)
			})
		}
	}
}

func TestUpdateRetriesAfterGCPassesItsStartTS(t *testing.T) {
	t.Parallel()
	for _, lifeTime := range gcLifeTimes {
		runWithGC(t, lifeTime, 1, func(ctx context.Context, db *app.Client, task *sim.Task) {
			runs := 0
			err := db.Update(ctx, func(_ context.Context, tx *app.Txn) error {
				if runs++; runs == 1 {
					task.Sleep(3 * lifeTime)
				}
				return tx.Put([]byte("k"), fmt.Append(nil, runs))
			})
			require.NoError(t, err)
			value, err := db.SnapshotAt(ports.MaxTimestamp).Get(ctx, []byte("k"))
			require.NoError(t, err)
			require.Equal(t, "2", string(value))
		})
	}
}

// outliveGC waits for longer than the GC life time, and then runs GC.
func outliveGC(ctx context.Context, w *simtest.World) {
	time.Sleep(11 * time.Minute)
	_, err := w.Client("collector").Admin().GC(ctx, 10*time.Minute)
	w.NoErr(err)
}

func TestUpdateRunsAgainAfterAReadThatIsTooOld(t *testing.T) {
	t.Parallel()
	for name, read := range map[string]func(context.Context, *tikvx.Txn) error{
		"get": func(ctx context.Context, tx *tikvx.Txn) error {
			_, err := tx.Get(ctx, b("k"))
			return err
		},
		"batch get": func(ctx context.Context, tx *tikvx.Txn) error {
			_, err := tx.BatchGet(ctx, [][]byte{b("k")})
			return err
		},
		"get that another one cancels": func(ctx context.Context, tx *tikvx.Txn) error {
			if _, err := tx.Get(ctx, b("k")); err != nil {
				return errorOf(tx.Get(cancelledBy(err), b("k")))
			}
			return nil
		},
		"scan": func(ctx context.Context, tx *tikvx.Txn) error {
			for _, err := range tx.Scan(ctx) {
				if err != nil {
					return fmt.Errorf("wrapped: %w", err)
				}
			}
			return nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
				ctx, cancel := context.WithTimeout(w.Context(), time.Hour)
				defer cancel()
				w.NoErr(db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error { return tx.Put(b("k"), b("0")) }))
				runs := 0
				w.NoErr(db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
					if runs++; runs == 1 {
						outliveGC(ctx, w)
					}
					if err := read(ctx, tx); err != nil {
						return err
					}
					return tx.Put(b("k"), b("1"))
				}))
				require.Equal(w, 2, runs)
			})
		})
	}
}

func TestUpdateReturnsTheErrorOfAnOlderSnapshot(t *testing.T) {
	t.Parallel()
	run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		old, err := db.Timestamp(w.Context())
		w.NoErr(err)
		outliveGC(w.Context(), w)
		runs := 0
		err = db.Update(w.Context(), func(ctx context.Context, _ *tikvx.Txn) error {
			runs++
			_, err := db.SnapshotAt(old).Get(ctx, b("k"))
			return err
		})
		require.ErrorIs(w, err, tikvx.ErrTooOld)
		require.Equal(w, 1, runs)
	})
}
