package tikvx_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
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

// Calls of Batch share rounds while others are cancelled, fail, or need a transaction of their own. The test also
// relies on the race detector.
func TestCallsOfBatchTakeTurnsConcurrently(t *testing.T) {
	db, _ := open(t, sim.Config{})
	errOwn := errors.New("the function's own error")
	var least, most atomic.Int64
	var callers sync.WaitGroup
	for caller := range 24 {
		callers.Go(func() {
			for range 5 {
				ctx, cancel := context.WithCancel(t.Context())
				err := db.Batch(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
					pairs, err := tx.BatchGet(ctx, [][]byte{[]byte("list"), fmt.Append(nil, caller)})
					list, _ := pairs.Get([]byte("list"))
					err = errors.Join(err, tx.Put([]byte("list"), append(list, 'x')))
					switch caller % 8 {
					case 0:
						callers.Go(cancel)
					case 1:
						return errOwn
					case 2:
						_, err = tx.ID()
					}
					return err
				})
				cancel()
				if err == nil {
					least.Add(1)
				}
				if err != errOwn && tikvx.OutcomeOf(err) != tikvx.Aborted {
					most.Add(1)
				}
			}
		})
	}
	callers.Wait()
	list, err := db.ViewValue(t.Context(), func(ctx context.Context, s *tikvx.Snapshot) ([]byte, error) {
		return s.Get(ctx, []byte("list"))
	})
	require.NoError(t, err)
	require.GreaterOrEqual(t, least.Load(), int64(18*5))
	require.GreaterOrEqual(t, int64(len(list)), least.Load())
	require.LessOrEqual(t, int64(len(list)), most.Load())
}
