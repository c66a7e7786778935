package scenarios_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/core/txn"
	"github.com/tikvx/tikvx/ports"
)

// When no store responds, a rollback returns after the default timeout.
func TestRollbackIsBoundedByTheDefaultTimeout(t *testing.T) {
	t.Parallel()
	hang := func(h *holderTest) ports.Instant {
		for _, s := range h.w.Stores() {
			h.w.Hang(s.ID)
		}
		return h.w.Now()
	}
	bounded := func(h *holderTest, since ports.Instant) error {
		if took := h.w.Now().Sub(since); took > 1100*time.Millisecond {
			return fmt.Errorf("it took %v to give the locks up", took)
		}
		return nil
	}
	opts := []app.ClientOption{app.WithDefaultTimeout(time.Second)}
	keys := [][]byte{[]byte("a"), []byte("z")}
	runWithHolder(t, opts, func(_ context.Context, h *holderTest) error {
		ctx := context.Background()
		tx, err := h.holder.Begin(ctx, app.Pessimistic())
		if err != nil {
			return err
		}
		if _, err = tx.Lock(ctx, keys); err != nil {
			return err
		}
		since := hang(h)
		return errors.Join(tx.Rollback(ctx), bounded(h, since))
	})
	runWithHolder(t, opts, func(_ context.Context, h *holderTest) error {
		var since ports.Instant
		errAbort := errors.New("enough")
		err := h.holder.Update(context.Background(), func(ctx context.Context, tx *app.Txn) error {
			if _, err := tx.Lock(ctx, keys); err != nil {
				return err
			}
			since = hang(h)
			return errAbort
		}, app.Pessimistic())
		if !errors.Is(err, errAbort) {
			return fmt.Errorf("the update has returned %w", err)
		}
		return bounded(h, since)
	})
}

// A crashed client's expired locks cost one wait in total, not one for each key.
func TestExpiredLocksCostOneWaitInTotal(t *testing.T) {
	t.Parallel()
	runWithHolder(t, nil, func(ctx context.Context, h *holderTest) error {
		var keys [][]byte
		for i := range 100 {
			keys = append(keys, fmt.Appendf(nil, "k%04d", i))
		}
		tx, err := h.holder.Begin(ctx, app.Pessimistic())
		if err != nil {
			return err
		}
		if _, err := tx.Lock(ctx, keys); err != nil {
			return err
		}
		h.process.Crash()
		h.task.Sleep(30 * time.Second)
		begin := h.w.Now()
		err = h.other.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
			for _, k := range [][][]byte{keys[:50], keys[50:]} {
				if _, err := tx.Lock(ctx, k); err != nil {
					return err
				}
			}
			return nil
		}, app.Pessimistic())
		if took := h.w.Now().Sub(begin); err == nil && took > 2*time.Second {
			err = fmt.Errorf("it took %v to lock %d keys", took, len(keys))
		}
		return err
	})
}

// crashWithLocks leaves expired locks on keys, from transactions that have locked perTxn keys each.
func (c *cluster) crashWithLocks(keys [][]byte, perTxn int) {
	db, process := c.client("crashed")
	for part := range slices.Chunk(keys, perTxn) {
		c.must(func(ctx context.Context) error {
			tx, err := db.Begin(ctx, app.Pessimistic())
			if err != nil {
				return err
			}
			return errorOf(tx.Lock(ctx, part))
		})
	}
	process.Crash()
	c.w.Run(c.w.Now().Add(time.Minute), nil)
}

func TestExpiredLocksCostSuccessiveTransactionsOneWait(t *testing.T) {
	t.Parallel()
	var keys [][]byte
	for i := range 100 {
		keys = append(keys, fmt.Appendf(nil, "k%04d", i))
	}
	for _, perTxn := range []int{1, len(keys)} {
		c := newCluster(t)
		c.crashWithLocks(keys, perTxn)
		db, _ := c.client("successor")
		waits := 0
		for _, key := range keys {
			began := c.w.Now()
			c.must(c.beginAndLock(db, string(key)).Rollback)
			if c.w.Now().Sub(began) > txn.LockWait/2 {
				waits++
			}
			c.w.Run(c.w.Now().Add(time.Second), nil) // all keys together take longer than txn.ProbePeriod
		}
		require.Equal(t, 1, waits, "%d keys in each transaction", perTxn)
	}
}

