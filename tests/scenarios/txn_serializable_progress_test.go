package scenarios_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/ports"
)

// delayRoundTrips makes each request to a store take 0.5 to 1.5 times roundTrip.
func delayRoundTrips(w *simtest.World, roundTrip time.Duration) {
	requests := 0
	w.Intercept(ports.VerbNone, func(x *sim.Exchange) {
		requests++
		half := roundTrip/4 + roundTrip/2*time.Duration(requests*37%100)/100
		x.Delay(half)
		x.OnReply(func(ports.Reply) { x.Delay(half) })
	})
}

// Each writer reads a range, inserts into it, and writes a common key in another region, as its primary or as a
// secondary.
func TestWritersOfACommonKeyAllFinish(t *testing.T) {
	t.Parallel()
	const roundTrip = 20 * time.Millisecond
	writers := sized(50, 12)
	for _, common := range []string{"count", "total"}[:sized(1, 2)] {
		runSeed(t, sim.Config{Splits: keyList("n/", "t")}, 1, func(w *simtest.World, db *tikvx.Client) {
			delayRoundTrips(w, roundTrip)
			began := time.Now()
			for i := range writers {
				w.Go(fmt.Sprint("writer", i), func(ctx context.Context) error {
					return db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
						return errors.Join(countAndInsert(i)(ctx, tx), tx.Put(b(common), fmt.Append(nil, i)))
					}, tikvx.Serializable())
				})
			}
			w.Wait()
			require.Less(w, time.Since(began), time.Duration(writers)*20*roundTrip, common)
		})
	}
}

// The stores serve one request in 3 ms, so the writers time out if each keeps checking the locks of all others.
func TestLargeCrowdOfSerializableWritersFinishesOnSlowStores(t *testing.T) {
	t.Parallel()
	commonKeys := [][]string{{"total"}}
	if os.Getenv("TIKVX_FULL_SIZE") == "1" {
		commonKeys = append(commonKeys, []string{"count"}, []string{"count", "total"}, nil)
	}
	for n, common := range commonKeys {
		runSeed(t, sim.Config{Splits: keyList("n/", "t")}, 1, func(w *simtest.World, db *tikvx.Client) {
			began, busyUntil := time.Now(), time.Duration(0)
			w.Intercept(ports.VerbNone, func(x *sim.Exchange) {
				busyUntil = max(busyUntil, time.Since(began)) + 3*time.Millisecond
				x.Delay(busyUntil - time.Since(began))
			})
			for i := range 50 {
				w.Go(fmt.Sprint("writer", i), func(ctx context.Context) error {
					return db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
						err := countAndInsert(i)(ctx, tx)
						for _, key := range common {
							err = errors.Join(err, tx.Put(b(key), fmt.Append(nil, i)))
						}
						return err
					}, tikvx.Serializable())
				})
			}
			w.Wait()
			w.Logf("common keys %q: %v", common, time.Since(began))
			if n == 0 {
				require.Less(w, time.Since(began), 15*time.Second)
			}
		})
	}
}

// Each writer reads a range, inserts into it, and then locks a common key, with or without its value. Its first run
// waits for the key with a stale scan. The second holds the key before it scans.
func TestWritersThatReadAndThenLockAllFinish(t *testing.T) {
	t.Parallel()
	for _, opts := range [][]tikvx.LockOption{{tikvx.ReturnValues()}, nil} {
		runSeed(t, sim.Config{Splits: keyList("n/")}, 1, func(w *simtest.World, db *tikvx.Client) {
			w.RequireSerializable()
			delayRoundTrips(w, 20*time.Millisecond)
			for i := range sized(50, 12) {
				w.Go(fmt.Sprint("writer", i), func(ctx context.Context) error {
					runs := 0
					err := db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
						runs++
						return errors.Join(countAndInsert(i)(ctx, tx), errorOf(tx.Lock(ctx, keyList("count"), opts...)),
							tx.Put(b("count"), fmt.Append(nil, i)))
					}, tikvx.Serializable(), tikvx.Pessimistic())
					require.LessOrEqual(w, runs, 2)
					return err
				})
			}
			w.Wait()
		})
	}
}

