package client_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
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

func TestOpenWaitsUntilPDHasKeyspaces(t *testing.T) {
	runOnWall(t, sim.Config{}, func(t *testing.T, wall *sim.Wall, _ *tikvx.Client) {
		bootstrap := time.Now().Add(5 * time.Second) // PD has no keyspaces until its first store has started
		wall.Do(func(w *sim.World) {
			w.InterceptPD(func(x *sim.PDExchange) {
				if x.Admin == nil || !time.Now().Before(bootstrap) {
					return
				}
				reply := &ports.AdminReply{}
				if x.Admin.Kind == ports.AdminKeyspace {
					reply.Refusal = ports.AdminRefusedNoKeyspace
				}
				x.Answer(sim.PDReply{Admin: reply})
			})
		})
		db, err := embed.Client(wall, "early", tikvx.WithKeyspace("DEFAULT"))
		require.NoError(t, err)
		require.GreaterOrEqual(t, time.Now(), bootstrap)
		require.NoError(t, db.Close(t.Context()))
	})
}
