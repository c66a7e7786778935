package route

import (
	"slices"
	"time"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// An overloaded store fails calls in all of its regions, and PD has nothing new about any of them. So the reloads that
// one store's failures cause share a budget: storeReloadBurst at once, and then one per storeReloadInterval. A reload
// that finds a new version or leader is refunded, so the budget does not slow down a failover.
const (
	storeReloadBurst    = 16
	storeReloadInterval = 200 * time.Millisecond
)

// reloadBudgets lists the stores that have spent a part of their budget.
type reloadBudgets []reloadBudget

type reloadBudget struct {
	store ports.StoreID
	// fullAt is when the whole budget is available again.
	fullAt ports.Instant
}

func (bs reloadBudgets) find(store ports.StoreID) int {
	return slices.IndexFunc(bs, func(b reloadBudget) bool { return b.store == store })
}

// spend takes one reload from a store's budget. It returns false if none is left.
func (bs *reloadBudgets) spend(store ports.StoreID, now ports.Instant) bool {
	*bs = slices.DeleteFunc(*bs, func(b reloadBudget) bool { return b.fullAt <= now })
	i := bs.find(store)
	if i < 0 {
		i = len(*bs)
		*bs = append(*bs, reloadBudget{store: store, fullAt: now})
	}
	fullAt := (*bs)[i].fullAt.Add(storeReloadInterval)
	if fullAt.Sub(now) > storeReloadBurst*storeReloadInterval {
		return false
	}
	(*bs)[i].fullAt = fullAt
	return true
}

func (bs reloadBudgets) fingerprint(h *sm.Hash) {
	h.Int(len(bs))
	for _, b := range bs {
		h.Uint(uint64(b.store))
		h.Instant(b.fullAt)
	}
}

// reload queries PD for the regions in an entry's range; the entry stays in use. It reports whether such a query is now
// in flight. failed is the store whose failure is the reason, or 0.
func (t *RegionTable) reload(env *sm.Env, now ports.Instant, r *sm.Region, failed ports.StoreID, out *sm.Effects) bool {
	for i := range t.loads {
		if l := &t.loads[i]; !l.inBackoff && l.touches(r.Range) {
			return true
		}
	}
	if t.atLoadLimit() || failed != 0 && !t.budgets.spend(failed, now) {
		return false
	}
	l := load{kind: ports.QueryRegions, key: r.Range.Start, end: r.Range.End, fresh: true, charged: failed}
	t.query(env, now, &l, out)
	t.loads = append(t.loads, l)
	return true
}

// settleReload refunds a reload if PD reports a newer version, or a leader on another store than the one that failed.
// It runs before the reported regions are inserted.
func (t *RegionTable) settleReload(l *load, now ports.Instant, reported []ports.Region) {
	i := t.budgets.find(l.charged)
	l.charged = 0
	if i < 0 || len(reported) == 0 {
		return
	}
	b, r, old := &t.budgets[i], &reported[0], t.index.chunks.find(l.key, now)
	leader, known := r.Peer(r.Leader)
	if old == nil || newer(r.RegionVersion, old.RegionVersion) ||
		known && leader.Store != b.store && leader.ID != old.Peers[old.Leading].ID {
		b.fullAt = b.fullAt.Add(-storeReloadInterval)
	}
}
