package lease

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
)

// A simulated run is the same whether the Go scheduler runs the holder or the lease's goroutines first. Each program
// calls yield where the two compete, and returns what it has observed.
func TestRunsRepeatWhicheverGoroutineRunsFirst(t *testing.T) {
	for name, program := range map[string]func(w *world, yield func()) error{
		"a release when the first renewal is due at once": func(w *world, yield func()) error {
			w.Script("delay by=1100ms verb=Prewrite")
			l := w.acquire(w.ada)
			yield()
			return l.Release(w.ctx)
		},
		"a release at the instant of a renewal": func(w *world, yield func()) error {
			var began time.Time
			w.ada = w.Client("timed", app.WithHooks(updateStart{&began}))
			l := w.acquire(w.ada)
			time.Sleep(time.Until(began.Add(jitter(renewalInterval(ttl), l.Token()))))
			yield()
			return l.Release(w.ctx)
		},
		"a release during the start of an update": func(w *world, yield func()) error {
			l, updated := w.acquire(w.ada), make(chan error)
			go func() { updated <- l.Update(w.ctx, writeToken(l)) }()
			yield()
			w.release(l)
			return <-updated
		},
		"an update during the start of a release": func(w *world, yield func()) error {
			l, released := w.acquire(w.ada), make(chan error)
			go func() { released <- l.Release(w.ctx) }()
			yield()
			return errors.Join(l.Update(w.ctx, writeToken(l)), <-released)
		},
		"a look at the context after Close": func(w *world, yield func()) error {
			ctx := w.acquire(w.ada).Context()
			w.NoErr(w.ada.Close(w.ctx))
			yield()
			return context.Cause(ctx)
		},
		"a leader that closes its client": func(w *world, yield func()) error {
			return Lead(w.ctx, w.ada, []byte(leaseKey), func(context.Context, *Lease) error {
				defer yield()
				return w.ada.Close(w.ctx)
			})
		},
	} {
		t.Run(name, func(t *testing.T) {
			runs := map[string]bool{}
			for i := range 6 {
				var observed error
				result := simtest.Try(t, twoRegions(), 1, func(w *simtest.World, _ *app.Client) {
					observed = program(newWorld(w), func() {
						for range i % 2 * 100 {
							runtime.Gosched()
						}
					})
				})
				require.Empty(t, result.Failures)
				runs[fmt.Sprint(result.Hash, observed)] = true
			}
			require.Len(t, runs, 1)
		})
	}
}

// updateStart records the time at which a client's last call of Update began.
type updateStart struct{ at *time.Time }

func (h updateStart) OnCallStart(ctx context.Context, start app.CallStart) context.Context {
	if start.Op == "update" {
		*h.at = time.Now()
	}
	return ctx
}

func (updateStart) OnCallEnd(context.Context, app.CallEnd) {}

// Timers that are due at once can crash the race detector. A timer shows as an allocation.
func TestSleepWithoutDurationStartsNoTimer(t *testing.T) {
	run(t, func(w *world) {
		turn := testing.AllocsPerRun(100, func() { awaitTurn(w.ada) })
		for _, d := range []time.Duration{0, -time.Second} {
			require.LessOrEqual(w, testing.AllocsPerRun(100, func() { sleep(w.ctx, w.ada, d) }), turn, d)
		}
	})
}
