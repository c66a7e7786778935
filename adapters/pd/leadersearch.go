package pd

import (
	"context"
	"errors"
	"strings"
	"sync"
	"time"

	"github.com/pingcap/kvproto/pkg/pdpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/status"

	"github.com/tikvx/tikvx/internal/dial"
	"github.com/tikvx/tikvx/internal/errscope"
)

// leaderSearch finds the PD leader before PD's client library is started. It concurrently polls all endpoints and the
// leaders that they name. The search stops when a leader responds, or when all polled servers have failed for
// gracePeriod.
type leaderSearch struct {
	conns     *connections
	transport dial.Transport
	// endpoints holds the configured URLs.
	endpoints []string
	// detectTLS enables a check whether a server that fails in plain text expects TLS.
	detectTLS  bool
	results    chan pollResult
	goroutines sync.WaitGroup
	// servers holds the state of each polled server, by URL.
	servers map[string]*polledServer
}

// polledServer holds the result of the last GetMembers call to a server.
type polledServer struct {
	// members is nil if the call has failed.
	members *pdpb.GetMembersResponse
	reason  string
	// failingSince is the time since which every call has failed with a definite error. It is zero if the last call
	// succeeded or was inconclusive.
	failingSince time.Time
}

// pollResult is the result of one GetMembers call: the members, or the reason for the failure.
type pollResult struct {
	from    string
	members *pdpb.GetMembersResponse
	reason  string
	// inconclusive is true if the server did not respond in time, is over its rate limit, or has no cluster yet. The
	// search keeps waiting for such a server.
	inconclusive bool
}

const (
	// pollInterval is the time between two calls to a server.
	pollInterval = 100 * time.Millisecond
	// gracePeriod is how long a failing server is still polled, because it may be restarting. It is also how long the
	// search waits for the other endpoints if the leader responds first, to check that they belong to the same cluster.
	gracePeriod = time.Second
)

// errDifferentClusters reports endpoints of several clusters.
var errDifferentClusters = errors.New("the endpoints belong to different clusters; " +
	"list the members of one cluster only")

// run polls until the leader responds, and returns the endpoints that have responded.
func (l *leaderSearch) run(ctx context.Context) ([]string, error) {
	pollCtx, stop := context.WithCancel(ctx)
	defer l.goroutines.Wait()
	defer stop()
	l.results, l.servers = make(chan pollResult), map[string]*polledServer{}
	for _, at := range l.endpoints {
		l.poll(pollCtx, at)
	}
	grace := time.After(gracePeriod)
	waited := false
	for {
		select {
		case a := <-l.results:
			l.servers[a.from].record(a)
		case <-grace:
			waited = true
		case <-ctx.Done():
			return nil, l.failure(errscope.Cause(ctx))
		}
		if l.clustersDiffer() {
			return nil, errDifferentClusters
		}
		leaderFound, allKnown, allFailing := false, true, true
		for _, at := range l.endpoints {
			s := l.servers[at]
			last := s
			if leader := l.conns.leader(s.members); leader != "" {
				l.poll(pollCtx, leader)
				last = l.servers[leader]
				leaderFound = leaderFound || last.members != nil
			}
			allKnown = allKnown && (s.members != nil || !s.failingSince.IsZero())
			allFailing = allFailing && !last.failingSince.IsZero() && time.Since(last.failingSince) >= gracePeriod
		}
		switch {
		case leaderFound && (allKnown || waited):
			return l.respondingEndpoints(), nil
		case allFailing:
			return nil, l.failure(nil)
		}
	}
}

// record stores the result of the last call.
func (s *polledServer) record(a pollResult) {
	s.members, s.reason = a.members, a.reason
	switch {
	case a.members != nil || a.inconclusive:
		s.failingSince = time.Time{}
	case s.failingSince.IsZero():
		s.failingSince = time.Now()
	}
}

// clustersDiffer reports whether servers of different clusters have responded.
func (l *leaderSearch) clustersDiffer() bool {
	var cluster uint64
	for _, s := range l.servers {
		id := s.members.GetHeader().GetClusterId()
		if id != 0 && cluster != 0 && id != cluster {
			return true
		}
		cluster = max(cluster, id)
	}
	return false
}

