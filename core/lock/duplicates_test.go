package lock

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

// The response to a batch get can report a lock more than once.
func TestRepeatedLockIsResolvedOnce(t *testing.T) {
	jobs, ok := groupLocks([]ports.Lock{prewriteLock("a"), prewriteLock("b"), prewriteLock("a"), prewriteLock("b")})
	require.True(t, ok)
	require.Len(t, jobs, 1)
	require.Equal(t, [][]byte{[]byte("a"), []byte("b")}, jobs[0].keys)
}
