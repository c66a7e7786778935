package scenarios_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// isUnlocked reports whether another transaction can lock a key without waiting.
func isUnlocked(ctx context.Context, w *simtest.World, db *app.Client, key string) bool {
	tx, err := db.Begin(ctx, app.Pessimistic())
	require.NoError(w, err)
	_, err = tx.Lock(ctx, [][]byte{[]byte(key)}, app.NoWait())
	require.NoError(w, tx.Rollback(ctx))
	if err != nil {
		require.ErrorIs(w, err, app.ErrLocked)
	}
	return err == nil
}

// A statement that meets a newer version is retried. Its writes are undone, and the retry reads newer data.
func TestStatementRetriesAfterANewerVersion(t *testing.T) {
	t.Parallel()
	runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *app.Client) {
		require.NoError(w, put(ctx, db, "index", "a", "a", "1", "b", "1"))
		runs := 0
		require.NoError(w, db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
			require.NoError(w, tx.Put([]byte("before"), []byte("1")))
			return tx.Statement(ctx, func(ctx context.Context) error {
				runs++
				row, err := tx.Get(ctx, []byte("index"))
				if err != nil {
					return err
				}
				require.NoError(w, tx.Put([]byte("run"+strconv.Itoa(runs)), row))
				if runs == 1 {
					require.NoError(w, put(ctx, db, "index", "b", "a", "2", "b", "2"))
				}
				return increase(tx, string(row), 10, lockingGetter(ctx, tx, string(row)))
			})
		}, app.Pessimistic()))
		require.Equal(w, 2, runs)
		s, err := db.Snapshot(ctx)
		require.NoError(w, err)
		require.Equal(w, "a=2 b=12 before=1 index=b run2=b", scanText(w, s.Scan(ctx)))
	})
}

// A statement keeps only the locks that its last attempt requested, and also the primary lock if the kept locks refer
// to it.
func TestStatementReleasesUnneededLocks(t *testing.T) {
	t.Parallel()
	runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *app.Client) {
		require.NoError(w, put(ctx, db, "a", "1", "b", "1", "c", "1", "d", "1"))
		tx, err := db.Begin(ctx, app.Pessimistic())
		require.NoError(w, err)
		get := func(key string) error { _, err := tx.GetForUpdate(ctx, []byte(key)); return err }

		// A statement that fails or panics leaves no locks and no writes.
		require.ErrorIs(w, tx.Statement(ctx, func(context.Context) error {
			require.NoError(w, errors.Join(get("a"), get("b"), tx.Put([]byte("a"), []byte("2")), tx.AssertAbsent([]byte("a"))))
			return errGivenUp
		}), errGivenUp)
		require.True(w, isUnlocked(ctx, w, db, "a") && isUnlocked(ctx, w, db, "b"))
		require.PanicsWithValue(w, "bug", func() {
			_ = tx.Statement(ctx, func(context.Context) error {
				require.NoError(w, errors.Join(get("a"), tx.Put([]byte("a"), []byte("2"))))
				panic("bug")
			})
		})
		require.True(w, isUnlocked(ctx, w, db, "a"))
		require.Zero(w, tx.Len())

		// The first attempt locks a, b and c, and the second only b. The transaction has locked d before.
		require.NoError(w, get("d"))
		runs := 0
		require.NoError(w, tx.Statement(ctx, func(ctx context.Context) error {
			runs++
			if _, err := tx.Get(ctx, []byte("x")); !errors.Is(err, app.ErrNotFound) {
				return err
			}
			if runs > 1 {
				return get("b")
			}
			require.NoError(w, put(ctx, db, "c", "2"))
			return errors.Join(get("a"), get("b"), get("c"))
		}))
		require.Equal(w, 2, runs)
		require.True(w, isUnlocked(ctx, w, db, "a") && isUnlocked(ctx, w, db, "c"))
		require.False(w, isUnlocked(ctx, w, db, "b") || isUnlocked(ctx, w, db, "d"), "d was locked before")
		_, err = tx.Commit(ctx)
		require.NoError(w, err)
	})
}

