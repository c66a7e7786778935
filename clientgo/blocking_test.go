package clientgo_test

import (
	"context"
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"

	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/rawkv"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/txnkv"
)

// inFlight starts a call, and returns once it has been waiting for a second. The channel delivers its result.
func inFlight(w *simtest.World, call func() error) <-chan error {
	result := make(chan error, 1)
	go func() { result <- call() }()
	select {
	case err := <-result:
		require.Fail(w, "the call has not waited", err)
	case <-time.After(time.Second):
	}
	return result
}

// timeOfClose closes a client, and returns how long that took.
func timeOfClose(w *simtest.World, c io.Closer) time.Duration {
	began := time.Now()
	w.NoErr(c.Close())
	return time.Since(began)
}

func overload(w *simtest.World) { w.Do(func(s *sim.World) { s.Overload(1) }) }

// soon bounds the virtual time of a call that waits for no timeout.
const soon = 100 * time.Millisecond

func TestCloseEndsReadsAtOnce(t *testing.T) {
	a := []byte("a")
	for name, read := range map[string]func(context.Context, *txnkv.KVTxn) error{
		"Get":      func(ctx context.Context, txn *txnkv.KVTxn) error { return errOf(get(ctx, txn, "a")) },
		"BatchGet": func(ctx context.Context, txn *txnkv.KVTxn) error { return errOf(txn.BatchGet(ctx, [][]byte{a})) },
		"Iter":     func(_ context.Context, txn *txnkv.KVTxn) error { return errOf(txn.Iter(a, nil)) },
	} {
		run(t, sim.Config{Stores: 1}, func(w *simtest.World, c *txnkv.Client) {
			ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
			defer cancel()
			txn := write(w, c)
			overload(w)
			result := inFlight(w, func() error { return read(ctx, txn) })
			require.Less(w, timeOfClose(w, c), soon, name)
			require.ErrorIs(w, <-result, context.Canceled, name)
		})
	}
	ctx := context.Background()
	for name, read := range map[string]func(*rawkv.Client) error{
		"Get":       func(c *rawkv.Client) error { return errOf(c.Get(ctx, a)) },
		"BatchGet":  func(c *rawkv.Client) error { return errOf(c.BatchGet(ctx, [][]byte{a})) },
		"GetKeyTTL": func(c *rawkv.Client) error { return errOf(c.GetKeyTTL(ctx, a)) },
		"Checksum":  func(c *rawkv.Client) error { return errOf(c.Checksum(ctx, a, nil)) },
		"Scan": func(c *rawkv.Client) error {
			_, _, err := c.Scan(ctx, a, nil, 10)
			return err
		},
	} {
		runRaw(t, sim.Config{Stores: 1}, func(w *simtest.World, c *rawkv.Client) {
			overload(w)
			result := inFlight(w, func() error { return read(c) })
			require.Less(w, timeOfClose(w, c), soon, name)
			require.Error(w, <-result, name)
		})
	}
}

func TestCloseGivesUpLocksAndCommitsAfterThreeSeconds(t *testing.T) {
	run(t, sim.Config{Stores: 1}, func(w *simtest.World, c *txnkv.Client) {
		lock(w, c, "a")
		overload(w)
		require.InDelta(w, 3*time.Second, timeOfClose(w, c), float64(soon))
	})
	run(t, sim.Config{}, func(w *simtest.World, c *txnkv.Client) {
		w.Script("lose-reply verb=Commit times=1000")
		txn := write(w, c, "a")
		result := inFlight(w, func() error { return txn.Commit(w.Context()) })
		require.False(w, txn.Valid())
		require.InDelta(w, 3*time.Second, timeOfClose(w, c), float64(soon))
		require.ErrorIs(w, <-result, tikverr.ErrResultUndetermined)
	})
}

func TestCloseReleasesLocksOnAHealthyCluster(t *testing.T) {
	run(t, sim.Config{}, func(w *simtest.World, c *txnkv.Client) {
		lock(w, c, "a")
		require.Less(w, timeOfClose(w, c), soon)
		lock(w, txnkv.Wrap(w.Client("next")), "a")
	})
}

