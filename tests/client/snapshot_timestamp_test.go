package client_test

import (
	"context"
	"math"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// Several reads wait until PD confirms their timestamps. One of them is cancelled, and returns alone. Each other read
// gets the result for its own timestamp.
func TestReadsThatWaitForPDAreValidatedIndependently(t *testing.T) {
	t.Parallel()
	for cancelled := range 4 {
		c := newCluster(t)
		c.put("a=1")
		c.w.SilencePD(time.Second)
		allocated := c.w.Reserve(3)
		future := allocated + ports.ComposeTimestamp(time.Minute.Milliseconds(), 0)
		want := []error{nil, app.ErrMisuse, nil, app.ErrMisuse}
		want[cancelled] = app.ErrCancelled
		got, tasks := make([]error, len(want)), make([]*sim.Task, len(want))
		for i, ts := range []ports.Timestamp{allocated - 1, future, allocated, future + 1} {
			tasks[i] = c.start(func(context.Context) {
				ctx, cancel := embed.Context(c.w, taskTimeout)
				defer cancel()
				if i == cancelled {
					c.w.After(c.w.Now().Add(100*time.Millisecond), cancel)
				}
				_, got[i] = c.db.SnapshotAt(ts).Get(ctx, b("a"))
			})
		}
		c.w.Run(c.w.Now().Add(500*time.Millisecond), nil)
		for i, task := range tasks {
			require.Equal(t, i == cancelled, task.Done(), "read %d", i)
		}
		c.await(tasks...)
		for i := range want {
			require.ErrorIs(t, got[i], want[i], "read %d", i)
		}
	}
}

// Another client gets a timestamp at each stage of this client's request to PD. That request may return an older
// timestamp, so it must not decide a read that starts later.
func TestTimestampOfAnotherClientIsValidWhileARequestToPDIsInFlight(t *testing.T) {
	t.Parallel()
	for steps, finished := 0, false; !finished; steps++ {
		c := newCluster(t)
		c.put("a=1")
		read := func() *sim.Task {
			ts := c.w.Reserve(100)
			return c.start(func(ctx context.Context) {
				require.Equal(t, "1", valueText(ctx, c.db.SnapshotAt(ts), "a"), "after %d steps", steps)
			})
		}
		first := read()
		for range steps {
			c.w.Step()
		}
		finished = first.Done()
		c.await(first, read())
	}
}

func TestNewestTimestampIsNeverBelowOneThatACallReturned(t *testing.T) {
	t.Parallel()
	runOnWall(t, sim.Config{}, func(t *testing.T, _ *sim.Wall, db *tikvx.Client) {
		var callers sync.WaitGroup
		for range 20 {
			callers.Go(func() {
				for range 20 {
					ts, err := db.Timestamp(t.Context())
					assert.NoError(t, err)
					assert.GreaterOrEqual(t, db.Health().Timestamp, ts)
				}
			})
		}
		callers.Wait()
	})
}

func TestTimestampBeforeLiesInThePastByItsDuration(t *testing.T) {
	t.Parallel()
	runTask(t, sim.Config{}, func(ctx context.Context, db *app.Client, task *sim.Task, w *sim.World) {
		for range 20 { // at any age of the last timestamp from PD
			task.Sleep(300 * time.Millisecond)
			past, err := db.TimestampBefore(ctx, 10*time.Second)
			require.NoError(t, err)
			present, err := db.TimestampBefore(ctx, 0)
			require.NoError(t, err)
			require.LessOrEqual(t, present, w.Allocated())
			require.InDelta(t, 10_000, w.Reserve(1).Physical()-past.Physical(), 100)
		}
		for _, d := range []time.Duration{-1, math.MaxInt64} {
			require.ErrorIs(t, errorOf(db.TimestampBefore(ctx, d)), app.ErrMisuse, "%v", d)
		}
	})
}
