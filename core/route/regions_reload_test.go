package route

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

// A thousand regions fail within a second. Only the reloads that find nothing new after a store's failure are limited.
func TestReloadsShareTheBudgetOfTheirStore(t *testing.T) {
	const budget = storeReloadBurst + int(time.Second/storeReloadInterval) - 1
	for name, c := range map[string]struct {
		fact            ports.FactKind
		change          func(*ports.Region)
		stores, queries int
	}{
		"one busy store":  {ports.FactUnserved, func(*ports.Region) {}, 1, budget},
		"two busy stores": {ports.FactUnserved, func(*ports.Region) {}, 2, 2 * budget},
		"new leaders":     {ports.FactUnserved, func(r *ports.Region) { r.Leader = 9 }, 1, 1000},
		"new peers":       {ports.FactUnserved, func(r *ports.Region) { r.Epoch.ConfVer++ }, 1, 1000},
		"unknown regions": {ports.FactRegionGone, func(*ports.Region) {}, 1, 1000},
	} {
		p := newFakePD(adjacentRegions(1000))
		for i := range p.regions {
			r := &p.regions[i]
			r.Peers, r.Leader = []ports.Peer{{ID: 1, Store: ports.StoreID(1 + i%c.stores)}, {ID: 9, Store: 9}}, 1
			p.table.insert(&p.env, p.now, r, r.Leader)
			fact := &ports.Fact{Kind: c.fact, Region: r.RegionVersion, Key: r.Range.Start, Peer: r.Peers[0]}
			c.change(r)
			p.event(ports.Event{Kind: ports.EventLearn, Fact: fact})
			p.now = p.now.Add(time.Millisecond)
			for len(p.waiting) > 0 {
				p.advance()
			}
		}
		require.Equal(t, c.queries, p.queries, name)
	}
}
