package embed_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
)

// GetForUpdate beside a write is ErrConcurrentUse, or returns what the transaction has written. It does not read the
// write buffer while the other call changes it, which the race detector finds at once.
func TestGetForUpdateBesideAWrite(t *testing.T) {
	db, wall, err := embed.Open(sim.Config{})
	require.NoError(t, err)
	defer wall.Close()
	ctx, key := context.Background(), []byte("key")
	defer func() { require.NoError(t, db.Close(ctx)) }()

	for range 30 {
		tx, err := db.Begin(ctx)
		require.NoError(t, err)
		require.NoError(t, tx.Put(key, key))
		var writer sync.WaitGroup
		var done atomic.Bool
		writer.Go(func() {
			for i := 0; !done.Load(); i++ {
				_ = tx.Put(fmt.Append(nil, "k", i%1000), key)
				for range 2000 { // leaves the transaction to the reader most of the time
					done.Load()
				}
			}
		})
		for range 20 {
			getOwnForUpdate(ctx, t, tx, key)
		}
		done.Store(true)
		writer.Wait()
		require.NoError(t, tx.Rollback(ctx))
	}
}

// getOwnForUpdate reads a key that the transaction has written as its own value.
func getOwnForUpdate(ctx context.Context, t *testing.T, tx *app.Txn, key []byte) {
	value, err := tx.GetForUpdate(ctx, key)
	if !errors.Is(err, app.ErrConcurrentUse) && string(value) != string(key) {
		t.Errorf("the transaction's own write reads as %q, %v", value, err)
	}
}
