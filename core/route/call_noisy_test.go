package route

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/limit"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/coretest"
	"github.com/tikvx/tikvx/tests/support/smtest"
)

// startGroupRead starts a read of a resource group. The given stores blame the group "noisy". Store 1 has the leader,
// and store 2 the only follower.
func startGroupRead(group string, replicas ports.Replicas, blaming ...int) (*smtest.Runner, *parent) {
	p := &parent{spec: readSpec()}
	p.spec.Attributes.Replicas, p.spec.Attributes.ResourceGroup = &replicas, group
	r := smtest.NewRunner(p)
	rawEnv(r)
	stores := smtest.Up(1, 2)
	for _, id := range blaming {
		stores[id-1].NoisyGroups, stores[id-1].NoisyUntil = []string{"", "noisy"}, ports.Never
	}
	r.Env.Regions, r.Env.Stores = smtest.Regions{smtest.Entry("2:1.1 [a,z) 21@1* 22@2")}, stores
	r.Feed(ports.Event{Kind: ports.EventStart})
	return r, p
}

func lostBy(cause ports.CauseKind) ports.Event {
	return ports.Event{Kind: ports.EventLost, Cause: ports.Cause{Kind: cause}}
}

// reactionTo is [feedAndSummarize] without the facts that charge the resource group.
func reactionTo(r *smtest.Runner, ev ports.Event) string {
	summary := strings.Split(feedAndSummarize(r, ev), ", ")
	for _, e := range r.Effects {
		if e.Kind != sm.EffectLearn {
			continue
		}
		if _, ok := e.Fact.Value.(*limit.Spent); ok {
			i := slices.Index(summary, "value")
			summary = slices.Delete(summary, i, i+1)
		}
	}
	return strings.Join(summary, ", ")
}

func endBackoff(r *smtest.Runner) string {
	r.Now = r.Now.Add(10 * time.Second)
	return reactionTo(r, ports.Event{Kind: ports.EventTimer})
}

func TestBlamedGroupReadsAtTheLeader(t *testing.T) {
	follower := ports.Replicas{Policy: ports.ReplicaFollower, BusyThreshold: time.Second}
	r, p := startGroupRead("noisy", follower, 1)
	require.True(t, p.call.AtLeader())
	require.Empty(t, modeSuffix(&p.call.header))
	require.Zero(t, p.call.header.BusyThreshold)
	require.Contains(t, reactionTo(r, lostBy(ports.CauseConnection)), "send to 22@2")
	require.True(t, p.call.header.ReplicaRead, "a failed leader does not hold the read")

	for _, group := range []string{"quiet", ""} {
		_, p = startGroupRead(group, follower, 1, 2)
		require.False(t, p.call.AtLeader(), group)
	}
	_, p = startGroupRead("noisy", follower, 2)
	require.False(t, p.call.AtLeader(), "only the leader's store decides")
	_, p = startGroupRead("noisy", ports.Replicas{Policy: ports.ReplicaFollower, Stale: true}, 1, 2)
	require.True(t, p.call.header.StaleRead)
}

// No summary has a fact, so the caches learn nothing about the store or the leader.
func TestBlamedGroupBacksOffAndStays(t *testing.T) {
	for name, ev := range map[string]ports.Event{
		"busy": coretest.RegionError(ports.RegionFault{Kind: ports.FaultServerIsBusy}),
		"over the threshold": coretest.RegionError(ports.RegionFault{
			Kind: ports.FaultServerIsBusy, Wait: time.Second, Text: exceedsThreshold,
		}),
		"the store's deadline": coretest.RegionError(ports.RegionFault{Kind: ports.FaultServerIsBusy, Deadline: true}),
		"timeout":              lostBy(ports.CauseTimeout),
	} {
		for _, stale := range []bool{false, true} {
			replicas := ports.Replicas{Policy: ports.ReplicaFollower, Stale: stale, AttemptTimeout: time.Second}
			r, p := startGroupRead("noisy", replicas, 1, 2)
			for range 2 * leaderAttempts {
				require.Equal(t, "tikvServerBusy", reactionTo(r, ev), name)
				require.Equal(t, "send to 21@1", endBackoff(r), name)
				require.Empty(t, modeSuffix(&p.call.header), name)
			}
			r.Now = r.Now.Add(time.Second)
			require.Empty(t, reactionTo(r, ports.Event{Kind: ports.EventCancel}), name)
		}
	}
}

func TestBlamedStaleReadBacksOffBeforeItsRetry(t *testing.T) {
	stale := ports.Replicas{Policy: ports.ReplicaFollower, Stale: true}
	behind := coretest.RegionError(ports.RegionFault{Kind: ports.FaultDataIsNotReady})
	r, _ := startGroupRead("noisy", stale, 1)
	require.Equal(t, "tikvServerBusy", reactionTo(r, behind))
	require.Equal(t, "send to 21@1", endBackoff(r))

	r, _ = startGroupRead("quiet", stale, 1)
	require.Equal(t, "send to 21@1", reactionTo(r, behind))
}

func TestBlamedGroupGivesNoLatencySample(t *testing.T) {
	for group, want := range map[string]string{"noisy": "", "quiet": "value"} {
		r, _ := startGroupRead(group, ports.Replicas{Policy: ports.ReplicaPreferLeader}, 1)
		r.Now = r.Now.Add(500 * time.Millisecond)
		require.Equal(t, want, reactionTo(r, coretest.Reply(&ports.GetReply{})), group)
	}
}

func TestNoisyGroupsAreReplacedAndExpire(t *testing.T) {
	s := store{entry: &sm.Store{}}
	s.onNoisyGroups(1, []string{"a", "b"})
	s.onNoisyGroups(2, []string{"c"})
	expiry := ports.Instant(2).Add(ports.HealthFeedbackTTL)
	require.Equal(t, []string{"c"}, s.entry.Noisy(expiry-1))
	require.Empty(t, s.entry.Noisy(expiry))
	s.onNoisyGroups(3, nil)
	require.Empty(t, s.entry.Noisy(3))
}
