package scenarios_test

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

// The client gets no timestamps for five minutes, as when a serverless process is frozen between requests.
func TestTimestampBeforeIsCurrentAfterAFreeze(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	frozen, _ := c.client("frozen")
	c.put("access=granted")
	c.w.Run(c.w.Now().Add(time.Minute), nil)
	thaw := c.w.Now().Add(5 * time.Minute)
	c.w.Pause("frozen", 5*time.Minute)
	c.put("access=revoked")
	c.w.Run(thaw.Add(-1), nil)
	read := func(ctx context.Context) {
		ts, err := frozen.TimestampBefore(ctx, 30*time.Second)
		require.NoError(t, err)
		require.InDelta(t, 30_000, c.w.Reserve(1).Physical()-ts.Physical(), 100)
		require.Equal(t, "revoked", valueText(ctx, frozen.SnapshotAt(ts, app.StaleRead()), "access"))
	}
	c.await(c.start(read), c.start(read), c.start(read))
}

// A request to PD would take virtual time.
func TestTimestampBeforeDoesNotAskPDWhileTheRefreshWorks(t *testing.T) {
	t.Parallel()
	for _, interval := range []time.Duration{10 * time.Millisecond, 2 * time.Second, time.Minute} {
		runTask(t, sim.Config{}, func(ctx context.Context, db *app.Client, task *sim.Task, w *sim.World) {
			w.DelayPD("client", time.Second)
			task.Sleep(3 * time.Second)
			for range 100 {
				task.Sleep(700 * time.Millisecond)
				began := w.Now()
				require.NoError(t, errorOf(db.TimestampBefore(ctx, 0)))
				require.Equal(t, began, w.Now(), "interval %v", interval)
			}
		}, app.WithPD(app.PDOptions{ClockInterval: interval}))
	}
}

// timeTimestampBefore returns how long a successful TimestampBefore takes with the given timeout.
func (c *cluster) timeTimestampBefore(d, timeout time.Duration) time.Duration {
	c.t.Helper()
	return c.must(func(context.Context) error {
		ctx, cancel := embed.Context(c.w, timeout)
		defer cancel()
		return errorOf(c.db.TimestampBefore(ctx, d))
	})
}

// silencePD makes PD unresponsive, and runs the world for 20 seconds.
func (c *cluster) silencePD() {
	c.w.SilencePD(ports.Forever)
	c.w.Run(c.w.Now().Add(20*time.Second), nil)
}

func TestTimestampBeforeWaitsOnceForEachOutageOfPD(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.put("k=v")
	for timeout, wait := range map[time.Duration]time.Duration{
		time.Minute: time.Second, 100 * time.Millisecond: 50 * time.Millisecond,
	} {
		c.w.ResumePD()
		c.w.Run(c.w.Now().Add(time.Minute), nil)
		c.silencePD()
		require.Zero(t, c.timeTimestampBefore(30*time.Second, timeout), "the cached timestamp is new enough")
		require.Equal(t, wait, c.timeTimestampBefore(10*time.Second, timeout))
		for range 4 {
			require.Zero(t, c.timeTimestampBefore(10*time.Second, time.Minute))
			c.must(func(ctx context.Context) error {
				ts, err := c.db.TimestampBefore(ctx, 10*time.Second)
				require.Equal(t, c.db.Health().Timestamp, ts)
				require.Equal(t, "v", valueText(ctx, c.db.SnapshotAt(ts, app.StaleRead()), "k"))
				return err
			})
			c.w.Run(c.w.Now().Add(10*time.Second), nil)
		}
	}
}

// A cancelled call fails, and does not end the wait of the others. A call that joins later does not prolong it.
func TestConcurrentCallsOfTimestampBeforeShareOneWait(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.put("k=v")
	c.silencePD()
	c.do(func(context.Context) {
		ctx, cancel := embed.Context(c.w, time.Minute)
		c.w.After(c.w.Now().Add(300*time.Millisecond), cancel)
		require.ErrorIs(t, errorOf(c.db.TimestampBefore(ctx, 0)), app.ErrCancelled)
	})
	other := c.start(func(ctx context.Context) { require.NoError(t, errorOf(c.db.TimestampBefore(ctx, 0))) })
	c.w.Run(c.w.Now().Add(300*time.Millisecond), nil)
	require.Equal(t, 400*time.Millisecond, c.timeTimestampBefore(0, time.Minute))
	c.await(other)
}
