package route

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/coretest"
	"github.com/tikvx/tikvx/tests/support/smtest"
)

// The cached state of stores and peers decides which replicas a read may try first. Store 1 has the leader.
func TestReadPrefersHealthyReplicas(t *testing.T) {
	soon := ports.Instant(time.Hour)
	for _, x := range []struct {
		name   string
		policy ports.ReplicaPolicy
		stale  bool
		change func(r *sm.Region, stores smtest.Stores)
		want   []string
	}{
		{"all are well", ports.ReplicaMixed, false, nil, []string{"1", "2R", "3R"}},
		{"a slow store", ports.ReplicaMixed, false, func(_ *sm.Region, s smtest.Stores) { s[1].SlowUntil = soon },
			[]string{"1", "3R"}},
		{"a busy leader", ports.ReplicaPreferLeader, false, func(_ *sm.Region, s smtest.Stores) { s[0].BusyUntil = soon },
			[]string{"2R", "3R"}},
		{"an unreachable leader", ports.ReplicaPreferLeader, false,
			func(_ *sm.Region, s smtest.Stores) { s[0].Liveness = sm.Unreachable }, []string{"2R", "3R"}},
		{"an unreachable leader of the past", ports.ReplicaClosest, true,
			func(_ *sm.Region, s smtest.Stores) { s[0].Liveness = sm.Suspect }, []string{"2S", "3S"}},
		{"a leader that does not serve", ports.ReplicaPreferLeader, false,
			func(r *sm.Region, _ smtest.Stores) { r.Doubt = &sm.Doubt{Unserved: 1, Silent: 1, SilentUntil: soon} },
			[]string{"2R", "3R"}},
		{"a leader that did not serve a while ago: others know whether it leads", ports.ReplicaPreferLeader, false,
			func(r *sm.Region, _ smtest.Stores) { r.Doubt = &sm.Doubt{Unserved: 1, Silent: 1} }, []string{"2", "3"}},
		{"a silent peer", ports.ReplicaFollower, false,
			func(r *sm.Region, _ smtest.Stores) { r.Doubt = &sm.Doubt{Silent: 2, SilentUntil: soon} }, []string{"3R"}},
		{"a peer that was silent long ago", ports.ReplicaFollower, false,
			func(r *sm.Region, _ smtest.Stores) { r.Doubt = &sm.Doubt{Silent: 2} }, []string{"2R", "3R"}},
		{"a peer that is down", ports.ReplicaFollower, false,
			func(r *sm.Region, _ smtest.Stores) { r.Down = []ports.PeerID{22} }, []string{"3R"}},
		{"a witness", ports.ReplicaFollower, false,
			func(r *sm.Region, _ smtest.Stores) { r.Peers[1].Witness = true }, []string{"3R"}},
		{"no learner", ports.ReplicaLearner, false, nil, []string{"1"}},
		{"a learner in TiFlash", ports.ReplicaLearner, false, func(r *sm.Region, s smtest.Stores) {
			r.Peers[1].Role, s[1].Labels = ports.RoleLearner, []ports.Label{{Key: "engine", Value: "tiflash"}}
		}, []string{"1"}},
		{"the leader alone, of the past", ports.ReplicaLeader, true, nil, []string{"1"}},
	} {
		require.Equal(t, x.want, firstTargets(ports.Replicas{Policy: x.policy, Stale: x.stale}, x.change), x.name)
	}
}

// Neither a follower's response nor its timeout changes the cached leader. A timeout is reported, so that the next read
// tries another peer.
func TestReplicaReadSaysNothingAboutTheLeader(t *testing.T) {
	start := func() (*smtest.Runner, *parent) {
		p := &parent{spec: readSpec()}
		p.spec.Attributes.Replicas = &ports.Replicas{Policy: ports.ReplicaFollower}
		r := smtest.NewRunner(p)
		rawEnv(r)
		r.Env.Regions, r.Env.Stores = smtest.Regions{smtest.Entry("2:1.1 [a,z) 21@1* 22@2")}, smtest.Up(1, 2)
		require.Equal(t, "send to 22@2", feedAndSummarize(r, ports.Event{Kind: ports.EventStart}))
		return r, p
	}
	r, p := start()
	require.Empty(t, feedAndSummarize(r, ports.Event{Kind: ports.EventReply, Reply: &ports.GetReply{}}))
	require.Equal(t, Replied, p.call.Result().Kind)

	r, _ = start()
	require.Equal(t, "silent, send to 21@1",
		feedAndSummarize(r, ports.Event{Kind: ports.EventLost, Cause: ports.Cause{Kind: ports.CauseTimeout}}))

	r, p = start()
	r.Now = r.Now.Add(time.Second)
	require.Equal(t, "silent", feedAndSummarize(r, ports.Event{Kind: ports.EventCancel}))
	require.Equal(t, sm.FailCancelled, p.call.Result().Failure.Code)
}

