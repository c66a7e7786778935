package embed_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/processor"
)

// A call takes exactly its simulated time on an exact clock, and never less in real time. The tests of package sim
// check that the real alarm is not rounded to milliseconds.
func TestCallsTakeSimulatedTime(t *testing.T) {
	config := sim.Config{Chooser: sim.Boring{}}
	calls := map[string]func(ctx context.Context, db *app.Client) error{
		"snapshot": func(ctx context.Context, db *app.Client) error {
			_, err := db.Snapshot(ctx)
			return err
		},
		"get": func(ctx context.Context, db *app.Client) error {
			_, err := db.SnapshotAt(ports.MaxTimestamp).Get(ctx, []byte("k"))
			return err
		},
	}
	w, err := sim.New(config)
	require.NoError(t, err)
	defer w.Close()
	simulated := map[string]time.Duration{}
	w.Go("client", func(*sim.Task) {
		ctx, cancel := embed.Context(w, time.Minute)
		defer cancel()
		db, _, err := embed.Tasks(w, "client", 1)
		require.NoError(t, err)
		require.NoError(t, put(ctx, db, "k", "v"))
		for name, call := range calls {
			began := w.Now()
			require.NoError(t, call(ctx, db))
			simulated[name] = w.Now().Sub(began)
		}
		require.NoError(t, db.Close(ctx))
	})
	w.Run(w.Now().Add(time.Hour), nil)
	require.Len(t, simulated, len(calls))

	timeCalls := func(t *testing.T, check require.ComparisonAssertionFunc) {
		db, _ := openWall(t, config)
		require.NoError(t, put(t.Context(), db, "k", "v"))
		for name, call := range calls {
			for range 400 {
				began := time.Now()
				require.NoError(t, call(t.Context(), db))
				check(t, time.Since(began), simulated[name], name)
			}
		}
	}
	synctest.Test(t, func(t *testing.T) { timeCalls(t, require.Equal) })
	timeCalls(t, require.GreaterOrEqual)
}

func TestIdleClusterUsesNoCPU(t *testing.T) {
	db, wall := openWall(t, sim.Config{})
	require.NoError(t, put(t.Context(), db, "k", "v"))
	const idle = 500 * time.Millisecond
	over := make(chan struct{})
	before := processor.Time()
	wall.Do(func(w *sim.World) { w.After(w.Now().Add(idle), func() { close(over) }) })
	<-over
	require.Less(t, processor.Time()-before, idle/10)
}
