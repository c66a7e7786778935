package control

import (
	"bytes"
	"encoding/hex"
	"net/http"
	"slices"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/ports"
)

type splitParams struct {
	Key    string `json:"key"`
	KeyHex string `json:"key_hex"`
}

// split makes a key the start of a region. It succeeds if the key already is one.
func (s *Server) split(_ *http.Request, p *splitParams) error {
	key, err := hex.DecodeString(p.KeyHex)
	switch {
	case (p.Key == "") == (p.KeyHex == ""):
		return invalid(`give either "key" or "key_hex"; the key cannot be empty`)
	case err != nil:
		return invalid(`"key_hex" must be pairs of hexadecimal digits`)
	case p.Key != "":
		key = []byte(p.Key)
	}
	return s.do(func(w *sim.World) error {
		bound := w.Boundary(key)
		starts := func(r ports.Region) bool { return bytes.Equal(r.Range.Start, bound) }
		if !w.Split(bound) && !slices.ContainsFunc(w.Regions(), starts) {
			return conflict("the region cannot split now: it has no working leader, is merging, or is in flashback")
		}
		return nil
	})
}

type mergeParams struct {
	Region ports.RegionID `json:"region"`
	// Into defaults to the next region, and for the last region to the previous one.
	Into ports.RegionID `json:"into"`
}

// merge merges a region into a neighbor, and waits until the merge is committed.
func (s *Server) merge(r *http.Request, p *mergeParams) error {
	err := s.do(func(w *sim.World) error {
		regions := w.Regions()
		i := slices.IndexFunc(regions, func(r ports.Region) bool { return r.ID == p.Region })
		if i < 0 {
			return unknownRegion(p.Region)
		}
		var neighbors []ports.RegionID
		for _, n := range []int{i + 1, i - 1} {
			if 0 <= n && n < len(regions) {
				neighbors = append(neighbors, regions[n].ID)
			}
		}
		switch {
		case len(neighbors) == 0:
			return invalid("region %d is the only region", p.Region)
		case p.Into == 0:
			p.Into = neighbors[0]
		case !slices.Contains(neighbors, p.Into):
			return invalid("region %d is not a neighbor of region %d", p.Into, p.Region)
		}
		if !w.Merge(p.Region, p.Into) {
			return conflict("region %d cannot merge now: it has no working leader, its peers are on other stores than "+
				"those of region %d, or another change is in progress", p.Region, p.Into)
		}
		return nil
	})
	if err != nil {
		return err
	}
	return s.await(r.Context(), func(w *sim.World) error {
		if w.RegionInPlace(p.Region) != nil {
			return conflict("the merge of region %d was rolled back, or waits for a store", p.Region)
		}
		return nil
	})
}

type transferParams struct {
	Region ports.RegionID `json:"region"`
	Store  ports.StoreID  `json:"store"`
}

// transfer makes the peer on a store the leader of its region. It succeeds if that peer already leads.
func (s *Server) transfer(_ *http.Request, p *transferParams) error {
	return s.do(func(w *sim.World) error {
		r := w.RegionInPlace(p.Region)
		if r == nil {
			return unknownRegion(p.Region)
		}
		i := slices.IndexFunc(r.Peers, func(peer ports.Peer) bool { return peer.Store == p.Store })
		switch {
		case p.Store == 0:
			return invalid(`"store" is missing`)
		case i < 0:
			return invalid("region %d has no peer on store %d", p.Region, p.Store)
		case r.Peers[i].ID != r.Leader && !w.Transfer(p.Region, p.Store):
			return conflict("store %d cannot take region %d over now: the region has no working leader, or the store is "+
				"down, isolated or behind", p.Store, p.Region)
		}
		return nil
	})
}

func unknownRegion(id ports.RegionID) error {
	if id == 0 {
		return invalid(`"region" is missing`)
	}
	return invalid("there is no region %d", id)
}
