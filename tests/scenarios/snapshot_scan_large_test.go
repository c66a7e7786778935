package scenarios_test

import (
	"context"
	"fmt"
	"iter"
	"os"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// largeValues is a cluster with largeValueCount values of one size.
type largeValues struct {
	t  *testing.T
	db *app.Client
	// perMiB is the number of pairs that fit into 1 MiB.
	perMiB int
	// limits has the number of pairs that each read has asked for.
	limits []int
}

const largeValueCount = 400

func largeValueKey(i int) []byte { return fmt.Appendf(nil, "k%03d", i) }

func withLargeValues(t *testing.T, raw bool, test func(context.Context, *largeValues)) {
	value := make([]byte, 20_000)
	if os.Getenv("TIKVX_FULL_SIZE") == "1" {
		value = make([]byte, 200_000)
	}
	synctest.Test(t, func(t *testing.T) {
		db, wall, err := embed.Open(sim.Config{RawKeys: raw})
		require.NoError(t, err)
		defer db.Close(context.Background())
		for i := range largeValueCount {
			if raw {
				err = db.Raw().Put(t.Context(), largeValueKey(i), value)
			} else {
				err = db.Update(t.Context(), func(_ context.Context, tx *app.Txn) error { return tx.Put(largeValueKey(i), value) })
			}
			require.NoError(t, err)
		}
		v := &largeValues{t: t, db: db, perMiB: 1 << 20 / len(value)}
		wall.Do(func(w *sim.World) { w.Intercept(ports.VerbNone, v.noteLimit) })
		test(t.Context(), v)
	})
}

func (v *largeValues) noteLimit(x *sim.Exchange) {
	switch r := x.Request.(type) {
	case *ports.ScanRequest:
		if !r.KeyOnly {
			v.limits = append(v.limits, int(r.Limit))
		}
	case *ports.RawScanRequest:
		v.limits = append(v.limits, int(r.Limit))
	case *ports.BatchGetRequest:
		v.limits = append(v.limits, len(r.Keys))
	}
}

// longestPage reads all values, and returns the highest limit of the requests after the first skip.
func longestPage[T any](v *largeValues, skip int, scan iter.Seq2[T, error]) int {
	n := 0
	for _, err := range scan {
		require.NoError(v.t, err)
		n++
	}
	require.Equal(v.t, largeValueCount, n)
	longest := slices.Max(v.limits[skip:])
	v.limits = nil
	return longest
}

func TestLargeValuesShrinkThePagesOfScans(t *testing.T) {
	t.Parallel()
	withLargeValues(t, false, func(ctx context.Context, v *largeValues) {
		s, err := v.db.Snapshot(ctx)
		require.NoError(v.t, err)
		require.Equal(v.t, v.perMiB, longestPage(v, 1, s.Scan(ctx)))
		require.Equal(v.t, v.perMiB, longestPage(v, 1, s.Scan(ctx, app.Reverse())))
		require.Equal(v.t, v.perMiB, longestPage(v, 1, s.ScanVersions(ctx)))
		require.Equal(v.t, 100, longestPage(v, 1, s.Scan(ctx, app.PageSize(100))))

		tx, err := v.db.Begin(ctx, app.Serializable())
		require.NoError(v.t, err)
		require.Equal(v.t, v.perMiB, longestPage(v, 1, tx.Scan(ctx)))
		require.NoError(v.t, tx.Put([]byte("sum"), []byte("1")))
		_, err = tx.Commit(ctx)
		require.NoError(v.t, err)
		require.InDelta(v.t, v.perMiB, slices.Max(v.limits), 2, "the validation")
	})
}

func TestLargeValuesShrinkThePagesOfRawScans(t *testing.T) {
	t.Parallel()
	withLargeValues(t, true, func(ctx context.Context, v *largeValues) {
		require.Equal(v.t, v.perMiB, longestPage(v, 1, v.db.Raw().Scan(ctx)))
		require.Equal(v.t, v.perMiB, longestPage(v, 1, v.db.Raw().Scan(ctx, app.Reverse())))
		var ranges []app.KeyRange
		for i := 0; i < largeValueCount; i += 10 {
			ranges = append(ranges, app.KeyRange{Start: largeValueKey(i), End: largeValueKey(i + 10)})
		}
		require.Equal(v.t, v.perMiB, longestPage(v, 16, v.db.Raw().ScanRanges(ctx, ranges)))
	})
}
