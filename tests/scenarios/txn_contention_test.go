package scenarios_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// increase reads a key's counter with get, and writes it back increased by n.
func increase(tx *app.Txn, key string, n int, get func() ([]byte, error)) error {
	value, err := get()
	if err != nil && !errors.Is(err, app.ErrNotFound) {
		return err
	}
	old, _ := strconv.Atoi(string(value)) // an absent key counts as 0
	return tx.Put([]byte(key), []byte(strconv.Itoa(old+n)))
}

func plainGetter(ctx context.Context, tx *app.Txn, key string) func() ([]byte, error) {
	return func() ([]byte, error) { return tx.Get(ctx, []byte(key)) }
}

func lockingGetter(ctx context.Context, tx *app.Txn, key string) func() ([]byte, error) {
	return func() ([]byte, error) { return tx.GetForUpdate(ctx, []byte(key)) }
}

// contentionCase is one way in which clients change the same counters.
type contentionCase struct {
	change func(ctx context.Context, tx *app.Txn, own string) error
	// mayRetry is true if some transactions need more than one attempt.
	mayRetry bool
}

func contentionCases() map[string]contentionCase {
	return map[string]contentionCase{
		"lock the newest version": {change: func(ctx context.Context, tx *app.Txn, _ string) error {
			return increase(tx, "a", 1, lockingGetter(ctx, tx, "a"))
		}},
		"write what was read, then lock": {mayRetry: true, change: func(ctx context.Context, tx *app.Txn, _ string) error {
			if err := increase(tx, "a", 4, plainGetter(ctx, tx, "a")); err != nil {
				return err
			}
			return increase(tx, "a", -3, lockingGetter(ctx, tx, "a"))
		}},
		"lock the pairs that a scan has read": {change: increaseInScan},
		"lock one key, change another": {change: func(ctx context.Context, tx *app.Txn, _ string) error {
			return errors.Join(lock(ctx, tx, "a"), increase(tx, "z", 1, plainGetter(ctx, tx, "z")))
		}},
		// Each commit leaves a lock record on "a", which conflicts with a Lock call that does not return values.
		"read, lock another key, change a third":             {mayRetry: true, change: readLockChange()},
		"read, lock another key with values, change a third": {change: readLockChange(app.ReturnValues())},
	}
}

func readLockChange(opts ...app.LockOption) func(context.Context, *app.Txn, string) error {
	return func(ctx context.Context, tx *app.Txn, own string) error {
		if _, err := tx.Get(ctx, []byte("settings")); !errors.Is(err, app.ErrNotFound) {
			return err
		}
		_, err := tx.Lock(ctx, [][]byte{[]byte("a")}, opts...)
		return errors.Join(err, increase(tx, own, 1, plainGetter(ctx, tx, own)))
	}
}

