package client_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// Twenty transactions put the same keys without a read. Each commits at its first try.
func TestBlindWritesWait(t *testing.T) {
	for _, keys := range [][]string{{"a"}, {"a", "z"}} {
		for _, c := range []struct{ fast, locked bool }{{false, false}, {true, false}, {false, true}, {true, true}} {
			if c.locked && len(keys) > 1 {
				continue // writers that hold locks prewrite their keys in parallel, and may deadlock
			}
			t.Run(fmt.Sprintf("%v %+v", keys, c), func(t *testing.T) {
				run(t, sim.Config{Splits: keyList("m", "x")}, func(w *simtest.World, db *tikvx.Client) {
					if c.fast {
						db = w.Client("fast", app.FastCommits())
					}
					for i := range 20 {
						w.Go(fmt.Sprint(i), func(ctx context.Context) error {
							tx := beginLocking(w, db)
							if c.locked {
								w.NoErr(lockKeys(ctx, tx, fmt.Sprint("own/", i)))
							}
							for _, k := range keys {
								w.NoErr(tx.Put(b(k), fmt.Append(nil, i)))
							}
							return commitUnless(w, tx, nil)
						})
					}
					w.Wait()
					require.Equal(w, newestValue(w, db, "a"), newestValue(w, db, keys[len(keys)-1]))
				})
			})
		}
	}
}

// The first key is prewritten when the commit meets the holder of the second one.
func TestBlindCommitWaitsWithPrewrites(t *testing.T) {
	for _, held := range []time.Duration{2500 * time.Millisecond, time.Minute} {
		run(t, sim.Config{Splits: keyList("m")}, func(w *simtest.World, db *tikvx.Client) {
			holder, tx := beginLocking(w, db, "z"), beginLocking(w, w.Client("fast", app.FastCommits()))
			w.NoErr(errors.Join(tx.Put(b("a"), b("blind")), tx.Put(b("z"), b("blind"))))
			w.Go("holder", func(context.Context) error {
				time.Sleep(held)
				return commitUnless(w, holder, holder.Put(b("z"), b("holder")))
			})
			begin := time.Now()
			_, err := tx.Commit(w.Context())
			require.Less(w, time.Since(begin), 3500*time.Millisecond)
			time.Sleep(time.Second)
			if held == time.Minute {
				require.ErrorIs(w, err, tikvx.ErrConflict)
				require.Equal(w, 1, storedLocks(w), "the prewrite is rolled back")
				return
			}
			w.NoErr(err)
			require.Equal(w, "blind blind", newestValue(w, db, "a")+" "+newestValue(w, db, "z"))
		})
	}
}

// The blind commit has prewritten "a" and waits for "z". Its holder has prewritten "z" and waits for "a".
func TestBlindCommitEndsDeadlockOfPrewrites(t *testing.T) {
	run(t, sim.Config{Splits: keyList("m")}, func(w *simtest.World, db *tikvx.Client) {
		blind, holder := beginLocking(w, db), beginReading(w, db)
		w.NoErr(lockKeys(w.Context(), holder, "z"))
		for _, tx := range []*tikvx.Txn{blind, holder} {
			w.NoErr(errors.Join(tx.Put(b("a"), b("v")), tx.Put(b("z"), b("v"))))
		}
		begin := time.Now()
		w.Go("holder", func(context.Context) error {
			time.Sleep(50 * time.Millisecond)
			return commitUnless(w, holder, nil)
		})
		require.ErrorIs(w, commitUnless(w, blind, nil), tikvx.ErrConflict)
		w.Wait()
		require.Less(w, time.Since(begin), time.Second)
	})
}

func TestBlindCommitFailsWhereAskedTo(t *testing.T) {
	put := func(tx *tikvx.Txn) error { return tx.Put(b("k"), b("v")) }
	for name, c := range map[string]struct {
		option tikvx.TxnOption
		write  func(*tikvx.Txn) error
	}{
		"FailOnLock": {tikvx.FailOnLock(), put},
		"insertion":  {nil, func(tx *tikvx.Txn) error { return tx.Insert(b("k"), b("v")) }},
		"assertion":  {nil, func(tx *tikvx.Txn) error { return errors.Join(put(tx), tx.AssertExists(b("k"))) }},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
				tx, err := db.Begin(w.Context(), tikvx.Pessimistic(), c.option)
				w.NoErr(err)
				commitPairs(w, db, "k", "newer")
				w.NoErr(errors.Join(c.write(tx), tx.Put(b("plain"), b("v"))))
				require.ErrorIs(w, commitUnless(w, tx, nil), tikvx.ErrConflict)
			})
		})
	}
}

// The program may have read a snapshot at the timestamp that it has chosen.
func TestCommitAtChosenStartKeepsWriteConflicts(t *testing.T) {
	run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		ts, err := db.Timestamp(w.Context())
		w.NoErr(err)
		commitPairs(w, db, "k", "newer")
		tx, err := db.Begin(w.Context(), tikvx.Pessimistic(), tikvx.StartAt(ts))
		w.NoErr(err)
		require.ErrorIs(w, commitUnless(w, tx, tx.Put(b("k"), b("v"))), tikvx.ErrConflict)
	})
}

