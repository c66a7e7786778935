package copr

import (
	"fmt"
	"math"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCutPutsEachKeyOnOneSide(t *testing.T) {
	s := spanOf(ranges("b", "d", "f", "h", "j", ""))
	for at, want := range map[string]string{
		"":  "[] [{b d} {f h} {j }]",
		"b": "[] [{b d} {f h} {j }]",
		"c": "[{b c}] [{c d} {f h} {j }]",
		"d": "[{b d}] [{f h} {j }]",
		"e": "[{b d}] [{f h} {j }]",
		"f": "[{b d}] [{f h} {j }]",
		"k": "[{b d} {f h} {j k}] [{k }]",
	} {
		below, above := s.cut([]byte(at))
		require.Equal(t, want, fmt.Sprintf("%s %s", below.copyRanges(), above.copyRanges()), at)
	}
}

func TestPointEndsAtTheNextNumberOfTheSameLength(t *testing.T) {
	for k, want := range map[string]string{"a": "b", "a\xff": "b\x00", "\xff\xff": "\xff\xff\x00"} {
		require.Equal(t, want, string(pointEnd([]byte(k))))
	}
}

func TestPagesDoubleWithoutOverflow(t *testing.T) {
	require.EqualValues(t, 4, nextRows(2, 5))
	require.EqualValues(t, 5, nextRows(3, 5))
	require.Equal(t, uint64(math.MaxUint64), nextRows(1<<63, math.MaxUint64))
	require.Zero(t, nextRows(0, 0))
}