// increaseInScan locks "a" while the scan is at the previous key, after the page with "a" has been read.
func increaseInScan(ctx context.Context, tx *app.Txn, _ string) error {
	for kv, err := range tx.Scan(ctx, app.Range(nil, []byte("b"))) {
		if err != nil {
			return err
		}
		if string(kv.Key) != "a" {
			_, err = tx.GetForUpdate(ctx, []byte("a"))
		} else {
			err = increase(tx, "a", 1, func() ([]byte, error) { return kv.Value, nil })
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// Clients change the same counters concurrently, in pessimistic transactions that lock in various ways. No update is
// lost. If one lock protects all later reads, no transaction is retried.
func TestContendedPessimisticUpdatesAreNotLost(t *testing.T) {
	t.Parallel()
	for name, c := range contentionCases() {
		t.Run(name, func(t *testing.T) {
			w, err := sim.New(sim.Config{Splits: [][]byte{[]byte("m")}})
			require.NoError(t, err)
			defer w.Close()
			const clients, changes = 12, 5
			left, runs := clients, 0
			first, _, err := embed.Tasks(w, "first", 0)
			require.NoError(t, err)
			var failure error
			w.Go("first", func(*sim.Task) {
				ctx, cancel := embed.Context(w, time.Minute)
				defer cancel()
				for _, k := range []string{"0", "a", "z"} {
					failure = errors.Join(failure, put(ctx, first, k, "0"))
				}
			})
			for i := range clients {
				own := strconv.Itoa(i)
				db, _, err := embed.Tasks(w, own, uint64(i))
				require.NoError(t, err)
				w.Go(own, func(task *sim.Task) {
					defer func() { left-- }()
					task.Sleep(time.Second)
					ctx, cancel := embed.Context(w, time.Minute)
					defer cancel()
					for range changes {
						failure = errors.Join(failure, db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
							runs++
							return c.change(ctx, tx, own)
						}, app.Pessimistic()))
					}
				})
			}
			require.True(t, w.Run(w.Now().Add(time.Hour), func() bool { return left == 0 }))
			w.Run(w.Now().Add(time.Second), func() bool { return false }) // secondaries are committed in the background
			require.NoError(t, failure)
			require.Equal(t, clients*changes, sumCounters(t, w, clients))
			if !c.mayRetry {
				require.Equal(t, clients*changes, runs, "runs")
			}
		})
	}
}

// sumCounters returns the sum of the counters' newest values.
func sumCounters(t *testing.T, w *sim.World, clients int) int {
	all := 0
	for i := range clients + 2 {
		key := strconv.Itoa(i)
		if i >= clients {
			key = []string{"a", "z"}[i-clients]
		}
		if versions := w.Versions([]byte(key)); len(versions) > 0 {
			n, err := strconv.Atoi(string(versions[0].Value))
			require.NoError(t, err)
			all += n
		}
	}
	return all
}

// runHotKeyWriters runs 20 tasks for two seconds. Each transaction writes two of 20 keys in four regions. It returns
// the number of commits, and the number of locks that remain one second later.
func runHotKeyWriters(t *testing.T, timeout time.Duration, opts ...app.TxnOption) (int, int) {
	w, err := sim.New(sim.Config{Splits: [][]byte{[]byte("k05"), []byte("k10"), []byte("k15")}})
	require.NoError(t, err)
	defer w.Close()
	db, _, err := embed.Tasks(w, "client", 1, app.FastCommits())
	require.NoError(t, err)
	end, commits, left := w.Now().Add(2*time.Second), 0, 20
	for i := range left {
		random := rand.New(rand.NewPCG(uint64(i), 0))
		w.Go(fmt.Sprint(i), func(task *sim.Task) {
			defer func() { left-- }()
			for w.Now() < end {
				ctx, cancel := embed.Context(w, timeout)
				err := db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
					for range 2 {
						if err := tx.Put(fmt.Appendf(nil, "k%02d", random.IntN(20)), []byte("v")); err != nil {
							return err
						}
					}
					return nil
				}, opts...)
				cancel()
				if err == nil {
					commits++
				}
				task.Sleep(5 * time.Millisecond)
			}
		})
	}
	require.True(t, w.Run(w.Now().Add(time.Minute), func() bool { return left == 0 }))
	w.Run(w.Now().Add(time.Second), func() bool { return false })
	return commits, len(w.Locks())
}

// Commits that hold locks while they wait for other locks do not block each other for long.
func TestWritersOfHotKeysMakeProgress(t *testing.T) {
	t.Parallel()
	commits, _ := runHotKeyWriters(t, time.Minute)
	require.Greater(t, commits, 400)
}

func TestCommitsThatTimeOutLeaveNoLocks(t *testing.T) {
	t.Parallel()
	for _, opts := range [][]app.TxnOption{nil, {app.TwoPhaseOnly()}, {app.Pessimistic()}} {
		commits, left := runHotKeyWriters(t, 10*time.Millisecond, opts...)
		require.Zero(t, left, "%v", opts)
		require.Greater(t, commits, 400, "%v", opts)
	}
}

func TestHotKeyDoesNotDelayDeleteRange(t *testing.T) {
	t.Parallel()
	w, err := sim.New(sim.Config{})
	require.NoError(t, err)
	defer w.Close()
	db, _, err := embed.Tasks(w, "client", 1)
	require.NoError(t, err)
	end, took, left := w.Now().Add(10*time.Second), time.Duration(0), 4
	var failure error
	for i := range left {
		w.Go(fmt.Sprint(i), func(task *sim.Task) {
			defer func() { left-- }()
			ctx, cancel := embed.Context(w, time.Minute)
			defer cancel()
			if i == 3 {
				task.Sleep(time.Second)
				begin := w.Now()
				_, failure = db.DeleteRange(ctx, app.AllKeys())
				took = w.Now().Sub(begin)
				return
			}
			for w.Now() < end {
				_ = db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
					if _, err := tx.Lock(ctx, [][]byte{[]byte("hot")}); err != nil {
						return err
					}
					task.Sleep(5 * time.Millisecond)
					return tx.Put([]byte("hot"), []byte("v"))
				}, app.Pessimistic())
			}
		})
	}
	require.True(t, w.Run(w.Now().Add(time.Hour), func() bool { return left == 0 }))
	require.NoError(t, failure)
	require.Less(t, took, time.Second)
}

