package main

import (
	"context"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

func TestVisitKeepsACountThatItCannotRead(t *testing.T) {
	simtest.Check(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		const page = "\x00\xff"
		key := []byte("visits/" + page)
		w.NoErr(db.Update(w.Context(), func(_ context.Context, tx *tikvx.Txn) error { return tx.Put(key, []byte("41\n")) }))
		for _, name := range []string{"ada", "bob"} {
			w.Go(name, func(ctx context.Context) error {
				_, err := visit(ctx, db, page)
				require.Equal(w, tikvx.Aborted, tikvx.OutcomeOf(err))
				return nil
			})
		}
		w.Wait()
		_, err := visit(w.Context(), db, page)
		require.ErrorIs(w, err, strconv.ErrSyntax)
		count, err := db.Get(w.Context(), key)
		w.NoErr(err)
		require.Equal(w, "41\n", string(count))
	})
}
