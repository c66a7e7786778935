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

// Twenty pessimistic transactions write the same keys without reading them. Each commits on its first attempt.
func TestBlindWritesWait(t *testing.T) {
	t.Parallel()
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
								w.NoErr(lock(ctx, tx, fmt.Sprint("own/", i)))
							}
							for _, k := range keys {
								w.NoErr(tx.Put(b(k), fmt.Append(nil, i)))
							}
							return finishTxn(w, tx, nil)
						})
					}
					w.Wait()
					require.Equal(w, newestValue(w, db, "a"), newestValue(w, db, keys[len(keys)-1]))
				})
			})
		}
	}
}

// The commit has prewritten its first key when it meets a lock on the second.
func TestBlindCommitWaitsWithPrewrites(t *testing.T) {
	t.Parallel()
	for _, held := range []time.Duration{2500 * time.Millisecond, time.Minute} {
		run(t, sim.Config{Splits: keyList("m")}, func(w *simtest.World, db *tikvx.Client) {
			holder, tx := beginLocking(w, db, "z"), beginLocking(w, w.Client("fast", app.FastCommits()))
			w.NoErr(errors.Join(tx.Put(b("a"), b("blind")), tx.Put(b("z"), b("blind"))))
			w.Go("holder", func(context.Context) error {
				time.Sleep(held)
				return finishTxn(w, holder, holder.Put(b("z"), b("holder")))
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

// The blind commit has prewritten "a" and waits for "z". The holder of "z" has prewritten "z" and waits for "a". The
// blind commit must end this deadlock.
func TestBlindCommitEndsDeadlockOfPrewrites(t *testing.T) {
	t.Parallel()
	run(t, sim.Config{Splits: keyList("m")}, func(w *simtest.World, db *tikvx.Client) {
		blind, holder := beginLocking(w, db), beginReading(w, db)
		w.NoErr(lock(w.Context(), holder, "z"))
		for _, tx := range []*tikvx.Txn{blind, holder} {
			w.NoErr(errors.Join(tx.Put(b("a"), b("v")), tx.Put(b("z"), b("v"))))
		}
		begin := time.Now()
		w.Go("holder", func(context.Context) error {
			time.Sleep(50 * time.Millisecond)
			return finishTxn(w, holder, nil)
		})
		require.ErrorIs(w, finishTxn(w, blind, nil), tikvx.ErrConflict)
		w.Wait()
		require.Less(w, time.Since(begin), time.Second)
	})
}

func TestBlindCommitKeepsRequestedConflictChecks(t *testing.T) {
	t.Parallel()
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
				require.ErrorIs(w, finishTxn(w, tx, nil), tikvx.ErrConflict)
			})
		})
	}
}

// The application may have read a snapshot at its chosen start_ts, so the write is not blind.
func TestCommitAtChosenStartKeepsWriteConflicts(t *testing.T) {
	t.Parallel()
	run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		ts, err := db.Timestamp(w.Context())
		w.NoErr(err)
		commitPairs(w, db, "k", "newer")
		tx, err := db.Begin(w.Context(), tikvx.Pessimistic(), tikvx.StartAt(ts))
		w.NoErr(err)
		require.ErrorIs(w, finishTxn(w, tx, tx.Put(b("k"), b("v"))), tikvx.ErrConflict)
	})
}

func TestLargeLockIsOneRequestAfterALostReply(t *testing.T) {
	t.Parallel()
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
		require.ErrorIs(w, lock(short, tx, keys...), tikvx.ErrUnavailable)
		w.Do(func(s *sim.World) { s.Heal() })
		before := cost.Requests
		w.NoErr(lock(w.Context(), tx, keys...))
		require.LessOrEqual(w, cost.Requests-before, 3)
		w.NoErr(finishTxn(w, tx, nil))
	})
}

