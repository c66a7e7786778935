package key_test

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/core/key"
)

// The test keys have long common prefixes and trailing zeros.
func TestSortedMatchesStandardSort(t *testing.T) {
	parts := [][]byte{nil, {0}, {0, 0}, {1}, []byte("prefix of some length"), bytes.Repeat([]byte{0}, 8), {0xff}}
	rapid.Check(t, func(t *rapid.T) {
		shared := rapid.SampledFrom(parts).Draw(t, "shared")
		keys := rapid.SliceOfN(rapid.Custom(func(t *rapid.T) []byte {
			return slices.Concat(shared, slices.Concat(rapid.SliceOfN(rapid.SampledFrom(parts), 0, 3).Draw(t, "parts")...))
		}), 0, 200).Draw(t, "keys")
		want := slices.Clone(keys)
		slices.SortFunc(want, bytes.Compare)
		want = slices.CompactFunc(want, bytes.Equal)
		got := key.Sorted(keys)
		require.Len(t, got, len(want))
		for i := range want {
			require.True(t, bytes.Equal(want[i], got[i]), "%x is not %x", got[i], want[i])
			require.Equal(t, len(got[i]), cap(got[i]))
		}
		for _, k := range keys {
			clear(k)
		}
		for i := range got[min(1, len(got)):] {
			require.Negative(t, bytes.Compare(got[i], got[i+1]), "memory is shared with the argument")
		}
	})
}

func BenchmarkSorted(b *testing.B) {
	keys := make([][]byte, 100)
	for i := range keys {
		keys[i] = fmt.Appendf(nil, "table/%09d", i*7919%1000)
	}
	b.ReportAllocs()
	for b.Loop() {
		key.Sorted(keys)
	}
}
