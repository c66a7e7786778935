package embed_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/ports"
)

// brokenContext panics when it is asked for its error after an instant.
type brokenContext struct {
	context.Context
	world *sim.World
	after ports.Instant
}

// Err implements [context.Context].
func (c brokenContext) Err() error {
	if c.world.Now() > c.after {
		panic("context")
	}
	return c.Context.Err()
}

// A panic in a call that has waited reaches the task that has made the call. The client goes on, and can be closed.
func TestPanicAfterWaitingReachesTheCaller(t *testing.T) {
	w, err := sim.New(sim.Config{})
	require.NoError(t, err)
	defer w.Close()
	task := w.Go("client", func(*sim.Task) {
		ctx, cancel := embed.Context(w, time.Minute)
		defer cancel()
		db, _, err := embed.Tasks(w, "client", 1)
		require.NoError(t, err)
		require.PanicsWithValue(t, "context", func() {
			_, _ = db.SnapshotAt(ports.MaxTimestamp).Get(brokenContext{ctx, w, w.Now()}, []byte("k"))
		})
		require.NoError(t, put(ctx, db, "k", "v"))
		require.NoError(t, db.Close(ctx))
	})
	require.NotPanics(t, func() { w.Run(w.Now().Add(time.Hour), task.Done) })
	require.True(t, task.Done())
}
