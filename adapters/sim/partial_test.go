package sim

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/ports"
)

// The region splits after ResolveLock has removed the first lock, so the request fails although it had an effect.
func TestResolveLockMayBePartlyApplied(t *testing.T) {
	s := newHarness(t, Config{Chooser: choiceMap{SiteStale: {5}}, Faults: FaultsOf(FaultStaleCommand, FaultSplit)})
	for _, k := range []string{"a", "b", "c"} {
		s.w.engine.PutLock([]byte(k), mvcc.Lock{Kind: ports.KindPut, Primary: []byte("a"), StartTS: 5})
	}
	reply := s.call(&ports.ResolveLockRequest{StartTS: 5})
	require.Equal(t, ports.FaultEpochNotMatch, errorKind(reply))
	require.Nil(t, s.w.Lock([]byte("a")))
	require.Len(t, s.w.Locks(), 2)
	require.Len(t, s.w.Regions(), 2)
}

// A failed flashback has restored one key. The region stays in flashback until the request is repeated.
func TestFlashbackMayBePartlyApplied(t *testing.T) {
	s := newHarness(t, Config{Chooser: Boring{}, Faults: FaultsOf(FaultStaleCommand, FaultBusy)})
	for _, k := range []string{"a", "b", "c"} {
		s.write(k, "old")
	}
	old := s.w.pd.Allocate()
	for _, k := range []string{"a", "b", "c"} {
		s.write(k, "new")
	}
	start := s.w.pd.Allocate()
	finish := &ports.FlashbackToVersionRequest{StartTS: start, CommitTS: start + 1, Version: old}
	s.call(&ports.PrepareFlashbackToVersionRequest{StartTS: start, Version: old})
	s.w.kernel.Chooser = choiceMap{SiteStale: {5}}
	require.Equal(t, ports.FaultServerIsBusy, errorKind(s.call(finish)))
	require.True(t, s.w.regions.Ordered[0].InFlashback)
	require.Len(t, s.w.Versions([]byte("b")), 3)
	require.Len(t, s.w.Versions([]byte("c")), 2)
	require.Equal(t, ports.FaultNone, errorKind(s.call(finish)))
	for _, k := range []string{"a", "b", "c"} {
		require.Equal(t, "old", s.getAt(k, ports.MaxTimestamp))
		require.Len(t, s.w.Versions([]byte(k)), 3)
	}
}
