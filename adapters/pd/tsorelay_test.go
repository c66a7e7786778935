package pd_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/pd"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/ports/porttest"
)

// A response that a follower cannot deliver fails the streams of all its clients.
func TestRelayedStreamIsReplacedAfterItsResponses(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, n *network) {
		r := newTrio(t, n, pd.Config{Forwarding: true})
		r.cutLeader(true)
		r.timestamps(10 * time.Second)
		require.EqualValues(t, 1, r.streams.Load())

		r.cutLeader(false)
		r.pd.do(func() { r.pd.delay = 30 * time.Millisecond })
		const calls = 750 // for 15 s: a connection attempt takes up to ten seconds to fail
		box := make(porttest.Mailbox, calls)
		for range calls {
			r.client.Timestamp(r.clock.Now().Add(time.Second), ports.Tok{}, box)
			time.Sleep(20 * time.Millisecond)
		}
		for range calls {
			require.Equal(t, ports.EventTimestamp, box.Next(t).Kind)
		}
		require.Zero(t, r.streams.Load())
		require.Zero(t, r.undelivered.Load())
	})
}

func TestCloseWaitsBrieflyForRelayedResponses(t *testing.T) {
	for _, tt := range []struct {
		name        string
		proxy       bool
		delay, wait time.Duration
		undelivered int
	}{
		{"a relayed stream", true, 30 * time.Millisecond, 30 * time.Millisecond, 0},
		{"a slow follower", true, time.Second, 100 * time.Millisecond, 1},
		{"a direct stream", false, 30 * time.Millisecond, 0, 0},
	} {
		inVirtualTime(t, func(t *testing.T, n *network) {
			r := newTrio(t, n, pd.Config{TimestampProxy: tt.proxy})
			r.timestamps(time.Second)
			r.pd.do(func() { r.pd.delay = tt.delay })
			box := make(porttest.Mailbox, 2)
			for range cap(box) { // the second call waits for the first request
				r.client.Timestamp(r.clock.Now().Add(time.Minute), ports.Tok{}, box)
			}
			synctest.Wait()
			began := time.Now()
			r.close()
			require.InDelta(t, tt.wait, time.Since(began), float64(time.Millisecond), tt.name)
			require.Len(t, box, 2, tt.name)
			time.Sleep(2 * tt.delay)
			require.EqualValues(t, tt.undelivered, r.undelivered.Load(), tt.name)
		})
	}
}
