package scenarios_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// assertionCases lists the ways in which a transaction can use the keys that it makes assertions about.
var assertionCases = map[string]struct {
	opts []app.TxnOption
	// write and lock are true if the transaction writes or locks the keys before it makes the assertions.
	write, lock bool
}{
	"optimistic":         {write: true},
	"optimistic, locked": {lock: true},
	"only asserted":      {},
	"pessimistic":        {opts: []app.TxnOption{app.Pessimistic()}, write: true},
	"pessimistic, locked": {
		opts: []app.TxnOption{app.Pessimistic()}, write: true, lock: true,
	},
	"pessimistic, only asserted": {opts: []app.TxnOption{app.Pessimistic()}},
}

// A failed assertion fails the commit, regardless of the key's region and of how else the transaction uses the key. The
// error names the key and its version.
func TestFailedAssertionFailsTheCommit(t *testing.T) {
	t.Parallel()
	for name, way := range assertionCases {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, "m")
			db, _ := c.client("fast", app.FastCommits())
			c.put("a=1", "y=1")
			version := c.committedAt("y")
			try := func(exist, absent string) (start ports.Timestamp, err error) {
				c.do(func(ctx context.Context) {
					var tx *app.Txn
					if tx, err = db.Begin(ctx, way.opts...); err != nil {
						return
					}
					keys := keyList("b", exist, absent)
					if way.lock {
						_, err = tx.Lock(ctx, keys)
						require.NoError(t, err)
					}
					if way.write {
						for _, k := range keys {
							require.NoError(t, tx.Put(k, []byte("new")))
						}
						require.NoError(t, tx.Delete(keys[2]))
					}
					require.NoError(t, tx.AssertExists(keys[1]))
					require.NoError(t, tx.AssertAbsent(keys[2]))
					start = tx.StartTS()
					_, err = tx.Commit(ctx)
				})
				c.awaitUnlocked(time.Second)
				return start, err
			}
			fails := func(key string, commit ports.Timestamp, start ports.Timestamp, err error) {
				require.ErrorIs(t, err, app.ErrAssertion)
				require.Equal(t, app.Aborted, app.OutcomeOf(err))
				require.False(t, app.Retryable(err))
				var e *app.Error
				require.ErrorAs(t, err, &e)
				require.Equal(t, key, string(e.Key))
				require.Equal(t, start, e.StartTS)
				require.Equal(t, commit, e.ConflictCommitTS)
				for _, v := range c.w.Versions(e.Key) {
					if v.CommitTS == commit {
						require.Equal(t, v.StartTS, e.ConflictTS)
					}
				}
				require.Equal(t, commit == 0, e.ConflictTS == 0)
			}
			start, err := try("a", "y")
			fails("y", version, start, err)
			start, err = try("z", "x")
			fails("z", 0, start, err)
			_, err = try("y", "x")
			require.NoError(t, err)
			require.Equal(t, "a=1", c.get("a", "x"))
		})
	}
}

func TestWriteToAnAssertedKeyIsAConflict(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.put("user=1")
	tx := c.begin(c.db, "order=1")
	require.NoError(t, tx.AssertExists([]byte("user")))
	c.must(func(ctx context.Context) error {
		return c.db.Update(ctx, func(_ context.Context, tx *app.Txn) error { return tx.Delete([]byte("user")) })
	})
	_, err := c.commit(tx)
	require.ErrorIs(t, err, app.ErrConflict)
}

// A pessimistic transaction has lost a lock, and another transaction has since written the first transaction's keys.
// The error must report the lost lock, because that error is retryable. The failed assertions are only a consequence.
func TestLostLockIsNotReportedAsAFailedAssertion(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "m")
	tx := c.beginAndLock(c.db, "a")
	for _, k := range []string{"a", "z"} {
		require.NoError(t, tx.Put([]byte(k), []byte("1")))
		require.NoError(t, tx.AssertAbsent([]byte(k)))
	}
	var reply ports.PessimisticRollbackReply
	c.w.Engine().PessimisticRollback(&ports.PessimisticRollbackRequest{
		Keys: keyList("a"), StartTS: tx.StartTS(), ForUpdateTS: ports.MaxTimestamp,
	}, mvcc.Extent{}, &reply)
	require.Empty(t, reply.Errors)
	c.put("a=2", "z=2")
	_, err := c.commit(tx)
	require.NotErrorIs(t, err, app.ErrAssertion)
	require.True(t, app.Retryable(err), "%v", err)
}

