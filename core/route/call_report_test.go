package route

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/smtest"
)

// A timeout or cancellation that arrives on time is reported to the caches. If it arrives late because the process was
// suspended, nothing is reported, and a timed-out call retries if it has time left.
func TestPauseOfTheProcessIsNoEvidence(t *testing.T) {
	timeout := ports.Cause{Kind: ports.CauseTimeout}
	for _, policy := range []ports.ReplicaPolicy{ports.ReplicaLeader, ports.ReplicaFollower} {
		for _, kind := range []ports.EventKind{ports.EventLost, ports.EventUnsent, ports.EventCancel} {
			for late, reported := range map[time.Duration]bool{
				0: true, maxLateness: true, time.Second: false, time.Hour: false,
			} {
				p := &parent{spec: readSpec()}
				p.spec.Deadline = ports.Instant(time.Hour)
				p.spec.Attributes.Replicas = &ports.Replicas{Policy: policy}
				r := smtest.NewRunner(p)
				rawEnv(r)
				r.Env.Regions, r.Env.Stores = smtest.Regions{smtest.Entry("2:1.1 [a,z) 21@1* 22@2")}, smtest.Up(1, 2)
				r.Feed(ports.Event{Kind: ports.EventStart})
				has := func(kind sm.EffectKind) int {
					return slices.IndexFunc(r.Effects, func(e sm.Effect) bool { return e.Kind == kind })
				}
				send := r.Effects[has(sm.EffectSend)]
				r.Now = send.At.Add(late)
				effects := r.Feed(ports.Event{Kind: kind, Tok: send.Tok, Cause: timeout})
				require.Equal(t, reported, has(sm.EffectLearn) >= 0, "%v, %v late: %s", kind, late, effects)
				if !reported {
					require.Equal(t, kind != ports.EventCancel && r.Now < p.spec.Deadline, has(sm.EffectSend) >= 0, effects)
				}
			}
		}
	}
}

// A slow leader's response clears the mark that another call has set meanwhile. It does not replace a newer leader.
func TestSlowResponseClearsTheLeadersMark(t *testing.T) {
	const before = "2:1.1 [a,z) 21@1* 22@2"
	for _, c := range []struct {
		meanwhile string
		unserved  uint64
		reported  bool
	}{
		{before, 0b01, true},
		{before, 0b10, false},
		{"2:1.1 [a,z) 21@1 22@2*", 0b11, false},
		{"2:2.2 [a,z) 21@1* 22@2", 0b01, false},
	} {
		r := smtest.NewRunner(&parent{spec: readSpec()})
		rawEnv(r)
		r.Env.Regions, r.Env.Stores = smtest.Regions{smtest.Entry(before)}, smtest.Up(1, 2)
		r.Feed(ports.Event{Kind: ports.EventStart})
		send := r.Effects[slices.IndexFunc(r.Effects, func(e sm.Effect) bool { return e.Kind == sm.EffectSend })]
		entry := smtest.Entry(c.meanwhile)
		entry.Doubt = &sm.Doubt{Unserved: c.unserved}
		r.Env.Regions, r.Now = smtest.Regions{entry}, r.Now.Add(slowResponse)
		r.Feed(ports.Event{Kind: ports.EventReply, Tok: send.Tok, Reply: &ports.RawGetReply{}})
		reported := slices.ContainsFunc(r.Effects, func(e sm.Effect) bool {
			return e.Kind == sm.EffectLearn && e.Fact.Kind == ports.FactLeader
		})
		require.Equal(t, c.reported, reported, "%+v", c)
	}
}
