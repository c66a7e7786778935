package scenarios_test

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// After it has locked a key, a transaction sees the locked version in every kind of read.
func TestLockedVersionIsRead(t *testing.T) {
	t.Parallel()
	runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *app.Client) {
		require.NoError(w, put(ctx, db, "a", "1", "b", "1", "z", "1"))
		tx, err := db.Begin(ctx, app.Pessimistic())
		require.NoError(w, err)
		v, err := tx.Get(ctx, []byte("b"))
		require.NoError(w, err)
		require.Equal(w, "1", string(v))
		require.NoError(w, put(ctx, db, "a", "2", "c", "2", "z", "2"))

		// A call that returns values locks the newest version, although the read timestamp is older.
		v, err = tx.GetForUpdate(ctx, []byte("a"))
		require.NoError(w, err)
		require.Equal(w, "2", string(v))
		pairs, err := tx.BatchGetForUpdate(ctx, [][]byte{[]byte("c"), []byte("d")})
		require.NoError(w, err)
		require.Len(w, pairs, 1, "an absent key is locked, too")
		v, err = tx.Get(ctx, []byte("a"))
		require.NoError(w, err)
		require.Equal(w, "2", string(v))
		require.Equal(w, "a=2 b=1 c=2 z=1", scanText(w, tx.Scan(ctx)))
		require.Equal(w, "z=1 c=2 b=1 a=2", scanText(w, tx.Scan(ctx, app.Reverse())))
		require.Equal(w, "a=2 b=1", scanText(w, tx.Scan(ctx, app.Limit(2))))
		all, err := tx.BatchGet(ctx, [][]byte{[]byte("a"), []byte("d"), []byte("z")})
		require.NoError(w, err)
		require.Len(w, all, 2)
		require.Equal(w, "2", string(all[0].Value))

		// This call returns no value, and the key has changed since the read timestamp.
		_, err = tx.Lock(ctx, [][]byte{[]byte("z")})
		require.ErrorIs(w, err, app.ErrConflict)
		require.NoError(w, tx.Put([]byte("a"), []byte("3")))
		_, err = tx.Commit(ctx)
		require.NoError(w, err)
		s, err := db.Snapshot(ctx)
		require.NoError(w, err)
		require.Equal(w, "a=3 b=1 c=2 z=2", scanText(w, s.Scan(ctx)))
	})
}

// If a transaction has not read anything yet, its first lock advances its read timestamp.
func TestFirstLockAdvancesTheReadTimestamp(t *testing.T) {
	t.Parallel()
	runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *app.Client) {
		require.NoError(w, put(ctx, db, "a", "1", "b", "1"))
		tx, err := db.Begin(ctx, app.Pessimistic())
		require.NoError(w, err)
		require.NoError(w, put(ctx, db, "a", "2", "b", "2"))
		locked, err := tx.Lock(ctx, [][]byte{[]byte("a")})
		require.NoError(w, err)
		require.Greater(w, locked.TS, tx.StartTS())
		require.Equal(w, "a=2 b=2", scanText(w, tx.Scan(ctx)))
		require.NoError(w, tx.Rollback(ctx))
		require.NoError(w, put(ctx, db, "a", "3"), "the key is free")
	})
}

// A transaction that meets a lock waits for it, fails immediately with NoWait, or fails after its lock wait timeout.
func TestLocksExcludeOthers(t *testing.T) {
	t.Parallel()
	runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *app.Client) {
		a := []byte("a")
		first, err := db.Begin(ctx, app.Pessimistic())
		require.NoError(w, err)
		_, err = first.Lock(ctx, [][]byte{a})
		require.NoError(w, err)
		second, err := db.Begin(ctx, app.Pessimistic())
		require.NoError(w, err)
		_, err = second.Lock(ctx, [][]byte{a}, app.NoWait())
		require.ErrorIs(w, err, app.ErrLocked)
		var e *app.Error
		require.ErrorAs(w, err, &e)
		require.Equal(w, first.StartTS(), e.Awaited.Holder)
		began := time.Now()
		_, err = second.Lock(ctx, [][]byte{a}, app.WaitUpTo(30*time.Second))
		require.ErrorIs(w, err, app.ErrLockTimeout, "the lock is kept alive")
		require.InDelta(w, 30, time.Since(began).Seconds(), 2)

		free := 0
		w.Go("second", func(ctx context.Context) error {
			if _, err := second.Lock(ctx, [][]byte{a}); err != nil {
				return err
			}
			free++
			_, err := second.Commit(ctx)
			return err
		})
		time.Sleep(20 * time.Second)
		require.Zero(w, free)
		require.NoError(w, first.Put(a, []byte("first")))
		_, err = first.Commit(ctx)
		require.NoError(w, err)
		w.Wait()
		require.Equal(w, 1, free)
	})
}