// A value that the application read before a statement must not be written back over newer data. The statement reads
// newer data, and afterwards the transaction returns to its own read timestamp.
func TestStatementDoesNotHideConflictsOfEarlierReads(t *testing.T) {
	t.Parallel()
	runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *app.Client) {
		require.NoError(w, put(ctx, db, "a", "1", "b", "1", "c", "1"))
		for _, returnsValue := range []bool{true, false} {
			tx, err := db.Begin(ctx, app.Pessimistic())
			require.NoError(w, err)
			old, err := tx.Get(ctx, []byte("a"))
			require.NoError(w, err)
			require.NoError(w, put(ctx, db, "a", string(old)+"1", "b", string(old)+"1"))
			runs := 0
			err = tx.Statement(ctx, func(ctx context.Context) error {
				runs++
				b, err := tx.Get(ctx, []byte("b"))
				if err != nil {
					return err
				}
				if runs > 1 {
					require.Equal(w, string(old)+"1", string(b))
				}
				if returnsValue {
					_, err = tx.GetForUpdate(ctx, []byte("a"))
				} else {
					err = lock(ctx, tx, "a")
				}
				return errors.Join(err, tx.Put([]byte("a"), append(old, '2')))
			})
			if !returnsValue {
				require.ErrorIs(w, err, app.ErrConflict)
				require.Equal(w, 1, runs, "no run can help")
				require.NoError(w, tx.Rollback(ctx))
				continue
			}
			require.NoError(w, err)
			require.Equal(w, 2, runs)
			b, err := tx.Get(ctx, []byte("b"))
			require.NoError(w, err)
			require.Equal(w, string(old), string(b), "as before")
			_, err = tx.Commit(ctx)
			require.NoError(w, err)
		}
	})
}

// Calls that are not allowed in a statement fail, and leave the statement unchanged.
func TestInvalidCallsInAStatementAreMisuse(t *testing.T) {
	t.Parallel()
	runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *app.Client) {
		nothing := func(context.Context) error { return nil }
		tx, err := db.Begin(ctx)
		require.NoError(w, err)
		require.ErrorIs(w, tx.Statement(ctx, nothing), app.ErrMisuse, "optimistic")
		tx, err = db.Begin(ctx, app.Pessimistic())
		require.NoError(w, err)
		require.ErrorIs(w, tx.Statement(ctx, nil), app.ErrMisuse)
		//lint:ignore SA1012 a missing context is what is tested
		require.ErrorIs(w, tx.Statement(nil, nothing), app.ErrMisuse)
		before := tx.Savepoint()
		require.NoError(w, tx.Statement(ctx, func(ctx context.Context) error {
			inside := tx.Savepoint()
			require.NoError(w, tx.Put([]byte("a"), []byte("1")))
			require.ErrorIs(w, tx.Statement(ctx, nothing), app.ErrMisuse, "nested")
			require.ErrorIs(w, before.Rollback(), app.ErrMisuse)
			_, err := tx.Commit(ctx)
			require.ErrorIs(w, err, app.ErrMisuse)
			require.ErrorIs(w, tx.Rollback(ctx), app.ErrMisuse)
			require.NoError(w, inside.Rollback())
			return tx.Put([]byte("b"), []byte("1"))
		}))
		require.Equal(w, 1, tx.Len())
		require.NoError(w, before.Rollback())
		require.NoError(w, tx.Rollback(ctx))
		require.ErrorIs(w, tx.Statement(ctx, nothing), app.ErrFinished)
	})
}

