package simtest

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// discardSink drops all events.
type discardSink struct{}

func (discardSink) Post(ports.Event) {}

// A request that would crash a real store fails the run immediately.
func TestViolationsFailARun(t *testing.T) {
	r := Try(t, sim.Config{}, 1, func(w *World, _ *app.Client) {
		w.Do(func(world *sim.World) {
			unbounded := &ports.UnsafeDestroyRangeRequest{}
			world.Client("rogue").Submit(
				ports.Endpoint{Store: 1}, &ports.Header{}, unbounded, ports.Never, ports.Tok{Gen: 1}, discardSink{})
		})
		w.NoErr(w.Context().Err())
		w.Errorf("the test went on")
	})
	require.NotEmpty(t, r.Failures)
	require.Equal(t, "violation", r.Failures[0].Kind)
	require.Contains(t, r.Failures[0].Text, `client rogue has sent a request that ends the process of a TiKV`)
	require.Contains(t, r.Failures[0].Text, `UnsafeDestroyRange`)
}
