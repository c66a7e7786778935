package scenarios_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
)

// timeToOverwrite returns how long another transaction needs to write the key "a".
func timeToOverwrite(w *simtest.World, db *app.Client) time.Duration {
	ctx, cancel := context.WithTimeout(w.Context(), 3*time.Minute)
	defer cancel()
	begin := time.Now()
	w.NoErr(db.Update(ctx, func(_ context.Context, tx *app.Txn) error { return putPairs(tx, "a=rival") }))
	return time.Since(begin)
}

func TestLocksExpireAfterCommitWithin(t *testing.T) {
	t.Parallel()
	limit := app.CommitWithin(30 * time.Second)
	for name, tc := range map[string]struct{ first, later app.TxnOption }{
		"from the start": {limit, nil},
		"added":          {nil, limit},
		"tightened":      {app.CommitWithin(time.Hour), limit},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, sim.Config{}, func(w *simtest.World, db *app.Client) {
				ctx := w.Context()
				writer := beginWith(w, db, app.Pessimistic(), app.TwoPhaseOnly(), tc.first)
				reader := beginWith(w, db, app.Pessimistic(), tc.first)
				w.NoErr(errors.Join(errorOf(writer.Lock(ctx, keyList("a"))), putPairs(writer, "a=1")))
				w.NoErr(errorOf(reader.Lock(ctx, keyList("b"))))
				w.NoErr(errors.Join(writer.Configure(tc.later), reader.Configure(tc.later)))
				require.InDelta(w, 42, timeToOverwrite(w, db).Seconds(), 12)

				w.NoErr(errorOf(reader.Exists(ctx, b("c"))))
				require.ErrorIs(w, errorOf(reader.Lock(ctx, keyList("c"))), app.ErrTxnTooOld)
				w.NoErr(reader.Rollback(ctx))
				_, err := writer.Commit(ctx)
				require.ErrorIs(w, err, app.ErrTxnTooOld)
				require.ErrorContains(w, err, "within 30s")
			})
		})
	}
}

// The transaction has locked "a", and waits for "z" in its first lock call or in its commit.
func TestWaitingTransactionLetsItsLocksExpireAfterCommitWithin(t *testing.T) {
	t.Parallel()
	for _, mode := range []app.TxnOption{app.Pessimistic(), app.TwoPhaseOnly()} {
		run(t, sim.Config{Splits: keyList("m", "zz")}, func(w *simtest.World, db *app.Client) {
			ctx, cancel := context.WithTimeout(w.Context(), time.Hour)
			defer cancel()
			holder := beginWith(w, db, app.TwoPhaseOnly())
			tx := beginWith(w, db, mode, app.CommitWithin(30*time.Second))
			w.Script("delay by=1h verb=Prewrite key=zz times=100")
			w.NoErr(putPairs(holder, "z=1", "zz=1"))
			holding, release := context.WithCancel(ctx)
			go func() { _, _ = holder.Commit(holding) }()
			time.Sleep(time.Second)
			done := make(chan error, 1)
			go func() {
				var err error
				if tx.IsPessimistic() {
					_, err = tx.Lock(ctx, keyList("a", "z"))
				}
				done <- errors.Join(err, putPairs(tx, "a=1", "z=1"), errorOf(tx.Commit(ctx)))
			}()
			time.Sleep(time.Second)
			require.InDelta(w, 42, timeToOverwrite(w, db).Seconds(), 13)
			release()
			require.ErrorIs(w, <-done, app.ErrTxnTooOld)
		})
	}
}

// A rival removes the expired lock before the prewrite arrives.
func TestLatePrewriteNamesCommitWithin(t *testing.T) {
	t.Parallel()
	run(t, sim.Config{}, func(w *simtest.World, db *app.Client) {
		tx := beginWith(w, db, app.Pessimistic(), app.TwoPhaseOnly(), app.CommitWithin(time.Second))
		w.NoErr(errors.Join(errorOf(tx.Lock(w.Context(), keyList("a"))), putPairs(tx, "a=1")))
		w.Script("delay by=20s verb=Prewrite times=1")
		w.Go("rival", func(context.Context) error {
			time.Sleep(time.Second)
			require.Less(w, timeToOverwrite(w, db), 15*time.Second)
			return nil
		})
		require.ErrorIs(w, errorOf(tx.Commit(w.Context())), app.ErrTxnTooOld)
	})
}

