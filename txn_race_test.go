package tikvx_test

import (
	"context"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
)

// Concurrent reads in a pessimistic transaction share the values that its lock requests returned. The test relies on
// the race detector.
func TestReadsOfLockedVersionsRunConcurrently(t *testing.T) {
	db, _ := open(t, sim.Config{})
	locked := [][]byte{[]byte("k")}
	for range 20 {
		require.NoError(t, db.Update(t.Context(), func(ctx context.Context, tx *tikvx.Txn) error {
			_, err := tx.BatchGetForUpdate(ctx, locked)
			var readers sync.WaitGroup
			for range 4 {
				readers.Go(func() {
					for _, err := range tx.Scan(ctx) {
						assert.NoError(t, err)
					}
					_, err := tx.BatchGet(ctx, locked)
					assert.NoError(t, err)
				})
			}
			readers.Wait()
			return err
		}, tikvx.Pessimistic()))
	}
}
