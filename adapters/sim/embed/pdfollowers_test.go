package embed_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/ports"
)

// lagPD makes region lookups fail: always at PD's followers, and before an instant also at the PD leader. With
// [ports.CauseNone] they get an empty reply.
func lagPD(w *sim.World, until ports.Instant, cause ports.CauseKind) {
	w.InterceptPD(func(x *sim.PDExchange) {
		q := x.Query
		if q == nil || q.Kind == ports.QueryStore || q.Kind == ports.QueryStores || q.Fresh && w.Now() >= until {
			return
		}
		x.Hold()
		w.After(w.Now().Add(time.Millisecond), func() {
			if cause == ports.CauseNone {
				x.Answer(sim.PDReply{})
			} else {
				x.Fail(cause)
			}
		})
	})
}

// A call is served soon after PD's leader knows its region, whatever the followers answer.
func TestFollowersOfPDLag(t *testing.T) {
	answers := rapid.SampledFrom([]ports.CauseKind{ports.CauseNone, ports.CauseConnection, ports.CauseNotFound})
	rapid.Check(t, func(t *rapid.T) {
		w, err := sim.New(sim.Config{})
		require.NoError(t, err)
		defer w.Close()
		late := time.Duration(rapid.IntRange(0, 5000).Draw(t, "milliseconds")) * time.Millisecond
		lagPD(w, w.Now().Add(late), answers.Draw(t, "answer"))
		db, _, err := embed.Tasks(w, "c", rapid.Uint64().Draw(t, "seed"))
		require.NoError(t, err)
		task := w.Go("writer", func(*sim.Task) {
			ctx, cancel := embed.Context(w, late+4*time.Second)
			defer cancel()
			err = put(ctx, db, "k", "v")
		})
		require.True(t, w.Run(w.Now().Add(time.Minute), task.Done))
		require.NoError(t, err)
	})
}
