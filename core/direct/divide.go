package direct

import (
	"cmp"
	"slices"

	"github.com/tikvx/tikvx/ports"
)

// Learners returns the stores with learner peers of the regions, in ascending order. TiFlash's peers are learners.
func Learners(regions []*ports.Region) []ports.StoreID {
	var ids []ports.StoreID
	for _, r := range regions {
		for _, p := range r.Peers {
			if at, found := slices.BinarySearch(ids, p.Store); !found && p.Role == ports.RoleLearner {
				ids = slices.Insert(ids, at, p.Store)
			}
		}
	}
	return ids
}

// Divide chooses one of the stores for each region, so that the stores get about equal numbers of regions. It returns
// indexes into stores, and -1 for a region that has no peer on any of them.
//
// A region goes to a peer that is down or pending only if it has no other, because such a peer must first catch up.
// Among the remaining peers, those on stores with all the labels are preferred. The regions with the fewest choices are
// assigned first, each to the store that has the fewest regions so far.
func Divide(regions []*ports.Region, stores []ports.Store, labels []ports.Label) []int {
	index := make(map[ports.StoreID]int, len(stores))
	for i := range stores {
		index[stores[i].ID] = i
	}
	choices, order := make([][]int, len(regions)), make([]int, len(regions))
	for i, r := range regions {
		choices[i], order[i] = bestStores(r, stores, index, labels), i
	}
	slices.SortStableFunc(order, func(a, b int) int { return cmp.Compare(len(choices[a]), len(choices[b])) })
	chosen, load := make([]int, len(regions)), make([]int, len(stores))
	for _, i := range order {
		if chosen[i] = -1; len(choices[i]) > 0 {
			chosen[i] = slices.MinFunc(choices[i], func(a, b int) int { return cmp.Compare(load[a], load[b]) })
			load[chosen[i]]++
		}
	}
	return chosen
}

// bestStores returns the indexes of the stores that suit a region best.
func bestStores(r *ports.Region, stores []ports.Store, index map[ports.StoreID]int, labels []ports.Label) []int {
	const remote, behind = 1, 2
	var best []int
	bestRank := remote + behind
	for _, p := range r.Peers {
		i, ok := index[p.Store]
		if !ok {
			continue
		}
		rank := 0
		if p.Pending || slices.Contains(r.Down, p.ID) {
			rank += behind
		}
		if slices.ContainsFunc(labels, func(l ports.Label) bool { return !slices.Contains(stores[i].Labels, l) }) {
			rank += remote
		}
		if rank < bestRank {
			best, bestRank = best[:0], rank
		}
		if rank == bestRank {
			best = append(best, i)
		}
	}
	return best
}
