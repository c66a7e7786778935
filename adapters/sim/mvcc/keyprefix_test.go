package mvcc

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

// Comparing prefixes orders keys like bytes.Compare, for all key lengths and positions of the first difference.
func TestPrefixesOrderKeys(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		letter := rapid.SampledFrom([]byte{0, 0, 1, longKey, 0xff})
		common := rapid.SliceOfN(letter, 2*longKey, 2*longKey).Draw(t, "common")
		for n := range common {
			a := slices.Concat(common[:n], rapid.SliceOfN(letter, 0, 3).Draw(t, "a"))
			b := slices.Concat(common[:n], rapid.SliceOfN(letter, 0, 3).Draw(t, "b"))
			s := slot[int]{prefixOf(a), &entry[int]{key: a}}
			require.Equal(t, bytes.Compare(a, b) > 0, s.greaterThan(prefixOf(b), b), "%x %x", a, b)
			require.Equal(t, bytes.Equal(a, b), s.matches(prefixOf(b), b), "%x %x", a, b)
		}
	})
}

// The recent cache and each chunk's first slot stay consistent when entries are replaced or removed, even if keys share
// a prefix.
func TestCachedSlotsStayConsistent(t *testing.T) {
	for _, format := range []string{"%04d", "a long common beginning/%04d"} {
		var o orderedMap[int]
		const n = 3 * recentEntries
		for i := range n {
			o.insert(&entry[int]{key: fmt.Appendf(nil, format, i*7%n), value: i * 7 % n})
		}
		before := o.clone()
		for i := range n {
			key := fmt.Appendf(nil, format, i)
			require.Nil(t, o.get(nil))
			o.mutable(o.get(key), func(v int) int { return v }).value += n
			require.Equal(t, i+n, o.get(key).value)
			if at, _ := o.seek(key); i%3 == 0 {
				o.remove(at)
				require.Nil(t, o.get(key))
			}
			require.Equal(t, i, before.get(key).value)
			for _, c := range o.chunks {
				require.Same(t, c.slots[0].entry, c.first.entry)
			}
		}
	}
}
