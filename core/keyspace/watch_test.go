package keyspace

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/smtest"
)

func TestContract(t *testing.T) {
	w := &Watch{gen: 1, next: 2, name: "shop", state: ports.KeyspaceDisabled}
	smtest.Contract(t, w)
	require.Equal(t, "keyspace.Watch asking", w.String())
	require.False(t, w.Done() || w.Answers(&ports.Ask{}) || w.Learns(nil, 0, &ports.Fact{}))
}

func TestOnlyAnAnswerAboutTheKeyspaceChangesItsState(t *testing.T) {
	knobs := sm.DefaultKnobs()
	env := sm.Env{Knobs: &knobs}
	var w Watch
	var views sm.Views
	now := ports.Instant(1)
	sweep := func() []sm.Effect {
		var out sm.Effects
		now = now.Add(Interval)
		w.Step(&env, &ports.Event{Kind: ports.EventSweep, Now: now}, &out)
		return out.List
	}
	answer := func(kind ports.EventKind, reply *ports.AdminReply) bool {
		asked := sweep()
		require.Len(t, asked, 1)
		require.Equal(t, "shop", asked[0].Admin.Name)
		require.Empty(t, sweep(), "one request at a time")
		w.Step(&env, &ports.Event{Kind: kind, Tok: asked[0].Tok, Now: now, Admin: reply}, new(sm.Effects))
		return w.Publish(&views)
	}
	require.Empty(t, append(sweep(), sweep()...), "without a keyspace")
	env.Codec.Keyspace = &key.Keyspace{ID: 7, Name: "shop"}
	require.Empty(t, sweep())

	require.True(t, answer(ports.EventPlaced,
		&ports.AdminReply{Keyspace: ports.Keyspace{ID: 7, State: ports.KeyspaceDisabled}}))
	require.Contains(t, views.Warning, `"shop" is disabled`)
	require.False(t, answer(ports.EventRefused, nil))
	require.False(t, answer(ports.EventPlaced, &ports.AdminReply{Refusal: ports.AdminRefusedNoKeyspace}))
	require.False(t, answer(ports.EventPlaced, &ports.AdminReply{Keyspace: ports.Keyspace{ID: 8}}))
	require.Equal(t, ports.KeyspaceDisabled, views.KeyspaceState)
	require.True(t, answer(ports.EventPlaced, &ports.AdminReply{Keyspace: ports.Keyspace{ID: 7}}))
	require.Equal(t, ports.KeyspaceEnabled, views.KeyspaceState)
}