// Two transactions wait for each other. One fails with ErrDeadlock, and Update retries it.
func TestDeadlockIsReportedAndRetried(t *testing.T) {
	t.Parallel()
	runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *app.Client) {
		runs, deadlocks := 0, 0
		for i := range 2 {
			w.Go(strconv.Itoa(i), func(ctx context.Context) error {
				return db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
					runs++
					for j := range 2 {
						_, err := tx.Lock(ctx, [][]byte{[]byte("az"[(i+j)%2 : (i+j)%2+1])})
						if e := (&app.Error{}); errors.Is(err, app.ErrDeadlock) && errors.As(err, &e) && len(e.WaitChain) == 2 {
							deadlocks++
						}
						if err != nil {
							return fmt.Errorf("wrapped: %w", err)
						}
						time.Sleep(time.Second)
					}
					return nil
				}, app.Pessimistic())
			})
		}
		w.Wait()
		require.Equal(w, 1, deadlocks)
		require.Equal(w, 3, runs)
	})
}

// In an optimistic transaction, a locked key that is only read still conflicts with writes to it.
func TestOptimisticLockConflictsWithWrites(t *testing.T) {
	t.Parallel()
	runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *app.Client) {
		require.NoError(w, put(ctx, db, "a", "1"))
		for _, written := range []bool{false, true} {
			tx, err := db.Begin(ctx)
			require.NoError(w, err)
			v, err := tx.GetForUpdate(ctx, []byte("a"))
			require.NoError(w, err)
			require.NotEmpty(w, v)
			require.NoError(w, tx.Put([]byte("b"), []byte("1")))
			if written {
				require.NoError(w, put(ctx, db, "a", "2"))
			}
			_, err = tx.Commit(ctx)
			require.Equal(w, written, errors.Is(err, app.ErrConflict), "%v", err)
		}
	})
}

// A failed Lock call does not affect the transaction's next call, which reads the newest version and keeps its locks.
func TestLockSucceedsAfterAFailedLock(t *testing.T) {
	t.Parallel()
	for seed := range uint64(100) {
		cfg := sim.Config{Splits: [][]byte{[]byte("m")}}
		r := simtest.Try(t, cfg, seed+1, func(w *simtest.World, db *app.Client) {
			ctx := w.Context()
			a, z := []byte("a"), []byte("z")
			require.NoError(w, put(ctx, db, "a", "1"))
			tx, err := db.Begin(ctx, app.Pessimistic())
			require.NoError(w, err)
			read := seed%4 < 2
			if read {
				_, err = tx.Get(ctx, a)
				require.NoError(w, err)
			}
			newest := "1"
			if seed%2 == 0 {
				newest = "2"
				require.NoError(w, put(ctx, db, "a", newest))
			}
			other, err := db.Begin(ctx, app.Pessimistic())
			require.NoError(w, err)
			_, err = other.Lock(ctx, [][]byte{z})
			require.NoError(w, err)
			_, err = tx.Lock(ctx, [][]byte{a, z}, app.NoWait())
			if read && seed%2 == 0 && errors.Is(err, app.ErrConflict) {
				require.NoError(w, tx.Rollback(ctx))
				return // the region of "a" replied first
			}
			require.ErrorIs(w, err, app.ErrLocked)
			if seed%8 < 4 { // lock "a" without reading its value
				_, err = tx.Lock(ctx, [][]byte{a})
				if read && seed%2 == 0 {
					require.ErrorIs(w, err, app.ErrConflict)
					require.NoError(w, put(ctx, db, "a", "3"), "it is locked no more")
					require.NoError(w, tx.Rollback(ctx))
					return
				}
				require.NoError(w, err)
			}
			v, err := tx.GetForUpdate(ctx, a)
			require.NoError(w, err)
			require.Equal(w, newest, string(v))
			time.Sleep(10 * time.Millisecond)
			_, err = other.Lock(ctx, [][]byte{a}, app.NoWait())
			require.ErrorIs(w, err, app.ErrLocked, "it is held")
			require.NoError(w, tx.Put(a, []byte("mine")))
			_, err = tx.Commit(ctx)
			require.NoError(w, err)
		})
		for _, f := range r.Failures {
			t.Fatalf("seed %d: %s: %s", seed, f.Kind, f.Text)
		}
	}
}

