package load

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

// A key is put, deleted and put again. A read may return an earlier state only if that write was sent twice.
func TestStaleReadNeedsRetriedWrite(t *testing.T) {
	for _, x := range []struct {
		found          string
		at             ports.Instant
		retried, stale int
	}{
		{"", 5, -1, 0}, {"", 15, -1, 0}, {"", 25, -1, 1}, {"a", 35, -1, 0}, {"a", 45, -1, 1}, {"a", 45, 0, 0},
		{"b", 45, -1, 1}, {"b", 65, -1, 0}, {"", 65, -1, 1}, {"", 65, 0, 1}, {"", 65, 1, 0},
	} {
		ops := []RegisterOp{
			{Kind: RegisterWrite, New: "a", Began: 10, Ended: 20}, {Kind: RegisterWrite, Began: 30, Ended: 40},
			{Kind: RegisterWrite, New: "b", Began: 50, Ended: 60}, {Found: x.found, Began: x.at, Ended: x.at + 1},
		}
		require.Len(t, staleReads(ops, map[int]bool{x.retried: true}), x.stale, "%+v", x)
	}
}
