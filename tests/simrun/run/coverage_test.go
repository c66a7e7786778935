package run

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

// TestCollidingTriplesAreCounted counts many triples that share hash buckets.
func TestCollidingTriplesAreCounted(t *testing.T) {
	var v tripleCounter
	want := Coverage{}
	for i := range 20_000 {
		triple := Triple{
			strings.Repeat("mn"[i/7%2:][:1], i%5), strings.Repeat("st"[i/3%2:][:1], i*i%40), ports.EventKind(i % 14),
		}
		want[triple]++
		v.Visit(triple.Machine, triple.State, triple.Kind)
	}
	require.Equal(t, want, v.coverage())
	v.Visit("", "", 0)
	want[Triple{}]++
	require.Equal(t, want, v.coverage(), "counting goes on")
}

func BenchmarkVisit(b *testing.B) {
	var v tripleCounter
	for i := range b.N {
		v.Visit("txn.Commit", "prewriting", ports.EventKind(i&7))
	}
	require.Equal(b, uint64(b.N), v.coverage().total())
}

func (c Coverage) total() uint64 {
	sum := uint64(0)
	for _, n := range c {
		sum += n
	}
	return sum
}