// After a conflict, DeleteRange locks its keys. If the lock wait is so long that the transaction needs a GC barrier,
// DeleteRange must still succeed, log no error and leave no barrier.
func TestDeleteRangeSurvivesALongLockWait(t *testing.T) {
	t.Parallel()
	runTask(t, sim.Config{}, func(ctx context.Context, db *app.Client, task *sim.Task, w *sim.World) {
		for _, key := range []string{"a", "b", "c", "d"} { // a conflict halves the batch
			require.NoError(t, put(ctx, db, key, "1"))
		}
		lock := func(key string) *app.Txn {
			tx, err := db.Begin(ctx, app.Pessimistic())
			require.NoError(t, err)
			_, err = tx.Lock(ctx, [][]byte{[]byte(key)})
			require.NoError(t, err)
			require.NoError(t, tx.Put([]byte(key), []byte("2")))
			return tx
		}
		var log strings.Builder
		other, _, err := embed.Tasks(w, "deleter", 2, app.WithLogger(slog.New(slog.NewTextHandler(&log, nil))))
		require.NoError(t, err)
		first, second, failure := lock("a"), lock("b"), errors.New("not ended")
		w.Go("deletion", func(*sim.Task) {
			ctx, cancel := embed.Context(w, time.Hour)
			defer cancel()
			_, failure = other.DeleteRange(ctx, app.AllKeys())
		})
		task.Sleep(time.Second)
		_, err = first.Commit(ctx)
		require.NoError(t, err)
		task.Sleep(3 * time.Minute)
		require.NoError(t, second.Rollback(ctx))
		task.Sleep(time.Minute)
		require.NoError(t, failure)
		require.Empty(t, log.String())
		require.Empty(t, liveBarriers(ctx, t, db))
	})
}

// "z" has a newer version whenever a request of the distant client arrives. The commit acquires it with a forced lock,
// before its prewrite of "a" has blocked readers for long.
func TestBlindWriteToAHotKeyFinishesQuickly(t *testing.T) {
	t.Parallel()
	for _, hot := range []string{"z", "yz"} {
		w, err := sim.New(sim.Config{Splits: [][]byte{[]byte("m")}})
		require.NoError(t, err)
		intercept(w, "far", ports.VerbNone, func(x *sim.Exchange) { x.Delay(20 * time.Millisecond) })
		far, _, err := embed.Tasks(w, "far", 1, app.FastCommits())
		require.NoError(t, err)
		near, _, err := embed.Tasks(w, "near", 2, app.FastCommits())
		require.NoError(t, err)
		ctx, ended := context.Background(), false
		writer := w.Go("writer", func(task *sim.Task) {
			for ; !ended; task.Sleep(10 * time.Millisecond) {
				require.NoError(t, put(ctx, near, "z", "hot"))
			}
		})
		w.Go("blind", func(*sim.Task) {
			defer func() { ended = true }()
			tx, err := far.Begin(ctx, app.Pessimistic())
			require.NoError(t, err)
			for _, k := range []byte("a" + hot) {
				require.NoError(t, tx.Put([]byte{k}, []byte("v")))
			}
			begin := w.Now()
			_, err = tx.Commit(ctx)
			require.NoError(t, err, hot)
			require.Less(t, w.Now().Sub(begin), 4*time.Second)
		})
		require.True(t, w.Run(w.Now().Add(time.Hour), writer.Done))
		w.Close()
	}
}

// A blind commit that has met a lock, and has prewritten nothing, keeps its primary for the second attempt. That also
// holds for a primary that is inserted or only asserted. A late copy of the first prewrite would otherwise leave locks
// that name a key which does not decide the transaction.
func TestContendedCommitKeepsItsPrimary(t *testing.T) {
	t.Parallel()
	for name, first := range map[string]func(*app.Txn) error{
		"inserted": func(tx *app.Txn) error { return tx.Insert(b("a"), b("1")) },
		"asserted": func(tx *app.Txn) error { return tx.AssertAbsent(b("a")) },
	} {
		c := newCluster(t)
		db, _ := c.client("blind", app.WithTxnDefaults(app.Pessimistic()))
		tx := c.begin(db, "b=2")
		require.NoError(t, first(tx))
		c.put("b=1")
		var primaries []string
		intercept(c.w, "blind", ports.VerbPrewrite, func(x *sim.Exchange) {
			primaries = append(primaries, string(x.Request.(*ports.PrewriteRequest).Primary))
		})
		require.NoError(t, errorOf(c.commit(tx)), name)
		require.Equal(t, []string{"a", "a"}, primaries, name)
	}
}
