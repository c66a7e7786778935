package query_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app/query"
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/ports"
)

// A store reports newer buckets whose bounds are no memcomparable keys. They only choose where tasks are cut, so each
// row is still read once.
func TestMalformedBucketBoundsLoseNoRow(t *testing.T) {
	t.Parallel()
	withBuckets(t, func(w *planWorld, _ *int) {
		cut := key.AppendMemcomparable(nil, rowKey(5))
		reported := false
		w.watch(func(x *sim.Exchange, q *ports.CoprocessorRequest) {
			if !reported {
				reported = true
				x.AnswerRegionError(ports.RegionFault{
					Kind: ports.FaultBucketVersionNotMatch, BucketVersion: q.BucketVersion + 1,
					BucketKeys: [][]byte{nil, {0x01}, cut[:len(cut)-3], nil},
				})
			}
		})
		for range 2 { // the second query finds the bounds in the region cache
			require.Equal(t, w.rows, w.keys(w.parts(w.run(query.ByBucket(), query.InOrder()))...))
		}
	})
}
