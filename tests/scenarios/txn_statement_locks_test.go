package scenarios_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// primariesByKey returns the cluster's locks as "key>primary", after releases in the background have finished.
func (c *cluster) primariesByKey() string {
	c.w.Current().Sleep(100 * time.Millisecond)
	var texts []string
	for _, l := range c.w.Locks() {
		texts = append(texts, string(l.Key)+">"+string(l.Primary))
	}
	return strings.Join(texts, " ")
}

// The first attempt locks "a" and then meets a newer version of "b". The case names the calls of the second attempt.
func TestStatementKeepsItsPrimaryWhileOtherLocksNeedIt(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		calls [][]string
		want  string
	}{
		{nil, ""},
		{[][]string{{"a"}}, "a>a"},
		{[][]string{{"b"}}, "a>a b>a"},
		{[][]string{{"c"}}, "a>a c>a"},
		{[][]string{{"c"}, {"d", "e"}}, "a>a c>a d>a e>a"},
	} {
		for _, result := range []error{nil, errGivenUp} {
			c := newCluster(t)
			c.inTxn(func(ctx context.Context, tx *app.Txn) {
				runs := 0
				require.ErrorIs(t, tx.Statement(ctx, func(ctx context.Context) error {
					if runs++; runs == 1 {
						readText(t, ctx, tx, "b")
						return errors.Join(lock(ctx, tx, "a"), update(ctx, c.db, "b=new"), lock(ctx, tx, "b"))
					}
					require.Equal(t, "a>a b>a", c.primariesByKey(), "a retry keeps the locks")
					for _, keys := range tt.calls {
						require.NoError(t, lock(ctx, tx, keys...))
					}
					return result
				}), result)
				require.Equal(t, 2, runs)
				want := tt.want
				if result != nil {
					want = ""
				}
				require.Equal(t, want, c.primariesByKey())
				c.seen = nil
				c.w.Current().Sleep(10 * time.Second)
				require.Equal(t, want != "", c.seen.count(ports.VerbTxnHeartBeat) > 0, "only locks need heartbeats")
			}, app.Pessimistic())
		}
	}
}

// The statement waits for a lock whose holder then commits a new value.
func TestStatementKeepsAliveALockThatItWaitedFor(t *testing.T) {
	t.Parallel()
	runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *app.Client) {
		tx, holder := beginLocking(w, db), beginLocking(w, w.Client("holder"), "k")
		w.Go("holder", func(context.Context) error {
			time.Sleep(100 * time.Millisecond)
			return finishTxn(w, holder, putPairs(holder, "k=new"))
		})
		var values []string
		err := tx.Statement(ctx, func(ctx context.Context) error {
			values = append(values, readText(t, ctx, tx, "k"))
			err := lock(ctx, tx, "k")
			time.Sleep(30 * time.Second)
			require.False(w, isUnlocked(ctx, w, db, "k"))
			if len(values) == 1 {
				require.ErrorIs(w, err, app.ErrConflict)
				return err
			}
			w.NoErr(err)
			return errGivenUp
		})
		require.ErrorIs(w, err, errGivenUp)
		require.Equal(w, []string{"", "k=new"}, values)
		require.True(w, isUnlocked(ctx, w, db, "k"))
		w.Wait()
		w.NoErr(tx.Rollback(ctx))
	})
}

// Another transaction writes "a" and deletes "b" after the first attempt's read, or before the transaction.
func TestStatementLocksReturnWhatTheirOptionsRequest(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		opts         []app.LockOption
		pairs, locks string
	}{
		{nil, "", "a>a b>a"},
		{[]app.LockOption{app.CheckExistence()}, "a", "a>a b>a"},
		{[]app.LockOption{app.ReturnValues()}, "a=new", "a>a b>a"},
		{[]app.LockOption{app.CheckExistence(), app.ReturnValues()}, "a=new", "a>a b>a"},
		{[]app.LockOption{app.OnlyIfExists()}, "a=new", "a>a"},
	} {
		for _, conflicts := range []bool{false, true} {
			c := newCluster(t)
			c.put("a=old", "b=old")
			change := func(ctx context.Context) error { return replaceAAndDeleteB(ctx, c.db) }
			if !conflicts {
				c.must(change)
			}
			c.inTxn(func(ctx context.Context, tx *app.Txn) {
				runs, pairs := 0, app.Pairs(nil)
				require.NoError(t, tx.Statement(ctx, func(ctx context.Context) error {
					readText(t, ctx, tx, "a")
					if runs++; runs == 1 && conflicts {
						require.NoError(t, change(ctx))
					}
					first, errA := tx.Lock(ctx, keyList("a"), tt.opts...)
					second, errB := tx.Lock(ctx, keyList("b"), tt.opts...)
					pairs = append(first.Pairs, second.Pairs...)
					return errors.Join(errA, errB)
				}))
				require.Equal(t, conflicts, runs == 2)
				require.Equal(t, tt.pairs, formatPairs(pairs))
				require.Equal(t, tt.locks, c.primariesByKey())
			}, app.Pessimistic())
		}
	}
}

// Stores accept WakeUpModeForceLock, which a statement uses for a single key, only in a request with one key.
func TestStatementLocksSeveralKeysOfARegion(t *testing.T) {
	t.Parallel()
	runTask(t, sim.Config{}, func(ctx context.Context, db *app.Client, _ *sim.Task, _ *sim.World) {
		require.NoError(t, put(ctx, db, "a", "1", "b", "2"))
		tx, err := db.Begin(ctx, app.Pessimistic())
		require.NoError(t, err)
		require.NoError(t, tx.Statement(ctx, func(ctx context.Context) error {
			locked, err := tx.Lock(ctx, keyList("a", "b"), app.ReturnValues())
			require.NoError(t, err)
			require.Equal(t, "a=1 b=2", formatPairs(locked.Pairs))
			return nil
		}))
		require.NoError(t, tx.Rollback(ctx))
	})
}

