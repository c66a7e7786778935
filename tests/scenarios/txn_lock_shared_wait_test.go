package scenarios_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// keepShared starts four readers whose shared locks on the parent overlap, so that the key is never free by itself.
func keepShared(w *simtest.World, hold time.Duration) (stop func()) {
	const readers = 4
	stopped := false
	for i := range readers {
		name := fmt.Sprint("reader", i)
		db := w.Client(name)
		w.Go(name, func(ctx context.Context) error {
			time.Sleep(hold * time.Duration(i) / readers)
			for !stopped {
				w.NoErr(db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
					w.NoErr(tx.Put(b(name), b("x")))
					_, err := tx.Lock(ctx, parent, app.Shared())
					time.Sleep(hold)
					return err
				}, app.Pessimistic()))
			}
			return nil
		})
	}
	time.Sleep(hold + hold/8)
	return func() {
		stopped = true
		w.Wait()
	}
}

// A store ends each lock wait after a second. The writer keeps new readers out for longer than that.
func TestWriterDoesNotStarveBehindSharedLocks(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	for _, c := range []struct {
		release bool
		hold    time.Duration
		// first is the writer's first lock, or "". The parent is locked as shared.
		first string
	}{
		{true, 300 * ms, "other"}, {true, 5000 * ms, ""},
		{false, 300 * ms, "other"}, {false, 1500 * ms, "other"}, {false, 5000 * ms, ""},
		{false, 300 * ms, "parent"}, {false, 5000 * ms, "parent"},
	} {
		run(t, sim.Config{TiKV85: c.release}, func(w *simtest.World, db *app.Client) {
			stop := keepShared(w, c.hold)
			tx := beginLocking(w, db)
			switch c.first {
			case "other":
				w.NoErr(lock(w.Context(), tx, c.first))
			case "parent":
				w.NoErr(errorOf(tx.Lock(w.Context(), parent, app.Shared())))
			}
			began := time.Now()
			w.NoErr(finishTxn(w, tx, lock(w.Context(), tx, "parent")))
			require.Less(w, time.Since(began), 2*c.hold+time.Second, c)
			stop()
			time.Sleep(2 * time.Second)
			require.Zero(w, storedLocks(w))
		})
	}
}

// Readers that roll back leave no record. They are nearer to the store than the writer, or share its second key while
// it waits for the first.
func TestWriterDoesNotStarveBehindReadersThatRollBack(t *testing.T) {
	t.Parallel()
	for _, release := range []bool{false, true} {
		for _, keys := range [][]string{{"a"}, {"a", "b"}} {
			run(t, sim.Config{TiKV85: release}, func(w *simtest.World, db *app.Client) {
				stopped := false
				for i := range 3 * len(keys) {
					name := fmt.Sprint("reader", i)
					reader := w.Client(name)
					w.Go(name, func(ctx context.Context) error {
						time.Sleep(time.Duration(i) * 50 * time.Millisecond)
						for !stopped {
							tx := beginLocking(w, reader, name)
							w.NoErr(errorOf(tx.Lock(ctx, keyList(keys[i%len(keys)]), app.Shared())))
							time.Sleep(300 * time.Millisecond)
							w.NoErr(tx.Rollback(ctx))
						}
						return nil
					})
				}
				w.Intercept(ports.VerbPessimisticLock, func(x *sim.Exchange) {
					if x.Client == "client" {
						x.Delay(10 * time.Millisecond)
					}
				})
				time.Sleep(time.Second)
				began := time.Now()
				w.NoErr(finishTxn(w, beginLocking(w, db, keys...), nil))
				require.Less(w, time.Since(began), 4*time.Second, keys)
				stopped = true
				w.Wait()
			})
		}
	}
}

// Once the writer has given up, readers are let in within one lock wait.
func TestWriterThatGivesUpLetsReadersIn(t *testing.T) {
	t.Parallel()
	runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *app.Client) {
		holder, writer := beginSharing(w, db, "parent"), beginLocking(w, db)
		require.ErrorIs(w, errorOf(writer.Lock(ctx, parent, app.WaitUpTo(3*time.Second))), app.ErrLockTimeout)
		began := time.Now()
		w.NoErr(finishTxn(w, beginSharing(w, db, "parent"), nil))
		require.Less(w, time.Since(began), time.Second)
		w.NoErr(finishTxn(w, holder, nil))
	})
}

// A store aborts the request of the 1,025th holder. That is a lock wait like any other.
func TestSharedLockWaitsForAFreePlace(t *testing.T) {
	t.Parallel()
	runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *app.Client) {
		holders := make([]*app.Txn, 1024)
		for i := range holders {
			holders[i] = beginSharing(w, db, "parent")
		}
		tx := beginLocking(w, db)
		require.ErrorIs(w, errorOf(tx.Lock(ctx, parent, app.Shared(), app.NoWait())), app.ErrLocked)
		_, err := tx.Lock(ctx, parent, app.Shared(), app.WaitUpTo(100*time.Millisecond))
		require.ErrorIs(w, err, app.ErrLockTimeout)
		checks := 0
		w.Intercept(ports.VerbCheckTxnStatus, func(*sim.Exchange) { checks++ })
		require.ErrorIs(w, errorOf(tx.Lock(ctx, parent, app.NoWait())), app.ErrLocked)
		require.Equal(w, 16, checks, "a writer does not check every holder")
		commitAfter(w, 300*time.Millisecond, holders[0])
		began := time.Now()
		w.NoErr(finishTxn(w, tx, errorOf(tx.Lock(ctx, parent, app.Shared()))))
		require.InDelta(w, 0.4, time.Since(began).Seconds(), 0.1)
	})
}

// A failed call's request arrives late, at a for_update_ts above the one at which the key is then locked exclusively.
func TestOwnLeftoverSharedLockIsRemoved(t *testing.T) {
	t.Parallel()
	for _, release := range []bool{false, true} {
		run(t, sim.Config{TiKV85: release}, func(w *simtest.World, db *app.Client) {
			ctx, tx := w.Context(), beginReading(w, db)
			w.NoErr(lock(ctx, tx, "child"))
			remove := w.Intercept(ports.VerbPessimisticLock, func(x *sim.Exchange) {
				x.Fail(ports.CauseConnection)
				x.Delay(time.Second)
			})
			short, cancel := context.WithTimeout(ctx, 200*time.Millisecond)
			defer cancel()
			require.Error(w, errorOf(tx.Lock(short, parent, app.Shared())))
			time.Sleep(2 * time.Second)
			remove()
			require.Len(w, sharedLockKinds(w), 1)
			w.NoErr(lock(ctx, tx, "parent"))
			w.NoErr(finishTxn(w, tx, tx.Put(parent[0], b("1"))))
		})
	}
}
