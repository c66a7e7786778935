package tables_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/tables"
	"github.com/tikvx/tikvx/ports"
)

// Exactly one table handles each kind of fact and lookup, except that both the region cache and the store cache handle
// facts about a peer and its store. No table handles a value of an unknown type.
func TestEveryKindHasOneTable(t *testing.T) {
	list, env := tables.New(), &sm.Env{Knobs: new(sm.Knobs)}
	learns := func(fact ports.Fact) func(sm.Table) bool {
		fact.CommitTS = 1
		return func(m sm.Table) bool { return m.Learns(env, 1, &fact) }
	}
	count := func(is func(sm.Table) bool) (n int) {
		for _, table := range list {
			if is(table) {
				n++
			}
		}
		return n
	}
	for kind := range ports.FactValue {
		require.Equal(t, 1, count(learns(ports.Fact{Kind: kind})), "fact %d", kind)
	}
	for _, kind := range []ports.FactKind{ports.FactStoreAlive, ports.FactSilent} {
		require.Equal(t, 2, count(learns(ports.Fact{Kind: kind, Peer: ports.Peer{ID: 3}, Store: 1})), "fact %d", kind)
	}
	for kind := range ports.AskValue {
		require.Equal(t, 1, count(func(m sm.Table) bool { return m.Answers(&ports.Ask{Kind: kind}) }), "question %d", kind)
	}
	type unknown struct{}
	value := &unknown{}
	require.Zero(t, count(learns(ports.Fact{Kind: ports.FactValue, Value: value})))
	require.Zero(t, count(func(m sm.Table) bool { return m.Answers(&ports.Ask{Kind: ports.AskValue, Value: value}) }))
}

// All views are published before a table's first step, so that early operations see them. Unchanged views are not
// published again.
func TestPublishBeforeTheFirstStep(t *testing.T) {
	var v sm.Views
	list := tables.New()
	for _, table := range list {
		table.Publish(&v)
	}
	require.NotNil(t, v.Regions)
	require.NotNil(t, v.Stores)
	require.NotNil(t, v.Txns)
	require.Equal(t, sm.SafePoint{Checked: true}, v.SafePoint)
	for _, table := range list {
		require.False(t, table.Publish(&v), "%s", table)
	}
}
