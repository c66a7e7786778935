package app

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/sm/smtest"
	"github.com/tikvx/tikvx/core/txn"
	"github.com/tikvx/tikvx/ports"
)

// TestKeeperOfEndedTransaction: between the end of a transaction and the cancel of its keeper nothing is begun. A
// request that locks the primary again would be unknown to the commit.
func TestKeeperOfEndedTransaction(t *testing.T) {
	for _, ended := range []bool{false, true} {
		k := &keeper{locks: &lockTable{lockedKeys: &lockedKeys{}}, due: ports.Never}
		k.Init(txn.KeepAliveParams{StartTS: 10, Primary: b("k"), ForUpdateTS: 10})
		env := &smtest.NewRunner(k).Env
		var out sm.Effects
		k.Step(env, &ports.Event{Kind: ports.EventStart}, &out)
		timer := ports.Event{Kind: ports.EventTimer, Tok: out.List[len(out.List)-1].Tok, Now: ports.Instant(time.Minute)}
		if out.Reset(); ended {
			k.locks.end()
		}
		k.Step(env, &timer, &out)
		require.Equal(t, ended, len(out.List) == 0)
	}
}
