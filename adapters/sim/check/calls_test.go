package check

import (
	"maps"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/ports"
)

type namedSink int

func (namedSink) Post(ports.Event) {}

// Calls are found as in a map, also when there are more of them than the list holds.
func TestByCallerAgainstMap(t *testing.T) {
	caller := func(i int) sim.Caller { return sim.Caller{Sink: namedSink(i / 4), Addr: ports.Addr(i % 4)} }
	rapid.Check(t, func(t *rapid.T) {
		var b byCaller[int]
		want := map[sim.Caller]int{}
		for range 20 {
			first, n := rapid.IntRange(0, maxListed).Draw(t, "first"), rapid.IntRange(1, 2*maxListed).Draw(t, "calls")
			change, v := rapid.IntRange(0, 3).Draw(t, "change"), rapid.IntRange(0, 2).Draw(t, "value")
			for i := first; i < first+n; i++ {
				switch c := caller(i); change {
				case 0:
					b.remove(c)
					delete(want, c)
				case 1:
					had, ok := want[c]
					if ok = ok && had == v; ok {
						delete(want, c)
					}
					require.Equal(t, ok, b.removeIf(c, v))
				default:
					b.set(c, v)
					want[c] = v
				}
			}
			got := map[sim.Caller]int{}
			for i := range 3 * maxListed {
				if v, ok := b.get(caller(i)); ok {
					got[caller(i)] = v
				}
			}
			require.Equal(t, want, got)
			require.Equal(t, len(want) == 0, b.empty())
			require.Equal(t, slices.Sorted(maps.Values(want)), slices.Sorted(b.values()))
		}
	})
}
