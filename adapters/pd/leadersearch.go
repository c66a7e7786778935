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

	"github.com/tikvx/tikvx/adapters/dial"
)

// leaderSearch finds PD's leader before PD's library is started. It polls all endpoints at once, and the servers that
// these name as leaders, until a leader answers or all of them have refused for a while.
type leaderSearch struct {
	conns     *connections
	transport dial.Transport
	// endpoints are the URLs that were configured.
	endpoints []string
	// detectTLS: if a server does not answer in plain text, check whether it expects TLS.
	detectTLS  bool
	answers    chan answer
	goroutines sync.WaitGroup
	// servers are the polled servers by their URLs.
	servers map[string]*server
}

// server is the result of the last GetMembers call to a server.
type server struct {
	// members is nil if the call has failed.
	members *pdpb.GetMembersResponse
	reason  string
	// refusedSince is the instant since which all calls have been refused; zero if the last one was not.
	refusedSince time.Time
}

// answer is the result of one GetMembers call: members, or the reason why there are none.
type answer struct {
	from    string
	members *pdpb.GetMembersResponse
	reason  string
	// silent: the server has neither answered nor refused the call.
	silent bool
}

const (
	// pollInterval is the time between two calls to a server.
	pollInterval = 100 * time.Millisecond
	// gracePeriod is how long a server that refuses calls is polled, since it may be restarting. It is also how long
	// the search waits for the other endpoints once the leader has answered, to check that they belong to the same
	// cluster.
	gracePeriod = time.Second
)

// errDifferentClusters reports endpoints of several clusters.
var errDifferentClusters = errors.New("the endpoints belong to different clusters")

// run returns the endpoints that have answered.
func (l *leaderSearch) run(ctx context.Context) ([]string, error) {
	pollCtx, stop := context.WithCancel(ctx)
	defer l.goroutines.Wait()
	defer stop()
	l.answers, l.servers = make(chan answer), map[string]*server{}
	for _, at := range l.endpoints {
		l.poll(pollCtx, at)
	}
	grace := time.After(gracePeriod)
	waited := false
	for {
		select {
		case a := <-l.answers:
			l.servers[a.from].record(a)
		case <-grace:
			waited = true
		case <-ctx.Done():
			return nil, l.failure(context.Cause(ctx))
		}
		if l.clustersDiffer() {
			return nil, errDifferentClusters
		}
		led, allKnown, allRefuse := false, true, true
		for _, at := range l.endpoints {
			s := l.servers[at]
			last := s
			if leader := l.conns.leader(s.members); leader != "" {
				l.poll(pollCtx, leader)
				last = l.servers[leader]
				led = led || last.members != nil
			}
			allKnown = allKnown && (s.members != nil || !s.refusedSince.IsZero())
			allRefuse = allRefuse && !last.refusedSince.IsZero() && time.Since(last.refusedSince) >= gracePeriod
		}
		switch {
		case led && (allKnown || waited):
			return l.answeredEndpoints(), nil
		case allRefuse:
			return nil, l.failure(nil)
		}
	}
}

// record stores the result of the last call.
func (s *server) record(a answer) {
	s.members, s.reason = a.members, a.reason
	switch {
	case a.members != nil || a.silent:
		s.refusedSince = time.Time{}
	case s.refusedSince.IsZero():
		s.refusedSince = time.Now()
	}
}

// clustersDiffer reports whether servers of different clusters have answered.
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

// answeredEndpoints returns the endpoints that have answered.
func (l *leaderSearch) answeredEndpoints() []string {
	var list []string
	for _, at := range l.endpoints {
		if l.servers[at].members != nil {
			list = append(list, at)
		}
	}
	return list
}

// poll calls a server at intervals until ctx ends, unless it is polled already.
func (l *leaderSearch) poll(ctx context.Context, at string) {
	if l.servers[at] != nil {
		return
	}
	l.servers[at] = new(server)
	l.goroutines.Go(func() {
		for ctx.Err() == nil {
			// An error after the end of ctx says nothing about the server.
			if a := l.getMembers(ctx, at); a.from != "" && ctx.Err() == nil {
				select {
				case l.answers <- a:
				case <-ctx.Done():
				}
			}
			select {
			case <-time.After(pollInterval):
			case <-ctx.Done():
			}
		}
	})
}

// getMembers asks a server for PD's members. The result is empty if ctx has ended.
func (l *leaderSearch) getMembers(ctx context.Context, at string) answer {
	a := answer{from: at}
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
	case err == nil && r.GetHeader().GetClusterId() == 0:
		a.reason = "PD has no cluster yet"
		a.silent = true
	case err == nil:
		a.members = r
	case code == codes.DeadlineExceeded || code == codes.Canceled:
		return answer{}
	case dial.Silent(err):
		a.reason, a.silent = noAnswer, true
	case code == codes.Unimplemented:
		a.reason = "the server is not PD"
	case code != codes.Unavailable:
		a.reason = errorText("PD", code, dial.Text(err))
	default:
		address := hostOf(at)
		a.reason = l.transport.Reason(address, err)
		if l.detectTLS && dial.Garbled(err) && l.transport.Encrypted(ctx, address) {
			a.reason = "the server expects TLS"
		}
	}
	return a
}

const noAnswer = "no answer"

// failure returns the reason of each endpoint. ended is the error that ended the search, nil if all servers have
// refused.
func (l *leaderSearch) failure(ended error) error {
	f := &failures{ended: ended}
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
		return "connected, but no answer"
	}
	return noAnswer
}

func hostOf(at string) string {
	_, host, _ := strings.Cut(at, "://")
	return host
}

// failures is the error of a search, with a reason for each endpoint.
type failures struct {
	endpoints, reasons []string
	ended              error
}

// Error implements error.
func (f *failures) Error() string {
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
func (f *failures) Unwrap() error { return f.ended }