// Assertions that contradict each other or an Insert fail immediately.
func TestContradictoryAssertionsAreRejected(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	tx := c.begin(c.db)
	a, b := []byte("a"), []byte("b")
	require.NoError(t, tx.AssertExists(a))
	require.NoError(t, tx.AssertExists(a))
	require.ErrorContains(t, tx.AssertAbsent(a), "both AssertExists and AssertAbsent")
	require.ErrorContains(t, tx.Insert(a, a), "both AssertExists and Insert")
	require.NoError(t, tx.Delete(a))
	require.NoError(t, tx.Insert(a, a), "the transaction has deleted it")
	require.NoError(t, tx.Insert(b, b))
	require.ErrorContains(t, tx.AssertExists(b), "both AssertExists and Insert")
	require.NoError(t, tx.AssertAbsent(b))
	require.ErrorIs(t, tx.AssertExists(nil), app.ErrMisuse)
	require.ErrorIs(t, tx.AssertExists(make([]byte, 8000)), app.ErrTooLarge)
}

// A pessimistic transaction detects that an inserted key exists when it locks the key or, with DeferUniqueness, when it
// commits. It never overwrites the existing value.
func TestPessimisticInsertNeverOverwritesAKey(t *testing.T) {
	t.Parallel()
	insert := func(tx *app.Txn) error { return tx.Insert([]byte("k"), []byte("mine")) }
	lock := func(ctx context.Context, tx *app.Txn, opts ...app.LockOption) error {
		_, err := tx.Lock(ctx, keyList("k"), opts...)
		return err
	}
	for name, fn := range map[string]func(context.Context, *app.Txn) error{
		"inserted, then locked": func(ctx context.Context, tx *app.Txn) error {
			return errors.Join(insert(tx), lock(ctx, tx))
		},
		"locked with its value, then inserted": func(ctx context.Context, tx *app.Txn) error {
			return errors.Join(lock(ctx, tx, app.ReturnValues()), insert(tx))
		},
		"locked, inserted, and then its value is asked for": func(ctx context.Context, tx *app.Txn) error {
			return errors.Join(lock(ctx, tx), insert(tx), lock(ctx, tx, app.ReturnValues()))
		},
		"inserted and deleted, then locked": func(ctx context.Context, tx *app.Txn) error {
			return errors.Join(insert(tx), tx.Delete([]byte("k")), lock(ctx, tx))
		},
		"in a statement": func(ctx context.Context, tx *app.Txn) error {
			return tx.Statement(ctx, func(ctx context.Context) error { return errors.Join(insert(tx), lock(ctx, tx)) })
		},
		"after a read": func(ctx context.Context, tx *app.Txn) error {
			_, err := tx.Get(ctx, []byte("x"))
			return errors.Join(err, insert(tx), lock(ctx, tx))
		},
	} {
		for _, exists := range []bool{true, false} {
			for _, deferred := range []bool{true, false} {
				c := newCluster(t)
				c.put("x=1")
				if exists {
					c.put("k=old")
				}
				opts := []app.TxnOption{app.Pessimistic()}
				if deferred {
					opts = append(opts, app.DeferUniqueness())
				}
				var called, committed error
				c.do(func(ctx context.Context) {
					tx, err := c.db.Begin(ctx, opts...)
					require.NoError(t, err)
					if called = fn(ctx, tx); called == nil {
						_, committed = tx.Commit(ctx)
					}
					require.NoError(t, tx.Rollback(ctx))
				})
				reported := committed
				if !deferred {
					reported = called
				}
				if exists {
					require.ErrorIs(t, reported, app.ErrKeyExists, "%s, deferred %v", name, deferred)
					require.Equal(t, "k=old", c.get("k"), name)
					continue
				}
				require.NoError(t, errors.Join(called, committed), "%s, deferred %v", name, deferred)
			}
		}
	}
}

// With DeferUniqueness an Insert needs only the prewrite, even if the read timestamp has advanced beyond start_ts. If
// another transaction has written the key since start_ts, Update retries.
func TestDeferUniquenessSendsNoLockRequest(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		opts []app.TxnOption
		// lockRequests is the expected number of lock requests. Two of them are for "x", which was written after start_ts.
		// runs is the number of attempts if another transaction has written the inserted key meanwhile.
		lockRequests, runs int
	}{
		{[]app.TxnOption{app.Pessimistic()}, 3, 1},
		{[]app.TxnOption{app.Pessimistic(), app.DeferUniqueness()}, 2, 2},
	} {
		c := newCluster(t)
		c.put("x=1")
		runs := 0
		insert := func(meanwhile ...string) error {
			var err error
			runs = 0
			c.do(func(ctx context.Context) {
				err = c.db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
					runs++
					if runs == 1 && len(meanwhile) > 0 {
						if err := update(ctx, c.db, meanwhile...); err != nil {
							return err
						}
					}
					if _, err := tx.GetForUpdate(ctx, []byte("x")); err != nil {
						return err
					}
					return errors.Join(tx.Insert([]byte("k"), []byte("1")), tx.Put([]byte("k"), []byte("2")))
				}, tt.opts...)
			})
			return err
		}
		asked := c.seen.count(ports.VerbPessimisticLock)
		require.NoError(t, insert("x=2"))
		require.Equal(t, "k=2", c.get("k"))
		require.Equal(t, tt.lockRequests, c.seen.count(ports.VerbPessimisticLock)-asked)
		require.ErrorIs(t, insert(), app.ErrKeyExists)
		c.must(func(ctx context.Context) error {
			return c.db.Update(ctx, func(_ context.Context, tx *app.Txn) error { return tx.Delete([]byte("k")) })
		})
		require.ErrorIs(t, insert("x=3", "k=3"), app.ErrKeyExists)
		require.Equal(t, "k=3", c.get("k"))
		require.Equal(t, tt.runs, runs)
	}
}

