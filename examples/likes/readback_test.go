package main

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

func TestLikeStoresWhatItReports(t *testing.T) {
	simtest.Check(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		const post = "\x00\xff"
		users, errs := []string{"", "\x00"}, make([]error, 2)
		for i, user := range users {
			w.Go(fmt.Sprint("user-", i), func(ctx context.Context) error {
				_, errs[i] = like(ctx, db, post, user)
				return nil
			})
		}
		w.Wait()
		total, err := like(w.Context(), db, post, "last")
		w.NoErr(err)
		s, err := db.Snapshot(w.Context())
		w.NoErr(err)
		stored := 1
		for i, user := range users {
			liked, err := s.Exists(w.Context(), likes.Key(post, user))
			w.NoErr(err)
			if tikvx.OutcomeOf(errs[i]) != tikvx.Unknown {
				require.Equal(w, errs[i] == nil, liked, "%v", errs[i])
			}
			if liked {
				stored++
			}
		}
		require.Equal(w, stored, total)
	})
}