// After an expired lock, a wait for a live transaction costs one more request and no status check, for a limited time.
func TestProbesForExpiredLocksCostLiveLocksOneRequest(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.crashWithLocks(keyList("expired"), 1)
	holder, _ := c.client("holder")
	var sent attempts
	db, _ := c.client("successor", app.WithObserver(&sent))
	contend := func() (requests int) {
		tx := c.beginAndLock(holder, "live")
		sent = nil
		c.start(func(ctx context.Context) {
			c.w.Current().Sleep(300 * time.Millisecond)
			_ = tx.Rollback(ctx)
		})
		c.must(c.beginAndLock(db, "live").Rollback)
		require.Zero(t, sent.count(ports.VerbCheckTxnStatus))
		return sent.count(ports.VerbPessimisticLock)
	}
	usual := contend()
	c.must(c.beginAndLock(db, "expired").Rollback)
	require.Equal(t, usual+1, contend())
	c.w.Run(c.w.Now().Add(txn.ProbePeriod), nil)
	require.Equal(t, usual, contend())
}

// A prewritten lock may belong to a committed transaction although its TTL has not expired.
func TestProbeChecksTheStatusOfAPrewrittenLock(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "m")
	c.crashWithLocks(keyList("expired"), 1)
	db, _ := c.client("successor")
	c.must(c.beginAndLock(db, "expired").Rollback)
	writer, _ := c.client("writer")
	commits := 0
	intercept(c.w, "writer", ports.VerbCommit, func(x *sim.Exchange) {
		commits++
		if commits > 1 {
			x.Drop()
		}
	})
	c.must(func(ctx context.Context) error { return put(ctx, writer, "a", "1", "z", "1") })
	began := c.w.Now()
	c.must(c.beginAndLock(db, "z").Rollback)
	require.Less(t, c.w.Now().Sub(began), txn.LockWait/2)
	require.Greater(t, commits, 1)
}

// A transaction's first Lock call keeps its acquired locks alive while it waits for the remaining keys.
func TestPrimaryIsKeptAliveDuringALockWait(t *testing.T) {
	t.Parallel()
	runWithHolder(t, nil, func(ctx context.Context, h *holderTest) error {
		h.run(func(ctx context.Context, task *sim.Task) {
			err := h.other.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
				_, err := tx.Lock(ctx, [][]byte{[]byte("z")})
				task.Sleep(10 * time.Second)
				return err
			}, app.Pessimistic())
			h.failure = errors.Join(h.failure, err)
		})
		h.task.Sleep(time.Second)
		stolen := errors.New("the thief has not come")
		h.run(func(ctx context.Context, task *sim.Task) {
			task.Sleep(5 * time.Second)
			stolen = put(ctx, h.other, "a", "stolen")
		})
		runs := 0
		err := h.holder.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
			if runs++; runs > 1 {
				return errors.New("the transaction was run again")
			}
			if _, err := tx.BatchGetForUpdate(ctx, [][]byte{[]byte("a"), []byte("z")}); err != nil {
				return err
			}
			h.task.Sleep(5 * time.Second)
			return errors.Join(tx.Put([]byte("a"), []byte("1")), tx.Put([]byte("z"), []byte("1")))
		}, app.Pessimistic())
		h.task.Sleep(10 * time.Second)
		return errors.Join(err, stolen)
	})
}

// A goroutine still uses a transaction after Update's function has returned. The transaction must not keep its locks.
func TestEndedTransactionHoldsNothing(t *testing.T) {
	t.Parallel()
	key := []byte("k")
	for _, locks := range []bool{false, true} {
		runWithHolder(t, nil, func(ctx context.Context, h *holderTest) error {
			var late error
			err := h.holder.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
				if !locks {
					if _, err := tx.Lock(ctx, [][]byte{key}); err != nil {
						return err
					}
				}
				h.run(func(ctx context.Context, _ *sim.Task) {
					if locks {
						_, late = tx.Lock(ctx, [][]byte{key})
					} else {
						_, late = tx.Get(ctx, []byte("other"))
					}
				})
				h.task.Sleep(100 * time.Microsecond) // the other goroutine has begun its call
				if locks {
					return errors.New("the function has waited long enough")
				}
				return nil
			}, app.Pessimistic())
			if err == nil {
				return errors.New("a transaction was committed while a call used it")
			}
			h.task.Sleep(time.Second)
			if locks && !errors.Is(late, app.ErrFinished) {
				return fmt.Errorf("the late call has returned %w", late)
			}
			return h.free(ctx, "k")
		})
	}
}

