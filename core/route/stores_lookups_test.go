package route

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// When a store responds, the calls backing off for it are woken in order. Expired sleepers are dropped, so the list
// stays short.
func TestSleepersAreWokenInOrder(t *testing.T) {
	const pause = 500 * time.Millisecond
	var s sleepers
	now, id := ports.Instant(0), uint64(0)
	for range 100 {
		for range 50 {
			id++
			s.add(now, &ports.Ask{
				Store: ports.StoreID(1 + id%2), Waiter: ports.Waiter{Op: id}, Deadline: now.Add(pause),
			})
		}
		require.Less(t, len(s.list), 1000)
		now = now.Add(100 * time.Millisecond)
	}
	var out sm.Effects
	s.wake(1, now, &out)
	require.Len(t, out.List, 4*25, "the backoffs of the last four rounds are still running")
	for i := range out.List {
		require.Equal(t, id-2*uint64(len(out.List)-1-i), out.List[i].Waiter.Op)
	}
	out.Reset()
	s.wake(1, now, &out)
	require.Empty(t, out.List)
	s.wake(2, now, &out)
	require.Len(t, out.List, 4*25)
	require.Empty(t, s.list)
}
