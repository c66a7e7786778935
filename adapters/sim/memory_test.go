package sim

import (
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"
	"weak"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

// collectUpTo advances both safe points, and lets the stores compact.
func (s *harness) collectUpTo(safePoint ports.Timestamp) {
	s.w.pd.Administer(advanceRequest(ports.AdminAdvanceTxnSafePoint, safePoint))
	s.w.pd.Administer(advanceRequest(ports.AdminAdvanceGCSafePoint, safePoint))
	s.drain()
}

// The remaining keys are written between the versions that GC drops, so they would share blocks of memory with them.
func TestReclaimingWorldFreesEveryDroppedVersion(t *testing.T) {
	s := newHarness(t, Config{Chooser: Boring{}})
	s.w.ReclaimMemory()
	s.w.DeleteAll()
	reports := 0
	s.w.OnReclaim(func() { reports++ })
	hot := []byte("hot")
	var values []weak.Pointer[byte]
	for i := range 200 {
		s.write("hot", strings.Repeat("v", 100))
		values = append(values, weak.Make(&s.w.engine.Writes(hot)[i].Value[0]))
		s.write(fmt.Sprint("cold/", i), "v")
	}
	s.collectUpTo(s.write("hot", "last"))
	s.write("other", "v") // replaces the scratch state of the last command
	runtime.GC()
	for i, v := range values {
		require.Nil(t, v.Value(), "version %d", i)
	}
	require.Less(t, cap(s.w.engine.Writes(hot)), 10)
	require.Equal(t, "last", s.getAt("hot", s.w.pd.Allocate()))
	require.Equal(t, 202, s.w.engine.Len())
	require.Equal(t, 1, reports)
}

func TestReclaimingWorldForgetsUnknownOutcomesBelowTheSafePoint(t *testing.T) {
	s := scripted(t, "lose-reply verb=Commit times=2")
	s.w.ReclaimMemory()
	s.await(s.send(commitOf(10, "a", "a")))
	s.await(s.send(commitOf(20, "a", "a")))
	require.True(t, s.w.Ambiguous(10))
	s.collectUpTo(20)
	require.False(t, s.w.Ambiguous(10))
	require.True(t, s.w.Ambiguous(20))
}

func TestReclaimingWorldDropsWhatExpiresWithoutGC(t *testing.T) {
	s := newHarness(t, Config{Chooser: Boring{}})
	s.w.ReclaimMemory()
	for key, ttl := range map[string]uint64{"a": 1, "b": 0, "c": 90, "d": 1} {
		s.await(s.send(&ports.RawPutRequest{Key: []byte(key), Value: []byte("v"), TTL: ttl}))
	}
	s.write("k", "old")
	s.w.Run(s.w.Now().Add(45*time.Second), nil)
	s.write("k", "new")
	s.drain()
	require.Equal(t, 2, s.w.engine.RawLen())
	require.Len(t, s.w.store(1).Statuses.Order, 1, "the buffered statuses have evicted the expired one")
	s.drain()
	require.Equal(t, 1, s.w.engine.RawLen())
	require.Equal(t, "v", s.rawValue("b"))
}

func TestDeleteAllKeepsTheStoresOnTheirRelease(t *testing.T) {
	w := newHarness(t, Config{TiKV85: true}).w
	w.DeleteAll()
	require.True(t, w.Engine().TiKV85)
}
