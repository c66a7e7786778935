package pd

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/metadata"

	"github.com/tikvx/tikvx/internal/dial"
	"github.com/tikvx/tikvx/ports"
)

// A follower that has failed is avoided for minAvoidance. The time doubles with each further failure, because trying an
// unresponsive follower delays a request.
const (
	minAvoidance = 10 * time.Second
	maxAvoidance = 10 * time.Minute
)

// followers chooses among PD's followers round-robin, and avoids those that have failed. Safe for concurrent use.
type followers struct {
	members *members

	mu   sync.Mutex
	turn int
	// avoided holds the followers whose last request failed, by URL.
	avoided map[string]avoidance
}

// avoidance is the period for which a follower is avoided.
type avoidance struct {
	until  ports.Instant
	length time.Duration
}

// init starts at a random follower, so that clients spread over all followers.
func (f *followers) init(m *members) {
	f.members, f.turn, f.avoided = m, rand.IntN(1<<16), map[string]avoidance{}
}

// next returns the URL and the connection of the next usable follower. If all followers are avoided or disconnected,
// the connection is nil, unless lastResort is set.
func (f *followers) next(lastResort bool) (string, *grpc.ClientConn) {
	m := f.members
	urls, leader, now := m.sd.GetBackupURLs(), m.sd.GetServingURL(), m.clock.Now()
	f.mu.Lock()
	defer f.mu.Unlock()
	for at, a := range f.avoided {
		if now.Sub(a.until) > maxAvoidance { // the member may have been removed
			delete(f.avoided, at)
		}
	}
	for _, unusable := range [...]bool{false, lastResort} {
		for range urls {
			f.turn = (f.turn + 1) % len(urls)
			at := m.conns.url(urls[f.turn])
			if conn := m.conns.get(at); at != leader && conn != nil && (unusable || f.usable(at, conn, now)) {
				return at, conn
			}
		}
	}
	return "", nil
}

// usable reports whether a follower is expected to respond at once. f.mu must be held.
func (f *followers) usable(at string, conn *grpc.ClientConn, now ports.Instant) bool {
	state := conn.GetState()
	return f.avoided[at].until <= now && (state == connectivity.Ready || state == connectivity.Idle)
}

// record records whether a follower has served a request. Concurrent failures count once.
func (f *followers) record(at string, served bool) {
	now := f.members.clock.Now()
	f.mu.Lock()
	defer f.mu.Unlock()
	switch a := f.avoided[at]; {
	case served:
		delete(f.avoided, at)
	case a.until <= now:
		a.length = min(max(2*a.length, minAvoidance), maxAvoidance)
		a.until = now.Add(a.length)
		f.avoided[at] = a
	}
}

// allowFollowerKey is the gRPC metadata that lets a follower respond from its own copy of the regions (PD:
// pkg/utils/grpcutil: FollowerHandleMetadataKey).
const allowFollowerKey = "pd-allow-follower-handle"

// followerMayServe reports whether a follower may respond to a query. Followers serve only region queries, may lag
// behind the leader, and return no buckets (PD: server/grpc_service.go: GetRegion).
func followerMayServe(q *ports.Query) bool {
	isRegionQuery := q.Kind == ports.QueryRegion || q.Kind == ports.QueryRegionByEnd || q.Kind == ports.QueryRegions
	return isRegionQuery && !q.Fresh && !q.Buckets
}

// askFollower sends a region query to a follower, and answers the call if the follower serves it. The follower gets a
// third of the timeout, which leaves time to ask the leader. A follower that has no region for the query may not have
// synchronized with the leader, so it counts as failed.
func (q *unaryCalls) askFollower(c *unaryCall) {
	m := q.members
	at, conn := m.readers.next(false)
	if conn == nil {
		return
	}
	ev := ports.Event{Kind: ports.EventPlaced, Tok: c.tok}
	ctx := metadata.AppendToOutgoingContext(m.ctx, allowFollowerKey, "")
	err := dial.Within(ctx, q.clock, m.timeout/3, func(ctx context.Context) error { return c.invoke(ctx, conn, &ev) })
	served := err == nil && len(ev.Regions) > 0
	m.readers.record(at, served)
	if served {
		c.finish(&ev, nil)
	}
}
