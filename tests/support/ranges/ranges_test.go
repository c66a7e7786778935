package ranges

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

var space = Space{Keys: []string{"", "a", "m", "z"}, Boundaries: []string{"\x00", "c", "t"}}

// The fixed list has nothing that random tests never see.
func TestDrawReachesEveryExtreme(t *testing.T) {
	choose, missing := rand.New(rand.NewPCG(1, 1)).IntN, space.Extremes()
	for range 20000 {
		r := space.DrawAny(choose)
		missing = slices.DeleteFunc(missing, func(x ports.KeyRange) bool {
			return bytes.Equal(x.Start, r.Start) && bytes.Equal(x.End, r.End)
		})
	}
	for _, r := range missing {
		t.Errorf("%s is not drawn", Format(r))
	}
}

func TestListsAscendAndHaveNoEmptyRange(t *testing.T) {
	choose := rand.New(rand.NewPCG(1, 2)).IntN
	for range 2000 {
		list := space.DrawList(choose, 4)
		for i, r := range list {
			require.False(t, r.Empty())
			require.True(t, i == 0 || len(list[i-1].End) > 0 && bytes.Compare(list[i-1].End, r.Start) <= 0)
		}
	}
}