// A statement times out while it waits for a lock, and the store grants the lock later. No lock may remain, and the
// transaction can lock the key again.
func TestTimedOutStatementLeavesNoLock(t *testing.T) {
	t.Parallel()
	runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *app.Client) {
		require.NoError(w, put(ctx, db, "a", "1"))
		holder, err := db.Begin(ctx, app.Pessimistic())
		require.NoError(w, err)
		require.NoError(w, lock(ctx, holder, "a"))
		tx, err := db.Begin(ctx, app.Pessimistic())
		require.NoError(w, err)
		short, cancel := context.WithTimeout(ctx, 50*time.Millisecond)
		defer cancel()
		statement := func(ctx context.Context) error { return increase(tx, "a", 1, lockingGetter(ctx, tx, "a")) }
		require.ErrorIs(w, tx.Statement(short, statement), context.DeadlineExceeded)
		blind, err := db.Begin(ctx, app.Pessimistic())
		require.NoError(w, err)
		short, cancel = context.WithTimeout(ctx, 50*time.Millisecond)
		defer cancel()
		require.Error(w, blind.Statement(short, func(ctx context.Context) error { return lock(ctx, blind, "a") }))
		require.NoError(w, holder.Put([]byte("a"), []byte("5")))
		_, err = holder.Commit(ctx)
		require.NoError(w, err)
		require.NoError(w, blind.Put([]byte("a"), []byte("9")))
		_, err = blind.Commit(ctx)
		require.NoError(w, err, "it meets its own lock, perhaps, and a newer version, but has read nothing")
		require.NoError(w, tx.Statement(ctx, statement))
		time.Sleep(3 * time.Second)
		require.False(w, isUnlocked(ctx, w, db, "a"), "the release of the first call leaves the second lock alone")
		_, err = tx.Commit(ctx)
		require.NoError(w, err)
		require.True(w, isUnlocked(ctx, w, db, "a"))
		s, err := db.Snapshot(ctx)
		require.NoError(w, err)
		require.Equal(w, "a=10", scanText(w, s.Scan(ctx)))
	})
}

// Transactions of several clients get a key in start_ts order, although new transactions keep arriving. Each
// transaction runs its function once.
func TestStatementIsFair(t *testing.T) {
	t.Parallel()
	w, err := sim.New(sim.Config{})
	require.NoError(t, err)
	defer w.Close()
	const clients, each = 4, 12
	var order []ports.Timestamp
	var failure error
	runs := 0
	for i := range clients {
		db, _, err := embed.Tasks(w, strconv.Itoa(i), uint64(i))
		require.NoError(t, err)
		for j := range each {
			w.Go(fmt.Sprint(i, ".", j), func(task *sim.Task) {
				ctx, cancel := embed.Context(w, time.Minute)
				defer cancel()
				task.Sleep(time.Duration(1+j*clients+i) * 5 * time.Millisecond)
				failure = errors.Join(failure, db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
					runs++
					return tx.Statement(ctx, func(ctx context.Context) error {
						err := increase(tx, "a", 1, lockingGetter(ctx, tx, "a"))
						order = append(order, tx.StartTS())
						task.Sleep(20 * time.Millisecond)
						return err
					})
				}, app.Pessimistic()))
			})
		}
	}
	require.True(t, w.Run(w.Now().Add(time.Minute), func() bool { return len(order) == clients*each }))
	w.Run(w.Now().Add(time.Second), func() bool { return false })
	require.NoError(t, failure)
	require.Equal(t, clients*each, runs)
	require.True(t, slices.IsSorted(order), "%v", order)
	require.Equal(t, strconv.Itoa(clients*each), string(w.Versions([]byte("a"))[0].Value))
}

// Heartbeats keep the locks alive during a statement, during its retry and afterwards. The locks are released if the
// statement fails.
func TestStatementKeepsLocksAlive(t *testing.T) {
	t.Parallel()
	runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *app.Client) {
		require.NoError(w, put(ctx, db, "a", "1", "b", "1"))
		tx, err := db.Begin(ctx, app.Pessimistic())
		require.NoError(w, err)
		long := func() { time.Sleep(15 * time.Second) }
		for _, fails := range []bool{true, false} {
			runs := 0
			err := tx.Statement(ctx, func(ctx context.Context) error {
				if runs++; runs == 1 {
					_, err := tx.Get(ctx, []byte("b"))
					require.NoError(w, errors.Join(err, lock(ctx, tx, "a"), put(ctx, db, "b", "2")))
				}
				long()
				require.False(w, isUnlocked(ctx, w, db, "a"))
				if fails {
					return errGivenUp
				}
				_, err := tx.GetForUpdate(ctx, []byte("b"))
				return errors.Join(err, lock(ctx, tx, "a"))
			})
			if fails {
				require.ErrorIs(w, err, errGivenUp)
				require.True(w, isUnlocked(ctx, w, db, "a"))
				continue
			}
			require.NoError(w, err)
			require.Equal(w, 2, runs)
		}
		long()
		require.False(w, isUnlocked(ctx, w, db, "a") || isUnlocked(ctx, w, db, "b"))
		_, err = tx.Commit(ctx)
		require.NoError(w, err)
	})
}