func TestPipelinedTransactionIsRolledBackAfterCommitWithin(t *testing.T) {
	t.Parallel()
	run(t, sim.Config{}, func(w *simtest.World, db *app.Client) {
		tx := beginWith(w, db, app.Pipelined(), app.CommitWithin(30*time.Second))
		w.NoErr(errors.Join(putPairs(tx, "a=1"), tx.Flush(w.Context())))
		time.Sleep(time.Second)
		require.InDelta(w, 42, timeToOverwrite(w, db).Seconds(), 13)
		_, err := tx.Commit(w.Context())
		require.ErrorIs(w, err, app.ErrTxnTooOld)
		require.ErrorContains(w, err, "within 30s")
	})
}

// A rival waits for the lock of a transaction that ends long after its limit by the local clock, but not by PD's.
func TestTransactionThatCanCommitInTimeKeepsItsLocks(t *testing.T) {
	t.Parallel()
	for name, delay := range map[string]func(*simtest.World){
		"the commit timestamp is just in time": func(w *simtest.World) {
			time.Sleep(2900 * time.Millisecond)
			w.Script("delay by=15s verb=Commit times=2")
		},
		"the clock of PD stands still": func(w *simtest.World) {
			w.Do(func(cluster *sim.World) { cluster.StepClock(-time.Minute) })
			time.Sleep(time.Minute + 2*time.Second)
		},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, sim.Config{}, func(w *simtest.World, db *app.Client) {
				tx := beginWith(w, db, app.Pessimistic(), app.TwoPhaseOnly(), app.CommitWithin(3*time.Second))
				w.NoErr(errors.Join(errorOf(tx.Lock(w.Context(), keyList("a"))), putPairs(tx, "a=1")))
				done := make(chan time.Duration, 1)
				go func() { done <- timeToOverwrite(w, db) }()
				delay(w)
				w.NoErr(errorOf(tx.Commit(w.Context())))
				require.Greater(w, <-done, 15*time.Second)
			})
		})
	}
}

// Each letter describes one attempt of Update. The attempts after the last letter are quick.
func TestUpdateStopsAfterThreeSlowAttempts(t *testing.T) {
	t.Parallel()
	const slow, slowCommit, waits, clockSteps, conflict, outage = 's', 'p', 'w', 'k', 'c', 'o'
	for attempts, fails := range map[string]bool{
		"sss": true, "ppp": true, "ss": false, "sscss": false, "wwww": false, "kkkk": false, "o": false,
	} {
		run(t, sim.Config{}, func(w *simtest.World, db *app.Client) {
			ctx, cancel := context.WithTimeout(w.Context(), time.Hour)
			defer cancel()
			runs := 0
			err := db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
				runs++
				switch (attempts + " ")[runs-1] {
				case slow:
					time.Sleep(2 * time.Second)
				case slowCommit:
					w.Script("delay by=2s verb=Prewrite times=1")
				case waits:
					holder := beginWith(w, db, app.Pessimistic())
					w.NoErr(errorOf(holder.Lock(ctx, keyList("a"))))
					time.AfterFunc(2*time.Second, func() { w.NoErr(holder.Rollback(w.Context())) })
				case clockSteps:
					w.Do(func(cluster *sim.World) { cluster.StepClock(time.Minute) })
				case conflict:
					w.NoErr(errorOf(tx.Exists(ctx, b("a"))))
					timeToOverwrite(w, db)
				case outage:
					w.Script("delay by=20s verb=Prewrite times=1")
				}
				return errors.Join(errorOf(tx.Lock(ctx, keyList("a"))), putPairs(tx, "a=1"))
			}, app.Pessimistic(), app.TwoPhaseOnly(), app.CommitWithin(time.Second))
			if fails {
				require.ErrorIs(w, err, app.ErrTxnTooOld)
				require.Regexp(w, `within 1s of its start \(CommitWithin\).*ran 3 times`, err.Error())
			} else {
				require.NoError(w, err, attempts)
				require.Equal(w, len(attempts)+1, runs, attempts)
			}
		})
	}
}

