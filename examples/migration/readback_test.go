package migration

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

// The callers' keys and names are not UTF-8.
var callers = []string{"\xff\x00", "\xff\xff"}

func TestRenameStoresWhatItReports(t *testing.T) {
	simtest.Check(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		w.NoErr(put(w.Context(), db, "\xff", "v"))
		w.NoErr(rename(w.Context(), db, []byte("\xff"), []byte("\xff")))
		errs := make([]error, 2)
		for i, to := range callers {
			w.Go(fmt.Sprint("caller-", i), func(ctx context.Context) error {
				errs[i] = rename(ctx, db, []byte("\xff"), []byte(to))
				return nil
			})
		}
		w.Wait()
		keys, err := names(w.Context(), db, []byte("\xff"))
		w.NoErr(err)
		require.Len(w, keys, 1)
		for i, to := range callers {
			if tikvx.OutcomeOf(errs[i]) != tikvx.Unknown {
				require.Equal(w, errs[i] == nil, keys[0] == to, "%v", errs[i])
			}
		}
	})
}

func TestClaimStoresWhatItReports(t *testing.T) {
	simtest.Check(t, sim.Config{RawKeys: true}, func(w *simtest.World, db *tikvx.Client) {
		free, errs := make([]bool, 2), make([]error, 2)
		for i, owner := range callers {
			w.Go(fmt.Sprint("caller-", i), func(ctx context.Context) error {
				free[i], errs[i] = claim(ctx, db, key, []byte(owner))
				return nil
			})
		}
		w.Wait()
		_, err := claim(w.Context(), db, key, []byte("last"))
		w.NoErr(err)
		stored, err := db.Raw().Get(w.Context(), key)
		w.NoErr(err)
		for i, owner := range callers {
			if tikvx.OutcomeOf(errs[i]) != tikvx.Unknown {
				require.Equal(w, string(stored) == owner, free[i], "%v", errs[i])
			}
		}
	})
}
