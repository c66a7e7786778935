package scenarios_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// closeWhilePaused calls Close with a context that has ended, lets it get as far as it can, and then closes resume. It
// returns when Close has returned.
func closeWhilePaused(db *app.Client, resume chan struct{}) {
	ended, cancel := context.WithCancel(context.Background())
	cancel()
	closed := make(chan error)
	go func() { closed <- db.Close(ended) }()
	synctest.Wait()
	close(resume)
	<-closed
}

// valuePausingContext calls pause whenever it is asked for a value.
type valuePausingContext struct {
	context.Context
	pause func()
}

func (c valuePausingContext) Value(key any) any {
	c.pause()
	return c.Context.Value(key)
}

// The watch pauses at each use of its context in turn, like a goroutine that loses its processor there.
func TestCloseWithAnEndedContextStopsAStartingWatch(t *testing.T) {
	for nth, reached := int32(1), true; reached; nth++ {
		synctest.Test(t, func(t *testing.T) {
			db, _, err := embed.Open(sim.Config{})
			require.NoError(t, err)
			// A client that has reported a cost looks into its callers' contexts.
			s, err := db.Snapshot(t.Context(), app.ReportCost(new(app.Cost)))
			require.NoError(t, err)
			_, err = s.Exists(t.Context(), b("k"))
			require.NoError(t, err)

			var uses atomic.Int32
			resume, result := make(chan struct{}), make(chan error, 1)
			ctx := valuePausingContext{context.Background(), func() {
				if uses.Add(1) == nth {
					<-resume
				}
			}}
			go func() {
				var err error
				for _, err = range db.Watch(ctx, app.SingleKey(b("k")), s.TS()) {
				}
				result <- err
			}()
			time.Sleep(100 * time.Millisecond) // virtual time, in which the watch starts
			reached = uses.Load() >= nth
			closeWhilePaused(db, resume)
			require.ErrorIs(t, <-result, app.ErrClosed, "use %d", nth)
		})
	}
}

// barrierPauser blocks the GC barrier's state machine at its first timer, until resume is closed.
type barrierPauser struct{ paused, resume chan struct{} }

func (p barrierPauser) Visit(machine, _ string, kind ports.EventKind) {
	if machine == "gc.Barrier" && kind == ports.EventTimer {
		close(p.paused)
		<-p.resume
	}
}

// Close stops the barrier's loop before the barrier has seen its cancellation.
func TestCloseWithAnEndedContextReportsHoldsAsLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pauser := barrierPauser{make(chan struct{}), make(chan struct{})}
		db, _, err := embed.Open(sim.Config{}, app.WithVisitor(pauser))
		require.NoError(t, err)
		s, err := db.Snapshot(t.Context())
		require.NoError(t, err)
		hold, err := s.Hold(t.Context())
		require.NoError(t, err)
		<-pauser.paused
		closeWhilePaused(db, pauser.resume)
		select {
		case <-hold.Lost():
		default:
			t.Error("the hold is not reported as lost")
		}
		require.NoError(t, hold.Release(t.Context()))
	})
}
