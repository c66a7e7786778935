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

// TestStoppedHeartbeatSendsNothing: between the stop of a heartbeat and the cancel of its machine nothing is begun.
// A request that locks the primary again would be unknown to the commit.
func TestStoppedHeartbeatSendsNothing(t *testing.T) {
	for _, ended := range []bool{false, true} {
		k := &heartbeatMachine{shared: &heartbeat{locks: &txnLocks{}, holdAt: ports.Never}}
		k.Init(txn.KeepAliveParams{StartTS: 10, Primary: b("k"), ForUpdateTS: 10})
		env := &smtest.NewRunner(k).Env
		var out sm.Effects
		k.Step(env, &ports.Event{Kind: ports.EventStart}, &out)
		timer := ports.Event{Kind: ports.EventTimer, Tok: out.List[len(out.List)-1].Tok, Now: ports.Instant(time.Minute)}
		if out.Reset(); ended {
			k.shared.stop()
		}
		k.Step(env, &timer, &out)
		require.Equal(t, ended, len(out.List) == 0)
	}
}
