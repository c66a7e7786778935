package drive

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

// burst takes n operations from a pool at once, and releases them.
func burst(pool *Pool[fakeMachine], n int) {
	var ops []*Op[fakeMachine]
	for range n {
		ops = append(ops, pool.Op())
	}
	for _, op := range ops {
		op.Release()
	}
}

// A pool keeps the operations that its load needs, and drops the others from its list and from the registry.
func TestPoolIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, _ := startDriver(nil)
		pool := fakePool(d)
		before := len(d.registry.all())
		requireSize := func(n int) {
			t.Helper()
			synctest.Wait()
			require.Equal(t, n, len(pool.free))
			require.Equal(t, before+n, len(d.registry.all()))
		}
		for _, load := range []int{4, 4, 4, 2, 2} {
			burst(pool, load*maxIdle)
			advanceTime(sweepInterval)
			requireSize(min(4, load+1) * maxIdle)
		}
		require.EqualValues(t, before+4*maxIdle, d.registry.last, "no operation was built twice")

		for range 2 {
			burst(pool, 4*maxIdle)
			advanceTime(2 * sweepInterval)
			requireSize(maxIdle)
			require.Less(t, cap(pool.free), 2*maxIdle)
			require.Empty(t, d.oversized.list)
		}

		burst(pool, 4*maxIdle)
		closeDriver(t, d)
		requireSize(maxIdle)
	})
}
