package pairs

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

func TestOnlyALockOnThePrimaryExcusesTheRollbackOfAFlush(t *testing.T) {
	flush := &ports.FlushRequest{
		StartTS: 1, Primary: []byte("a"), Mutations: []ports.Mutation{{Key: []byte("a")}, {Key: []byte("b")}},
	}
	// isExcused repeats the flush, which meets a lock on each key in turn. Then a reader rolls the transaction back.
	isExcused := func(lockedKeys ...string) bool {
		var m BlockedPrimaries
		for _, k := range lockedKeys {
			m.Executed(flush, &ports.FlushReply{
				Errors: []ports.KeyError{{Kind: ports.KeyLocked, Lock: ports.Lock{Key: []byte(k)}}},
			})
		}
		m.Executed(&ports.CheckTxnStatusRequest{LockTS: 1},
			&ports.CheckTxnStatusReply{Action: ports.ActionLockNotExistRollback})
		return m.RolledBack(1)
	}
	require.True(t, isExcused("a"))
	require.False(t, isExcused())
	require.False(t, isExcused("b"))
	require.False(t, isExcused("a", "b"))
}
