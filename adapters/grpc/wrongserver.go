package grpc

import (
	"context"
	"maps"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tikvx/tikvx/ports"
)

// A store's name can lead to another server for a moment, and gRPC keeps such a connection for as long as that server
// runs. A link ends with its stream's error, or when the store cache learns of StoreNotMatch. Plain connections and
// those of change feeds outlive their streams, so they are retired if their server denies its role.

// deniesService reports whether err is how a store of another cluster, or a server that is not TiKV, rejects a call.
func deniesService(err error) bool {
	switch status.Code(err) {
	case codes.Unimplemented, codes.Unauthenticated, codes.PermissionDenied:
		return true
	default:
		return causeOf(err).Kind == ports.CauseOtherCluster
	}
}

// deniesRegion reports whether an event says that the server does not lead a region. A registration names no store, so
// this is the only sign of another store of the same cluster.
func deniesRegion(e *ports.FeedEvent) bool {
	return e.Fault != nil && (e.Fault.Kind == ports.FaultNotLeader || e.Fault.Kind == ports.FaultRegionNotFound)
}

const (
	// denialLimit is how long a server may deny all registrations before its connection is retired. A watch registers a
	// region where a request has just been served, so the right store denies it only if the leader has moved meanwhile.
	denialLimit = 2 * time.Second
	// denialGap is the time after which a denial begins a new series. It exceeds a watch's longest backoff.
	denialGap = 10 * time.Second
)

// denials is a series of denied registrations, without an accepted one in between. Safe for concurrent use.
type denials struct {
	mu              sync.Mutex
	since, lapsesAt ports.Instant
}

// record adds a denial, and reports whether the series has lasted for denialLimit.
func (d *denials) record(now ports.Instant) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if now >= d.lapsesAt {
		d.since = now
	}
	d.lapsesAt = now.Add(denialGap)
	return now.Sub(d.since) >= denialLimit
}

func (d *denials) reset() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.lapsesAt = 0
}

// The store cache calls [Network.Forget] each time that a wrong store responds, and PD then names the same address
// again. From the second time on, the next link waits before it dials. The wait doubles from minRedialDelay to
// maxRedialDelay, which is less than pingAfter. Calls wait with the link, so that they fail with the server's reason.
const (
	minRedialDelay = 10 * time.Millisecond
	maxRedialDelay = 400 * time.Millisecond
)

// redial is the backoff of an endpoint that was forgotten.
type redial struct {
	at    ports.Instant
	delay time.Duration
}

// delayRedial records that an endpoint was forgotten. n.mu must be held.
func (n *Network) delayRedial(to ports.Endpoint, now ports.Instant) {
	maps.DeleteFunc(n.redials, func(_ ports.Endpoint, r redial) bool { return now.Sub(r.at) >= denialGap })
	r, repeated := n.redials[to]
	if repeated {
		r.delay = min(max(2*r.delay, minRedialDelay), maxRedialDelay)
	}
	r.at = now.Add(r.delay)
	n.redials[to] = r
}

// awaitRedial waits until an endpoint may be dialled, or ctx is done.
func (n *Network) awaitRedial(ctx context.Context, to ports.Endpoint) {
	n.mu.RLock()
	r := n.redials[to]
	n.mu.RUnlock()
	if r.delay == 0 {
		return
	}
	select {
	case <-time.After(r.at.Sub(n.clock.Now())):
	case <-ctx.Done():
	}
}