func TestUncontendedBlindCommitSendsNoLockRequest(t *testing.T) {
	t.Parallel()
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
	t.Parallel()
	requests := func(n int) (sum int) {
		run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
			for i := range n {
				w.Go(fmt.Sprint(i), func(ctx context.Context) error {
					var cost tikvx.Cost
					defer func() { sum += cost.Requests }()
					return db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
						err := lock(ctx, tx, "a", "b")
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

// The transactions call Statement in descending order of start_ts, while another client holds the key. They must get
// the key in the order of their calls.
func TestStatementsOfOneClientWaitInTheOrderOfCalls(t *testing.T) {
	t.Parallel()
	run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		holder := beginLocking(w, w.Client("holder"), "k")
		txns := []*tikvx.Txn{beginLocking(w, db), beginLocking(w, db), beginLocking(w, db), beginLocking(w, db)}
		var order []int
		for i := len(txns) - 1; i >= 0; i-- {
			w.Go(fmt.Sprint(i), func(ctx context.Context) error {
				err := txns[i].Statement(ctx, func(ctx context.Context) error { return lock(ctx, txns[i], "k") })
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
	t.Parallel()
	run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		w.Do(func(s *sim.World) {
			s.SetResourceGroup(ports.ResourceGroup{Name: "reports", FillRate: 5, BurstLimit: 5})
		})
		reports := tikvx.ResourceGroup("reports")
		lock := func(ctx context.Context, opts ...tikvx.TxnOption) error {
			return db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error { return lock(ctx, tx, "counter") },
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

// waitingCalls returns the ways in which an Update can wait for the key "k".
func waitingCalls() map[string]func(ctx context.Context, db *app.Client) error {
	write := func(keys ...string) func(context.Context, *app.Txn) error {
		return func(_ context.Context, tx *app.Txn) error {
			var err error
			for _, k := range keys {
				err = errors.Join(err, tx.Put([]byte(k), []byte("w")))
			}
			return err
		}
	}
	locks := func(keys ...string) func(context.Context, *app.Txn) error {
		return func(ctx context.Context, tx *app.Txn) error {
			for _, k := range keys {
				if err := lock(ctx, tx, k); err != nil {
					return err
				}
			}
			return nil
		}
	}
	type call = func(context.Context, *app.Client) error
	update := func(fn func(context.Context, *app.Txn) error, opts ...app.TxnOption) call {
		return func(ctx context.Context, db *app.Client) error { return db.Update(ctx, fn, opts...) }
	}
	return map[string]func(context.Context, *app.Client) error{
		"write":           update(write("k")),
		"write several":   update(write("b", "k", "z")),
		"write unlocked":  update(write("b", "k", "z"), app.Pessimistic()),
		"write pipelined": update(write("k"), app.Pipelined()),
		"lock":            update(locks("k"), app.Pessimistic()),
		"lock as second":  update(locks("b", "k"), app.Pessimistic()),
		"statement": update(func(ctx context.Context, tx *app.Txn) error {
			return tx.Statement(ctx, func(ctx context.Context) error { return lock(ctx, tx, "k") })
		}, app.Pessimistic()),
	}
}

// longLockHolders returns the ways in which the key "k" can stay locked for a long time.
func longLockHolders() map[string]func(ctx context.Context, h *holderTest) error {
	alive := func(ctx context.Context, h *holderTest) error {
		_, err := beginAndLock(ctx, h.holder, "k")
		return err
	}
	return map[string]func(ctx context.Context, h *holderTest) error{
		"alive": alive,
		"shared": func(ctx context.Context, h *holderTest) error {
			for _, own := range []string{"a1", "a2"} {
				tx, err := beginAndLock(ctx, h.holder, own)
				if err == nil {
					_, err = tx.Lock(ctx, [][]byte{[]byte("k")}, app.Shared())
				}
				if err != nil {
					return err
				}
			}
			return nil
		},
		"dead, its status unknown": func(ctx context.Context, h *holderTest) error {
			err := alive(ctx, h)
			h.process.Crash()
			return errors.Join(err, h.w.Script("busy verb=CheckTxnStatus times=1000000"))
		},
		"dead, its lock stays": func(ctx context.Context, h *holderTest) error {
			err := alive(ctx, h)
			h.process.Crash()
			return errors.Join(err, h.w.Script(
				"busy verb=PessimisticRollback times=1000000\nbusy verb=ResolveLock times=1000000"))
		},
		"alive, while leaders and detector move": func(ctx context.Context, h *holderTest) error {
			h.w.Go("transfers", func(task *sim.Task) {
				for i := range 300 {
					task.Sleep(time.Second)
					for _, r := range h.w.Regions() {
						h.w.Transfer(r.ID, ports.StoreID(i%3+1))
					}
				}
			})
			return alive(ctx, h)
		},
	}
}

// A call that waits minutes for a key averages at most fifteen requests per second, for any holder and any store
// replies.
func TestWaitsSendFewRequests(t *testing.T) {
	t.Parallel()
	const wait, maxPerSecond = 2 * time.Minute, 15
	for held, keep := range longLockHolders() {
		for name, call := range waitingCalls() {
			runWithHolder(t, nil, func(ctx context.Context, h *holderTest) error {
				requests := countRequests(h.w, "waiter")
				db, _, err := embed.Tasks(h.w, "waiter", 3)
				if err := errors.Join(err, keep(ctx, h)); err != nil {
					return err
				}
				h.task.Sleep(100 * time.Millisecond)
				limited, cancel := embed.Context(h.w, wait)
				defer cancel()
				if err := call(limited, db); err == nil {
					return fmt.Errorf("%s: %s has got the key", held, name)
				}
				if limit := maxPerSecond * int(wait/time.Second); requests.total() > limit {
					return fmt.Errorf("%s: %s has sent %d requests", held, name, requests.total())
				}
				return nil
			})
		}
	}
}

// crashWithSharedPrimary leaves a committed transaction's lock on "k", and a live shared lock on its primary.
func crashWithSharedPrimary(ctx context.Context, h *holderTest) error {
	err := h.w.Script("lose-request client=holder verb=Commit nth=2 times=1000000")
	tx, locked := beginAndLock(ctx, h.holder, "p")
	if err := errors.Join(err, locked); err != nil {
		return err
	}
	err = errors.Join(tx.Put([]byte("p"), []byte("1")), tx.Put([]byte("k"), []byte("1")))
	_, committed := tx.Commit(ctx)
	h.process.Crash()
	sharer, locked := beginAndLock(ctx, h.other, "o")
	if err := errors.Join(err, committed, locked); err != nil {
		return err
	}
	_, err = sharer.Lock(ctx, [][]byte{[]byte("p")}, app.Shared())
	return err
}

// Every kind of call gets a crashed transaction's key with few requests, although a live transaction has a shared lock
// on the crashed transaction's primary.
func TestSharedPrimaryEndsWaitAtTTL(t *testing.T) {
	t.Parallel()
	const wait, maxPerSecond = 30 * time.Second, 15
	for name, call := range waitingCalls() {
		runWithHolder(t, nil, func(ctx context.Context, h *holderTest) error {
			requests := countRequests(h.w, "waiter")
			db, _, err := embed.Tasks(h.w, "waiter", 3)
			if err := errors.Join(err, crashWithSharedPrimary(ctx, h)); err != nil {
				return err
			}
			limited, cancel := embed.Context(h.w, wait)
			defer cancel()
			if err := call(limited, db); err != nil || requests.total() > maxPerSecond*int(wait/time.Second) {
				return errors.Join(err, fmt.Errorf("%s has sent %d requests", name, requests.total()))
			}
			return nil
		})
	}
}

// A caller gets a lock as soon as it is released, even if the store is too busy to report the holder's status.
func TestBusyStatusCheckDoesNotDelayAFreeLock(t *testing.T) {
	t.Parallel()
	runWithHolder(t, nil, func(ctx context.Context, h *holderTest) error {
		held, err := beginAndLock(ctx, h.other, "k")
		if err := errors.Join(err, h.w.Script("busy verb=CheckTxnStatus client=holder")); err != nil {
			return err
		}
		var released ports.Instant
		h.run(func(ctx context.Context, _ *sim.Task) {
			_, err := beginAndLock(ctx, h.holder, "k")
			if took := h.w.Now().Sub(released); released == 0 || took > 100*time.Millisecond {
				err = errors.Join(err, fmt.Errorf("the lock was free for %v", took))
			}
			h.failure = errors.Join(h.failure, err)
		})
		h.task.Sleep(1200 * time.Millisecond)
		released = h.w.Now()
		require.Equal(t, 1, h.w.ScriptLines()[0].Struck)
		return held.Rollback(ctx)
	})
}

// Each lock request of the distant client arrives after the near client has committed a newer version.
func TestDistantClientGetsHotKeys(t *testing.T) {
	t.Parallel()
	for _, keys := range [][]string{{"hot"}, {"a", "hot", "z"}} {
		run(t, sim.Config{}, func(w *simtest.World, _ *tikvx.Client) {
			appendTo := func(ctx context.Context, db *tikvx.Client, mark byte, keys ...string) error {
				return db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
					pairs, err := tx.BatchGetForUpdate(ctx, keyList(keys...))
					value, _ := pairs.Get(b("hot"))
					return errors.Join(err, tx.Put(b("hot"), append(value, mark)))
				}, tikvx.Pessimistic())
			}
			near, far := w.Client("near", app.FastCommits()), w.Client("far", app.FastCommits())
			requests, commits, done := 0, 0, false
			w.Intercept(ports.VerbPessimisticLock, func(x *sim.Exchange) {
				if x.Client == "far" {
					requests++
					x.Delay(5 * time.Millisecond)
				}
			})
			w.Go("near", func(ctx context.Context) (err error) {
				for ; !done && err == nil; commits++ {
					err = appendTo(ctx, near, 'n', "hot")
				}
				return err
			})
			w.Go("far", func(ctx context.Context) error {
				defer func() { done = true }()
				time.Sleep(20 * time.Millisecond)
				ctx, cancel := context.WithTimeout(ctx, time.Second)
				defer cancel()
				return appendTo(ctx, far, 'f', keys...)
			})
			w.Wait()
			require.LessOrEqual(w, requests, 3+len(keys))
			require.Len(w, newestValue(w, near, "hot"), commits+1)
		})
	}
}
