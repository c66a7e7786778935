package key

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/ports"
)

// A range that is bounded and fitted to its region is not reversed, does not exceed the region, and loses no key. Keys
// have at most 12 bytes here, and starts up to 20.
func TestFittedRangeKeepsItsKeys(t *testing.T) {
	const longest = 12
	rapid.Check(t, func(t *rapid.T) {
		c := Codec{Longest: longest}
		if rapid.Bool().Draw(t, "keyspace") {
			c = Codec{Longest: PrefixLen + longest, Keyspace: &Keyspace{ID: 7}}
		}
		border := keys().Draw(t, "border")
		regionEnd := c.RegionKey(nil, border)
		regionEnd = regionEnd[:rapid.IntRange(0, len(regionEnd)).Draw(t, "cut")]
		if n := len(regionEnd); n > 0 && rapid.Bool().Draw(t, "more groups") {
			regionEnd[n-1] = 0xFF
		}
		inRegion := func(k []byte) bool {
			return len(regionEnd) == 0 || bytes.Compare(c.RegionKey(nil, k), regionEnd) < 0
		}
		below := c.UserEnd(nil, regionEnd)
		near := rapid.OneOf(keys(), rapid.SampledFrom([][]byte{
			border, append(below, 0xFF), bytes.Repeat([]byte{0xFF}, 20), nil,
		}))
		r := ports.KeyRange{Start: near.Draw(t, "start"), End: c.UserBound(nil, regionEnd)}
		if !inRegion(r.Start) || r.Empty() {
			return
		}
		fitted, last := c.Fit(c.Bounded(r), regionEnd)
		require.NotEmpty(t, fitted.End)
		require.LessOrEqual(t, bytes.Compare(fitted.Start, fitted.End), 0)
		require.True(t, !fitted.Empty() || last != nil)
		require.True(t, fitted.Empty() || !c.exceeds(fitted.End, regionEnd))
		for range 10 {
			if k := near.Draw(t, "key"); len(k) > 0 && len(k) <= longest {
				require.Equal(t, r.Contains(k), fitted.Contains(k) || bytes.Equal(k, last), "%q", k)
			}
		}
	})
}
