package route

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// TestStoreTableTransitions feeds every event to a store cache in every state. Afterwards each lookup must have a query
// and a timer pending, and each unhealthy store must have a probe pending.
func TestStoreTableTransitions(t *testing.T) {
	ask := func(b *harness, id ports.StoreID) {
		b.feed(ports.Event{Kind: ports.EventAsk, Ask: &ports.Ask{Kind: ports.AskStore, Store: id, Deadline: ports.Never}})
	}
	known := func(b *harness) {
		ask(b, 1)
		b.feed(ports.Event{Kind: ports.EventPlaced, Tok: b.lastToken(), Stores: []ports.Store{storeMeta(1)}})
	}
	suspect := func(b *harness) {
		known(b)
		b.feed(ports.Event{Kind: ports.EventLearn, Fact: &ports.Fact{Kind: ports.FactStoreFailed, Store: 1}})
	}
	for state, bring := range map[string]func(b *harness){
		"empty": func(*harness) {}, "asked": func(b *harness) { ask(b, 1) }, "known": known, "suspect": suspect,
		"pausing": func(b *harness) {
			ask(b, 1)
			b.feed(ports.Event{Kind: ports.EventRefused, Tok: b.lastToken()})
		},
		"unreachable": func(b *harness) {
			suspect(b)
			b.feed(ports.Event{Kind: ports.EventProbed, Tok: effectsOfKind(b, sm.EffectProbe)[0].Tok,
				Cause: ports.Cause{Kind: ports.CauseTimeout}})
		},
	} {
		for i := range everyEvent(ports.Tok{}) {
			for _, kind := range []string{"query", "probe", "rest", "stranger"} {
				b := newHarness(&StoreTable{})
				table := b.m.(*StoreTable)
				bring(b)
				tok := ports.Tok{Gen: 99}
				if len(table.stores) > 0 {
					s := &table.stores[0]
					tok.Gen = map[string]uint32{"query": s.query, "probe": s.probe, "rest": s.probeTimer, "stranger": 99}[kind]
				}
				ev := everyEvent(tok)[i]
				b.feed(ev)
				checkStores(t, b, table, fmt.Sprintf("%s, to %s: %s", state, kind, describe(&ev)))
			}
		}
	}
}

func checkStores(t *testing.T, b *harness, table *StoreTable, name string) {
	t.Helper()
	for i := range table.stores {
		s := &table.stores[i]
		if s.query != 0 {
			require.Contains(t, b.pending, s.query, name)
		}
		if s.probe != 0 {
			require.Contains(t, b.pending, s.probe, name)
		}
		if s.probeTimer != 0 {
			require.Contains(t, b.pending, s.probeTimer, name)
		}
		if s.resolved && s.entry.State != ports.StoreTombstone && s.entry.Liveness != sm.Reachable {
			require.NotZero(t, s.probe+s.probeTimer, "%s: no probe of store %d is pending", name, s.entry.ID)
		}
		if table.hasLookups(s.entry.ID) {
			require.NotZero(t, s.query, "%s: no query for store %d is pending", name, s.entry.ID)
		}
	}
	for _, ask := range table.lookups.list {
		require.Contains(t, b.pending, table.lookups.timer.gen, name)
		require.LessOrEqual(t, table.lookups.timer.at, ask.Deadline, name)
	}
	require.False(t, table.Done())
	require.NotEmpty(t, table.String())
}

func TestRestartedStoreGetsItsNewLabels(t *testing.T) {
	b := newHarness(&StoreTable{})
	table := b.m.(*StoreTable)
	place := func(zone string) {
		s := storeMeta(1)
		s.Labels = []ports.Label{{Key: "zone", Value: zone}}
		for _, e := range b.out.List {
			if e.Kind == sm.EffectQuery {
				b.feed(ports.Event{Kind: ports.EventPlaced, Tok: e.Tok, Stores: []ports.Store{s}})
				return
			}
		}
		t.Fatal("PD was not asked")
	}
	b.feed(ports.Event{Kind: ports.EventAsk, Ask: &ports.Ask{Kind: ports.AskStore, Store: 1, Deadline: ports.Never}})
	place("a")
	b.feed(ports.Event{Kind: ports.EventLearn, Fact: &ports.Fact{Kind: ports.FactStoreFailed, Store: 1}})
	place("b")
	require.True(t, hasLabels(table.View().Store(1), []ports.Label{{Key: "zone", Value: "b"}}))
	require.False(t, hasLabels(table.View().Store(1), []ports.Label{{Key: "zone", Value: "a"}}))
}

// Requests fail a hundred times a second for ten seconds, while the store responds to each probe.
func TestStoreGetsOneProbePerInterval(t *testing.T) {
	for timedOut, want := range map[bool]int{true: 10, false: 11} {
		b := newHarness(&StoreTable{})
		b.feed(ports.Event{Kind: ports.EventAsk, Ask: &ports.Ask{Kind: ports.AskStore, Store: 1, Deadline: ports.Never}})
		b.feed(ports.Event{Kind: ports.EventPlaced, Tok: b.lastToken(), Stores: []ports.Store{storeMeta(1)}})
		liveness := func() sm.Liveness { return b.m.(*StoreTable).View().Store(1).Liveness }
		probes, failed := 0, &ports.Fact{Kind: ports.FactStoreFailed, Store: 1, TimedOut: timedOut}
		for range 1000 {
			b.now = b.now.Add(10 * time.Millisecond)
			b.feed(ports.Event{Kind: ports.EventLearn, Fact: failed})
			for _, e := range effectsOfKind(b, sm.EffectProbe) {
				probes++
				b.feed(ports.Event{Kind: ports.EventProbed, Tok: e.Tok})
			}
			require.Equal(t, sm.Reachable, liveness())
		}
		require.Equal(t, want, probes)
		if timedOut {
			b.feed(ports.Event{Kind: ports.EventLearn, Fact: &ports.Fact{Kind: ports.FactStoreFailed, Store: 1}})
			require.Equal(t, sm.Suspect, liveness(), "a busy store that dies is avoided at once")
		}
	}
}
