package monitor_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/ports"
)

// A batch with a key of another region is a violation, although no store rejects it.
func TestKeyOutsideRegionIsReported(t *testing.T) {
	c, d := newClientScript(t), newDisk()
	c.region.Range.End = mvcc.AppendEncoded(nil, []byte("m"))
	c.send(2, 1)
	for _, last := range []string{"b", "n"} {
		require.Empty(t, d.Wrong)
		c.sent[2].Request = &ports.BatchGetRequest{Keys: [][]byte{[]byte("a"), []byte(last)}}
		d.CheckKeysInRegion(c.sent[2], &c.region)
	}
	require.Len(t, d.Wrong, 1)
	require.Contains(t, d.Wrong[0], "sends BatchGet for keys that region 7 does not hold")
}
