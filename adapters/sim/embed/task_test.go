package embed

import (
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

// until agrees with Time.Sub, even where the nanoseconds overflow.
func TestUntilAgreesWithTimeSub(t *testing.T) {
	for _, seconds := range []int64{-1 << 40, -1, 0, 1, math.MaxUint32, math.MaxUint32 + 1, 1 << 34, 1 << 40} {
		for _, now := range []ports.Instant{0, 1_500_000_000, ports.Never} {
			deadline := time.Unix(seconds, 7)
			require.Equal(t, deadline.Sub(clockTime(now)), until(deadline, now), "%d s at %d", seconds, now)
		}
	}
}
