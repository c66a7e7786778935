package tikvx_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/adapters/sim/serve"
	"github.com/tikvx/tikvx/ports"
)

// Ping succeeds while PD and at least one store are healthy. Otherwise its error names the unhealthy component.
func TestPingNeedsPDAndOneStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, wall, err := embed.Open(sim.Config{Stores: 3})
		require.NoError(t, err)
		defer db.Close(context.Background())
		require.NoError(t, db.Ping(t.Context()))

		var stores []ports.StoreID
		wall.Do(func(w *sim.World) {
			for _, s := range w.Stores() {
				stores = append(stores, s.ID)
			}
			w.Crash(stores[0])
			w.Crash(stores[1])
		})
		require.NoError(t, db.Ping(t.Context()), "one store is left")

		wall.Do(func(w *sim.World) { w.Crash(stores[2]) })
		began := time.Now()
		err = db.Ping(t.Context())
		require.ErrorIs(t, err, tikvx.ErrUnavailable)
		require.ErrorContains(t, err, "no store is healthy")
		require.True(t, tikvx.Retryable(err))
		require.Less(t, time.Since(began), 5*time.Second)
		var e *tikvx.Error
		require.ErrorAs(t, err, &e)
		require.Len(t, e.Last, 3)

		wall.Do(func(w *sim.World) {
			w.Heal()
			w.SilencePD(time.Minute)
		})
		began = time.Now()
		err = db.Ping(t.Context())
		require.ErrorIs(t, err, tikvx.ErrUnavailable)
		require.ErrorContains(t, err, "PD gives no timestamps")
		require.NotErrorIs(t, err, context.DeadlineExceeded)
		require.Less(t, time.Since(began), 5*time.Second)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		err = db.Ping(ctx)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.EqualError(t, err, "tikvx: ping: unavailable: deadline passed; waited for a timestamp from PD")
		ctx, cancel = context.WithCancel(t.Context())
		time.AfterFunc(time.Second, cancel)
		require.ErrorIs(t, db.Ping(ctx), tikvx.ErrCancelled)

		time.Sleep(time.Minute) // in virtual time
		require.NoError(t, db.Ping(t.Context()))
		require.NoError(t, db.Close(t.Context()))
		require.ErrorIs(t, db.Ping(t.Context()), tikvx.ErrClosed)
	})
}

// The error for an unreachable store contains the store's address as PD reports it. Ping does not commit the client to
// transactional or raw keys.
func TestPingNamesTheAddress(t *testing.T) {
	c := serveWorld(t, sim.Config{Stores: 1, RawKeys: true}, serve.Config{})
	db, err := tikvx.Open(t.Context(), []string{c.PD()})
	require.NoError(t, err)
	defer db.Close(t.Context())
	require.NoError(t, db.Ping(t.Context()))
	require.NoError(t, db.Raw().Put(t.Context(), []byte("k"), []byte("v")))
	c.Do(func(w *sim.World) { w.Crash(w.Stores()[0].ID) })
	err = db.Ping(t.Context())
	require.ErrorIs(t, err, tikvx.ErrUnavailable)
	require.Regexp(t, `no store is healthy; .* no connection to 127\.0\.0\.1:\d+: `, err.Error())
}
