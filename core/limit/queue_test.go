package limit

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

// If the rest of a batch yielded, the store's work on its first part would be wasted.
func TestBatchThatHasBegunDoesNotYield(t *testing.T) {
	const now = ports.Instant(time.Second)
	q := queue{granted: SlotClaim{Since: 1, Until: 2 * now, Region: 1}}
	q.fallBehind(now, &Ticket{SlotClaim: q.granted})
	require.False(t, q.mustYield(now, &Ticket{Since: 1, Until: 2 * now, Region: 2}))
	require.True(t, q.mustYield(now, &Ticket{Since: 2, Until: 2 * now, Region: 2}))
}
