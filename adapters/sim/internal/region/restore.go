package region

import (
	"bytes"
	"slices"
)

// Restore merges and splits regions in one step, so that their boundaries are the given ones, which must ascend. Unlike
// TiKV, it also merges regions whose peers are on different stores. It ends flashbacks and rolls back the merges in
// progress. It changes nothing and returns false unless every region has a serving leader and settled peers.
func (g *Groups) Restore(bounds [][]byte) bool {
	for _, r := range g.Ordered {
		if _, serving := g.Serving(r); !serving || len(r.Late) > 0 || r.Joint() || r.Cut != 0 || g.leaderHangs(r) {
			return false
		}
	}
	for _, r := range g.Ordered {
		if r.InFlashback = false; r.Merging != nil {
			g.rollbackMerge(r)
		}
	}
	for i := len(g.Ordered) - 1; i > 0; i-- {
		source := g.Ordered[i]
		if _, keep := slices.BinarySearchFunc(bounds, source.Range.Start, bytes.Compare); !keep {
			source.Merging = &mergeState{target: g.Ordered[i-1], Prepared: true}
			g.commitMerge(source)
		}
	}
	for _, bound := range bounds {
		g.Split(bound)
	}
	return true
}
