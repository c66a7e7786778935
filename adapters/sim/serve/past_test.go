package serve_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/adapters/sim/serve"
)

// Versions and locks that a client wrote an hour ago in virtual time keep their age when the world is served.
func TestServedWorldKeepsItsHistory(t *testing.T) {
	epoch := time.Now().Add(-time.Hour)
	w, err := sim.New(sim.Config{Epoch: epoch.UnixMilli()})
	require.NoError(t, err)
	var old tikvx.Timestamp
	w.Go("past", func(*sim.Task) {
		ctx, cancel := embed.Context(w, time.Minute)
		defer cancel()
		db, process, err := embed.Tasks(w, "past", 1)
		require.NoError(t, err)
		write := func(value string) {
			err := db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error { return tx.Put([]byte("k"), []byte(value)) })
			require.NoError(t, err)
		}
		write("1")
		old, err = db.Timestamp(ctx)
		require.NoError(t, err)
		write("2")
		dead, err := db.Begin(ctx, tikvx.Pessimistic())
		require.NoError(t, err)
		_, err = dead.Lock(ctx, [][]byte{[]byte("k")})
		require.NoError(t, err)
		process.Close()
	})
	w.Run(w.Now().Add(time.Since(epoch)-time.Second), nil)

	c, err := serve.Start(w, serve.Config{})
	require.NoError(t, err)
	t.Cleanup(c.Close)
	db, err := tikvx.Open(t.Context(), []string{c.PD()})
	require.NoError(t, err)
	defer db.Close(context.Background())
	now, err := db.Timestamp(t.Context())
	require.NoError(t, err)
	require.InDelta(t, time.Hour, now.Time().Sub(old.Time()), float64(time.Minute))
	value, err := db.SnapshotAt(old).Get(t.Context(), []byte("k"))
	require.NoError(t, err)
	require.Equal(t, "1", string(value))
	err = db.Update(t.Context(), func(ctx context.Context, tx *tikvx.Txn) error {
		value, err = tx.GetForUpdate(ctx, []byte("k"), tikvx.NoWait())
		return err
	}, tikvx.Pessimistic())
	require.NoError(t, err, "the lock is an hour old")
	require.Equal(t, "2", string(value))
}
