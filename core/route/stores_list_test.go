package route

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

func TestStoreListingDropsRemovedStore(t *testing.T) {
	table := &StoreTable{}
	b := newHarness(table)
	// answer responds to the last step's PD query of the given kind.
	answer := func(kind ports.QueryKind, stores ...ports.Store) {
		for _, e := range b.out.List {
			if e.Kind == sm.EffectQuery && e.Query.Kind == kind {
				b.feed(ports.Event{Kind: ports.EventPlaced, Tok: e.Tok, Stores: stores})
				return
			}
		}
		require.FailNow(t, "no such query", "%v", kind)
	}
	ask := func(id ports.StoreID) {
		b.feed(ports.Event{Kind: ports.EventAsk, Ask: &ports.Ask{Kind: ports.AskStore, Store: id, Deadline: ports.Never}})
	}
	listStores := func(stores ...ports.Store) {
		b.now = b.now.Add(listingInterval)
		b.feed(ports.Event{Kind: ports.EventSweep})
		answer(ports.QueryStores, stores...)
	}
	tombstone := storeMeta(2)
	tombstone.State = ports.StoreTombstone
	ask(1)
	answer(ports.QueryStore, storeMeta(1))
	listStores(storeMeta(1), storeMeta(2))

	listStores(storeMeta(1))
	answer(ports.QueryStore, storeMeta(2))
	require.NotNil(t, table.View().Store(2), "the list was incomplete")

	listStores(storeMeta(1))
	answer(ports.QueryStore, tombstone)
	require.Equal(t, sm.EffectForget, b.out.List[0].Kind)
	listStores(storeMeta(1))
	require.Len(t, table.stores, 1)

	// A cached region may still have a peer on the removed store. Lookups for that store must not trigger another listing.
	ask(2)
	answer(ports.QueryStore, tombstone)
	b.feed(ports.Event{Kind: ports.EventSweep})
	require.Empty(t, b.out.List)
}

// The cache learns of the second store from its own query, or from the list of all stores.
func TestStoreIsResolvedAgainWhenAnotherTakesItsAddress(t *testing.T) {
	for _, listed := range []bool{false, true} {
		table := &StoreTable{}
		b := newHarness(table)
		answer := func(stores ...ports.Store) {
			i := slices.IndexFunc(b.out.List, func(e sm.Effect) bool { return e.Kind == sm.EffectQuery })
			require.GreaterOrEqual(t, i, 0, "no query; listed: %t", listed)
			b.feed(ports.Event{Kind: ports.EventPlaced, Tok: b.out.List[i].Tok, Stores: stores})
		}
		ask := func(id ports.StoreID) {
			b.feed(ports.Event{Kind: ports.EventAsk, Ask: &ports.Ask{Kind: ports.AskStore, Store: id, Deadline: ports.Never}})
		}
		moved, successor := storeMeta(1), storeMeta(2)
		moved.Address, successor.Address = "elsewhere", moved.Address
		ask(1)
		answer(storeMeta(1))
		if listed {
			b.feed(ports.Event{Kind: ports.EventSweep})
		} else {
			ask(2)
		}
		answer(successor, moved)
		answer(moved)
		require.Equal(t, "elsewhere", table.View().Store(1).Address)
	}
}
