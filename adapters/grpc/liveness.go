package grpc

import (
	"time"

	"github.com/tikvx/tikvx/adapters/dial"
	"github.com/tikvx/tikvx/ports"
)

// A link is checked when its stream is silent although requests on it have no answer:
//
//	receiving ──silent for pingAfter──▶ pinged ──still silent──▶ probed ──▶ ended
//	    ▲                                 │                        │
//	    └────────── anything is received on the stream ────────────┘
//
// The ping is a command without content on the stream itself. TiKV answers it at once, even during a long scan or while
// its disk is stuck. The probe is a health check over another connection. Its result decides why the link ends: if the
// store answers the probe, the stream is stuck, otherwise the store hangs. Calls that end at their deadlines do not end
// the silence, because the stream still has to answer them.
//
// All these times are listening time ([dial.ListeningClock]): a pause of the client's process is not a silence.

// pingAfter is how long a stream may be silent before it is pinged, and then how long until the store is probed. The
// probe thus begins after ports.SilenceLimit.
const pingAfter = ports.SilenceLimit / 2

// stuckAfter is how long a stream may be silent after the ping if its store answers probes. A connection may lose a
// few packets in a row, and needs this time to send them again.
const stuckAfter = ports.SilenceLimit + pingAfter

// minUploadRate is the lowest rate, in bytes a second, at which requests are expected to reach a store.
const minUploadRate = 256 << 10

// checkSilence pings a silent stream, or returns the link if its store must be probed. due is the instant of the next
// check. The lock is held.
func (c *conn) checkSilence(now ports.Instant) (silent *link, due ports.Instant) {
	l := c.link
	switch {
	case l == nil:
		return nil, ports.Never
	case l.silentSince == 0 && !l.probing:
		return nil, c.used.Add(c.network.idle)
	case l.probing:
		return nil, now.Add(dial.ListenInterval)
	}
	listened := c.listening.Read(now)
	l.checkProgress(listened)
	if l.pingedAt == 0 && listened >= l.silentSince.Add(pingAfter) {
		l.pingedAt, l.pingNext = listened, true
		c.work.Signal()
	}
	next := l.silentSince.Add(pingAfter)
	if l.pingedAt != 0 {
		next = max(l.pingedAt.Add(pingAfter), l.probedAt.Add(ports.SilenceLimit))
	}
	if listened < next {
		return nil, now.Add(min(next.Sub(listened), dial.ListenInterval))
	}
	l.probing = true
	return l, now.Add(dial.ListenInterval)
}

// checkProgress lets the silence begin anew if a part of an answer has been received. The lock is held.
func (l *link) checkProgress(listened ports.Instant) {
	if progress := l.progress.Load(); progress != l.seenProgress {
		l.seenProgress, l.silentSince, l.pingedAt = progress, listened, 0
	}
}

// onFrame records that a frame has been received at now, in listening time. The lock is held.
func (l *link) onFrame(now ports.Instant) {
	l.served, l.seenProgress, l.pingedAt, l.silentSince = true, l.progress.Load(), 0, 0
	if l.conn.inFlight() > 0 {
		l.silentSince = now
	}
}

// uploadTime returns how long the requests in flight may take to reach the store. Those of unary calls count, too:
// a ping waits behind them in the buffers of the connection. The lock is held.
func (l *link) uploadTime() time.Duration {
	bytes := l.unaryBytes
	l.slots.each(func(cl *call) { bytes += len(cl.body) })
	return time.Duration(bytes) * time.Second / minUploadRate
}

// probe checks the store of a silent link over another connection.
func (c *conn) probe(l *link) {
	n := c.network
	cause := storeHung
	if answered(n.probe(c.path, ports.SilenceLimit)) {
		cause = streamStuck
	}
	c.finishProbe(l, cause, n.clock.Now())
}

// finishProbe ends a link according to the result of the probe, unless something has been received on its stream
// meanwhile. If the store answers and requests may still be on their way to it, the link is checked again later.
func (c *conn) finishProbe(l *link, cause ports.Cause, now ports.Instant) {
	c.mu.Lock()
	if c.link != l {
		c.mu.Unlock()
		return
	}
	listened := c.listening.Read(now)
	l.probing, l.probedAt = false, listened
	l.checkProgress(listened)
	gone := cause == storeHung || listened >= l.pingedAt.Add(stuckAfter+l.uploadTime())
	if l.pingedAt != 0 && gone {
		failed := c.drop(cause)
		c.mu.Unlock()
		postFailures(failed, now, cause)
		return
	}
	c.mu.Unlock()
}
