package limit

import (
	"slices"
	"time"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// penalties tracks a group's consumption on other stores, which requests report to each store. PD's own client puts the
// whole amount into the next request to a store. Here requests read an immutable view, so each carries a part: every
// sweep divides the unreported amount by the last second's request count, and requests carry that part until the amount
// is reported.
type penalties struct {
	// total is the group's consumption on all stores.
	total  ports.Penalty
	stores []storePenalty
}

// storePenalty is the penalty state of a store that the group has used recently.
type storePenalty struct {
	store ports.StoreID
	// known is the part of the total that the store served itself or has been sent as a penalty. perRequest is the penalty
	// that each request carries.
	known, perRequest ports.Penalty
	// requests counts the requests to the store since the last sweep. lastUsed is when the group last used the store.
	requests int64
	lastUsed ports.Instant
}

// penaltyTime is how long a store keeps accumulating a penalty after its last request.
const penaltyTime = time.Minute

// spend records consumption, and reports whether the store's per-request penalty has changed.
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
	own.requests, own.lastUsed = own.requests+int64(s.Used.Reads+s.Used.Writes), now
	before := own.perRequest
	if own.known.CPU >= p.total.CPU {
		own.perRequest.CPU = 0
	}
	if own.known.WriteBytes >= p.total.WriteBytes {
		own.perRequest.WriteBytes = 0
	}
	return own.perRequest != before
}

// divide recomputes the per-request penalties, and reports whether any has changed. It is called every second.
func (p *penalties) divide(now ports.Instant) bool {
	n := len(p.stores)
	p.stores = slices.DeleteFunc(p.stores, func(s storePenalty) bool { return now >= s.lastUsed.Add(penaltyTime) })
	changed := len(p.stores) < n
	for i := range p.stores {
		s := &p.stores[i]
		parts := max(s.requests, 1)
		perRequest := ports.Penalty{
			CPU:        max(p.total.CPU-s.known.CPU, 0) / time.Duration(parts),
			WriteBytes: max(p.total.WriteBytes-s.known.WriteBytes, 0) / parts,
		}
		changed = changed || perRequest != s.perRequest
		s.perRequest, s.requests = perRequest, 0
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
		h.Penalty(s.perRequest)
		h.Uint(uint64(s.requests))
		h.Instant(s.lastUsed)
	}
}
