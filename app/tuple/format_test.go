package tuple

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestSpacesPrintAsTheirKeys(t *testing.T) {
	s := New("shop").Sub("order")
	for _, space := range []any{
		s, &s, Of1[int](s), Of2[int, int](s), Of3[int, int, int](s), Of4[int, int, int, int](s),
	} {
		require.Equal(t, `("shop", "order")`, fmt.Sprint(space), "%T", space)
	}
	require.Equal(t, `("shop", "order", 7)`, fmt.Sprint(Of2[int, int](s).With(7)))
	require.Equal(t, `("a\n")`, fmt.Sprint(New("a\n")))
	require.Equal(t, Format(nil), fmt.Sprint(Space{}))
}

func TestBoundsPrintAsCalls(t *testing.T) {
	for want, bound := range map[string]any{
		`From(255)`:      From(255),
		`After("a")`:     After("a"),
		`Before(true)`:   Before(true),
		`Through(-1)`:    Through(-1),
		`Prefix("(ad)")`: Prefix("(ad)"),
		`From("\xff")`:   From("\xff"),
		`unbounded`:      Bound[int]{},
	} {
		require.Equal(t, want, fmt.Sprint(bound))
	}
}