// respondingEndpoints returns the endpoints whose last call succeeded.
func (l *leaderSearch) respondingEndpoints() []string {
	var list []string
	for _, at := range l.endpoints {
		if l.servers[at].members != nil {
			list = append(list, at)
		}
	}
	return list
}

// poll starts a goroutine that calls a server periodically until ctx is done. It does nothing if the server is already
// being polled.
func (l *leaderSearch) poll(ctx context.Context, at string) {
	if l.servers[at] != nil {
		return
	}
	l.servers[at] = new(polledServer)
	l.goroutines.Go(func() {
		for ctx.Err() == nil {
			// An error after ctx is done is not the server's failure, and is dropped.
			if a := l.getMembers(ctx, at); a.from != "" && ctx.Err() == nil {
				select {
				case l.results <- a:
				case <-ctx.Done():
				}
			}
			dial.Sleep(ctx, pollInterval)
		}
	})
}

// getMembers calls GetMembers on a server. It returns the zero result if the call was cancelled or its deadline passed.
func (l *leaderSearch) getMembers(ctx context.Context, at string) pollResult {
	a := pollResult{from: at}
	conn := l.conns.get(at)
	if conn == nil {
		a.reason = "the address is malformed"
		return a
	}
	conn.ResetConnectBackoff()
	r, err := pdpb.NewPDClient(conn).GetMembers(ctx, &pdpb.GetMembersRequest{})
	switch code := status.Code(err); {
	case err == nil && r.GetHeader().GetError() != nil:
		a.reason = errorText("PD", r.Header.Error.Type, r.Header.Error.Message)
		a.inconclusive = isRateLimit(headerError{r.Header.Error})
	case err == nil && r.GetHeader().GetClusterId() == 0:
		a.reason = "PD has no cluster yet"
		a.inconclusive = true
	case err == nil:
		a.members = r
	case code == codes.DeadlineExceeded || code == codes.Canceled:
		return pollResult{}
	case dial.Silent(err):
		a.reason, a.inconclusive = noResponse, true
	case code == codes.Unimplemented:
		a.reason = "the server is not PD"
	case code != codes.Unavailable:
		a.reason = errorText("PD", code, dial.Text(err))
		a.inconclusive = isRateLimit(err)
	default:
		address := hostOf(at)
		a.reason = l.transport.Reason(address, err)
		if l.detectTLS && dial.Garbled(err) && l.transport.Encrypted(ctx, address) {
			a.reason = "the server expects TLS"
		}
	}
	return a
}

const noResponse = "no response"

// failure returns an error with the reason for each endpoint. ctxErr is the context error that stopped the search, or
// nil if all servers failed.
func (l *leaderSearch) failure(ctxErr error) error {
	f := &searchError{ctxErr: ctxErr}
	for _, at := range l.endpoints {
		f.endpoints = append(f.endpoints, hostOf(at))
		f.reasons = append(f.reasons, l.explain(at))
	}
	return f
}

// explain returns the reason why PD's leader was not found through an endpoint.
func (l *leaderSearch) explain(at string) string {
	s := l.servers[at]
	if s.members == nil {
		return l.reasonOf(at)
	}
	leader := l.conns.leader(s.members)
	if leader == "" {
		return "PD has no leader"
	}
	return "PD's leader advertises the address " + hostOf(leader) + ", which cannot be reached: " + l.reasonOf(leader)
}

// reasonOf returns the reason why a server has not returned PD's members.
func (l *leaderSearch) reasonOf(at string) string {
	if s := l.servers[at]; s != nil && s.reason != "" {
		return s.reason
	}
	if conn := l.conns.get(at); conn != nil && conn.GetState() == connectivity.Ready {
		return "connected, but no response"
	}
	return noResponse
}

func hostOf(at string) string {
	_, host, _ := strings.Cut(at, "://")
	return host
}

// searchError is the error of a failed leader search, with a reason for each endpoint.
type searchError struct {
	endpoints, reasons []string
	ctxErr             error
}

// Error implements error.
func (f *searchError) Error() string {
	if len(f.reasons) == 1 {
		return f.reasons[0]
	}
	each := make([]string, len(f.reasons))
	for i, reason := range f.reasons {
		each[i] = f.endpoints[i] + ": " + reason
	}
	return strings.Join(each, "; ")
}

// Unwrap returns the error that ended the search.
func (f *searchError) Unwrap() error { return f.ctxErr }