func TestLargeLockIsOneRequestAfterALostReply(t *testing.T) {
	run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		var keys []string
		for i := range 200 {
			keys = append(keys, fmt.Sprint("k", i))
		}
		var cost tikvx.Cost
		tx, err := db.Begin(w.Context(), tikvx.Pessimistic(), tikvx.ReportCost(&cost))
		w.NoErr(err)
		require.Zero(w, countPrefix(w, tx, "k"))
		w.Script("lose-reply verb=PessimisticLock times=100")
		short, cancel := context.WithTimeout(w.Context(), time.Second)
		defer cancel()
		require.ErrorIs(w, lockKeys(short, tx, keys...), tikvx.ErrUnavailable)
		w.Do(func(s *sim.World) { s.Heal() })
		before := cost.Requests
		w.NoErr(lockKeys(w.Context(), tx, keys...))
		require.LessOrEqual(w, cost.Requests-before, 3)
		w.NoErr(commitUnless(w, tx, nil))
	})
}

func TestUncontendedBlindCommitSendsNoLockRequest(t *testing.T) {
	run(t, sim.Config{Splits: keyList("m")}, func(w *simtest.World, db *tikvx.Client) {
		requests := func(opts ...tikvx.TxnOption) int {
			var cost tikvx.Cost
			w.NoErr(db.Update(w.Context(), func(_ context.Context, tx *tikvx.Txn) error {
				return errors.Join(tx.Put(b("a"), b("v")), tx.Put(b("z"), b("v")))
			}, append(opts, tikvx.ReportCost(&cost))...))
			time.Sleep(time.Second)
			return cost.Requests
		}
		requests() // fills the region cache
		require.Equal(w, requests(), requests(tikvx.Pessimistic()))
	})
}

func TestWaitersForTheSameKeysSendFewRequests(t *testing.T) {
	requests := func(n int) (sum int) {
		run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
			for i := range n {
				w.Go(fmt.Sprint(i), func(ctx context.Context) error {
					var cost tikvx.Cost
					defer func() { sum += cost.Requests }()
					return db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
						err := lockKeys(ctx, tx, "a", "b")
						time.Sleep(20 * time.Millisecond)
						return errors.Join(err, tx.Put(b("a"), b("v")))
					}, tikvx.Pessimistic(), tikvx.ReportCost(&cost))
				})
			}
		})
		return sum
	}
	require.LessOrEqual(t, requests(200), 12*requests(20))
}

// The transactions call in the reverse order of their start timestamps, while another client holds the key.
func TestStatementsOfOneClientWaitInTheOrderOfCalls(t *testing.T) {
	run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		holder := beginLocking(w, w.Client("holder"), "k")
		txns := []*tikvx.Txn{beginLocking(w, db), beginLocking(w, db), beginLocking(w, db), beginLocking(w, db)}
		var order []int
		for i := len(txns) - 1; i >= 0; i-- {
			w.Go(fmt.Sprint(i), func(ctx context.Context) error {
				err := txns[i].Statement(ctx, func(ctx context.Context) error { return lockKeys(ctx, txns[i], "k") })
				order = append(order, i)
				return errors.Join(err, txns[i].Rollback(ctx))
			})
			time.Sleep(10 * time.Millisecond)
		}
		w.NoErr(holder.Rollback(w.Context()))
		w.Wait()
		require.Equal(w, []int{3, 2, 1, 0}, order)
	})
}

func TestUnlimitedLockDoesNotQueueBehindThrottledOnes(t *testing.T) {
	run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		w.Do(func(s *sim.World) {
			s.SetResourceGroup(ports.ResourceGroup{Name: "reports", FillRate: 5, BurstLimit: 5})
		})
		reports := tikvx.ResourceGroup("reports")
		lock := func(ctx context.Context, opts ...tikvx.TxnOption) error {
			return db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error { return lockKeys(ctx, tx, "counter") },
				append(opts, tikvx.Pessimistic())...)
		}
		write := func(ctx context.Context) error {
			return db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error {
				return tx.Put(fmt.Append(nil, "report", tx.StartTS()), b("r"))
			}, reports)
		}
		w.NoErr(write(w.Context()))
		for i := range 50 { // 30 writes put the group into debt, and 20 locks wait for its tokens
			w.Go(fmt.Sprint(i), func(ctx context.Context) error {
				ctx, cancel := context.WithTimeout(ctx, 5*time.Minute)
				defer cancel()
				call := write
				if i >= 30 {
					time.Sleep(100 * time.Millisecond)
					call = func(ctx context.Context) error { return lock(ctx, reports) }
				}
				if err := call(ctx); !errors.Is(err, tikvx.ErrThrottled) {
					return err
				}
				return nil
			})
		}
		time.Sleep(200 * time.Millisecond)
		begin := time.Now()
		w.NoErr(lock(w.Context(), reports, tikvx.Unlimited()))
		require.Less(w, time.Since(begin), 500*time.Millisecond)
		w.WaitFor(time.Second, 10*time.Minute)
	})
}
