package guide

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/ports"
)

// A page has 256 pairs. Small subfolders share pages, and a large one costs one page.
func TestListingOfAFolderNeedsFewRequests(t *testing.T) {
	for _, c := range []struct{ folders, files, requests int }{{100, 2, 1}, {100, 10, 4}, {4, 1000, 5}} {
		result := simtest.Try(t, sim.Config{}, 1, func(w *simtest.World, db *tikvx.Client) {
			want := []string{"a"}
			w.NoErr(db.Update(w.Context(), func(_ context.Context, tx *tikvx.Txn) error {
				for i := range c.folders * c.files {
					w.NoErr(tx.Put(fmt.Appendf(nil, "top/f%03d/%d", i%c.folders, i), []byte("v")))
				}
				w.NoErr(tx.Put([]byte("top0"), []byte("v")))
				return tx.Put([]byte("top/a"), []byte("v"))
			}))
			for i := range c.folders {
				want = append(want, fmt.Sprintf("f%03d/", i))
			}
			s, err := db.Snapshot(w.Context())
			w.NoErr(err)
			for _, err := range s.Scan(w.Context()) { // waits for the commit's locks
				w.NoErr(err)
			}
			requests := 0
			w.Intercept(ports.VerbScan, func(x *sim.Exchange) {
				requests++
				require.LessOrEqual(t, int(x.Request.(*ports.ScanRequest).Limit), 256)
			})
			names, err := listFolder(w.Context(), s, "top/")
			w.NoErr(err)
			require.Equal(w, want, names)
			require.Equal(w, c.requests, requests)
		})
		require.Empty(t, result.Failures, "%+v", c)
	}
}

// The checker of serial orders does not take the keys that a listing has skipped for absent ones.
func TestListingReadsOnlyWhatItDoesNotSkip(t *testing.T) {
	result := simtest.Try(t, sim.Config{}, 1, func(w *simtest.World, db *tikvx.Client) {
		w.RequireSerializable()
		for _, key := range []string{"top/a/1", "top/a/2", "top/b/1", "top/b/2", "top/c"} {
			w.NoErr(db.Update(w.Context(), func(ctx context.Context, tx *tikvx.Txn) error {
				_, err := listFolder(ctx, tx, "top/")
				w.NoErr(err)
				return tx.Put([]byte(key), []byte("v"))
			}, tikvx.Serializable()))
		}
	})
	require.Empty(t, result.Failures)
}
