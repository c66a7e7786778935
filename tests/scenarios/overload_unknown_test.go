package scenarios_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// commitUnknown starts about count commits in half a second, each of which must end with an unknown outcome. It then
// waits for the end of their cleanup, which must leave no lock.
func (s *loadedStore) commitUnknown(count float64) (commits int) {
	l := s.load(s.clients("c", 1, app.FastCommits()), loadWriteTwo).offer(2*count, 0, 0.5)
	s.running++
	s.w.After(atSecond(40), func() { s.running-- })
	s.finish()
	for _, r := range l.results {
		require.Equal(s.t, app.Unknown, app.OutcomeOf(r.err))
	}
	require.Empty(s.t, s.w.Locks())
	return len(l.results)
}

func TestOverloadIsNotIncreasedByCommitsThatAreServedLate(t *testing.T) {
	s, checks := newLoadedStore(t, sim.Config{}), 0
	s.w.Intercept(ports.VerbPrewrite, func(x *sim.Exchange) { x.Delay(1200 * time.Millisecond) })
	s.w.Intercept(ports.VerbCheckTxnStatus, func(*sim.Exchange) { checks++ })
	s.commitUnknown(20)
	require.Zero(t, checks)
}

// Most transactions get no lock, and the others only one of their two.
func TestOverloadIsNotProlongedByResolvingLostCommits(t *testing.T) {
	s := newLoadedStore(t, sim.Config{Writes: capacityOf(200, time.Minute)})
	s.w.Intercept(ports.VerbPrewrite, func(x *sim.Exchange) {
		if x.Request.(*ports.PrewriteRequest).Mutations[0].Key[0] != '1' {
			x.Hold()
		}
	})
	checks, longest := 0, time.Duration(0)
	s.w.Intercept(ports.VerbCheckTxnStatus, func(x *sim.Exchange) {
		sent := s.w.Now()
		checks++
		x.OnReply(func(ports.Reply) { longest = max(longest, s.w.Now().Sub(sent)) })
	})
	commits := s.commitUnknown(1000)
	require.LessOrEqual(t, checks, 2*commits)
	require.Less(t, longest, 2*time.Second, "the store's queue")
}
