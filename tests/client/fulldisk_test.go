package client_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

func TestRefusedFlushNamesTheFullDisk(t *testing.T) {
	for _, flush := range []bool{true, false} {
		for _, limit := range []time.Duration{0, 5 * time.Second} {
			run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
				fillDisks(w)
				ctx := w.Context()
				if limit > 0 {
					var cancel context.CancelFunc
					ctx, cancel = context.WithTimeout(ctx, limit)
					defer cancel()
				}
				err := db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) (err error) {
					if flush {
						w.NoErr(tx.Put(b("k"), b("v")))
						return tx.Flush(ctx)
					}
					for i := 0; err == nil; i++ {
						err = tx.Put(loadedKey(i), b("v"))
					}
					return err
				}, tikvx.Pipelined(), tikvx.BufferSize(1024))
				require.ErrorIs(w, err, tikvx.ErrUnavailable)
				require.ErrorContains(w, err, "disk full")
			})
		}
	}
}