// Each kind of Lock call returns the requested data from the newest version, even if an earlier attempt locked the key
// and requested less data.
func TestStatementLocksReturnTheNewestVersions(t *testing.T) {
	t.Parallel()
	runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *app.Client) {
		require.NoError(w, put(ctx, db, "a", "1", "b", "1", "x", "1"))
		tx, err := db.Begin(ctx, app.Pessimistic())
		require.NoError(w, err)
		require.NoError(w, put(ctx, db, "a", "2"))
		require.NoError(w, db.Update(ctx, func(_ context.Context, tx *app.Txn) error { return tx.Delete([]byte("b")) }))
		runs := 0
		require.NoError(w, tx.Statement(ctx, func(ctx context.Context) error {
			a, b := [][]byte{[]byte("a")}, [][]byte{[]byte("b")}
			if runs++; runs == 1 {
				_, err := tx.Get(ctx, []byte("x"))
				require.NoError(w, err)
				_, err = tx.Lock(ctx, a)
				require.ErrorIs(w, err, app.ErrConflict)
				_, err = tx.Lock(ctx, b)
				require.ErrorIs(w, err, app.ErrConflict, "the run is over")
				return nil
			}
			locked, err := tx.Lock(ctx, a, app.CheckExistence())
			require.NoError(w, err)
			require.Equal(w, app.Pairs{{Key: a[0]}}, locked.Pairs)
			locked, err = tx.Lock(ctx, b, app.OnlyIfExists())
			require.NoError(w, err)
			require.Empty(w, locked.Pairs)
			require.True(w, isUnlocked(ctx, w, db, "b"))
			pairs, err := tx.BatchGetForUpdate(ctx, [][]byte{a[0], b[0], []byte("x")})
			require.NoError(w, err)
			require.Equal(w, app.Pairs{{Key: a[0], Value: []byte("2")}, {Key: []byte("x"), Value: []byte("1")}}, pairs)
			return nil
		}))
		require.Equal(w, 2, runs)
		require.False(w, isUnlocked(ctx, w, db, "a") || isUnlocked(ctx, w, db, "b") || isUnlocked(ctx, w, db, "x"))
		require.NoError(w, tx.Rollback(ctx))
	})
}

// A Lock call that times out leaves no lock, and does not end the statement.
func TestStatementBoundsItsWait(t *testing.T) {
	t.Parallel()
	runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *app.Client) {
		require.NoError(w, put(ctx, db, "a", "1", "b", "1"))
		holder, err := db.Begin(ctx, app.Pessimistic())
		require.NoError(w, err)
		require.NoError(w, lock(ctx, holder, "a"))
		require.NoError(w, db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
			return tx.Statement(ctx, func(ctx context.Context) error {
				_, err := tx.GetForUpdate(ctx, []byte("a"), app.NoWait())
				require.ErrorIs(w, err, app.ErrLocked)
				_, err = tx.GetForUpdate(ctx, []byte("a"), app.WaitUpTo(2*time.Second))
				require.ErrorIs(w, err, app.ErrLockTimeout)
				return increase(tx, "b", 1, lockingGetter(ctx, tx, "b"))
			})
		}, app.Pessimistic()))
		require.NoError(w, holder.Rollback(ctx))
		require.True(w, isUnlocked(ctx, w, db, "a") && isUnlocked(ctx, w, db, "b"))
	})
}

