package route

import (
	"slices"
	"time"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// listingInterval is the longest time between two queries for the store list. No request fails when the cluster removes
// a store that the client does not use, so only PD's list reveals the removal.
const listingInterval = 10 * time.Minute

// storeListing is the state of the PD query for the list of all stores.
//
//	idle ── a store became known ──▶ due ── sweep ──▶ asked ── placed ──▶ idle
//	  │                               ▲                ▲ │
//	  │                               └─── timeout ────│─┘
//	  └─────────────── listingInterval ────────────────┘  (not repeated after a timeout)
type storeListing struct {
	due bool
	// gen is the generation of the query in flight, 0 if there is none. periodic means that only listingInterval triggered
	// the query.
	gen      uint32
	periodic bool
	// next is when the next periodic query is due, 0 before the first query.
	next ports.Instant
}

// query requests the store list from PD if a query is due.
func (v *storeListing) query(env *sm.Env, now ports.Instant, out *sm.Effects) {
	if v.gen != 0 || !v.due && (v.next == 0 || now < v.next) {
		return
	}
	tok := env.Token()
	*v = storeListing{gen: tok.Gen, periodic: !v.due, next: now.Add(listingInterval)}
	out.Query(tok, &ports.Query{Kind: ports.QueryStores}, now.Add(env.Knobs.PDTimeout))
}

func (v *storeListing) awaits(ev *ports.Event) bool { return v.gen != 0 && v.gen == ev.Tok.Gen }

// onRefused makes the next sweep retry after a transient error, unless the query was periodic.
func (v *storeListing) onRefused(cause ports.CauseKind) {
	v.gen = 0
	switch cause {
	case ports.CauseNone, ports.CauseTimeout, ports.CauseConnection, ports.CauseHung:
		v.due = v.due || !v.periodic
	case ports.CauseClosed, ports.CauseRejected, ports.CauseMalformed, ports.CauseNotFound,
		ports.CauseUnimplemented, ports.CauseOtherCluster:
	}
}

func (v *storeListing) fingerprint(h *sm.Hash) {
	h.Bool(v.due)
	h.Gen(v.gen)
	h.Bool(v.periodic)
	h.Instant(v.next)
}

// onStoreList adds the stores that are not resolved yet. Resolved stores only get their labels and version updated;
// their other metadata comes from single-store queries.
func (t *StoreTable) onStoreList(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	t.listing.gen = 0
	t.forgetUnlisted(env, ev, out)
	for i := range ev.Stores {
		meta := &ev.Stores[i]
		if meta.Address == "" || meta.State == ports.StoreTombstone {
			continue
		}
		if s := t.record(meta.ID); !s.resolved {
			s.onMeta(env, ev.Now, meta, out)
			t.resolveDisplaced(env, ev.Now, s.entry, out)
			t.changed = true
			t.completeLookups(meta.ID, ports.Cause{}, out)
		} else if !slices.Equal(s.entry.Labels, meta.Labels) || s.entry.Version != meta.Version {
			e := *s.entry
			e.Labels, e.Version = meta.Labels, meta.Version
			s.entry, t.changed = &e, true
		}
	}
}

// forgetUnlisted handles the cached stores that are missing from PD's list. The list may be incomplete, so each missing
// store is queried separately. If PD reports a tombstone or has no record, the store's connections are closed, and the
// next listing drops the store.
func (t *StoreTable) forgetUnlisted(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	if len(ev.Stores) == 0 {
		return
	}
	listed := make(map[ports.StoreID]bool, len(ev.Stores))
	for i := range ev.Stores {
		listed[ev.Stores[i].ID] = ev.Stores[i].State != ports.StoreTombstone
	}
	kept := t.stores[:0]
	for _, s := range t.stores {
		switch {
		case listed[s.entry.ID] || s.query != 0:
		case s.resolved && s.entry.State != ports.StoreTombstone:
			s.resolve(env, ev.Now, out)
		default:
			t.changed = true
			continue
		}
		kept = append(kept, s)
	}
	clear(t.stores[len(kept):])
	t.stores = kept
}

// onLabelsUsed makes the next sweep fetch the store list from PD, at most once per refreshInterval.
func (t *StoreTable) onLabelsUsed(now ports.Instant, s *store) {
	if now < s.entry.Reviewed.Add(refreshInterval) {
		return
	}
	t.listing.due = true
	for i := range t.stores {
		e := *t.stores[i].entry
		e.Reviewed = now
		t.stores[i].entry = &e
	}
}
