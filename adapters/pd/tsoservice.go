package pd

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/pingcap/kvproto/pkg/meta_storagepb"
	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/tikv/pd/client/clients/metastorage"
	"github.com/tikv/pd/client/opt"
	"github.com/tikv/pd/client/servicediscovery"
	"google.golang.org/grpc"

	"github.com/tikvx/tikvx/ports"
)

// tsoService opens streams to the timestamp allocator: the PD leader, or PD's separate TSO service. Only the goroutine
// of tsoClient.run calls its methods.
type tsoService struct {
	pd  *members
	cfg Config
	// keyspace is the client's keyspace ID.
	keyspace atomic.Uint32
	// servers tracks the TSO service's servers. It is nil while the PD leader allocates timestamps.
	servers *members
	// opened is set once a stream to PD has been opened.
	opened bool
	// proxy is the URL of the follower through which the next stream goes, or nil. It is set after that follower has
	// passed a probe. probing is set during the probe.
	proxy   atomic.Pointer[string]
	probing atomic.Bool
}

// errOutdatedStream reports that a working stream must be replaced; see [tsoService.outdated] and goaway.go.
var errOutdatedStream = errors.New("timestamps are requested from another server")

// routeReviewInterval is the time between two checks whether a stream should go through a follower.
const routeReviewInterval = time.Second

// outdated reports whether a stream must be replaced: timestamp allocation has moved between the PD leader and the TSO
// service, or the route to the leader has changed between direct and relayed. A working stream is given up for a
// timestamp proxy only after that follower has passed a probe.
func (s *tsoService) outdated(stream *tsoStream, now ports.Instant) bool {
	switch {
	case stream.fromService != s.pd.hasTSOService.Load():
		return true
	case stream.fromService || now < stream.reviewAt:
		return false
	}
	stream.reviewAt = now.Add(routeReviewInterval)
	switch relayed := stream.route.relayed(); {
	case s.pd.route(false).relayed():
		return !relayed
	case !s.cfg.TimestampProxy:
		return relayed
	case relayed:
		return false
	case s.proxy.Load() != nil:
		return true
	}
	s.probeProxy()
	return false
}

// probeProxy probes the next usable follower in the background, and sets s.proxy if it responds.
func (s *tsoService) probeProxy() {
	if s.probing.Load() {
		return
	}
	at, conn := s.pd.relays.next(false)
	if conn == nil {
		return
	}
	s.probing.Store(true)
	s.pd.loops.Go(func() {
		defer s.probing.Store(false)
		if s.pd.probe(conn) == nil {
			s.proxy.Store(&at)
		} else {
			s.pd.relays.record(at, false)
		}
	})
}

// route returns the route of the next stream to PD. With [Config.TimestampProxy], the first stream goes through any
// follower. A later stream uses a follower as its proxy only if that follower has passed a probe, because after a
// failure any follower may be a former leader that hangs.
func (s *tsoService) route() route {
	r := s.pd.route(s.cfg.TimestampProxy && !s.opened)
	s.opened = true
	if at := s.proxy.Swap(nil); at != nil && !r.relayed() && *at != r.leader {
		if conn := s.pd.conns.get(*at); conn != nil {
			r.follower, r.conn = *at, conn
		}
	}
	return r
}

// open opens a TSO stream. It also returns the members and the route that it used, even on failure. cancel
// cancels ctx.
func (s *tsoService) open(ctx context.Context, cancel context.CancelCauseFunc) (*members, route, *tsoStream, error) {
	if !s.pd.hasTSOService.Load() {
		s.close()
		r := s.route()
		if r.conn == nil {
			return s.pd, r, nil, errNoLeader
		}
		defer s.pd.watchLeader(r.leader, cancel)()
		opened, err := openStream(r.outgoing(ctx), r.conn, methodPD, &pdpb.RequestHeader{ClusterId: s.pd.cluster})
		if err == nil {
			opened.route = r
		}
		return s.pd, r, opened, err
	}
	if s.servers == nil {
		if err := s.discover(); err != nil {
			return s.pd, route{}, nil, err
		}
	}
	conn := s.servers.leader()
	if conn == nil {
		return s.servers, route{}, nil, errNoLeader
	}
	sd := s.servers.sd
	header := serviceHeader(s.pd.cluster, ports.KeyspaceID(s.keyspace.Load()), sd.GetKeyspaceGroupID(), sd.GetServingURL())
	opened, err := openStream(ctx, conn, methodService, header)
	if err == nil {
		opened.fromService = true
	}
	return s.servers, route{conn: conn, direct: conn}, opened, err
}

// discover gets the TSO service's servers from PD, and queries one of them for the server that serves the keyspace. If
// that query fails, the next leader search tries another server.
func (s *tsoService) discover() error {
	tlsConfig, err := s.cfg.security().Config()
	if err != nil {
		return err
	}
	conns := newConnections(s.pd.ctx, &s.cfg, s.pd.clusterIDs.intercept)
	s.servers = &members{
		sd: servicediscovery.NewTSOServiceDiscovery(
			s.pd.ctx, noStorage{}, s.pd.sd, s.keyspace.Load(), nil, tlsConfig, discoveryOptions(&s.cfg, conns)),
		conns: conns, clock: s.cfg.Clock, ctx: s.pd.ctx, cluster: s.pd.cluster, timeout: s.pd.timeout,
		searching: make(chan struct{}, 1),
	}
	conns.moveTo(s.servers.sd.GetClientConns())
	s.pd.conns.tsoService.Store(conns)
	if s.servers.findLeader(nil) != nil {
		return errNoLeader
	}
	return nil
}

// reconnect replaces an unresponsive connection. With a TSO service, it also replaces the connections to the service's
// other servers, and to the PD leader if the leader is unresponsive. Those connections may be broken too, and each
// broken connection would delay discovery.
func (s *tsoService) reconnect(from *members, conn *grpc.ClientConn) {
	from.reconnect(conn)
	if !s.pd.hasTSOService.Load() {
		return
	}
	if s.servers != nil {
		s.servers.conns.replaceAll()
	}
	if s.pd.unresponsive(0) {
		s.pd.reconnect(s.pd.leader())
	}
}

func (s *tsoService) close() {
	if s.servers != nil {
		s.pd.conns.tsoService.Store(nil)
		s.servers.close()
		s.servers = nil
	}
}

// noStorage is a [metastorage.Client] that always fails. It is needed because PD's client library falls back to meta
// storage if PD returns no TSO servers.
type noStorage struct{}

var errNoStorage = errors.New("PD has returned no servers of its timestamp service")

// Watch implements [metastorage.Client].
func (noStorage) Watch(
	context.Context, []byte, ...opt.MetaStorageOption,
) (chan *metastorage.WatchResponse, error) {
	return nil, errNoStorage
}

// Get implements [metastorage.Client].
func (noStorage) Get(context.Context, []byte, ...opt.MetaStorageOption) (*meta_storagepb.GetResponse, error) {
	return nil, errNoStorage
}

// Put implements [metastorage.Client].
func (noStorage) Put(
	context.Context, []byte, []byte, ...opt.MetaStorageOption,
) (*meta_storagepb.PutResponse, error) {
	return nil, errNoStorage
}

var _ ports.TimestampServiceSource = (*Client)(nil)

// HasTimestampService implements [ports.TimestampServiceSource]. PD's client library queries PD's service mode when the
// client opens, and then every three seconds.
func (c *Client) HasTimestampService() bool { return c.members.hasTSOService.Load() }
