package pd

import (
	"context"
	"time"

	"github.com/tikvx/tikvx/internal/dial"
)

// A follower merges the timestamp requests of all its clients. If it cannot deliver one response, because that client
// has cancelled or closed its stream, it fails the streams of all clients (PD: pkg/utils/tsoutil/tso_dispatcher.go:
// finishRequest). A relayed stream that works therefore ends only when no request is in flight. The end of a direct
// stream affects no other client.

const (
	// relayGrace limits how long Close waits for the responses on a relayed stream.
	relayGrace = 100 * time.Millisecond
	// relayCheckInterval is the time between two checks during that wait.
	relayCheckInterval = time.Millisecond
)

// retire stops the requests on an outdated stream, and reports whether the stream may be cancelled now.
func (t *tsoClient) retire(s *tsoStream) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	s.ended = true
	return !t.awaitsRelay()
}

// awaitRelayed stops all requests, and waits up to relayGrace for the responses on a relayed stream.
func (t *tsoClient) awaitRelayed() {
	ctx, cancel := context.WithTimeout(t.members.ctx, relayGrace)
	defer cancel()
	t.mu.Lock()
	defer t.mu.Unlock()
	t.closed = true
	for t.awaitsRelay() && ctx.Err() == nil {
		t.mu.Unlock()
		dial.Sleep(ctx, relayCheckInterval)
		t.mu.Lock()
	}
}

// awaitsRelay reports whether a request is in flight through a follower. t.mu must be held.
func (t *tsoClient) awaitsRelay() bool { return t.relayed && len(t.requests) > 0 }
