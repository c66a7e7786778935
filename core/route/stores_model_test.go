package route

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// The test feeds facts and responses, including PD errors, in any order. A store that calls avoid must always have a
// probe in flight or scheduled, or it would be avoided forever. Once PD and the stores respond, all stores must become
// reachable.
func TestStoresBecomeReachableAgain(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		table := &StoreTable{}
		m := &storeModel{harness: newHarness(table), t: t, table: table}
		for range 40 {
			m.step()
			m.check()
		}
		m.recover()
	})
}

// storeModel completes a store cache's effects in random order.
type storeModel struct {
	*harness
	t     *rapid.T
	table *StoreTable
	// list holds the pending effects.
	list []sm.Effect
}

func (m *storeModel) deliver(ev ports.Event) {
	m.feed(ev)
	for _, e := range m.out.List {
		if e.Tok.Gen != 0 {
			m.list = append(m.list, e)
		}
	}
}

func (m *storeModel) step() {
	m.now = m.now.Add(rapid.SampledFrom([]time.Duration{0, time.Millisecond, time.Second}).Draw(m.t, "time"))
	id := ports.StoreID(rapid.IntRange(1, 2).Draw(m.t, "store"))
	if len(m.list) > 0 && rapid.Bool().Draw(m.t, "answer") {
		at := rapid.IntRange(0, len(m.list)-1).Draw(m.t, "which")
		m.answer(at, rapid.SampledFrom([]ports.CauseKind{
			ports.CauseNone, ports.CauseNone, ports.CauseTimeout, ports.CauseNotFound, ports.CauseRejected,
		}).Draw(m.t, "cause"))
		return
	}
	if rapid.Bool().Draw(m.t, "ask") {
		m.ask(id)
		return
	}
	f := &ports.Fact{Store: id, Kind: rapid.SampledFrom([]ports.FactKind{
		ports.FactStoreFailed, ports.FactStoreFailed, ports.FactStoreAlive, ports.FactStoreMismatch,
	}).Draw(m.t, "fact")}
	if s := m.table.View().Store(id); s != nil {
		f.FailEpoch = s.FailEpoch
	}
	m.deliver(ports.Event{Kind: ports.EventLearn, Fact: f})
}

func (m *storeModel) ask(id ports.StoreID) {
	m.deliver(ports.Event{Kind: ports.EventAsk, Ask: &ports.Ask{
		Kind: ports.AskStore, Store: id, Deadline: m.now.Add(time.Second)}})
}

// answer completes a pending effect, successfully if cause is CauseNone.
func (m *storeModel) answer(at int, cause ports.CauseKind) {
	e := m.list[at]
	m.list = append(m.list[:at:at], m.list[at+1:]...)
	ev := ports.Event{Tok: e.Tok, Cause: ports.Cause{Kind: cause}}
	switch e.Kind {
	case sm.EffectArm:
		ev.Kind, ev.Cause = ports.EventTimer, ports.Cause{}
		m.now = max(m.now, e.At)
	case sm.EffectProbe:
		ev.Kind = ports.EventProbed
	case sm.EffectQuery:
		ev.Kind = ports.EventRefused
		if cause == ports.CauseNone {
			ev.Kind, ev.Stores = ports.EventPlaced, []ports.Store{storeMeta(e.Query.Store)}
		}
	default:
		return
	}
	m.deliver(ev)
}

func (m *storeModel) check() {
	for i := range m.table.stores {
		s := &m.table.stores[i]
		if !s.resolved || s.entry.Liveness == sm.Reachable {
			continue
		}
		_, probing := m.pending[s.probe]
		_, resting := m.pending[s.probeTimer]
		require.True(m.t, probing || resting, "store %d is avoided, but no probe is pending", s.entry.ID)
	}
}

// recover completes all effects successfully while lookups continue, and checks that both stores are reachable.
func (m *storeModel) recover() {
	for i := range 100 {
		if i%10 == 0 {
			m.ask(1)
			m.ask(2)
		}
		if len(m.list) > 0 {
			m.answer(0, ports.CauseNone)
		}
	}
	for id := range ports.StoreID(2) {
		s := m.table.View().Store(id + 1)
		require.NotNil(m.t, s)
		require.Equal(m.t, sm.Reachable, s.Liveness, "store %d", id+1)
	}
}
