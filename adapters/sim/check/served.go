package check

import (
	"maps"
	"slices"

	"github.com/tikvx/tikvx/ports"
)

// service is the peer that served a region, and when.
type service struct {
	version ports.RegionVersion
	peer    ports.Peer
	at      ports.Instant
}

// services has at most one service for each region; the zero value is empty. Every request reads one and replaces it,
// and most clusters have few regions, so that to search a list costs less than a map.
type services struct {
	listed []service
	// more are the regions for which the list had no room. No region is in both.
	more map[ports.RegionID]*service
}

const maxServices = 8

// find returns the service of a region, nil if there is none. The pointer is good until the next change.
func (s *services) find(id ports.RegionID) *service {
	for i := range s.listed {
		if s.listed[i].version.ID == id {
			return &s.listed[i]
		}
	}
	return s.more[id]
}

// add returns the place for the service of a region that has none. The caller fills it in.
func (s *services) add(id ports.RegionID) *service {
	if n := len(s.listed); n < maxServices {
		s.listed = append(s.listed, service{})
		return &s.listed[n]
	}
	if s.more == nil {
		s.more = map[ports.RegionID]*service{}
	}
	s.more[id] = &service{}
	return s.more[id]
}

func (s *services) remove(id ports.RegionID) {
	s.listed = slices.DeleteFunc(s.listed, func(o service) bool { return o.version.ID == id })
	delete(s.more, id)
}

// removeAt removes what a store has served.
func (s *services) removeAt(id ports.StoreID) {
	s.listed = slices.DeleteFunc(s.listed, func(o service) bool { return o.peer.Store == id })
	maps.DeleteFunc(s.more, func(_ ports.RegionID, o *service) bool { return o.peer.Store == id })
}

func (s *services) clear() {
	s.listed = s.listed[:0]
	clear(s.more)
}