// A healthy store may need longer than the application's limit, so that timeout is reported to no cache.
func TestAttemptTimeoutOfTheApplicationBlamesNoStore(t *testing.T) {
	for _, end := range []ports.Event{
		{Kind: ports.EventLost, Cause: ports.Cause{Kind: ports.CauseTimeout}},
		coretest.RegionError(ports.RegionFault{Kind: ports.FaultServerIsBusy, Deadline: true}),
	} {
		const limit = 20 * time.Millisecond
		p := &parent{spec: readSpec()}
		p.spec.Attributes.Replicas = &ports.Replicas{Policy: ports.ReplicaFollower, AttemptTimeout: limit}
		r := smtest.NewRunner(p)
		rawEnv(r)
		r.Env.Regions, r.Env.Stores = smtest.Regions{smtest.Entry("2:1.1 [a,z) 21@1* 22@2")}, smtest.Up(1, 2)
		require.Equal(t, "send to 22@2", feedAndSummarize(r, ports.Event{Kind: ports.EventStart}))
		r.Now = r.Now.Add(limit)
		require.Equal(t, "send to 21@1", feedAndSummarize(r, end))
	}
}

func TestUnimplementedReplicaReadFallsBackToLeader(t *testing.T) {
	p := &parent{spec: readSpec()}
	p.spec.Attributes.Replicas = &ports.Replicas{Policy: ports.ReplicaFollower}
	r := smtest.NewRunner(p)
	rawEnv(r)
	r.Env.Regions, r.Env.Stores = smtest.Regions{smtest.Entry("2:1.1 [a,z) 21@1* 22@2")}, smtest.Up(1, 2)
	require.Equal(t, "send to 22@2", feedAndSummarize(r, ports.Event{Kind: ports.EventStart}))
	require.Equal(t, "send to 21@1",
		feedAndSummarize(r, ports.Event{Kind: ports.EventLost, Cause: ports.Cause{Kind: ports.CauseUnimplemented}}))
}

// A follower that has not applied a split returns the old region, which the call ignores. A follower that is ahead of
// the client returns the new regions, but is not assumed to be their leader.
func TestOnlyNewerEpochFromReplicaIsAdopted(t *testing.T) {
	start := func() *smtest.Runner {
		p := &parent{spec: readSpec()}
		p.spec.Attributes.Replicas = &ports.Replicas{Policy: ports.ReplicaFollower}
		r := smtest.NewRunner(p)
		rawEnv(r)
		r.Env.Regions, r.Env.Stores = smtest.Regions{smtest.Entry("2:5.1 [a,z) 21@1* 22@2")}, smtest.Up(1, 2)
		require.Equal(t, "send to 22@2", feedAndSummarize(r, ports.Event{Kind: ports.EventStart}))
		return r
	}
	epoch := func(region string) ports.Event {
		regions := []ports.Region{mustParseRegion(region)}
		return coretest.RegionError(ports.RegionFault{Kind: ports.FaultEpochNotMatch, Regions: regions})
	}
	require.Equal(t, "send to 21@1", feedAndSummarize(start(), epoch("2:4.1 [,) 21@1 22@2")))
	r := start()
	require.Equal(t, "epoch, send to 22@2", feedAndSummarize(r, epoch("2:6.1 [a,m) 21@1 22@2")))
	require.Equal(t, ports.StoreID(1), r.Effects[0].Fact.Store)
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

// A get may be rejected because of the busy threshold of another get in the same batch. The rejected get is retried
// after a short backoff.
func TestRejectionForAnotherReadsThresholdIsRetried(t *testing.T) {
	p := &parent{spec: readSpec()}
	r := smtest.NewRunner(p)
	rawEnv(r)
	r.Env.Regions, r.Env.Stores = smtest.Regions{smtest.Entry("2:1.1 [a,z) 21@1* 22@2 23@3")}, labelledStores(3)
	r.Feed(ports.Event{Kind: ports.EventStart})
	sent, _ := r.Sent(r.Pending())
	ev := coretest.RegionError(ports.RegionFault{
		Kind: ports.FaultServerIsBusy, Wait: time.Second, Text: "estimated wait time exceeds threshold",
	})
	ev.Tok = sent.Tok
	r.Feed(ev)
	pause, _ := r.Sent(r.Pending())
	require.Less(t, pause.At.Sub(r.Now), 10*time.Millisecond)
	r.Feed(ports.Event{Kind: ports.EventTimer, Tok: pause.Tok})
	require.Equal(t, "route.Call sending, region 2:1.1, attempt 2 at store 1", p.String())
}