// waitForLock makes a transaction wait without a limit for the key k, which holder has locked.
func waitForLock(w *simtest.World, c *txnkv.Client, txn *txnkv.KVTxn) (holder *txnkv.KVTxn, result <-chan error) {
	holder = lock(w, c, "k")
	txn.SetPessimistic(true)
	return holder, inFlight(w, func() error {
		return txn.LockKeysWithWaitTime(w.Context(), kv.LockAlwaysWait, []byte("k"))
	})
}

// pairs returns the rest of an iterator as "key=value".
func pairs(w *simtest.World, it tikv.Iterator) (found []string) {
	for ; it.Valid(); w.NoErr(it.Next()) {
		found = append(found, string(it.Key())+"="+string(it.Value()))
	}
	return found
}

func TestReadsAndWritesDoNotWaitForALockCall(t *testing.T) {
	run(t, sim.Config{}, func(w *simtest.World, c *txnkv.Client) {
		w.NoErr(write(w, c, "b", "d").Commit(w.Context()))
		txn := write(w, c, "a", "e")
		holder, result := waitForLock(w, c, txn)
		require.True(w, txn.Valid())
		w.NoErr(txn.Set([]byte("c"), []byte("new")))
		w.NoErr(txn.Delete([]byte("d")))
		want := []string{"a=a", "b=b", "c=new", "e=e"}
		check := func() {
			require.Equal(w, "a", must(get(w.Context(), txn, "a")))
			require.Equal(w, "b", must(get(w.Context(), txn, "b")))
			require.Equal(w, tikverr.ErrNotExist, errOf(get(w.Context(), txn, "d")))
			require.Equal(w, want, pairs(w, must(txn.Iter(nil, nil))))
			require.Equal(w, []string{"c=new", "b=b"}, pairs(w, must(txn.IterReverse([]byte("e"), []byte("b")))))
		}
		check()
		require.Equal(w, []int{4, 9}, []int{txn.Len(), txn.Size()})
		ctx, cancel := context.WithTimeout(w.Context(), time.Second)
		defer cancel()
		require.ErrorIs(w, txn.LockKeysWithWaitTime(ctx, kv.LockNoWait, []byte("a")), context.DeadlineExceeded)

		w.NoErr(holder.Rollback())
		w.NoErr(<-result)
		check()
		w.NoErr(txn.Commit(w.Context()))
		require.Equal(w, want, pairs(w, must(write(w, c).Iter(nil, nil))))
	})
}

func TestRefusedWriteDuringALockCallFailsTheCommit(t *testing.T) {
	run(t, sim.Config{}, func(w *simtest.World, c *txnkv.Client) {
		txn := write(w, c, "a")
		waitForLock(w, c, txn)
		w.NoErr(txn.Delete(make([]byte, 9000)))
		require.IsType(w, &tikverr.ErrKeyTooLarge{}, txn.Commit(w.Context()))
	})
}

func TestFinishingEndsALockCall(t *testing.T) {
	// A commit waits for the response to the cancelled request, which TiKV sends within a second.
	for commit, limit := range map[bool]time.Duration{false: soon, true: time.Second + soon} {
		run(t, sim.Config{}, func(w *simtest.World, c *txnkv.Client) {
			txn := write(w, c)
			holder, result := waitForLock(w, c, txn)
			w.NoErr(txn.Set([]byte("a"), []byte("a")))
			began := time.Now()
			if commit {
				w.NoErr(txn.Commit(w.Context()))
			} else {
				w.NoErr(txn.Rollback())
			}
			require.Equal(w, tikverr.ErrInvalidTxn, <-result)
			require.Less(w, time.Since(began), limit)
			require.Equal(w, commit, errOf(get(w.Context(), write(w, c), "a")) == nil)
			w.NoErr(holder.Rollback())
			next := write(w, c)
			next.SetPessimistic(true)
			w.NoErr(next.LockKeysWithWaitTime(w.Context(), 2000, []byte("k"))) // no orphan lock remains
		})
	}
}
