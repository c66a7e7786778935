package app

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/txn"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/smtest"
)

// A heartbeat sends no request between stop and the cancel event of its machine. Otherwise the commit would not know
// about a request that locks the primary again.
func TestStoppedHeartbeatSendsNothing(t *testing.T) {
	for _, stopped := range []bool{false, true} {
		k := &heartbeatMachine{shared: &heartbeat{locks: &txnLocks{}, holdAt: ports.Never}}
		k.Init(txn.KeepAliveParams{StartTS: 10, Primary: b("k"), ForUpdateTS: 10})
		env := &smtest.NewRunner(k).Env
		var out sm.Effects
		k.Step(env, &ports.Event{Kind: ports.EventStart}, &out)
		timer := ports.Event{Kind: ports.EventTimer, Tok: out.List[len(out.List)-1].Tok, Now: ports.Instant(time.Minute)}
		if out.Reset(); stopped {
			k.shared.stop()
		}
		k.Step(env, &timer, &out)
		require.Equal(t, stopped, len(out.List) == 0)
	}
}