// beginAndLock begins a pessimistic transaction and locks keys.
func (c *cluster) beginAndLock(db *app.Client, keys ...string) *app.Txn {
	c.t.Helper()
	var tx *app.Txn
	c.must(func(ctx context.Context) (err error) {
		if tx, err = db.Begin(ctx, app.Pessimistic()); err == nil {
			_, err = tx.Lock(ctx, keyList(keys...))
		}
		return err
	})
	return tx
}

// tryLock locks keys in a new transaction and rolls it back. It returns the time taken and the error.
func (c *cluster) tryLock(db *app.Client, keys []string, opts ...app.LockOption) (took time.Duration, err error) {
	c.t.Helper()
	took = c.do(func(ctx context.Context) {
		var tx *app.Txn
		if tx, err = db.Begin(ctx, app.Pessimistic()); err == nil {
			_, err = tx.Lock(ctx, keyList(keys...), opts...)
			err = errors.Join(err, tx.Rollback(ctx))
		}
	})
	return took, err
}

func TestLockingHeldKeysSendsNoRequest(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "m")
	tx := c.beginAndLock(c.db, "a", "z")
	asked := c.seen.count(ports.VerbPessimisticLock)
	c.must(func(ctx context.Context) error {
		_, err := tx.Lock(ctx, keyList("z", "a"))
		return err
	})
	require.Equal(t, asked, c.seen.count(ports.VerbPessimisticLock))
	require.Len(t, c.w.Locks(), 2)
	c.must(tx.Rollback)
}

// Heartbeats extend only the primary lock's TTL. Secondary locks of any age stay valid as long as the primary does.
func TestSecondariesLiveWithTheirPrimary(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "m")
	tx := c.beginAndLock(c.db, "a", "z")
	c.w.Run(c.w.Now().Add(40*time.Second), nil)
	other, _ := c.client("other")
	took, err := c.tryLock(other, []string{"z"}, app.NoWait())
	require.ErrorIs(t, err, app.ErrLocked)
	require.Less(t, took, 500*time.Millisecond)
	took, err = c.tryLock(other, []string{"z"}, app.WaitUpTo(200*time.Millisecond))
	require.ErrorIs(t, err, app.ErrLockTimeout)
	require.InDelta(t, 0.5, took.Seconds(), 0.3)
	_, err = c.commit(tx)
	require.NoError(t, err)
	_, err = c.tryLock(other, []string{"z"}, app.NoWait())
	require.NoError(t, err)
}

// A lock's TTL counts from when the lock is acquired, not from the first request.
func TestLockTTLStartsAfterTheWait(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	holder := c.beginAndLock(c.db, "k")
	second, process := c.client("second")
	var err error
	waiting := c.start(func(ctx context.Context) {
		var tx *app.Txn
		if tx, err = second.Begin(ctx, app.Pessimistic()); err == nil {
			_, err = tx.Lock(ctx, keyList("k"))
		}
	})
	c.w.Run(c.w.Now().Add(10*time.Second), nil)
	c.must(holder.Rollback)
	c.await(waiting)
	require.NoError(t, err)
	process.Crash()
	third, _ := c.client("third")
	_, err = c.tryLock(third, []string{"k"}, app.WaitUpTo(time.Second))
	require.ErrorIs(t, err, app.ErrLockTimeout)
	took, err := c.tryLock(third, []string{"k"})
	require.NoError(t, err)
	require.Less(t, took, 25*time.Second)
}

