package grpc

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/wire"
	"github.com/tikvx/tikvx/ports"
)

// second returns an instant, in seconds.
func second(s float64) ports.Instant {
	return ports.Instant(1).Add(time.Duration(s * float64(time.Second)))
}

// submitAt submits a small request.
func submitAt(c *conn, at ports.Instant) { c.submit(c.network.testCall(1, &inbox{}, 1), at) }

// requireCheck checks a link, and expects whether its store must be probed, and the instant of the next check.
func requireCheck(t *testing.T, c *conn, at ports.Instant, probes bool, due ports.Instant) {
	t.Helper()
	silent, next := c.checkSilence(at)
	require.Equal(t, probes, silent != nil)
	require.Equal(t, due, next)
}

// TestSilentStream checks a link whose store is silent, at instants of virtual time.
func TestSilentStream(t *testing.T) {
	t.Run("silence", func(t *testing.T) {
		c, l := newLinkedConn(t, nil)
		submitAt(c, second(0))
		submitAt(c, second(0.4))
		requireCheck(t, c, second(0.4), false, second(0.5))
		require.False(t, l.pingNext)
		requireCheck(t, c, second(0.5), false, second(1))
		require.True(t, l.pingNext)
		requireCheck(t, c, second(1), true, ports.Never)
		requireCheck(t, c, second(1.1), false, ports.Never)
	})
	t.Run("deadlines do not end the silence", func(t *testing.T) {
		c, _ := newLinkedConn(t, nil)
		for i := range 10 {
			at := second(float64(i) / 10)
			c.expire(ports.Never)
			require.Zero(t, c.inFlight())
			submitAt(c, at)
		}
		requireCheck(t, c, second(0.9), false, second(1.4))
		c.expire(ports.Never)
		requireCheck(t, c, second(1.4), true, ports.Never)
	})
	t.Run("a part of an answer", func(t *testing.T) {
		c, l := newLinkedConn(t, nil)
		submitAt(c, second(0))
		requireCheck(t, c, second(0.5), false, second(1))
		l.progress.Add(1)
		requireCheck(t, c, second(1), false, second(1.5))
		requireCheck(t, c, second(1.5), false, second(2))
		requireCheck(t, c, second(2), true, ports.Never)
	})
	t.Run("an answer", func(t *testing.T) {
		c, l := newLinkedConn(t, nil)
		submitAt(c, second(0))
		requireCheck(t, c, second(0.5), false, second(1))
		l.progress.Add(1)
		l.onFrame(second(0.7))
		requireCheck(t, c, second(1), false, second(1.2))
		c.expire(ports.Never)
		l.onFrame(second(1.1))
		requireCheck(t, c, second(1.2), false, c.used.Add(c.network.idle))
	})
	t.Run("a large request", func(t *testing.T) {
		c, l := newLinkedConn(t, nil)
		c.submit(c.network.testCall(1, &inbox{}, 3*minUploadRate), second(0))
		require.Zero(t, l.uploadTime())
		l.nextFrame()
		require.Equal(t, 3*time.Second, l.uploadTime())
	})
	t.Run("a large request in a unary call", func(t *testing.T) {
		c, l := newLinkedConn(t, nil)
		cl := c.network.testCall(1, &inbox{}, 3*minUploadRate)
		l.unbatched[cl.verb] = true
		c.submit(cl, second(0))
		l.nextFrame()
		require.Equal(t, 3*time.Second, l.uploadTime())
		l.endUnary(cl, second(1), true)
		require.Zero(t, l.uploadTime())
	})
}

// TestPing sends a ping with a request, and without one.
func TestPing(t *testing.T) {
	c, l := newLinkedConn(t, nil)
	submitAt(c, second(0))
	for _, want := range []int{2, 1} {
		l.pingNext = true
		data, _ := l.nextFrame()
		var frame wire.Frame
		require.NoError(t, frame.Parse(*data.data))
		require.Len(t, frame.Commands, want)
		require.Zero(t, frame.Commands[want-1].ID)
		require.False(t, frame.Commands[want-1].Known)
		require.False(t, frame.Commands[want-1].Empty())
		l.sent()
	}
	data, _ := l.nextFrame()
	require.Nil(t, data.data)
}

// TestProbeResults ends or keeps a link according to the probe of its store.
func TestProbeResults(t *testing.T) {
	for _, tt := range []struct {
		name  string
		bytes int
		heard bool
		cause ports.Cause
		at    float64
		drops bool
	}{
		{"hangs", 1, false, storeHung, 1.2, true},
		{"hangs during an upload", 3 * minUploadRate, false, storeHung, 1.2, true},
		{"answers elsewhere at once", 1, false, streamStuck, 1.2, false},
		{"has a stuck stream", 1, false, streamStuck, 2.1, true},
		{"may be reading", 3 * minUploadRate, false, streamStuck, 2, false},
		{"reads nothing", 3 * minUploadRate, false, streamStuck, 5, true},
		{"gave no result", 1, false, ports.Cause{}, 4, false},
		{"has answered meanwhile", 1, true, storeHung, 1.2, false},
	} {
		t.Run("a store that "+tt.name, func(t *testing.T) {
			c, l := newLinkedConn(t, nil)
			box := &inbox{}
			c.submit(c.network.testCall(1, box, tt.bytes), second(0))
			l.nextFrame()
			l.sent()
			c.checkSilence(second(0.5))
			requireCheck(t, c, second(1), true, ports.Never)
			if tt.heard {
				l.onFrame(second(1.1))
			}
			c.finishProbe(l, tt.cause, second(tt.at))
			require.Equal(t, tt.drops, c.link == nil)
			if tt.drops {
				require.Equal(t, map[uint32]ports.EventKind{1: ports.EventLost}, box.kinds(t))
				require.Equal(t, tt.cause, box.events[0].Cause)
				return
			}
			require.Empty(t, box.events)
			if !tt.heard {
				at := second(tt.at)
				requireCheck(t, c, at, false, at.Add(ports.SilenceLimit))
				requireCheck(t, c, at.Add(ports.SilenceLimit), true, ports.Never)
			}
		})
	}
}
