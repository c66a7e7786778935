package serve_test

import (
	"context"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/ports"
)

// While the leader's server rejects the client, requests are forwarded through another store. Forwarding stops after
// the server accepts the client again.
func TestRequestsAreForwardedWhileLeaderIsDisconnected(t *testing.T) {
	c, _ := start(t, sim.Config{RawKeys: true})
	var leader ports.Peer
	c.Do(func(w *sim.World) { r := w.Regions()[0]; leader, _ = r.Peer(r.Leader) })
	c.Disconnect(leader.Store)
	db, err := tikvx.Open(t.Context(), []string{c.PD()}, tikvx.WithForwarding())
	require.NoError(t, err)
	defer db.Close(context.Background())
	forwards := func() bool {
		return slices.ContainsFunc(db.Health().Stores, func(s tikvx.StoreHealth) bool { return s.Via != 0 })
	}
	resending := db.Raw(tikvx.Unordered()) // the first attempt reaches the server, so it may have been applied
	require.NoError(t, resending.Put(t.Context(), []byte("k"), []byte("v")))
	sum, err := db.Raw().Checksum(t.Context(), tikvx.KeyRange{}) // a unary call
	require.NoError(t, err)
	require.EqualValues(t, 1, sum.Pairs)
	require.True(t, forwards())

	for c.Reconnect(leader.Store); forwards(); {
		_, err := db.Raw().Get(t.Context(), []byte("k"))
		require.NoError(t, err)
	}
}
