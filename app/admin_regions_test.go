package app

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/ports"
)

// A region may have split or merged since its leader reported the buckets. Only the boundaries that still lie inside
// the region are used.
func TestBucketsIgnoreBoundsOutsideTheRegion(t *testing.T) {
	for _, x := range []struct{ region, bounds, want string }{
		{"b-m", "", "b-m"},
		{"b-m", "b d f m", "b-d d-f f-m"},
		{"d-m", "b d f m", "d-f f-m"},
		{"b-e", "b d f m", "b-d d-e"},
		{"a-z", "b d f m", "a-b b-d d-f f-m m-z"},
		{"n-z", "b d f m", "n-z"},
		{"-", "_ d _", "-d d-"},
	} {
		var b *ports.Buckets
		if x.bounds != "" {
			b = &ports.Buckets{}
			for k := range strings.FieldsSeq(strings.ReplaceAll(x.bounds, "_", `""`)) {
				b.Keys = append(b.Keys, []byte(strings.Trim(k, `"`)))
			}
		}
		start, end, _ := strings.Cut(x.region, "-")
		var parts []string
		for _, p := range bucketRanges(KeyRange{Start: []byte(start), End: []byte(end)}, b, key.Codec{Mode: key.Raw}) {
			parts = append(parts, fmt.Sprintf("%s-%s", p.Start, p.End))
		}
		require.Equal(t, x.want, strings.Join(parts, " "), "%+v", x)
	}
}

// For any reported boundaries, each key of the region is in exactly one bucket, and no other key is in any.
func TestBucketsCoverTheirRegion(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		bound := rapid.SliceOfN(rapid.ByteRange('a', 'f'), 0, 1)
		region := KeyRange{Start: bound.Draw(t, "start"), End: bound.Draw(t, "end")}
		if region.Empty() {
			region.End = nil
		}
		b := &ports.Buckets{Keys: rapid.SliceOf(bound).Draw(t, "bounds")}
		slices.SortFunc(b.Keys, bytes.Compare)
		parts := bucketRanges(region, b, key.Codec{Mode: key.Raw})
		for _, k := range []byte("0abcdefg") {
			containing := slices.DeleteFunc(slices.Clone(parts), func(p KeyRange) bool { return !p.Contains([]byte{k}) })
			require.Len(t, containing, map[bool]int{true: 1}[region.Contains([]byte{k})], "key %c in %q", k, parts)
		}
	})
}
