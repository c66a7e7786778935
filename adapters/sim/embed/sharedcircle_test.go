package embed_test

import (
	"context"
	"errors"
	"fmt"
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

// TestSharedLockClosesNoCircle: a commit that meets a lock whose owner waits for the commit gives way soon, whether the
// lock is shared or not.
func TestSharedLockClosesNoCircle(t *testing.T) {
	for name, opts := range map[string][]app.LockOption{"exclusive": nil, "shared": {app.Shared()}} {
		t.Run(name, func(t *testing.T) {
			calm(t, func(ctx context.Context, w *simtest.World, db *app.Client) { // regions begin at "" and "m"
				holder, err := db.Begin(ctx, app.Pessimistic())
				require.NoError(w, err)
				_, err = holder.Lock(ctx, [][]byte{[]byte("a")})
				require.NoError(w, err)
				_, err = holder.Lock(ctx, [][]byte{[]byte("b")}, opts...)
				require.NoError(w, err)
				w.Go("writer", func(ctx context.Context) error { return write(ctx, db, "b", "1", "z", "1") })
				time.Sleep(20 * time.Millisecond) // "z" is prewritten, "b" is awaited
				began := time.Now()
				_, err = holder.Lock(ctx, [][]byte{[]byte("z")})
				require.NoError(w, err)
				require.Less(w, time.Since(began), 2*time.Second)
				_, err = holder.Commit(ctx)
				require.NoError(w, err)
				w.Wait()
			})
		})
	}
}

// shareLostPrimaries begins a transaction for each key, which loses its lock there and takes shared locks on the
// others.
func shareLostPrimaries(ctx context.Context, h *holdingTest, keys ...string) ([]*app.Txn, error) {
	txns := make([]*app.Txn, len(keys))
	for i, k := range keys {
		var err error
		if txns[i], err = lockFor(ctx, h.holder, k); err != nil {
			return nil, err
		}
		h.w.Engine().PessimisticRollback(&ports.PessimisticRollbackRequest{
			Keys: [][]byte{[]byte(k)}, StartTS: txns[i].StartTS(), ForUpdateTS: ports.MaxTimestamp,
		}, mvcc.Extent{}, &ports.PessimisticRollbackReply{})
	}
	for i, tx := range txns {
		for j, k := range keys {
			if i == j {
				continue
			}
			if _, err := tx.Lock(ctx, [][]byte{[]byte(k)}, app.Shared()); err != nil {
				return nil, err
			}
		}
	}
	return txns, nil
}

// TestSharedLocksOnLostPrimaries: dead transactions that have shared locks on each other's primaries keep TiKV from
// telling the status of any of them. A writer gets the key when the locks have expired, and pauses until then. The same
// holds if they have died in their commits.
func TestSharedLocksOnLostPrimaries(t *testing.T) {
	for _, commit := range []bool{false, true} {
		holding(t, nil, func(ctx context.Context, h *holdingTest) error {
			requests := countRequests(h.w, "waiter")
			db, _, err := embed.Tasks(h.w, "waiter", 3)
			txns, sharing := shareLostPrimaries(ctx, h, "a", "z")
			if err := errors.Join(err, sharing); err != nil {
				return err
			}
			if commit {
				require.NoError(t, h.w.Script("lose-request client=holder verb=BatchRollback times=1000"))
				for i, tx := range txns {
					require.NoError(t, tx.Put([]byte("az"[i:i+1]), []byte("1")))
					h.w.Go("commit", func(*sim.Task) { _, _ = tx.Commit(ctx) }) // it fails, or its client does
				}
				h.task.Sleep(time.Second)
			}
			h.process.Crash()
			limited, cancel := embed.Context(h.w, time.Minute)
			defer cancel()
			if err := write(limited, db, "a", "1"); err != nil || requests.total() > 600 {
				return errors.Join(err, fmt.Errorf("the writer has sent %d requests", requests.total()))
			}
			return nil
		})
	}
}