// The function locks "a", and is slow once. Another client then changes both "a" and "z", and creates "new".
func TestUpdateRetriesInsteadOfReadingBesideAnExpiredLock(t *testing.T) {
	t.Parallel()
	type step = func(context.Context, *app.Txn) error
	lock := func(key string, opts ...app.LockOption) step {
		return func(ctx context.Context, tx *app.Txn) error { return errorOf(tx.Lock(ctx, keyList(key), opts...)) }
	}
	for name, next := range map[string]step{
		"newest version": lock("z", app.ReturnValues()),
		"shared":         lock("z", app.Shared()),
		"only if exists": lock("new", app.OnlyIfExists()),
		"same key":       lock("a", app.ReturnValues()),
		"advance":        func(ctx context.Context, tx *app.Txn) error { return errorOf(tx.Advance(ctx)) },
		"statement": func(ctx context.Context, tx *app.Txn) error {
			return tx.Statement(ctx, func(ctx context.Context) error { return lock("z")(ctx, tx) })
		},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, sim.Config{}, func(w *simtest.World, db *app.Client) {
				runs := 0
				w.NoErr(db.Update(w.Context(), func(ctx context.Context, tx *app.Txn) error {
					runs++
					w.NoErr(lock("a")(ctx, tx))
					if runs > 1 {
						return next(ctx, tx)
					}
					time.Sleep(15 * time.Second)
					w.NoErr(w.Client("rival").Update(ctx, func(_ context.Context, tx *app.Txn) error {
						return putPairs(tx, "a=70", "z=30", "new=1")
					}))
					err := next(ctx, tx)
					require.ErrorIs(w, err, app.ErrTxnTooOld)
					require.ErrorContains(w, err, "within 2s")
					return err
				}, app.Pessimistic(), app.CommitWithin(2*time.Second)))
				require.Equal(w, 2, runs)
			})
		})
	}
}

// The transaction has locked "a", and waits for "z" until the lock on "a" has expired and the holder has written "z".
func TestLockCallFailsIfItOutlivesCommitWithin(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		first, second []string
		inserts       bool
	}{
		"two calls":    {[]string{"a"}, []string{"z"}, false},
		"one call":     {nil, []string{"a", "z"}, false},
		"inserted key": {[]string{"a"}, []string{"z"}, true},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, sim.Config{Splits: keyList("m")}, func(w *simtest.World, db *app.Client) {
				ctx, holder := w.Context(), beginWith(w, w.Client("rival"), app.Pessimistic())
				w.NoErr(errorOf(holder.Lock(ctx, keyList("z"))))
				w.Go("holder", func(ctx context.Context) error {
					time.Sleep(15 * time.Second)
					return errors.Join(putPairs(holder, "z=30"), errorOf(holder.Commit(ctx)))
				})
				tx := beginWith(w, db, app.Pessimistic(), app.CommitWithin(2*time.Second))
				if tc.inserts {
					w.NoErr(tx.Insert(b("z"), b("1")))
				}
				w.NoErr(errorOf(tx.BatchGetForUpdate(ctx, keyList(tc.first...))))
				require.ErrorIs(w, errorOf(tx.BatchGetForUpdate(ctx, keyList(tc.second...))), app.ErrTxnTooOld)
				w.NoErr(tx.Rollback(ctx))
				w.Wait()
			})
		})
	}
}

func TestTransactionWithoutLocksCanContinueAfterCommitWithin(t *testing.T) {
	t.Parallel()
	run(t, sim.Config{}, func(w *simtest.World, db *app.Client) {
		ctx, tx := w.Context(), beginWith(w, db, app.Pessimistic(), app.CommitWithin(2*time.Second))
		time.Sleep(15 * time.Second)
		w.NoErr(errorOf(tx.Advance(ctx)))
		w.NoErr(errorOf(tx.Lock(ctx, keyList("a"))))
		w.NoErr(errorOf(tx.Lock(ctx, nil)))
		w.NoErr(tx.Rollback(ctx))
	})
}
