package watch

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

// The set grows to many chunks, and shrinks to nothing. Small chunks bound the work of each step.
func TestEntriesStayInOrderInSmallChunks(t *testing.T) {
	const values = 20 * maxChunk
	var s entries
	random, model := rand.New(rand.NewPCG(1, 2)), map[ports.Timestamp]bool{}
	for _, percentAdded := range []int{90, 50, 5, 0} {
		for _, n := range random.Perm(2 * values) {
			e := &entry{CommitTS: ports.Timestamp(n / 2)}
			at, found := s.find(&e.Change)
			require.Equal(t, model[e.CommitTS], found)
			if random.IntN(100) < percentAdded {
				s.add(e)
				model[e.CommitTS] = true
			} else if found {
				require.Equal(t, e.CommitTS, s.remove(at).CommitTS)
				delete(model, e.CommitTS)
			}
		}
		var got []ports.Timestamp
		for e := range s.all() {
			got = append(got, e.CommitTS)
		}
		require.Equal(t, slices.Sorted(maps.Keys(model)), got)
		require.Equal(t, len(model)*changeOverhead, s.bytes)
		for _, chunk := range s.chunks {
			require.LessOrEqual(t, len(chunk), maxChunk)
			require.LessOrEqual(t, cap(chunk), 4*len(chunk))
		}
	}
	require.Zero(t, s)
}