// With FailOnLock a commit does not wait for a live transaction's prewrite lock or pessimistic lock. It still resolves
// expired locks.
func TestFailOnLockDoesNotWaitForLiveLocks(t *testing.T) {
	t.Parallel()
	for _, opts := range [][]app.TxnOption{nil, {app.Pessimistic()}} {
		for _, kind := range []string{"prewritten", "locked"} {
			c := newCluster(t)
			if kind == "locked" {
				c.beginAndLock(c.db, "k")
			} else {
				c.plantLocks(leftover{primary: "k", value: "v", ttl: 3 * time.Second})
			}
			db, _ := c.client("fast", app.FastCommits())
			commit := func() (err error) {
				c.do(func(ctx context.Context) {
					var tx *app.Txn
					if tx, err = db.Begin(ctx, append(opts, app.FailOnLock())...); err == nil {
						require.NoError(t, putPairs(tx, "k=1"))
						_, err = tx.Commit(ctx)
					}
				})
				return err
			}
			began := c.w.Now()
			err := commit()
			require.ErrorIs(t, err, app.ErrConflict, kind)
			require.True(t, app.Retryable(err))
			require.Less(t, c.w.Now().Sub(began), 500*time.Millisecond, kind)
			if kind == "prewritten" {
				c.w.Run(c.w.Now().Add(5*time.Second), nil)
				require.NoError(t, commit())
			}
		}
	}
}

func TestWritesToAlmostFullDisksNeedAllowDiskFull(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.put("k=1")
	for _, s := range c.w.Regions()[0].Peers {
		c.w.SetDisk(s.Store, sim.DiskAlmostFull)
	}
	for _, opts := range [][]app.TxnOption{nil, {app.Pessimistic()}} {
		remove := func(opts ...app.TxnOption) (err error) {
			c.do(func(ctx context.Context) {
				ctx, cancel := context.WithCancel(ctx)
				c.w.After(c.w.Now().Add(time.Second), cancel)
				err = c.db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
					if _, err := tx.Lock(ctx, keyList("k")); err != nil {
						return err
					}
					return tx.Delete([]byte("k"))
				}, opts...)
			})
			return err
		}
		require.Error(t, remove(opts...))
		require.NoError(t, remove(append(opts, app.AllowDiskFull())...))
	}
	require.Empty(t, c.get("k"))
}

// A statement finds a row absent, and is repeated because another transaction has created the row meanwhile.
func TestRepeatedStatementDropsItsAssertions(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.put("kept=1")
	c.inTxn(func(ctx context.Context, tx *app.Txn) {
		require.NoError(t, tx.AssertExists(b("kept")))
		start := tx.Savepoint()
		require.NoError(t, putPairs(tx, "row=1", "index=1"))
		require.NoError(t, errors.Join(tx.AssertAbsent(b("row")), tx.AssertAbsent(b("index"))))
		require.NoError(t, update(ctx, c.db, "row=other", "index=other"))
		require.ErrorIs(t, errorOf(tx.Lock(ctx, keyList("row"), app.LockAt(tx.StartTS()))), app.ErrConflict)
		require.NoError(t, start.Rollback())
		require.ErrorIs(t, tx.AssertAbsent(b("kept")), app.ErrMisuse, "an earlier assertion stays")

		ts, err := c.db.Timestamp(ctx)
		require.NoError(t, err)
		require.NoError(t, errors.Join(putPairs(tx, "row=2"), tx.AssertExists(b("row"))))
		require.NoError(t, errors.Join(errorOf(tx.Lock(ctx, keyList("row"), app.LockAt(ts))), start.Release()))
		require.NoError(t, errorOf(tx.Commit(ctx)))
	}, app.Pessimistic(), app.Assertions(ports.AssertionsStrict))
	require.Equal(t, "index=other row=2", c.get("index", "row"))
}
