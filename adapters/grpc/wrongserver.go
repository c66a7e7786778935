package grpc

import (
	"context"
	"maps"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tikvx/tikvx/internal/dial"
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
	// rawPrefixRegions is the number of regions that the right store can keep denying. A write of a key that begins with
	// 'r' ends the registrations of its region with RegionNotFound (delegate.rs: sink_put). Such keys cannot be watched,
	// so only the regions at the two ends of their range have registrations.
	rawPrefixRegions = 2
)

// series is a sequence of denials that are less than denialGap apart.
type series struct{ first, lapsesAt ports.Instant }

// extended returns the series after another denial.
func (s series) extended(now ports.Instant) series {
	if now >= s.lapsesAt {
		s.first = now
	}
	s.lapsesAt = now.Add(denialGap)
	return s
}

// persists reports whether the denials have spanned denialLimit, and the series has not lapsed.
func (s series) persists(now ports.Instant) bool {
	return now < s.lapsesAt && s.lapsesAt.Sub(s.first) >= denialLimit+denialGap
}

// denial is a region, and the error with which its registration was denied.
type denial struct {
	region ports.RegionID
	fault  ports.FaultKind
}

// denials holds a connection's denied registrations since the last accepted one. Safe for concurrent use.
type denials struct {
	mu   sync.Mutex
	all  series
	each map[denial]series
}

// record adds a denial. suspect means that denials have lasted for denialLimit, as they also can on the right store.
// wrong means that they do not fit the right store: it does not keep denying that it leads a region that it serves, and
// keeps reporting at most rawPrefixRegions regions as not found.
func (d *denials) record(now ports.Instant, denied denial) (suspect, wrong bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if now >= d.all.lapsesAt {
		d.each = map[denial]series{}
	}
	d.all = d.all.extended(now)
	d.each[denied] = d.each[denied].extended(now)
	if !d.each[denied].persists(now) {
		return d.all.persists(now), false
	}
	return true, denied.fault == ports.FaultNotLeader || d.persistent(now) > rawPrefixRegions
}

// persistent returns the number of series in d.each that persist. d.mu must be held.
func (d *denials) persistent(now ports.Instant) (n int) {
	for _, s := range d.each {
		if s.persists(now) {
			n++
		}
	}
	return n
}

func (d *denials) reset() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.all, d.each = series{}, nil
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
	if r.delay != 0 {
		dial.Sleep(ctx, r.at.Sub(n.clock.Now()))
	}
}
