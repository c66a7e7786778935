package simtest_test

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// claimTwice lets two serializable transactions find no claim, and then commit a claim each.
func claimTwice(w *simtest.World, db *app.Client) {
	ctx := w.Context()
	var txns []*app.Txn
	for i := range 2 {
		tx, err := db.Begin(ctx, app.Serializable())
		w.NoErr(err)
		for _, err := range tx.Scan(ctx, app.Prefix([]byte("claim/"))) {
			w.NoErr(err)
		}
		w.NoErr(tx.Put(fmt.Append(nil, "claim/", i), []byte("mine")))
		txns = append(txns, tx)
	}
	for _, tx := range txns {
		if _, err := tx.Commit(ctx); !errors.Is(err, app.ErrConflict) {
			w.NoErr(err)
		}
	}
}

func TestRunsCheckTheReadsOfSerializableTransactions(t *testing.T) {
	// blind makes the stores hide all keys from scans, and so from the validation.
	blind := func(w *simtest.World, db *app.Client) {
		w.Intercept(ports.VerbScan, func(x *sim.Exchange) {
			x.OnReply(func(r ports.Reply) { r.(*ports.ScanReply).Pairs = nil })
		})
		claimTwice(w, db)
	}
	inKeyspace := func(test simtest.Test) simtest.Test {
		return func(w *simtest.World, _ *app.Client) { test(w, w.Client("tenant", app.WithKeyspace("app"))) }
	}
	keyspaces := sim.Config{API: sim.APIV2, Keyspaces: []ports.Keyspace{{ID: 7, Name: "app"}}}
	require.Empty(t, simtest.Try(t, sim.Config{}, 1, claimTwice).Failures)
	require.Empty(t, simtest.Try(t, keyspaces, 1, inKeyspace(claimTwice)).Failures)
	for _, r := range []*simtest.Result{
		simtest.Try(t, sim.Config{}, 1, blind), simtest.Try(t, keyspaces, 1, inKeyspace(blind)),
	} {
		require.Len(t, r.Failures, 1)
		require.Contains(t, r.Failures[0].Text, `its read of ["claim/", "claim0") is not true`)
	}
}

// Versions that were removed outside transactions contradict no read.
func TestRemovedDataIsNoViolation(t *testing.T) {
	r := simtest.Try(t, sim.Config{}, 1, func(w *simtest.World, db *app.Client) {
		ctx, read := w.Context(), []byte("read")
		w.NoErr(db.Update(ctx, func(_ context.Context, tx *app.Txn) error { return tx.Put(read, read) }))
		w.NoErr(db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
			_, err := tx.Get(ctx, read)
			return err
		}, app.Serializable()))
		w.Do((*sim.World).DeleteAll)
	})
	require.Empty(t, r.Failures)
}
