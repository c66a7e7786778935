package grpc

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/internal/dial"
	"github.com/tikvx/tikvx/internal/wire"
	"github.com/tikvx/tikvx/ports"
)

// second returns the instant s seconds after the start of the test.
func second(s float64) ports.Instant {
	return ports.Instant(1).Add(time.Duration(s * float64(time.Second)))
}

// listenUntil reads the listening clock at regular intervals up to at, so that the clock sees no process pause.
func listenUntil(c *conn, at ports.Instant) {
	for now := second(0); now < at; now = now.Add(dial.ListenInterval) {
		c.listening.Read(now)
	}
}

// submitAt submits a small request.
func submitAt(c *conn, at ports.Instant) {
	listenUntil(c, at)
	c.submit(c.network.testCall(1, &inbox{}, 1), at)
}

// requireCheck runs checkSilence at the given time, and asserts that it starts a probe if and only if probes is true.
// It returns the time of the next check.
func requireCheck(t *testing.T, c *conn, at ports.Instant, probes bool) ports.Instant {
	t.Helper()
	listenUntil(c, at)
	silent, next := c.checkSilence(at)
	require.Equal(t, probes, silent != nil)
	return next
}

// requirePing expects that a link is pinged at an instant, and not before.
func requirePing(t *testing.T, c *conn, at ports.Instant) {
	t.Helper()
	c.link.pingDue = false
	require.Equal(t, at, requireCheck(t, c, at-1, false))
	require.False(t, c.link.pingDue)
	requireCheck(t, c, at, false)
	require.True(t, c.link.pingDue)
}

// requireProbe expects that the store of a link is probed at an instant, and not before.
func requireProbe(t *testing.T, c *conn, at ports.Instant) {
	t.Helper()
	require.Equal(t, at, requireCheck(t, c, at-1, false))
	requireCheck(t, c, at, true)
}

