package lease

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

func TestReleaseAcceptsAContextThatEndsWithTheLease(t *testing.T) {
	run(t, func(w *world) {
		l := w.acquire(w.ada)
		w.NoErr(l.Release(l.Context()))
		require.ErrorIs(w, errorOf(w.holder()), app.ErrNotFound)
		w.NoErr(Lead(w.ctx, w.ada, []byte(leaseKey), func(ctx context.Context, l *Lease) error { return l.Release(ctx) }))

		l = w.acquire(w.ada)
		restore, began := w.intercept((*sim.Exchange).Drop), time.Now()
		ctx, cancel := context.WithTimeout(l.Context(), time.Second)
		defer cancel()
		require.ErrorIs(w, l.Release(ctx), context.DeadlineExceeded)
		require.Equal(w, time.Second, time.Since(began))
		restore()
		w.release(l)
	})
}

func TestReleaseCanBeRepeatedAfterLostMessages(t *testing.T) {
	for name, lose := range map[string]func(*sim.Exchange){
		"requests": (*sim.Exchange).Drop,
		"replies":  func(x *sim.Exchange) { x.OnReply(func(ports.Reply) { x.Drop() }) },
	} {
		t.Run(name, func(t *testing.T) {
			runBoth(t, func(w *world) {
				l := w.acquire(w.ada, TTL(time.Minute))
				restore := w.intercept(func(x *sim.Exchange) {
					if x.Request.Verb() != ports.VerbGet {
						lose(x)
					}
				})
				ctx, cancel := context.WithTimeout(w.ctx, time.Second)
				defer cancel()
				require.ErrorIs(w, l.Release(ctx), app.ErrUnavailable)
				restore()
				w.release(l)
				require.ErrorIs(w, errorOf(w.holder()), app.ErrNotFound)
			})
		})
	}
}

func TestLeadReturnsSoonDuringAnOutageWhateverTheTTL(t *testing.T) {
	run(t, func(w *world) {
		var returned time.Time
		w.NoErr(Lead(w.ctx, w.ada, []byte(leaseKey), func(context.Context, *Lease) error {
			w.intercept((*sim.Exchange).Drop)
			returned = time.Now()
			return nil
		}, TTL(time.Hour)))
		require.Equal(w, 15*time.Second, time.Since(returned))
	})
}

// A search tries the order in which a fenced write commits between the releasing task's last call and its Release.
func TestSearchHoldsATaskBackBeforeRelease(t *testing.T) {
	outcomes := map[app.Outcome]bool{}
	simtest.Exhaust(t, twoRegions(), sim.Bounds{AllOrders: true}, func(sw *simtest.World, _ *app.Client) {
		w := newWorld(sw)
		l := w.acquire(w.ada)
		w.Go("writer", func(ctx context.Context) error {
			outcomes[app.OutcomeOf(l.Update(ctx, writeToken(l)))] = true
			return nil
		})
		w.Go("releaser", l.Release)
		w.Wait()
		w.checkVersions()
	})
	require.True(t, outcomes[app.Committed], outcomes)
	require.True(t, outcomes[app.Aborted], outcomes)
}
