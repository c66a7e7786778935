package client_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

func TestOpenWaitsUntilAKeyspaceIsSplit(t *testing.T) {
	for name, c := range map[string]struct {
		keyspace    string
		split, took time.Duration
		err         error
		text        string
	}{
		"soon":    {keyspace: "DEFAULT", split: 7 * time.Second, took: 7 * time.Second},
		"never":   {"DEFAULT", time.Hour, 40 * time.Second, tikvx.ErrUnavailable, "has not split"},
		"unknown": {"other", time.Hour, 0, tikvx.ErrRejected, "no keyspace"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				db, _, err := embed.Open(sim.Config{KeyspaceSplitTime: c.split}, tikvx.WithKeyspace(c.keyspace))
				require.InDelta(t, c.took, time.Since(began), float64(time.Second))
				require.ErrorIs(t, err, c.err)
				if err != nil {
					require.ErrorContains(t, err, c.text)
					return
				}
				require.NoError(t, db.Close(t.Context()))
			})
		})
	}
}

// unbootstrappedPD has no keyspaces until an instant, like a PD whose first store has not started.
type unbootstrappedPD struct {
	*sim.WallClient
	until ports.Instant
}

// Administer implements [ports.Admin].
func (p unbootstrappedPD) Administer(r *ports.AdminRequest, deadline ports.Instant, tok ports.Tok, sink ports.Sink) {
	if p.Now() >= p.until {
		p.WallClient.Administer(r, deadline, tok, sink)
		return
	}
	reply := &ports.AdminReply{}
	if r.Kind == ports.AdminKeyspace {
		reply.Refusal = ports.AdminRefusedNoKeyspace
	}
	sink.Post(ports.Event{Kind: ports.EventPlaced, Tok: tok, Admin: reply})
}

func TestOpenWaitsUntilPDHasKeyspaces(t *testing.T) {
	runOnWall(t, sim.Config{}, func(t *testing.T, wall *sim.Wall, _ *tikvx.Client) {
		p := wall.Client("early")
		pd := unbootstrappedPD{WallClient: p, until: p.Now().Add(5 * time.Second)}
		db, err := app.New(app.Ports{Network: p, Oracle: p, Placement: pd, Timers: p, Close: p.Close},
			tikvx.WithKeyspace("DEFAULT"))
		require.NoError(t, err)
		require.GreaterOrEqual(t, p.Now(), pd.until)
		require.NoError(t, db.Close(t.Context()))
	})
}
