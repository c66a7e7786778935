package read

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/fanout"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/coretest"
)

// After Forget, a BatchGet retains nothing from its last use.
func TestBatchGetForgetClearsState(t *testing.T) {
	view, keys := coretest.ManyRegions(20)
	env := benchEnv(view)
	var m BatchGet
	var out sm.Effects
	m.Init(keys, ms(100), Options{}, 20*second)
	m.Step(&env, &ports.Event{Kind: ports.EventStart}, &out)
	busy := m.fan.Busy()
	require.True(t, busy.Has(19))
	m.Step(&env, &ports.Event{Kind: ports.EventCancel}, &out)
	require.True(t, m.Done())

	m.Forget()
	require.True(t, m.fan.Done())
	var fresh fanout.Engine[batchGetRequest]
	require.Equal(t, coretest.Fingerprint(&fresh), coretest.Fingerprint(&m.fan))
	for _, kv := range m.pairs[:cap(m.pairs)] {
		require.Zero(t, kv)
	}
	m.fan, m.pairs = fresh, nil
	require.Equal(t, BatchGet{}, m)
}
