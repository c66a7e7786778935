package grpc_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/grpc"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/ports/porttest"
)

// startProbe probes a store, and returns the mailbox of the result.
func (r *fixture) startProbe(s *store, timeout time.Duration) porttest.Mailbox {
	box := make(porttest.Mailbox, 1)
	r.network.Probe(s.endpoint(), r.clock.Now().Add(timeout), ports.Tok{}, box)
	synctest.Wait()
	return box
}

// Each of 150 watches probes a silent store, in the course of three seconds.
func TestProbesOfASilentStoreShareConnections(t *testing.T) {
	withLanes(t, grpc.Config{}, func(t *testing.T, r *laneRig) {
		r.store.hang()
		deadlines := map[porttest.Mailbox]ports.Instant{}
		for range 150 {
			deadlines[r.startProbe(r.store, time.Second)] = r.clock.Now().Add(time.Second)
			<-time.After(20 * time.Millisecond) // virtual time
		}
		for box, deadline := range deadlines {
			ev := box.Next(t)
			require.Equal(t, ports.CauseTimeout, ev.Cause.Kind)
			require.Equal(t, deadline, ev.Now)
			require.False(t, ev.Connecting)
		}
		require.LessOrEqual(t, r.dialer.dialed.Load(), int64(1+5))
	})
}

func TestTimeoutOfOneProbeFailsNoOther(t *testing.T) {
	const short, long = 100 * time.Millisecond, time.Second
	for _, timeouts := range [][]time.Duration{{short, long, long}, {long, short, long}} {
		withLanes(t, grpc.Config{}, func(t *testing.T, r *laneRig) {
			r.store.hang()
			want := map[porttest.Mailbox]ports.CauseKind{}
			for _, timeout := range timeouts {
				box := r.startProbe(r.store, timeout)
				want[box] = ports.CauseNone
				if timeout == short {
					want[box] = ports.CauseTimeout
				}
			}
			<-time.After(long / 2) // virtual time
			r.store.resume()
			for box, kind := range want {
				require.Equal(t, kind, box.Next(t).Cause.Kind, "%v", timeouts)
			}
		})
	}
}

// The first probe waits for a server that the store's address has ceased to lead to.
func TestOutdatedProbeIsNotShared(t *testing.T) {
	for name, outdate := range map[string]func(*laneRig){
		"Forget": func(r *laneRig) { r.network.Forget(r.store.endpoint()) },
		"age":    func(*laneRig) { <-time.After(2 * ports.SilenceLimit) }, // virtual time
	} {
		t.Run(name, func(t *testing.T) {
			withLanes(t, grpc.Config{}, func(t *testing.T, r *laneRig) {
				r.store.hang()
				r.startProbe(r.store, time.Minute)
				r.dialer.redirect.Store(&newMemoryStore(t, &r.dialer.Network).address)
				outdate(r)
				require.Zero(t, r.startProbe(r.store, time.Second).Next(t).Cause)
			})
		})
	}
}

func TestCloseEndsAllCallersOfAProbe(t *testing.T) {
	withLanes(t, grpc.Config{}, func(t *testing.T, r *laneRig) {
		r.store.hang()
		first, second := r.startProbe(r.store, time.Minute), r.startProbe(r.store, time.Minute)
		r.network.Close()
		require.Equal(t, ports.CauseClosed, first.Next(t).Cause.Kind)
		require.Equal(t, ports.CauseClosed, second.Next(t).Cause.Kind)
	})
}
