package route

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// The fail epoch is incremented, at most once a second, when a store has served nothing for a while in several regions.
// Failures of requests sent before the increment still count.
func TestStalledStoreIncrementsFailEpoch(t *testing.T) {
	now := ports.Instant(time.Hour)
	s := store{entry: &sm.Store{}}
	stalls := func(after time.Duration, regions ...ports.RegionID) uint32 {
		now = now.Add(after)
		for _, id := range regions {
			s.onStalled(now, id, 0)
		}
		return s.entry.FailEpoch
	}
	require.Zero(t, stalls(0, 1, 2, 3, 4), "requests that are cancelled together")
	s.onServed(false)
	require.Zero(t, stalls(time.Second, 1), "it has served")
	require.Zero(t, stalls(time.Second, 1, 1, 2, 2), "two regions")
	require.EqualValues(t, 1, stalls(0, 3))
	require.EqualValues(t, 1, stalls(stallInterval-1, 4, 5, 6))
	require.EqualValues(t, 2, stalls(1, 7))
	require.True(t, s.isCurrentEpoch(0))
}

// Unanswered reads in several regions mark a store for all regions, unless the store serves a request in between.
func TestStoreSilentInSeveralRegionsIsDegraded(t *testing.T) {
	now := ports.Instant(time.Hour)
	s := store{entry: &sm.Store{}}
	for range 5 {
		s.onSilent(now, 1)
	}
	s.onSilent(now, 2)
	require.False(t, isDegraded(s.entry, now), "two regions")
	s.onServed(false)
	s.onSilent(now, 3)
	require.False(t, isDegraded(s.entry, now), "it has served")
	s.onSilent(now, 4)
	s.onSilent(now, 5)
	require.True(t, isDegraded(s.entry, now.Add(silentTime-1)))
	now = now.Add(silentTime)
	require.False(t, isDegraded(s.entry, now))
	s.onSilent(now, 5)
	require.True(t, isDegraded(s.entry, now.Add(2*silentTime-1)), "one more read is enough")
	s.onServed(false)
	require.False(t, isDegraded(s.entry, now))
}
