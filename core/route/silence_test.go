package route

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/sm/smtest"
	"github.com/tikvx/tikvx/ports"
)

func TestSilentMarkDoublesUntilPeerServes(t *testing.T) {
	d, now := sm.Doubt{}, ports.Instant(time.Hour)
	for _, want := range []time.Duration{10, 20, 40, 80, 160, 160} {
		require.True(t, markSilent(&d, 1, now))
		require.False(t, markSilent(&d, 1, now.Add(time.Second)), "it is marked")
		require.Equal(t, want*time.Second, d.SilentUntil.Sub(now))
		now = d.SilentUntil
	}
	unmarkSilent(&d, 1)
	require.Equal(t, sm.Doubt{}, d)
}

// Unanswered reads in several regions mark a store for all regions, unless it serves a request in between.
func TestStoreSilentInSeveralRegionsIsDegraded(t *testing.T) {
	now := ports.Instant(time.Hour)
	s := store{entry: &sm.Store{}}
	for range 5 {
		s.onSilent(now, 1)
	}
	s.onSilent(now, 2)
	require.False(t, isDegraded(s.entry, now), "two regions")
	s.onServed()
	s.onSilent(now, 3)
	require.False(t, isDegraded(s.entry, now), "it has served")
	s.onSilent(now, 4)
	s.onSilent(now, 5)
	require.True(t, isDegraded(s.entry, now.Add(silentTime-1)))
	now = now.Add(silentTime)
	require.False(t, isDegraded(s.entry, now))
	s.onSilent(now, 5)
	require.True(t, isDegraded(s.entry, now.Add(2*silentTime-1)), "one more read is enough")
	s.onServed()
	require.False(t, isDegraded(s.entry, now))
}

// A read that other peers can serve has a short attempt timeout, also at the leader. A leader-only read gets the full
// timeout.
func TestReplicaReadsHaveShortTimeouts(t *testing.T) {
	for _, x := range []struct {
		policy ports.ReplicaPolicy
		want   time.Duration
	}{
		{ports.ReplicaFollower, replicaTime}, {ports.ReplicaPreferLeader, replicaTime},
		{ports.ReplicaLeader, 30 * time.Second},
	} {
		p := &parent{spec: readSpec()}
		p.spec.Deadline = ports.Instant(time.Hour)
		p.spec.Attributes.Replicas = &ports.Replicas{Policy: x.policy}
		r := smtest.NewRunner(p)
		rawEnv(r)
		r.Env.Regions, r.Env.Stores = smtest.Regions{smtest.Entry("2:1.1 [a,z) 21@1* 22@2")}, smtest.Up(1, 2)
		r.Feed(ports.Event{Kind: ports.EventStart})
		require.Equal(t, x.want, p.call.Header().MaxExecution)
	}
}
