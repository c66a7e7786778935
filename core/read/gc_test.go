package read

import (
	"maps"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// maybeRunGC randomly advances the GC safe point past the snapshot and deletes some of the snapshot's data.
func (c *readCluster) maybeRunGC() {
	if !c.Env.SafePoint.Checked || c.SafePoint > snapshotTS || c.Draw(0, 5, "collect") > 0 {
		return
	}
	c.SafePoint = snapshotTS + 1
	for _, k := range slices.Sorted(maps.Keys(c.commitTS)) {
		if c.Flip("garbage") {
			c.DropRecords([]byte(k))
		}
	}
}

// If GC removes data during a read, the read either returns the complete snapshot or fails with FailTooOld.
func TestReadIsCompleteOrTooOldUnderGC(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := newReadCluster(t)
		c.Env.SafePoint = sm.SafePoint{Checked: true}
		snapshot, name := c.snapshot(), c.drawKey("get")
		one := map[string]string{}
		if v, ok := snapshot[name]; ok {
			one[name] = v
		}
		got, want := map[string]string{}, snapshot
		var failure *sm.Failure
		switch rapid.IntRange(0, 2).Draw(t, "kind") {
		case 0:
			m := new(Get)
			m.Init([]byte(name), snapshotTS, Options{}, farDeadline)
			m = runToResult(c, m)
			if value, found := m.Value(); found {
				got[name] = string(value)
			}
			failure, want = m.Failure(), one
		case 1:
			m := new(BatchGet)
			m.Init([][]byte{[]byte(name)}, snapshotTS, Options{}, farDeadline)
			m = runToResult(c, m)
			for _, kv := range m.Pairs() {
				got[string(kv.Key)] = string(kv.Value)
			}
			failure, want = m.Failure(), one
		case 2:
			for more, left := true, (ports.KeyRange{}); more; {
				m := new(ScanPage)
				m.Init(left, snapshotTS, 10, false, false, Options{}, farDeadline)
				m = runToResult(c, m)
				for _, kv := range m.Pairs() {
					got[string(kv.Key)] = string(kv.Value)
				}
				left, more = m.Next()
				failure, more = m.Failure(), more && !m.Failure().Failed()
			}
		}
		if failure.Failed() {
			require.Equal(t, sm.FailTooOld, failure.Code, "%+v", failure)
			require.Greater(t, c.SafePoint, snapshotTS)
			return
		}
		require.Equal(t, want, got)
	})
}