func TestSilentStreamIsPingedThenProbed(t *testing.T) {
	t.Run("silence", func(t *testing.T) {
		c, _ := newLinkedConn(t, nil)
		submitAt(c, second(0))
		require.Equal(t, second(0.1).Add(dial.ListenInterval), requireCheck(t, c, second(0.1), false))
		submitAt(c, second(0.4))
		requirePing(t, c, second(0.5))
		requireProbe(t, c, second(1))
		requireCheck(t, c, second(1.1), false)
	})
	t.Run("deadlines do not end the silence", func(t *testing.T) {
		c, _ := newLinkedConn(t, nil)
		for i := range 10 {
			at := second(float64(i) / 10)
			c.expire(ports.Never)
			require.Zero(t, c.inFlight())
			submitAt(c, at)
		}
		requireCheck(t, c, second(0.9), false)
		c.expire(ports.Never)
		requireProbe(t, c, second(1.4))
	})
	t.Run("a part of an answer", func(t *testing.T) {
		c, l := newLinkedConn(t, nil)
		submitAt(c, second(0))
		requirePing(t, c, second(0.5))
		l.progress.Add(1)
		requireCheck(t, c, second(1), false)
		requirePing(t, c, second(1.5))
		requireProbe(t, c, second(2))
	})
	t.Run("an answer", func(t *testing.T) {
		c, l := newLinkedConn(t, nil)
		submitAt(c, second(0))
		requirePing(t, c, second(0.5))
		l.progress.Add(1)
		l.onFrame(second(0.7))
		requirePing(t, c, second(1.2))
		c.expire(ports.Never)
		l.onFrame(second(1.3))
		require.Equal(t, c.lastUsed.Add(c.network.idleTimeout), requireCheck(t, c, second(1.4), false))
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

// A ping has request ID 0, and is sent both in a frame with a request and in a frame of its own.
func TestPingIsSentWithOrWithoutRequests(t *testing.T) {
	c, l := newLinkedConn(t, nil)
	submitAt(c, second(0))
	for _, want := range []int{2, 1} {
		l.pingDue = true
		data, _ := l.nextFrame()
		var frame wire.Frame
		require.NoError(t, frame.Parse(*data.data))
		require.Len(t, frame.Commands, want)
		require.Zero(t, frame.Commands[want-1].ID)
		require.False(t, frame.Commands[want-1].Known)
		require.False(t, frame.Commands[want-1].Empty())
		l.onFrameAccepted()
	}
	data, _ := l.nextFrame()
	require.Nil(t, data.data)
}

func TestProbeResultEndsOrKeepsLink(t *testing.T) {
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
		{"has answered meanwhile", 1, true, storeHung, 1.2, false},
	} {
		t.Run("a store that "+tt.name, func(t *testing.T) {
			c, l := newLinkedConn(t, nil)
			box := &inbox{}
			c.submit(c.network.testCall(1, box, tt.bytes), second(0))
			l.nextFrame()
			l.onFrameAccepted()
			requirePing(t, c, second(0.5))
			requireProbe(t, c, second(1))
			listenUntil(c, second(tt.at))
			if tt.heard {
				l.onFrame(second(1.1))
			}
			c.finishProbe(l, tt.cause, second(tt.at))
			require.Equal(t, tt.drops, c.link == nil)
			if tt.drops {
				require.Equal(t, map[uint32]ports.EventKind{1: ports.EventLost}, box.kinds(t))
				if tt.bytes > minUploadRate {
					tt.cause.Text = slowUploadText
				}
				require.Equal(t, tt.cause, box.events[0].Cause)
				return
			}
			require.Empty(t, box.events)
			if !tt.heard {
				requireProbe(t, c, second(tt.at).Add(ports.SilenceLimit))
			}
		})
	}
}

func TestTimeoutDuringALargeUploadNamesTheNetwork(t *testing.T) {
	for bytes, text := range map[int]string{1: deadlinePassed.Text, 3 * minUploadRate: slowUploadText} {
		c, l := newLinkedConn(t, nil)
		box := &inbox{}
		cl := c.network.testCall(1, box, bytes)
		cl.deadline = second(0.8)
		c.submit(cl, second(0))
		l.nextFrame()
		l.onFrameAccepted()
		requirePing(t, c, second(0.5))
		listenUntil(c, second(0.9))
		c.Post(ports.Event{Now: second(0.9)})
		require.Len(t, box.events, 1)
		require.Equal(t, ports.Cause{Kind: ports.CauseTimeout, Text: text}, box.events[0].Cause)
		require.Equal(t, text, ports.Redact(text))
	}
}

// On a very slow network, 100 KiB make a stream stuck. The last retry then times out before its link is pinged.
func TestStuckUploadExplainsTheTimeoutOfItsRetry(t *testing.T) {
	const large = 100 << 10
	for name, tt := range map[string]struct {
		first, retry int
		retryAt      float64
		stuck, timed string
	}{
		"large":       {large, large, 40, slowUploadText, slowUploadText},
		"small retry": {large, 1, 40, slowUploadText, deadlinePassed.Text},
		"late retry":  {large, large, 70, slowUploadText, deadlinePassed.Text},
		"small first": {1, large, 40, streamStuck.Text, deadlinePassed.Text},
	} {
		box := &inbox{}
		send := func(c *conn, bytes int, at, deadline float64) {
			cl := c.network.testCall(1, box, bytes)
			cl.deadline = second(deadline)
			c.submit(cl, second(at))
			c.link.nextFrame()
			c.link.onFrameAccepted()
		}
		c, l := newLinkedConn(t, nil)
		send(c, tt.first, 0, 100)
		requirePing(t, c, second(0.5))
		listenUntil(c, second(3))
		c.finishProbe(l, streamStuck, second(3))

		c.link = newLink(c, second(tt.retryAt))
		t.Cleanup(c.link.cancel)
		listenUntil(c, second(tt.retryAt))
		send(c, tt.retry, tt.retryAt, tt.retryAt+0.2)
		listenUntil(c, second(tt.retryAt+0.3))
		c.Post(ports.Event{Now: second(tt.retryAt + 0.3)})
		require.Len(t, box.events, 2, name)
		require.Equal(t, tt.stuck, box.events[0].Cause.Text, name)
		require.Equal(t, tt.timed, box.events[1].Cause.Text, name)
	}
}
