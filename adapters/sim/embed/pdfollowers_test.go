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

// laggingPD is a PD whose followers never answer with a region, and whose leader does from an instant on.
type laggingPD struct {
	*sim.Client
	world *sim.World
	from  ports.Instant
	// vain is the answer without a region.
	vain ports.Event
}

// Ask implements [ports.Placement].
func (p *laggingPD) Ask(q *ports.Query, deadline ports.Instant, tok ports.Tok, sink ports.Sink) {
	if q.Kind == ports.QueryStore || q.Kind == ports.QueryStores || q.Fresh && p.Now() >= p.from {
		p.Client.Ask(q, deadline, tok, sink)
		return
	}
	ev := p.vain
	ev.Tok, ev.Now = tok, p.Now().Add(time.Millisecond)
	p.world.After(ev.Now, func() { sink.Post(ev) })
}

// A call is served soon after PD's leader knows its region, whatever the followers answer.
func TestFollowersOfPDLag(t *testing.T) {
	answers := rapid.SampledFrom([]ports.Event{
		{Kind: ports.EventPlaced}, {Kind: ports.EventRefused, Cause: ports.Cause{Kind: ports.CauseConnection}},
		{Kind: ports.EventRefused, Cause: ports.Cause{Kind: ports.CauseNotFound}},
	})
	rapid.Check(t, func(t *rapid.T) {
		w, err := sim.New(sim.Config{})
		require.NoError(t, err)
		defer w.Close()
		late := time.Duration(rapid.IntRange(0, 5000).Draw(t, "milliseconds")) * time.Millisecond
		pd := &laggingPD{Client: w.Client("c"), world: w, from: w.Now().Add(late), vain: answers.Draw(t, "answer")}
		db, err := embed.TasksPlaced(w, pd.Client, pd, rapid.Uint64().Draw(t, "seed"))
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
