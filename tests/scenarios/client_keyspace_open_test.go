package scenarios_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// Only an enabled keyspace can be opened. After any other response of PD, or none, Open closes its connections.
func TestOpenClosesItsPortsUnlessTheKeyspaceIsEnabled(t *testing.T) {
	t.Parallel()
	inState := func(state ports.KeyspaceState) func(*sim.PDExchange, *ports.AdminReply) {
		return func(_ *sim.PDExchange, r *ports.AdminReply) { r.Keyspace.State = state }
	}
	for name, change := range map[string]func(*sim.PDExchange, *ports.AdminReply){
		"enabled":       inState(ports.KeyspaceEnabled),
		"disabled":      inState(ports.KeyspaceDisabled),
		"archived":      inState(ports.KeyspaceArchived),
		"tombstone":     inState(ports.KeyspaceTombstone),
		"unknown state": inState(99),
		"no response":   func(x *sim.PDExchange, _ *ports.AdminReply) { x.Drop() },
	} {
		cfg := sim.Config{API: sim.APIV2, Keyspaces: testKeyspaces()}
		runOnWall(t, cfg, func(t *testing.T, wall *sim.Wall, _ *app.Client) {
			wall.Do(func(w *sim.World) {
				onAdminReply(w, func(x *sim.PDExchange, r *ports.AdminReply) {
					if x.Admin.Kind == ports.AdminKeyspace {
						change(x, r)
					}
				})
			})
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			defer cancel()
			closed := false
			db, err := app.Open(ctx, func(context.Context, app.Connection) (app.Ports, error) {
				c := wall.Client("tenant")
				return app.Ports{Network: c, Oracle: c, Placement: c, Timers: c, Close: func() {
					closed = true
					c.Close()
				}}, nil
			}, app.WithKeyspace("app"))
			require.Equal(t, name != "enabled", err != nil, "%s: %v", name, err)
			require.Equal(t, err != nil, closed, name)
			if err == nil {
				require.NoError(t, db.Close(t.Context()))
			}
		})
	}
}