// A statement scans keys and takes the first unlocked one. It needs only one attempt.
func TestStatementSkipsLockedKeys(t *testing.T) {
	t.Parallel()
	runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *app.Client) {
		require.NoError(w, put(ctx, db, "a", "1", "b", "1", "c", "1"))
		holder, err := db.Begin(ctx, app.Pessimistic())
		require.NoError(w, err)
		require.NoError(w, errors.Join(lock(ctx, holder, "a"), lock(ctx, holder, "b")))
		taken := ""
		require.NoError(w, db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
			return tx.Statement(ctx, func(ctx context.Context) error {
				for kv, err := range tx.Scan(ctx) {
					if err != nil {
						return err
					}
					taken += string(kv.Key)
					switch _, err := tx.GetForUpdate(ctx, kv.Key, app.NoWait()); {
					case err == nil:
						return tx.Delete(kv.Key)
					case !errors.Is(err, app.ErrLocked):
						return err
					}
				}
				return nil
			})
		}, app.Pessimistic()))
		require.Equal(w, "abc", taken)
		require.NoError(w, holder.Rollback(ctx))
	})
}

// loseLock removes a transaction's lock, as a failing store does.
func loseLock(w *simtest.World, tx *app.Txn, key string) {
	w.Do(func(s *sim.World) {
		s.Engine().PessimisticRollback(&ports.PessimisticRollbackRequest{
			Keys: [][]byte{[]byte(key)}, StartTS: tx.StartTS(), ForUpdateTS: ports.MaxTimestamp,
		}, mvcc.Extent{}, &ports.PessimisticRollbackReply{})
	})
}

// A key whose lock was lost is not overwritten, even if a duplicate lock request locks a newer version. A retried
// statement that no longer has the lock reads the newer version.
func TestStatementWithALostLockLosesNoUpdate(t *testing.T) {
	t.Parallel()
	runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *app.Client) {
		a := []byte("a")
		require.NoError(w, put(ctx, db, "a", "1", "b", "1"))
		tx, err := db.Begin(ctx, app.Pessimistic())
		require.NoError(w, err)
		require.NoError(w, tx.Statement(ctx, func(ctx context.Context) error {
			return increase(tx, "a", 1, lockingGetter(ctx, tx, "a"))
		}))
		loseLock(w, tx, "a")
		require.NoError(w, put(ctx, db, "a", "5"))
		w.Do(func(s *sim.World) {
			var reply ports.PessimisticLockReply
			s.Engine().PessimisticLock(&ports.PessimisticLockRequest{
				Mutations: []ports.Mutation{{Kind: ports.KindPessimisticLock, Key: a}}, Primary: a, TTL: 60_000,
				StartTS: tx.StartTS(), ForUpdateTS: tx.StartTS(), ForceLock: true,
			}, &reply)
			require.Equal(w, ports.LockResultWithConflict, reply.Results[0].Kind)
		})
		_, err = tx.Commit(ctx)
		require.ErrorIs(w, err, app.ErrTxnAborted)

		tx, err = db.Begin(ctx, app.Pessimistic())
		require.NoError(w, err)
		runs := 0
		require.NoError(w, tx.Statement(ctx, func(ctx context.Context) error {
			if runs++; runs > 1 {
				return increase(tx, "a", 1, plainGetter(ctx, tx, "a"))
			}
			_, err := tx.Get(ctx, []byte("b"))
			require.NoError(w, err)
			_, err = tx.GetForUpdate(ctx, a)
			require.NoError(w, err)
			loseLock(w, tx, "a")
			require.NoError(w, put(ctx, db, "a", "7", "b", "2"))
			return lock(ctx, tx, "b")
		}))
		require.Equal(w, 2, runs)
		_, err = tx.Commit(ctx)
		require.NoError(w, err)
		s, err := db.Snapshot(ctx)
		require.NoError(w, err)
		require.Equal(w, "a=8 b=2", scanText(w, s.Scan(ctx)))
	})
}

