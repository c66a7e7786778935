package client_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/ports"
)

// killLockOwner ends a client so that no further request of it reaches a store.
func killLockOwner(w *simtest.World, name string, db *tikvx.Client) {
	w.Script("lose-request client=" + name + " times=1000000")
	ended, end := context.WithCancel(w.Context())
	end()
	_ = db.Close(ended)
}

// TiKV does not report the status of a transaction whose primary has shared locks, here outside the range.
func TestResolveLocksRemovesLockWhosePrimaryIsShared(t *testing.T) {
	run(t, sim.Config{Splits: [][]byte{b("m")}}, func(w *simtest.World, db *tikvx.Client) {
		ctx, first, sharer := w.Context(), w.Client("first"), w.Client("sharer")
		w.Script("lose-request client=first verb=Prewrite primary times=1000")
		w.Go("commit", func(ctx context.Context) error {
			_ = first.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error {
				return errors.Join(tx.Put(b("a"), b("v")), tx.Put(b("z"), b("v")))
			})
			return nil
		})
		time.Sleep(100 * time.Millisecond)
		killLockOwner(w, "first", first)
		tx, err := sharer.Begin(ctx, tikvx.Pessimistic())
		w.NoErr(err)
		w.NoErr(tx.Put(b("b"), b("v")))
		_, err = tx.Lock(ctx, [][]byte{b("a")}, tikvx.Shared())
		w.NoErr(err)
		killLockOwner(w, "sharer", sharer)
		time.Sleep(time.Minute)
		report, err := db.Admin().ResolveLocks(ctx, tikvx.KeyRange{Start: b("m")}, tikvx.MaxTimestamp)
		w.NoErr(err)
		w.Do(func(s *sim.World) {
			if s.Lock(b("z")) != nil || report.Items != 1 {
				w.Errorf("ResolveLocks returned nil and %+v; the lock of the dead client: %+v", report, s.Lock(b("z")))
			}
		})
	})
}

// prewriteSharedCycle leaves two transactions that have prewritten a shared lock on each other's primary. Another
// client library can do that; this one prewrites its primary first.
func prewriteSharedCycle(w *simtest.World, db *tikvx.Client) {
	for _, k := range [][2]string{{"a", "z"}, {"z", "a"}} {
		ts, err := db.Timestamp(w.Context())
		w.NoErr(err)
		w.Do(func(s *sim.World) {
			s.Engine().PessimisticLock(&ports.PessimisticLockRequest{
				Mutations: []ports.Mutation{{Kind: ports.KindSharedPessimisticLock, Key: b(k[1])}},
				Primary:   b(k[0]), StartTS: ts, ForUpdateTS: ts, TTL: 3000, WaitTimeout: -1,
			}, &ports.PessimisticLockReply{})
			s.Engine().Prewrite(&ports.PrewriteRequest{
				Mutations: []ports.Mutation{{Kind: ports.KindSharedLock, Key: b(k[1])}}, Primary: b(k[0]), StartTS: ts,
				ForUpdateTS: ts, TTL: 3000, Actions: []ports.PessimisticAction{ports.DoPessimisticCheck},
			}, &ports.PrewriteReply{})
		})
	}
}

func TestCycleOfPrewrittenSharedLocksIsResolved(t *testing.T) {
	for name, c := range map[string]struct {
		call func(context.Context, *tikvx.Client) error
		left int
	}{
		"writer": {func(ctx context.Context, db *tikvx.Client) error {
			return db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error { return tx.Put(b("a"), b("v")) })
		}, 1},
		"GC": {func(ctx context.Context, db *tikvx.Client) error {
			_, err := db.Admin().GC(ctx, 10*time.Minute)
			return err
		}, 0},
		"ResolveLocks": {func(ctx context.Context, db *tikvx.Client) error {
			_, err := db.Admin().ResolveLocks(ctx, tikvx.KeyRange{}, tikvx.MaxTimestamp)
			return err
		}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
				prewriteSharedCycle(w, db)
				time.Sleep(20 * time.Minute)
				ctx, cancel := context.WithTimeout(w.Context(), 20*time.Minute)
				defer cancel()
				w.NoErr(c.call(ctx, db))
				var left []ports.Lock
				w.Do(func(s *sim.World) { left = s.Locks() })
				require.Len(w, left, c.left)
			})
		})
	}
}

// A transaction that keeps a shared lock on the primary of a committed one neither hides the commit nor is ended.
func TestCommitIsFoundBeneathLiveSharedLock(t *testing.T) {
	run(t, sim.Config{Splits: [][]byte{b("m")}}, func(w *simtest.World, db *tikvx.Client) {
		ctx, first := w.Context(), w.Client("first")
		w.Script("lose-request client=first verb=Commit nth=2 times=1000")
		w.NoErr(first.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error {
			return errors.Join(tx.Put(b("a"), b("v")), tx.Put(b("z"), b("v")))
		}))
		killLockOwner(w, "first", first)
		sharer, err := w.Client("sharer").Begin(ctx, tikvx.Pessimistic())
		w.NoErr(err)
		w.NoErr(sharer.Put(b("b"), b("v")))
		_, err = sharer.Lock(ctx, [][]byte{b("a")}, tikvx.Shared())
		w.NoErr(err)

		snapshot, err := db.Snapshot(ctx)
		w.NoErr(err)
		value, err := snapshot.Get(ctx, b("z"))
		w.NoErr(err)
		require.Equal(w, "v", string(value))
		_, err = sharer.Commit(ctx)
		w.NoErr(err)
	})
}
