package audit

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/app/record"
	"github.com/tikvx/tikvx/ports"
)

// A read is compared with every write of unknown outcome that it may see, and with only a few other writes.
func TestReadIsComparedWithFewUnknownWrites(t *testing.T) {
	const n = 500
	a := checker{keys: map[uint64]*keyState{},
		writes: []write{{start: gapMargin}}} // a write whose transaction has no recorded outcome
	for i := range ports.Timestamp(n) {
		start := (i+1)*gapMargin + 1
		a.writes = append(a.writes, write{start: start, txn: txn{start, record.Unknown, start + i%3*gapMargin}})
	}
	a.index()
	k := a.keys[0]
	for i := range ports.Timestamp(2 * n) {
		after, s := i*gapMargin/2, keyRead{ts: i*gapMargin/2 + 2}
		near := slices.Collect(k.nearbyUnknown(after, s))
		require.Less(t, len(near), 8)
		for j := range k.unknown {
			if w := &k.unknown[j]; w.mayBeVisible(after, s) {
				require.True(t, slices.Contains(near, w), "read %d, write %d", i, j)
			}
		}
	}
}
