package tikvx_test

// These tests check what the responses of PD and the stores carry over gRPC.

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/serve"
)

func openOnOneStore(t *testing.T, cfg serve.Config) (*tikvx.Client, *serve.Cluster) {
	t.Helper()
	c := serveWorld(t, sim.Config{Stores: 1}, cfg)
	db, err := tikvx.Open(t.Context(), []string{c.PD()})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close(context.Background())) })
	return db, c
}

func TestStoresHaveTheirAddressesAndVersion(t *testing.T) {
	db, c := openOnOneStore(t, serve.Config{Version: "8.5.7"})
	stores, err := db.Admin().Stores(t.Context())
	require.NoError(t, err)
	require.Len(t, stores, 1)
	s := stores[0]
	require.Equal(t, []string{c.Store(1), c.Store(1), "8.5.7"}, []string{s.Address, s.StatusAddress, s.Version})
}

func TestExistsReceivesNoValue(t *testing.T) {
	db, _ := openOnOneStore(t, serve.Config{})
	ctx, key, value := t.Context(), []byte("k"), make([]byte, 10_000)
	require.NoError(t, db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error { return tx.Put(key, value) }))
	var cost tikvx.Cost
	tx, err := db.Begin(ctx, tikvx.ReportCost(&cost))
	require.NoError(t, err)
	found, err := tx.Exists(ctx, key)
	require.NoError(t, err)
	require.True(t, found)
	require.Less(t, cost.Received, int64(len(value)))
	_, err = tx.Get(ctx, key)
	require.NoError(t, err)
	require.Greater(t, cost.Received, int64(len(value)))
}
