package main

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
)

func TestDefaultTimeoutIsNamedByItsFlag(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, wall, err := embed.Open(sim.Config{}, tikvx.WithDefaultTimeout(time.Second))
		require.NoError(t, err)
		defer func() { _ = db.Close(t.Context()) }() // the stores are down
		wall.Do(func(w *sim.World) {
			for _, store := range w.Stores() {
				w.Crash(store.ID)
			}
		})
		key := []byte("k")
		for _, fn := range []func(context.Context, *tikvx.Txn) error{
			func(_ context.Context, tx *tikvx.Txn) error { return tx.Put(key, key) },
			func(ctx context.Context, tx *tikvx.Txn) error { return errors.Join(tx.Put(key, key), tx.Flush(ctx)) },
		} {
			err := db.Update(t.Context(), fn, tikvx.Pipelined())
			require.Contains(t, explain(err, "tikvx load", false), "deadline passed (--timeout is 1s)")
		}
	})
}
