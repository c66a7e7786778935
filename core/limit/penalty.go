package limit

import (
	"slices"
	"time"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// penalties tell each store what a group has used on the others. PD's own client puts all of that into the next request
// to a store. Here requests read an immutable view, so each takes a part: what is owed at a sweep is divided by the
// requests of the last second, and requests take such parts until it is paid.
type penalties struct {
	// total is what the group has used on all stores.
	total  ports.Penalty
	stores []storePenalty
}

// storePenalty belongs to a store that the group has used lately.
type storePenalty struct {
	store ports.StoreID
	// known is the part of the total that the store has done itself, or was told. each is what a request tells it.
	known, each ports.Penalty
	// requests have gone to the store since the last sweep; last is when it was last used.
	requests int64
	last     ports.Instant
}

// penaltyTime is how long a store that gets no requests is told of the others afterwards.
const penaltyTime = time.Minute

// spend counts what was used, and reports whether the penalty of requests has changed.
func (p *penalties) spend(now ports.Instant, s *Spent) bool {
	if s.Store == 0 {
		return false
	}
	i := slices.IndexFunc(p.stores, func(o storePenalty) bool { return o.store == s.Store })
	if i < 0 {
		i, p.stores = len(p.stores), append(p.stores, storePenalty{store: s.Store, known: p.total})
	}
	own, written := &p.stores[i], int64(s.Used.WriteBytes)
	p.total.CPU += s.Used.CPU
	p.total.WriteBytes += written
	own.known.CPU += s.Used.CPU + s.Penalty.CPU
	own.known.WriteBytes += written + s.Penalty.WriteBytes
	own.requests, own.last = own.requests+int64(s.Used.Reads+s.Used.Writes), now
	before := own.each
	if own.known.CPU >= p.total.CPU {
		own.each.CPU = 0
	}
	if own.known.WriteBytes >= p.total.WriteBytes {
		own.each.WriteBytes = 0
	}
	return own.each != before
}

// divide is called every second. It reports whether the penalty of requests has changed.
func (p *penalties) divide(now ports.Instant) bool {
	n := len(p.stores)
	p.stores = slices.DeleteFunc(p.stores, func(s storePenalty) bool { return now >= s.last.Add(penaltyTime) })
	changed := len(p.stores) < n
	for i := range p.stores {
		s := &p.stores[i]
		parts := max(s.requests, 1)
		each := ports.Penalty{
			CPU:        max(p.total.CPU-s.known.CPU, 0) / time.Duration(parts),
			WriteBytes: max(p.total.WriteBytes-s.known.WriteBytes, 0) / parts,
		}
		changed = changed || each != s.each
		s.each, s.requests = each, 0
	}
	return changed
}

func (p *penalties) fingerprint(h *sm.Hash) {
	h.Penalty(p.total)
	h.Int(len(p.stores))
	for i := range p.stores {
		s := &p.stores[i]
		h.Uint(uint64(s.store))
		h.Penalty(s.known)
		h.Penalty(s.each)
		h.Uint(uint64(s.requests))
		h.Instant(s.last)
	}
}