// keysLockedBy returns the keys that a transaction has locked on the stores.
func keysLockedBy(w *simtest.World, tx *tikvx.Txn) (keys []string) {
	owned := func(l ports.Lock) bool { return l.StartTS == tx.StartTS() }
	w.Do(func(cluster *sim.World) {
		for _, l := range cluster.Locks() {
			if owned(l) || slices.ContainsFunc(l.Shared, owned) {
				keys = append(keys, string(l.Key))
			}
		}
	})
	return keys
}

// failOnChange makes a lock call of the transaction fail with a conflict on key.
func failOnChange(ctx context.Context, w *simtest.World, db *tikvx.Client, tx *tikvx.Txn, key string) error {
	w.NoErr(errorOf(tx.Exists(ctx, b(key))))
	commitPairs(w, db, key, "changed")
	return lock(ctx, tx, key)
}

func TestRetryFirstLocksTheKeysThatTheLastRunWaitedFor(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		opts []tikvx.TxnOption
		want [][]string
	}{
		"both":        {[]tikvx.TxnOption{tikvx.Serializable(), tikvx.Pessimistic()}, [][]string{nil, {"a", "x"}, {"y"}}},
		"pessimistic": {[]tikvx.TxnOption{tikvx.Pessimistic()}, [][]string{nil, nil, nil}},
		"late":        {[]tikvx.TxnOption{tikvx.Serializable()}, [][]string{nil, nil, nil}},
	} {
		runSeed(t, sim.Config{}, 1, func(w *simtest.World, db *tikvx.Client) {
			var held [][]string
			w.NoErr(db.Update(w.Context(), func(ctx context.Context, tx *tikvx.Txn) error {
				held = append(held, keysLockedBy(w, tx))
				w.NoErr(tx.Configure(tikvx.Pessimistic()))
				switch len(held) {
				case 1:
					w.NoErr(lock(ctx, tx, "a"))
					rejected := func(ctx context.Context) error { return errorOf(tx.Lock(ctx, keyList("b"), tikvx.Shared())) }
					require.ErrorIs(w, tx.Statement(ctx, rejected), tikvx.ErrMisuse) // this call does not count
					return failOnChange(ctx, w, db, tx, "x")
				case 2:
					return failOnChange(ctx, w, db, tx, "y")
				}
				return nil
			}, c.opts...))
			require.Equal(w, c.want, held, name)
		})
	}
}

// Everybody locks "z" before "a". A retry that held "a" while it waited for "z" would deadlock with the holder of "z".
func TestRetryLocksItsKeysInTheOrderOfTheLastRun(t *testing.T) {
	t.Parallel()
	runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *tikvx.Client) {
		runs := 0
		w.NoErr(db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
			if runs++; runs > 1 {
				require.ElementsMatch(w, []string{"a", "z"}, keysLockedBy(w, tx))
				return nil
			}
			w.NoErr(lock(ctx, tx, "z"))
			w.Go("neighbour", func(ctx context.Context) error {
				other := beginLocking(w, db, "z")
				time.Sleep(time.Second)
				return finishTxn(w, other, errorOf(other.Lock(ctx, keyList("a"), tikvx.NoWait())))
			})
			time.Sleep(100 * time.Millisecond)
			return failOnChange(ctx, w, db, tx, "a")
		}, tikvx.Serializable(), tikvx.Pessimistic()))
		w.Wait()
	})
}

