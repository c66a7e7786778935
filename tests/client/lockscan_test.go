package client_test

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

// After one conflict each statement reads at a later timestamp than the loop around it.
func TestStatementsInALoopDoNotReadItsPageAgain(t *testing.T) {
	const rows = 300
	requests := func(conflict bool) int {
		var cost tikvx.Cost
		run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
			ctx := w.Context()
			var pairs []string
			for i := range rows {
				pairs = append(pairs, fmt.Sprintf("row/%05d", i), "value")
			}
			commitPairs(w, db, pairs...)
			tx, err := db.Begin(ctx, tikvx.Pessimistic(), tikvx.ReportCost(&cost))
			w.NoErr(err)
			if conflict {
				commitPairs(w, db, pairs[:2]...)
			}
			for kv, err := range tx.Scan(ctx, tikvx.Prefix(b("row/"))) {
				w.NoErr(errors.Join(err, tx.Statement(ctx, func(ctx context.Context) error {
					v, err := tx.GetForUpdate(ctx, kv.Key)
					return errors.Join(err, tx.Put(kv.Key, append(v, '!')))
				})))
			}
			require.Equal(w, rows, tx.Len())
			w.NoErr(tx.Rollback(ctx))
		})
		return cost.Requests
	}
	require.LessOrEqual(t, requests(true), requests(false)+2)
}
