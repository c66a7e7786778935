package check

import (
	"maps"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/ports"
)

// Services are found as in a map, also when there are more of them than the list holds.
func TestServicesAgainstMap(t *testing.T) {
	const regions = 3 * maxServices
	rapid.Check(t, func(t *rapid.T) {
		var s services
		want := map[ports.RegionID]service{}
		for at := range ports.Instant(100) {
			id := ports.RegionID(rapid.IntRange(0, regions-1).Draw(t, "region"))
			store := ports.StoreID(rapid.IntRange(1, 3).Draw(t, "store"))
			switch change := rapid.IntRange(0, 40).Draw(t, "change"); {
			case change == 20:
				s.clear()
				clear(want)
			case change == 21:
				s.removeAt(store)
				maps.DeleteFunc(want, func(_ ports.RegionID, o service) bool { return o.peer.Store == store })
			case change > 30:
				s.remove(id)
				delete(want, id)
			default:
				place := s.find(id)
				if place == nil {
					place = s.add(id)
				}
				*place = service{ports.RegionVersion{ID: id}, ports.Peer{Store: store}, at}
				want[id] = *place
			}
			got := map[ports.RegionID]service{}
			for id := range ports.RegionID(regions) {
				if found := s.find(id); found != nil {
					got[id] = *found
				}
			}
			require.Equal(t, want, got)
		}
	})
}