// The function tries to lock a key with a context of its own, and goes on without the key if it is busy.
func TestRetryLeavesOutKeysWhoseWaitAContextHasLimited(t *testing.T) {
	t.Parallel()
	const lockWait = 50 * time.Millisecond
	timeout := func(ctx context.Context) (context.Context, context.CancelFunc) {
		return context.WithTimeout(ctx, lockWait)
	}
	timer := func(ctx context.Context) (context.Context, context.CancelFunc) {
		ctx, cancel := context.WithCancel(ctx)
		time.AfterFunc(lockWait, cancel)
		return ctx, cancel
	}
	for name, c := range map[string]struct {
		limit func(context.Context) (context.Context, context.CancelFunc)
		key   string
		want  []string
	}{
		"timed out": {timeout, "busy", []string{"a"}}, "cancelled": {timer, "busy", []string{"a"}},
		"in time": {timeout, "free", []string{"a", "free", "x"}},
	} {
		run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
			holder := beginLocking(w, db, "busy")
			later, cancel := context.WithTimeout(w.Context(), time.Minute)
			defer cancel()
			for _, ctx := range []context.Context{context.Background(), later} {
				runs := 0
				err := db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
					if runs++; runs > 1 {
						require.Equal(w, c.want, keysLockedBy(w, tx), name)
						return nil
					}
					w.NoErr(lock(ctx, tx, "a"))
					try, cancel := c.limit(ctx)
					defer cancel()
					require.Equal(w, c.key == "free", lock(try, tx, c.key) == nil, name)
					return failOnChange(ctx, w, db, tx, "x")
				}, tikvx.Serializable(), tikvx.Pessimistic())
				require.NoError(w, err, name)
			}
			w.NoErr(holder.Rollback(w.Context()))
		})
	}
}

// The function cannot tell that the retry holds the key: its own lock call still finds that an inserted key exists.
func TestKeyThatARetryHoldsIsCheckedLikeAnyOther(t *testing.T) {
	t.Parallel()
	run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		runs := 0
		err := db.Update(w.Context(), func(ctx context.Context, tx *tikvx.Txn) error {
			runs++
			if runs == 1 {
				return failOnChange(ctx, w, db, tx, "k")
			}
			w.NoErr(tx.Insert(b("k"), b("mine")))
			return lock(ctx, tx, "k")
		}, tikvx.Serializable(), tikvx.Pessimistic())
		var e *tikvx.Error
		require.ErrorAs(w, err, &e)
		require.Equal(w, []any{tikvx.ErrKeyExists, "lock", 2}, []any{e.Code, e.Op, runs})
	})
}

func TestRetryThatWaitsForItsKeysEndsAtTheDeadline(t *testing.T) {
	t.Parallel()
	run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		ctx, cancel := context.WithTimeout(w.Context(), 2*time.Second)
		defer cancel()
		var holder *tikvx.Txn
		err := db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
			if holder != nil {
				return lock(ctx, tx, "hot")
			}
			err := errors.Join(lock(ctx, tx, "a"), failOnChange(ctx, w, db, tx, "hot"))
			holder = beginLocking(w, db, "hot")
			return err
		}, tikvx.Serializable(), tikvx.Pessimistic())
		e := requireTimedOutAfterConflicts(w, err, "Update")
		require.Equal(w, holder.StartTS(), e.Awaited.Holder)
		w.NoErr(holder.Rollback(w.Context()))
		w.NoErr(beginLocking(w, db, "a", "hot").Rollback(w.Context()))
	})
}

// keepWriting overwrites one of the items every 50 ms, until the returned function is called.
func keepWriting(w *simtest.World, items int) (stop func()) {
	writer, stopped := w.Client("writer"), false
	for i := range items {
		commitPairs(w, writer, fmt.Sprint("item/", i), "0")
	}
	w.Go("writer", func(ctx context.Context) error {
		for i := 0; !stopped; i++ {
			if err := update(ctx, writer, fmt.Sprint("item/", i%items, "=", i+1)); err != nil {
				return err
			}
			time.Sleep(50 * time.Millisecond) // virtual time
		}
		return nil
	})
	return func() { stopped = true }
}

// Quick writers starve a slow transaction that only reads their keys, and its error says so. If it locks the keys, as
// the manual advises, its first run commits.
func TestSlowReaderCommitsIfItLocksTheKeysThatChange(t *testing.T) {
	t.Parallel()
	for _, locks := range []bool{false, true} {
		run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
			defer keepWriting(w, 5)()
			ctx, cancel := context.WithTimeout(w.Context(), 2*time.Second)
			defer cancel()
			runs := 0
			err := db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) (err error) {
				runs++
				var keys [][]byte
				for kv, err := range tx.Scan(ctx, tikvx.Prefix(b("item/")), tikvx.KeysOnly()) {
					if err != nil {
						return err
					}
					keys = append(keys, kv.Key)
				}
				if locks {
					_, err = tx.BatchGetForUpdate(ctx, keys)
				} else {
					_, err = tx.BatchGet(ctx, keys)
				}
				time.Sleep(150 * time.Millisecond) // the application's work, in virtual time
				return errors.Join(err, putPairs(tx, "total=1"))
			}, tikvx.Serializable(), tikvx.Pessimistic())
			if locks {
				require.Equal(w, []any{nil, 1}, []any{err, runs})
			} else {
				require.ErrorIs(w, err, tikvx.ErrConflict)
			}
		})
	}
}