// A statement continues a scan that started before the statement. The scanned pairs count as the statement's reads, so
// the statement is retried when a lock finds a newer version.
func TestContinuedScanCountsAsAStatementRead(t *testing.T) {
	t.Parallel()
	runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *app.Client) {
		var rows []string
		for i := range 3000 { // several pages
			rows = append(rows, fmt.Sprintf("r%04d", i), "1")
		}
		require.NoError(w, put(ctx, db, append(rows, "x", "1")...))
		tx, err := db.Begin(ctx, app.Pessimistic())
		require.NoError(w, err)
		next, stop := iter.Pull2(tx.Scan(ctx, app.Prefix([]byte("r"))))
		defer stop()
		_, err, _ = next()
		require.NoError(w, err)
		runs := 0
		require.NoError(w, tx.Statement(ctx, func(ctx context.Context) error {
			if runs++; runs == 1 {
				for key := ""; key != "r2998"; {
					kv, err, _ := next()
					require.NoError(w, err)
					key = string(kv.Key)
				}
				require.NoError(w, put(ctx, db, "r2998", "2", "r2999", "2", "x", "2"))
			}
			_, err := tx.GetForUpdate(ctx, []byte("x"))
			return err
		}))
		require.Equal(w, 2, runs)
		require.NoError(w, tx.Rollback(ctx))
	})
}

// A scan that started before a statement continues inside the statement at the attempt's read timestamp, and rereads
// pairs that it had already fetched. After the statement the scan continues at the transaction's read timestamp.
func TestStatementRereadsPagesOfAnOpenScan(t *testing.T) {
	t.Parallel()
	for _, reverse := range []bool{false, true} {
		runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *app.Client) {
			require.NoError(w, put(ctx, db, "a", "1", "b", "1", "d", "1", "e", "1", "f", "1", "x", "1"))
			tx, err := db.Begin(ctx, app.Pessimistic())
			require.NoError(w, err)
			own, opts := "f", []app.ScanOption{app.Range(nil, []byte("x"))}
			if reverse {
				own, opts = "a", append(opts, app.Reverse())
			}
			require.NoError(w, tx.Delete([]byte(own)))
			it := tx.Iterator(ctx, opts...)
			defer func() { require.NoError(w, it.Close()) }()
			next := func() string {
				if !it.Next() {
					return "end"
				}
				return string(it.Key()) + "=" + string(it.Value())
			}
			want := []string{"a=1", "b=1", "c=2", "d=2", "e=1", "end"}
			if reverse {
				want = []string{"f=1", "e=1", "d=2", "c=2", "b=1", "end"}
			}
			got := []string{next()}
			runs := 0
			require.NoError(w, tx.Statement(ctx, func(ctx context.Context) error {
				if runs++; runs == 1 {
					got = append(got, next())
					require.NoError(w, put(ctx, db, "b", "2", "c", "2", "d", "2", "e", "2", "x", "2"))
				} else {
					got = append(got, next(), next())
				}
				_, err := tx.GetForUpdate(ctx, []byte("x"))
				return err
			}))
			require.Equal(w, 2, runs)
			require.Equal(w, want, append(got, next(), next()))
			require.NoError(w, tx.Rollback(ctx))
		})
	}
}

// A statement does not wait until a store has released a lock that the statement no longer needs. The transaction can
// lock the key again meanwhile.
func TestStatementDoesNotWaitForLockReleases(t *testing.T) {
	t.Parallel()
	runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *app.Client) {
		require.NoError(w, put(ctx, db, "a", "1", "b", "1", "z", "1"))
		tx, err := db.Begin(ctx, app.Pessimistic())
		require.NoError(w, err)
		runs := 0
		var end time.Time
		require.NoError(w, tx.Statement(ctx, func(ctx context.Context) error {
			if runs++; runs == 1 {
				_, err := tx.Get(ctx, []byte("b"))
				require.NoError(w, errors.Join(err, lock(ctx, tx, "a"), lock(ctx, tx, "z"), put(ctx, db, "b", "2")))
				return lock(ctx, tx, "b")
			}
			w.Script("lose-request verb=PessimisticRollback times=3")
			end = time.Now()
			return lock(ctx, tx, "a")
		}))
		require.Equal(w, 2, runs)
		require.Less(w, time.Since(end), time.Second)
		require.NoError(w, tx.Statement(ctx, func(ctx context.Context) error {
			return increase(tx, "z", 1, lockingGetter(ctx, tx, "z"))
		}))
		time.Sleep(15 * time.Second)
		require.False(w, isUnlocked(ctx, w, db, "z"), "the late release leaves the second lock alone")
		_, err = tx.Commit(ctx)
		require.NoError(w, err)
	})
}

