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

// openWithEmbeddedPD opens a client whose Oracle and Placement only have the methods of these interfaces.
func openWithEmbeddedPD(t *testing.T, wall *sim.Wall, opts ...app.ClientOption) *app.Client {
	p := wall.Client("wrapped")
	db, err := app.New(app.Ports{
		Network: p, Oracle: struct{ ports.Oracle }{p}, Placement: struct{ ports.Placement }{p}, Timers: p, Close: p.Close,
	}, opts...)
	require.NoError(t, err)
	return db
}

func TestEmbeddedPlacementChecksTheSafePoint(t *testing.T) {
	t.Parallel()
	runOnWall(t, sim.Config{ClusterID: 7}, func(t *testing.T, wall *sim.Wall, other *app.Client) {
		ctx, db := t.Context(), openWithEmbeddedPD(t, wall)
		defer func() { require.NoError(t, db.Close(ctx)) }()
		require.NoError(t, put(ctx, other, "k", "old"))
		snapshot, err := db.Snapshot(ctx)
		require.NoError(t, err)
		require.NoError(t, put(ctx, other, "k", "new"))
		time.Sleep(11 * time.Minute)
		require.NoError(t, errorOf(other.Admin().GC(ctx, 10*time.Minute)))
		wall.Do((*sim.World).Compact)
		require.ErrorIs(t, errorOf(snapshot.Get(ctx, b("k"))), app.ErrTooOld)
		require.EqualValues(t, 7, db.Admin().ClusterID())
	})
}

func TestEmbeddedOracleReportsATimestampService(t *testing.T) {
	t.Parallel()
	runOnWall(t, withTimestampService(), func(t *testing.T, wall *sim.Wall, _ *app.Client) {
		db := openWithEmbeddedPD(t, wall, app.FastCommits(), app.WithKeyspace("shop"))
		defer func() { require.NoError(t, db.Close(t.Context())) }()
		var c app.Commit
		require.NoError(t, db.Update(t.Context(), func(_ context.Context, tx *app.Txn) error {
			return tx.Put(b("k"), b("v"))
		}, app.ReportCommit(&c)))
		require.Equal(t, app.TwoPhase, c.Mode)
	})
}
