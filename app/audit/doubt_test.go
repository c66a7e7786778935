package audit

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/app/record"
	"github.com/tikvx/tikvx/ports"
)

// TestReadsMeetFewDoubts: a read is compared with all writes of unknown outcome that it can see, and with few others.
func TestReadsMeetFewDoubts(t *testing.T) {
	const n = 500
	a := audit{keys: map[uint64]*key{}}
	a.writes = []write{{start: slack}} // its transaction has no outcome
	for i := range ports.Timestamp(n) {
		start := (i+1)*slack + 1
		a.writes = append(a.writes, write{start: start, txn: txn{start, record.Unknown, start + i%3*slack}})
	}
	a.index()
	k := a.keys[0]
	for i := range ports.Timestamp(2 * n) {
		after, s := i*slack/2, sight{ts: i*slack/2 + 2}
		near := slices.Collect(k.near(after, s))
		require.Less(t, len(near), 8)
		for j := range k.unsure {
			if w := &k.unsure[j]; w.visible(after, s) {
				require.True(t, slices.Contains(near, w), "read %d, write %d", i, j)
			}
		}
	}
}