// A failed Lock call releases the locks that it took, at any for_update_ts, although its transaction stays open.
func TestFailedLockFreesKeys(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		any := rapid.SampledFrom([]string{"a", "b", "c", "x", "y", "z"})
		keys := rapid.SliceOfNDistinct(any, 2, 6, rapid.ID).Draw(t, "keys")
		newer := rapid.SliceOf(rapid.SampledFrom(keys[1:])).Draw(t, "newer")
		runWithHolder(t, nil, func(ctx context.Context, h *holderTest) error { return h.checkFailedLock(ctx, keys, newer) })
	})
}

// checkFailedLock locks keys while another transaction holds the first key. The keys in newer are written before the
// Lock call. checkFailedLock checks that the call fails and leaves the other keys free.
func (h *holderTest) checkFailedLock(ctx context.Context, keys, newer []string) error {
	tx, err := h.holder.Begin(ctx, app.Pessimistic())
	if err != nil {
		return err
	}
	awaited, err := h.other.Begin(ctx, app.Pessimistic())
	if err != nil {
		return err
	}
	if _, err := awaited.Lock(ctx, [][]byte{[]byte(keys[0])}); err != nil {
		return err
	}
	for _, k := range newer {
		if err := put(ctx, h.other, k, "newer"); err != nil {
			return err
		}
	}
	all := make([][]byte, 0, len(keys))
	for _, k := range keys {
		all = append(all, []byte(k))
	}
	if _, err = tx.BatchGetForUpdate(ctx, all, app.NoWait()); !errors.Is(err, app.ErrLocked) {
		return fmt.Errorf("the call has returned %w", err)
	}
	for _, k := range keys[1:] {
		if err := h.free(ctx, k); err != nil {
			return err
		}
	}
	return errors.Join(awaited.Rollback(ctx), tx.Rollback(ctx))
}

// A Lock call that times out releases all its locks, including locks whose replies were lost and locks whose requests
// arrive after the call has returned. Its transaction stays open.
func TestTimedOutLockCallReleasesItsLocks(t *testing.T) {
	t.Parallel()
	failed := 0
	rapid.Check(t, func(t *rapid.T) {
		seed := rapid.Uint64().Draw(t, "seed")
		share := rapid.SampledFrom([]float64{0, 0.5}).Draw(t, "share of broken connections")
		detours := rapid.SampledFrom([]float64{0, 0.5}).Draw(t, "share of late requests")
		timeout := time.Duration(rapid.IntRange(1, 100).Draw(t, "ms")) * time.Millisecond
		keys := keyList("b", "c", "d", "e", "f")[:rapid.IntRange(1, 5).Draw(t, "keys")]
		w, err := sim.New(sim.Config{Seed: seed, Splits: keyList("c", "e")})
		require.NoError(t, err)
		defer w.Close()
		faults := injectWriteFaults(w, "locker", seed)
		faults.rate, faults.onlyResets = 0, true
		db, _, err := embed.Tasks(w, "locker", seed)
		require.NoError(t, err)
		done := false
		w.Go("locker", func(task *sim.Task) {
			defer func() { done = true }()
			ctx, cancel := embed.Context(w, time.Hour)
			defer cancel()
			tx, err := db.Begin(ctx, app.Pessimistic())
			require.NoError(t, err)
			_, err = tx.Lock(ctx, keyList("a"))
			require.NoError(t, err)
			faults.rate, faults.detourRate = share, detours
			if lockWithTimeout(w, tx, keys, timeout) != nil {
				failed++
				task.Sleep(time.Minute)
				require.Len(t, w.Locks(), 1, "the call has failed after %v", timeout)
			}
			require.NoError(t, tx.Rollback(ctx))
		})
		require.True(t, w.Run(w.Now().Add(time.Hour), func() bool { return done }))
	})
	if !testing.Short() { // a short run has too few cases
		require.Positive(t, failed)
	}
}

// lockWithTimeout locks keys with a context that expires after the given timeout.
func lockWithTimeout(w *sim.World, tx *app.Txn, keys [][]byte, timeout time.Duration) error {
	short, cancel := embed.Context(w, timeout)
	defer cancel()
	_, err := tx.Lock(short, keys)
	return err
}