// A later statement locks a key that was kept locked only as the primary. The transaction keeps seeing the locked
// version if that statement succeeds, but not if it fails.
func TestStatementCanRelockAnUnverifiedPrimary(t *testing.T) {
	t.Parallel()
	runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *app.Client) {
		require.NoError(w, put(ctx, db, "a", "1", "b", "1", "c", "1"))
		tx, err := db.Begin(ctx, app.Pessimistic())
		require.NoError(w, err)
		get := func(key string) string {
			value, err := tx.Get(ctx, []byte(key))
			require.NoError(w, err)
			return string(value)
		}
		forUpdate := func(key string) error { _, err := tx.GetForUpdate(ctx, []byte(key)); return err }
		require.Equal(w, "1", get("a"))
		// overtaken runs a statement with two attempts. The first attempt locks the keys in first, after another transaction
		// has changed the final key of that list. The second attempt locks only the key last.
		overtaken := func(last string, first ...string) {
			runs := 0
			require.NoError(w, tx.Statement(ctx, func(ctx context.Context) error {
				if runs++; runs > 1 {
					return forUpdate(last)
				}
				changed := first[len(first)-1]
				require.Equal(w, "1", get(changed))
				require.NoError(w, put(ctx, db, changed, "2"))
				for _, k := range first {
					err = forUpdate(k)
				}
				return err
			}))
			require.Equal(w, 2, runs)
		}
		overtaken("b", "a")
		require.Equal(w, "1", get("a"))
		require.ErrorIs(w, tx.Statement(ctx, func(ctx context.Context) error {
			require.NoError(w, forUpdate("a"))
			require.Equal(w, "2", get("a"))
			return errGivenUp
		}), errGivenUp)
		require.Equal(w, "1", get("a"))
		overtaken("a", "a", "c")
		require.Equal(w, "2", get("a"))
		require.NoError(w, tx.Rollback(ctx))
	})
}

// Transactions of one client get a key in the order of their statements' calls, regardless of start_ts, as long as none
// holds the key for long.
func TestStatementsWaitInOrder(t *testing.T) {
	t.Parallel()
	for _, held := range []time.Duration{0, 200 * time.Millisecond} {
		w, err := sim.New(sim.Config{})
		require.NoError(t, err)
		db, _, err := embed.Tasks(w, "c", 1)
		require.NoError(t, err)
		const waiters = 8
		var order []int
		var failure error
		for i := range waiters {
			w.Go(fmt.Sprint(i), func(task *sim.Task) {
				ctx, cancel := embed.Context(w, time.Minute)
				defer cancel()
				task.Sleep(time.Duration(waiters-i) * 5 * time.Millisecond) // the last caller begins first
				failure = errors.Join(failure, db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
					task.Sleep(time.Duration(100+(2*i-waiters)*5) * time.Millisecond)
					return tx.Statement(ctx, func(ctx context.Context) error {
						_, err := tx.Lock(ctx, [][]byte{[]byte("a")})
						order = append(order, i)
						if i == 0 {
							task.Sleep(held)
						}
						return errors.Join(err, tx.Put([]byte("a"), []byte("1")))
					})
				}, app.Pessimistic()))
			})
		}
		require.True(t, w.Run(w.Now().Add(time.Minute), func() bool { return len(order) >= waiters }))
		w.Run(w.Now().Add(time.Second), func() bool { return false })
		require.NoError(t, failure)
		require.Len(t, order, waiters)
		require.True(t, slices.IsSorted(order), "held for %v: %v", held, order)
		w.Close()
	}
}