// plantPessimisticTxn leaves a transaction that has a pessimistic lock on one key and has prewritten others.
func (c *cluster) plantPessimisticTxn(ttl time.Duration, size uint64, primary, locked string, prewritten ...string) {
	c.t.Helper()
	start, ttlMillis := c.now(), uint64(ttl.Milliseconds())
	var reply ports.PessimisticLockReply
	c.w.Engine().PessimisticLock(&ports.PessimisticLockRequest{
		Mutations: []ports.Mutation{{Kind: ports.KindPessimisticLock, Key: []byte(locked)}},
		Primary:   []byte(primary), StartTS: start, ForUpdateTS: start, TTL: ttlMillis, MinCommitTS: start + 1,
	}, &reply)
	require.Empty(c.t, reply.Errors)
	req := &ports.PrewriteRequest{
		Primary: []byte(primary), StartTS: start, ForUpdateTS: start, TTL: ttlMillis, TxnSize: size, MinCommitTS: start + 1,
	}
	for _, k := range prewritten {
		req.Mutations = append(req.Mutations, ports.Mutation{Key: []byte(k), Value: []byte("v")})
		req.Actions = append(req.Actions, ports.DoConstraintCheck)
	}
	var prewrite ports.PrewriteReply
	c.w.Engine().Prewrite(req, &prewrite)
	require.Empty(c.t, prewrite.Errors)
}

// A reader does not wait for a prewritten secondary whose primary still has a pessimistic lock.
func TestReadsDoNotWaitForAPessimisticPrimary(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "m")
	c.plantPessimisticTxn(time.Minute, 1, "a", "a", "z")
	ts := c.now()
	took := c.do(func(ctx context.Context) {
		_, err := c.db.SnapshotAt(ts).Get(ctx, []byte("z"))
		require.Equal(t, error(app.ErrNotFound), err)
	})
	require.Less(t, took, 500*time.Millisecond)
	require.Len(t, c.w.Locks(), 2, "the live locks remain")
}

// Resolving a large transaction's locks in a region also removes its pessimistic locks.
func TestResolvingARegionRemovesPessimisticLocks(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.plantPessimisticTxn(time.Millisecond, 512, "a", "k", "a", "b")
	c.w.Run(c.w.Now().Add(100*time.Millisecond), nil)
	require.Equal(t, "", c.scan())
	c.awaitUnlocked(5 * time.Second)
	_, err := c.tryLock(c.db, []string{"k"}, app.NoWait())
	require.NoError(t, err)
}

// Rolling back to a savepoint undoes writes, but releases no locks.
func TestSavepointsKeepLocks(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	tx := c.beginAndLock(c.db, "a")
	savepoint := tx.Savepoint()
	c.must(func(ctx context.Context) error {
		_, err := tx.Lock(ctx, keyList("b"))
		return errors.Join(err, putPairs(tx, "b=1"), savepoint.Rollback())
	})
	other, _ := c.client("other")
	for _, k := range []string{"a", "b"} {
		_, err := c.tryLock(other, []string{k}, app.NoWait())
		require.ErrorIs(t, err, app.ErrLocked)
	}
	_, err := c.commit(tx)
	require.NoError(t, err)
	require.Equal(t, "", c.get("a", "b"))
}

func TestLockReportsWhichKeysExist(t *testing.T) {
	t.Parallel()
	for want, options := range map[string][]app.LockOption{
		"":        nil,
		"a c":     {app.CheckExistence()},
		"a=1 c=3": {app.CheckExistence(), app.ReturnValues()},
	} {
		c := newCluster(t, "b")
		c.put("a=1", "c=3")
		c.must(func(ctx context.Context) error {
			return c.db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
				locked, err := tx.Lock(ctx, keyList("a", "b", "c"), options...)
				require.Equal(t, want, formatPairs(locked.Pairs))
				return err
			}, app.Pessimistic())
		})
	}
}