// A fast commit times out with an unknown outcome. The client resolves its own locks as soon as they have expired,
// although no other call meets them.
func TestClientResolvesItsLocksAfterAnUnknownOutcome(t *testing.T) {
	t.Parallel()
	for _, fault := range []string{"lose-reply", "lose-request", "lose-reply times=1000"} {
		checkUnknownCommitCleanup(t, fault+" verb=Prewrite client=holder", app.FastCommits())
	}
}

// A two-phase commit times out after its Commit request or the reply was lost. The client retries in the background, so
// the transaction leaves no locks.
func TestLostCommitIsRetriedInTheBackground(t *testing.T) {
	t.Parallel()
	for _, fault := range []string{"lose-reply", "lose-request"} {
		checkUnknownCommitCleanup(t, fault+" verb=Commit client=holder")
	}
}

// A two-phase commit retries its primary for five seconds after its caller's deadline. It finishes if the outage ends
// within that time. Otherwise it sends nothing more, and leaves its locks to expire.
func TestCommitIsRetriedForFiveSecondsAfterItsDeadline(t *testing.T) {
	t.Parallel()
	for outage, locksLeft := range map[time.Duration]int{4 * time.Second: 0, 5 * time.Second: 2} {
		runWithHolder(t, nil, func(_ context.Context, h *holderTest) error {
			const timeout = 300 * time.Millisecond
			limited, cancel := embed.Context(h.w, timeout)
			defer cancel()
			end := h.w.Now().Add(timeout + outage)
			intercept(h.w, "holder", ports.VerbCommit, func(x *sim.Exchange) {
				if h.w.Now() < end {
					x.Fail(ports.CauseConnection)
				}
			})
			err := h.holder.Update(limited, func(_ context.Context, tx *app.Txn) error { return putPairs(tx, "a=1", "z=1") })
			h.task.Sleep(time.Minute)
			if locks := len(h.w.Locks()); app.OutcomeOf(err) != app.Unknown || locks != locksLeft {
				return fmt.Errorf("an outage of %v leaves %d locks, after the result %w", outage, locks, err)
			}
			return nil
		})
	}
}

// checkUnknownCommitCleanup runs a commit whose outcome the script makes unknown, and checks that its locks are gone
// after three seconds.
func checkUnknownCommitCleanup(t *testing.T, script string, opts ...app.ClientOption) {
	t.Helper()
	runWithHolder(t, opts, func(_ context.Context, h *holderTest) error {
		if err := h.w.Script(script); err != nil {
			return err
		}
		limited, cancel := embed.Context(h.w, 300*time.Millisecond)
		defer cancel()
		err := h.holder.Update(limited, func(_ context.Context, tx *app.Txn) error {
			return errors.Join(tx.Put([]byte("a"), []byte("1")), tx.Put([]byte("z"), []byte("1")))
		})
		if app.OutcomeOf(err) != app.Unknown || len(h.w.Locks()) == 0 {
			return fmt.Errorf("%s: the update has returned %w, with %d locks", script, err, len(h.w.Locks()))
		}
		if h.task.Sleep(3 * time.Second); len(h.w.Locks()) > 0 {
			return fmt.Errorf("%s: %d locks are left", script, len(h.w.Locks()))
		}
		return nil
	})
}

// A key that was inserted and deleted is only checked, and has no lock. That must not prevent the cleanup of the other
// keys' locks after an unknown outcome.
func TestCheckedKeyDoesNotPreventLockCleanup(t *testing.T) {
	t.Parallel()
	runWithHolder(t, []app.ClientOption{app.FastCommits()}, func(_ context.Context, h *holderTest) error {
		if err := h.w.Script("lose-reply verb=Commit client=holder times=1000"); err != nil {
			return err
		}
		limited, cancel := embed.Context(h.w, 300*time.Millisecond)
		defer cancel()
		err := h.holder.Update(limited, func(_ context.Context, tx *app.Txn) error {
			return errors.Join(tx.Put([]byte("a"), []byte("1")), tx.Put([]byte("z"), []byte("1")),
				tx.Insert([]byte("y"), []byte("1")), tx.Delete([]byte("y")))
		})
		if h.task.Sleep(3 * time.Second); app.OutcomeOf(err) != app.Unknown || len(h.w.Locks()) > 0 {
			return fmt.Errorf("the update has returned %w, and %d locks are left", err, len(h.w.Locks()))
		}
		return nil
	})
}
