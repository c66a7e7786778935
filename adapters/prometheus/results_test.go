package prometheus_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	metrics "github.com/tikvx/tikvx/adapters/prometheus"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/ports"
)

func TestTimeoutCancellationAndCloseHaveTheirOwnResultLabels(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		registry, m := prometheus.NewPedanticRegistry(), metrics.New()
		require.NoError(t, registry.Register(m))
		first, wall, err := embed.Open(sim.Config{RawKeys: true})
		require.NoError(t, err)
		defer first.Close(context.Background())
		db, err := embed.Client(wall, "app", tikvx.WithHooks(m), tikvx.WithDefaultTimeout(100*time.Millisecond))
		require.NoError(t, err)
		put := func(ctx context.Context) error { return db.Raw().Put(ctx, []byte("k"), []byte("v")) }

		require.NoError(t, put(t.Context()))
		wall.Do(func(w *sim.World) { w.Intercept(ports.VerbRawPut, func(x *sim.Exchange) { x.Drop() }) })
		require.Error(t, put(t.Context()))
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(10*time.Millisecond, cancel)
		require.Error(t, put(ctx))
		require.NoError(t, db.Close(t.Context()))
		require.Error(t, put(t.Context()))

		values := gather(t, registry)
		for _, result := range []string{"ok", "unavailable", "cancelled", "client closed"} {
			require.Equal(t, 1.0, values["tikvx_call_duration_seconds call=raw put result="+result], "%s: %v", result, values)
		}
	})
}