func replaceAAndDeleteB(ctx context.Context, db *app.Client) error {
	return db.Update(ctx, func(_ context.Context, tx *app.Txn) error {
		return errors.Join(putPairs(tx, "a=new"), tx.Delete(b("b")))
	})
}

// Another transaction creates "a" and deletes "b" after the first attempt's read.
func TestStatementChecksInsertsAgainstTheNewestVersion(t *testing.T) {
	t.Parallel()
	for key, want := range map[string]error{"a": app.ErrKeyExists, "b": nil} {
		c := newCluster(t)
		c.put("b=old")
		c.inTxn(func(ctx context.Context, tx *app.Txn) {
			runs := 0
			require.ErrorIs(t, tx.Statement(ctx, func(ctx context.Context) error {
				readText(t, ctx, tx, "other")
				if runs++; runs == 1 {
					require.NoError(t, replaceAAndDeleteB(ctx, c.db))
				}
				return errors.Join(tx.Insert(b(key), b("mine")), lock(ctx, tx, key))
			}), want)
			require.NoError(t, errorOf(tx.Commit(ctx)))
		}, app.Pessimistic())
		require.Equal(t, map[string]string{"a": "a=new", "b": "a=new b=mine"}[key], c.get("a", "b"))
	}
}

func TestStatementLocksAKeyAfterATimeoutAndARegionError(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	holder := c.beginAndLock(c.db, "k")
	c.inTxn(func(ctx context.Context, tx *app.Txn) {
		require.NoError(t, tx.Statement(ctx, func(ctx context.Context) error {
			require.ErrorIs(t, errorOf(tx.Lock(ctx, keyList("k"), app.WaitUpTo(10*time.Millisecond))), app.ErrLockTimeout)
			require.NoError(t, holder.Rollback(ctx))
			require.Empty(t, c.primariesByKey())
			require.True(t, c.w.Transfer(c.w.Regions()[0].ID, c.leader(0)%3+1))
			return lock(ctx, tx, "k")
		}))
		require.Equal(t, "k>k", c.primariesByKey())
	}, app.Pessimistic())
	require.True(t, slices.ContainsFunc(c.seen, func(a ports.Attempt) bool { return a.Fault == ports.FaultNotLeader }))
}

// A statement's lock is lost and another transaction writes the key. A duplicate of the lock request then locks the
// newer version, which the statement has not seen.
func TestFastCommitsRejectALockOfADuplicateRequest(t *testing.T) {
	t.Parallel()
	for _, keys := range [][]string{{"a"}, {"a", "z"}} {
		for _, opts := range [][]app.TxnOption{{app.Pessimistic()}, {app.Pessimistic(), app.CausalConsistency()}} {
			runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *app.Client) {
				tx, err := w.Client("fast", app.FastCommits()).Begin(ctx, opts...)
				w.NoErr(err)
				w.NoErr(tx.Statement(ctx, func(ctx context.Context) error {
					return errors.Join(lock(ctx, tx, "a"), putAll(tx, keyList(keys...)))
				}))
				loseLock(w, tx, "a")
				w.NoErr(update(ctx, db, "a=other"))
				w.Do(func(s *sim.World) {
					s.Engine().PessimisticLock(&ports.PessimisticLockRequest{
						Mutations: []ports.Mutation{{Kind: ports.KindPessimisticLock, Key: b("a")}}, Primary: b("a"),
						TTL: 60_000, StartTS: tx.StartTS(), ForUpdateTS: tx.StartTS(), ForceLock: true,
					}, &ports.PessimisticLockReply{})
				})
				require.Equal(w, 1, storedLocks(w))
				require.ErrorIs(w, errorOf(tx.Commit(ctx)), app.ErrTxnAborted)
				require.Equal(w, "other", newestValue(w, db, "a"))
			})
		}
	}
}

// The statement reads its key from the lock. A one-phase commit with an earlier timestamp is on its way to the store.
func TestReadOfAFailedStatementIsRepeatable(t *testing.T) {
	t.Parallel()
	for _, fault := range []string{"none", "cancelled", "no reads"} {
		run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
			writer, tx := w.Client("writer", app.FastCommits()), beginLocking(w, db)
			commitPairs(w, db, "k", "1")
			w.Intercept(ports.VerbPrewrite, func(x *sim.Exchange) { x.Delay(100 * time.Millisecond) })
			w.Intercept(ports.VerbBatchGet, func(x *sim.Exchange) {
				if fault == "no reads" {
					x.Delay(time.Minute)
				}
			})
			w.Go("writer", func(ctx context.Context) error { return update(ctx, writer, "k=2") })
			time.Sleep(50 * time.Millisecond)

			ctx, cancel := context.WithCancel(w.Context())
			defer cancel()
			errRule := errors.New("a rule of the application is violated")
			require.Equal(w, errRule, tx.Statement(ctx, func(ctx context.Context) error {
				value, err := tx.GetForUpdate(ctx, b("k"))
				require.NoError(w, err)
				require.Equal(w, "1", string(value))
				if fault == "cancelled" {
					cancel()
				}
				return errRule
			}))
			time.Sleep(200 * time.Millisecond)
			require.Equal(w, fault == "no reads", storedLocks(w) > 0, fault)
			value, err := tx.Get(w.Context(), b("k"))
			require.NoError(w, err)
			require.Equal(w, "1", string(value), fault)
			require.NoError(w, tx.Rollback(w.Context()))
			w.Wait()
		})
	}
}