// With OnlyIfExists, absent keys stay unlocked, and the primary is a key that exists. If no key exists, the transaction
// takes no lock and can continue.
func TestOnlyIfExistsLeavesAbsentKeysUnlocked(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "m")
	c.put("b=1", "z=2")
	other, _ := c.client("other")
	var tx *app.Txn
	c.must(func(ctx context.Context) (err error) {
		if tx, err = c.db.Begin(ctx, app.Pessimistic()); err != nil {
			return err
		}
		none, err := tx.Lock(ctx, keyList("a", "n"), app.OnlyIfExists())
		require.Empty(t, none.Pairs)
		require.Empty(t, c.w.Locks())
		require.NoError(t, err)
		some, err := tx.Lock(ctx, keyList("a", "b", "c", "z"), app.OnlyIfExists())
		require.Equal(t, "b=1 z=2", formatPairs(some.Pairs))
		return err
	})
	locks := c.w.Locks()
	require.Len(t, locks, 2)
	for _, l := range locks {
		require.Equal(t, "b", string(l.Primary))
	}
	for key, want := range map[string]error{"a": nil, "b": app.ErrLocked, "c": nil, "z": app.ErrLocked} {
		_, err := c.tryLock(other, []string{key}, app.NoWait())
		require.ErrorIs(t, err, want, key)
	}
	require.NoError(t, putPairs(tx, "b=3"))
	_, err := c.commit(tx)
	require.NoError(t, err)
	c.awaitUnlocked(time.Second)
	require.Equal(t, "b=3 z=2", c.get("a", "b", "c", "z"))
}

// In an optimistic transaction, OnlyIfExists checks only the existing keys for conflicts.
func TestOptimisticOnlyIfExistsIgnoresAbsentKeys(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.put("b=1")
	for written, want := range map[string]error{"a": nil, "b": app.ErrConflict} {
		tx := c.begin(c.db, "x=1")
		c.must(func(ctx context.Context) error {
			_, err := tx.Lock(ctx, keyList("a", "b"), app.OnlyIfExists())
			return err
		})
		c.put(written + "=2")
		_, err := c.commit(tx)
		require.ErrorIs(t, err, want, written)
		c.must(func(ctx context.Context) error {
			return c.db.Update(ctx, func(_ context.Context, tx *app.Txn) error { return tx.Delete([]byte("a")) })
		})
	}
}

// A failed call's lock request arrives after the call's pessimistic rollback, and locks a key. The transaction then
// requests the other kind of lock (shared or exclusive) on that key, and must not wait for itself.
func TestTransactionDoesNotWaitForItsOwnLateLock(t *testing.T) {
	t.Parallel()
	for left, opts := range map[ports.LockKind][]app.LockOption{
		ports.KindSharedPessimisticLock: nil, ports.KindPessimisticLock: {app.Shared()},
	} {
		runWithHolder(t, nil, func(ctx context.Context, h *holderTest) error {
			tx, err := beginAndLock(ctx, h.holder, "a")
			require.NoError(t, err)
			var reply ports.PessimisticLockReply
			h.w.Engine().PessimisticLock(&ports.PessimisticLockRequest{
				Mutations: []ports.Mutation{{Kind: left, Key: []byte("z")}}, Primary: []byte("a"), TTL: 3000,
				StartTS: tx.StartTS(), ForUpdateTS: tx.StartTS(), MinCommitTS: tx.StartTS() + 1, WaitTimeout: -1,
			}, &reply)
			require.Empty(t, reply.Errors)
			limited, cancel := embed.Context(h.w, time.Second)
			defer cancel()
			if _, err := tx.Lock(limited, [][]byte{[]byte("z")}, opts...); err != nil {
				return err
			}
			_, err = tx.Commit(ctx)
			return err
		})
	}
}