// insertInvoice lists the ways in which a transaction requires that its invoice is new.
var insertInvoice = map[string]func(ctx context.Context, tx *tikvx.Txn, invoice string) error{
	"Insert": func(_ context.Context, tx *tikvx.Txn, invoice string) error { return tx.Insert(b(invoice), b("open")) },
	"Insert and Lock": func(ctx context.Context, tx *tikvx.Txn, invoice string) error {
		return errors.Join(tx.Insert(b(invoice), b("open")), lock(ctx, tx, invoice))
	},
	"AssertAbsent": func(_ context.Context, tx *tikvx.Txn, invoice string) error {
		return errors.Join(tx.Put(b(invoice), b("open")), tx.AssertAbsent(b(invoice)))
	},
	"AssertExists": func(_ context.Context, tx *tikvx.Txn, invoice string) error {
		return tx.AssertExists(b("free/" + invoice))
	},
}

// Invoices are numbered from 1 in each year. If the year changes between two reads, the function inserts an invoice
// that exists, which could not happen in any serial order. If only the number is reset, the error is genuine.
func TestUpdateReturnsNoCommitErrorOfAStateThatNeverExisted(t *testing.T) {
	t.Parallel()
	for how, insert := range insertInvoice {
		for year, wantRuns := range map[string]int{"2027": 2, "2026": 1} {
			run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
				commitPairs(w, db, "year", "2026", "next", "2", "2026/1", "paid", "free/2027/1", "yes")
				runs := 0
				err := db.Update(w.Context(), func(ctx context.Context, tx *tikvx.Txn) error {
					seen, err := tx.Get(ctx, b("year"))
					w.NoErr(err)
					runs++
					if runs == 1 {
						commitPairs(w, db, "year", year, "next", "1")
					}
					next, err := tx.GetForUpdate(ctx, b("next"))
					w.NoErr(errors.Join(err, putPairs(tx, "next=2")))
					return insert(ctx, tx, string(seen)+"/"+string(next))
				}, tikvx.Serializable(), tikvx.Pessimistic())
				refused := errors.Is(err, tikvx.ErrKeyExists) || errors.Is(err, tikvx.ErrAssertion)
				require.Equal(w, []any{wantRuns, year == "2026", refused}, []any{runs, refused, err != nil}, "%s: %v", how, err)
			})
		}
	}
}

// The commit has released its locks when its error is validated. A rival that takes them at once causes no retry.
func TestRivalsDoNotStarveATrueCommitError(t *testing.T) {
	t.Parallel()
	run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		rival := w.Client("rival")
		commitPairs(w, db, "next", "0", "taken", "1", "other", "1")
		w.Intercept(ports.VerbBatchGet, func(x *sim.Exchange) { x.Delay(time.Second) })
		runs := 0
		err := db.Update(w.Context(), func(ctx context.Context, tx *tikvx.Txn) error {
			runs++
			err := errors.Join(getKey("other")(ctx, tx), errorOf(tx.GetForUpdate(ctx, b("next"))))
			w.Go(fmt.Sprint("rival", runs), func(ctx context.Context) error {
				return rival.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error {
					return putPairs(tx, fmt.Sprint("next=", runs))
				}, tikvx.Pessimistic())
			})
			return errors.Join(err, tx.Insert(b("taken"), b("2")))
		}, tikvx.Serializable(), tikvx.Pessimistic())
		require.ErrorIs(w, err, tikvx.ErrKeyExists)
		require.Equal(w, []any{1, "1"}, []any{runs, newestValue(w, db, "next")})
	})
}
