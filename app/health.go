package app

import (
	"time"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// Health is what a client thinks of its cluster. It sends no request: an idle client knows little.
type Health struct {
	// Timestamp is the newest timestamp that PD has given to the client, 0 before the first, and Age how old it is.
	Timestamp ports.Timestamp
	Age       time.Duration
	// PD is why PD returns no regions at present; empty while it does.
	PD string
	// Stores are those that the client has used, by number.
	Stores []StoreHealth
}

// StoreHealth is what a client thinks of a store. Its calls prefer stores without any of these troubles.
type StoreHealth struct {
	ID      ports.StoreID
	Address string
	// Suspect: a request has failed, and nothing was answered since. Unreachable: it did not answer a probe either.
	Suspect, Unreachable bool
	// Busy: the store has estimated that requests have to wait. Slow: it reports that its disk is slow.
	Busy, Slow bool
	// Via is the store through which requests go while this one is unreachable, 0 if none; see [WithForwarding].
	Via ports.StoreID
}

// Health returns what the client thinks of its cluster now. Safe for concurrent use.
func (c *Client) Health() Health {
	now, views := c.driver.Now(), c.driver.Views()
	h := Health{Timestamp: c.driver.Reached(), PD: views.Trouble.Text}
	if views.Clock.At > 0 {
		present := views.Clock.TS.Time().Add(now.Sub(views.Clock.At))
		h.Age = max(present.Sub(h.Timestamp.Time()), 0)
	}
	if views.Trouble.Kind != ports.CauseNone && h.PD == "" {
		h.PD = views.Trouble.Kind.Text()
	}
	list, ok := views.Stores.(interface{ All() []*sm.Store })
	if !ok {
		return h
	}
	for _, s := range list.All() {
		if s.State == ports.StoreTombstone {
			continue
		}
		h.Stores = append(h.Stores, StoreHealth{
			ID: s.ID, Address: s.Address, Suspect: s.Liveness == sm.Suspect, Unreachable: s.Liveness == sm.Unreachable,
			Busy: s.BusyUntil > now, Slow: s.SlowUntil > now, Via: s.Via.Store,
		})
	}
	return h
}

// CachedRegion is a region as a client knows it, without its keys.
type CachedRegion struct {
	ID ports.RegionID
	// Leader is the store that the client takes for the leader's, and Stores are those of all peers.
	Leader ports.StoreID
	Stores []ports.StoreID
	// Doubted: the leader has not served calls lately, and the client asks other peers as well.
	Doubted bool
}

// CachedRegions returns the first regions that the client knows, n at most, in the order of their keys. [Usage] has the
// number of all. Safe for concurrent use.
func (c *Client) CachedRegions(n int) []CachedRegion {
	view, ok := c.driver.Views().Regions.(interface{ First(n int) []*sm.Region })
	if !ok || n <= 0 {
		return nil
	}
	var list []CachedRegion
	for _, r := range view.First(n) {
		known := CachedRegion{ID: r.ID, Doubted: r.Doubt != nil && r.Doubt.Since != 0}
		for _, p := range r.Peers {
			known.Stores = append(known.Stores, p.Store)
		}
		if r.Leading < len(known.Stores) {
			known.Leader = known.Stores[r.Leading]
		}
		list = append(list, known)
	}
	return list
}
