// Package serve makes a simulated cluster available over the protocols of PD and TiKV, for clients in any language and
// for the test suites of other clients. PD and each store listen on a port of their own, by default on 127.0.0.1. The
// command tikvx serve does the same without a program. Package control adds the control port, which injects faults.
//
// Clients connect over the real network, and the simulated faults apply in addition. A request that the simulation
// loses gets no response. A store crash or connection reset ends the stream. A hung store responds to nothing, not even
// to health checks. If a response of PD is lost, a call or stream without a deadline fails after five seconds.
//
// Unlike the command, a cluster from [Start] reports no TiKV version by default, and its clock starts at
// [sim.Config].Epoch. Its safe timestamp for stale reads is 0 at first; [sim.World.AdvanceSafeTS] raises it.
//
// # What is served
//
// Each port serves both gRPC and HTTP. Any call that is not listed here fails at once with Unimplemented or 404, and
// tikvx serve logs its name once to standard error.
//
//   - PD, gRPC: members, timestamps, regions (also QueryRegion), stores, splitting and scattering, GC, keyspaces,
//     resource groups, and grpc.health.v1.
//   - PD, etcd: MemberList and the GC keys. Clients can raise the saved safe point.
//   - PD, HTTP: members, stores, regions, version and min-resolved-ts under /pd/api/v1/, and /pd/api/v2/keyspaces.
//   - Store, gRPC: raw and transactional commands, also in BatchCommands; the toy plans and methods of package sim,
//     also as streams; health checks and GetHealthFeedback.
//   - Store, change feed: cdcpb.ChangeData/EventFeedV2, for transactional keys.
//   - Store, HTTP: /config and /status.
//
// A change feed cannot resume from a nonzero timestamp before the cluster's start or last reset. The attempt fails with
// TiKV's compatibility error, which a tikvx watch reports as ErrTooOld. As with TiKV, a client that ignores the GC safe
// point and reads below it can miss versions.
//
// # Tested clients
//
// "make clients" installs these clients, and runs the programs in tests/otherclients with and without faults. It skips
// a language whose tools are missing, unless REQUIRE_CLIENTS=1 is set.
//
//   - client-go v2.0.8-0.20260803075849-c3b50791b9fb: raw keys with TTL and compare-and-swap; optimistic, pessimistic
//     and pipelined transactions, async commit, 1PC; follower and stale reads; splits; GC.
//   - Python's tikv-client 0.0.4: raw keys; optimistic and pessimistic transactions.
//   - org.tikv:tikv-client-java 3.3.5: raw keys with TTL and compare-and-swap; two-phase commit, snapshot reads, lock
//     resolution; splits.
//
// # Requests from browsers
//
// PD and the stores respond with 403 if a browser's request comes from another origin, or if its Host is not allowed.
// The allowed hosts are localhost, loopback addresses, and the hosts of [Config].Advertise and [Config].PD (the flags
// --advertise and --listen).
//
// They recognize a browser by the header Origin or Sec-Fetch-Site, so other clients may use any host name. Browsers can
// omit both headers, but only in GET and HEAD requests. A web page that uses DNS rebinding can therefore list stores,
// regions and keyspaces, but cannot change anything.
package serve

import (
	"context"
	"crypto/tls"
	"log/slog"
	"math"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pingcap/kvproto/pkg/keyspacepb"
	"github.com/pingcap/kvproto/pkg/meta_storagepb"
	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/pingcap/kvproto/pkg/resource_manager"
	"google.golang.org/grpc"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/keepalive"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/ports"
)

// ClusterID is the default of [sim.Config.ClusterID].
const ClusterID = sim.ClusterID

// defaultTimeout is the timeout of a request that has no deadline.
const defaultTimeout = time.Minute

// clientName names all network clients in traces, pictures and fault scripts. A server cannot tell which connections
// belong to one client, and a transaction's timestamps and requests must share a lane in a picture.
const clientName = "client"

// Config says where and how the servers listen. Without client certificates the servers have no authentication.
type Config struct {
	// PD is PD's listen address as host:port. If it is empty, PD uses a free port on 127.0.0.1. The stores listen on the
	// same host, by default on free ports. Unless Advertise is set, clients must be able to reach that host, because PD
	// returns it in store addresses.
	PD string
	// Advertise, if set, is the host name or IP address that replaces the host of PD in all addresses that clients get.
	// It has no port.
	Advertise string
	// StorePorts, if set, has one port for each store, in the order of their IDs: "20160,20170,20180" or "20160-20162".
	// [Start] fails if one is in use.
	StorePorts string
	// NextPorts gives store n the nth port after PD's, if that port is free. It has no effect if StorePorts is set or if
	// PD's port is 0.
	NextPorts bool
	// Logger, if set, gets one warning for each call in [Cluster.Unsupported].
	Logger *slog.Logger
	// TLS, if set, enables TLS on PD and the stores.
	TLS *tls.Config
	// Version is the TiKV version that PD reports, such as "8.5.4". It does not change the stores' behaviour. If it is
	// empty, PD reports the version of [sim.Config.TiKV85] or [sim.World.SetStoreVersion]. Without these it reports none,
	// and clients assume the newest.
	Version string
}

// Cluster serves a simulated world over gRPC. It is safe for concurrent use.
type Cluster struct {
	wall    *sim.Wall
	id      uint64
	pd      string
	secure  bool
	servers []*grpc.Server
	// addresses holds the advertised address of each store.
	addresses map[ports.StoreID]string
	// disconnected holds the IDs of the stores whose servers reject clients.
	disconnected sync.Map
	// caller is the simulated client for all requests outside BatchCommands streams.
	caller     *sim.WallClient
	goroutines sync.WaitGroup
	closed     sync.Once

	// lostResponseTimeout is the constant of that name, except in tests.
	lostResponseTimeout time.Duration
	unsupported         unsupportedCalls
	primaries           primaries
	// feedbacks is the sequence number of the last health feedback.
	feedbacks atomic.Uint64
}

// Start serves a world, which runs in real time from then on. Afterwards, access the world only through [Cluster.Do].
// The world may already have a history: write to it in virtual time with clients of package embed, then advance it to
// the current time with [sim.World.Run]. This allows tests with old versions, or with locks of clients that crashed
// long ago. Start calls [sim.World.ReclaimMemory], so each GC round frees the memory of old versions.
func Start(w *sim.World, cfg Config) (*Cluster, error) {
	listeners, err := cfg.listen(len(w.Stores()))
	if err != nil {
		return nil, err
	}
	return startOn(w, cfg, listeners), nil
}

// startOn serves PD on the first listener, and the stores on the others.
func startOn(w *sim.World, cfg Config, listeners []net.Listener) *Cluster {
	stores := w.Stores()
	c := &Cluster{pd: cfg.advertised(listeners[0]), secure: cfg.TLS != nil, addresses: map[ports.StoreID]string{}}
	for i := range stores {
		c.addresses[stores[i].ID] = cfg.advertised(listeners[i+1])
	}
	c.lostResponseTimeout, c.unsupported.logger = lostResponseTimeout, cfg.Logger
	// As in TiKV, the numbers start at the current time, so that clients also accept them after a restart.
	c.feedbacks.Store(uint64(time.Now().UnixMilli()))
	c.id = w.ClusterID()
	w.ReclaimMemory()
	c.wall = sim.NewWall(w)
	c.caller = c.wall.Client(clientName)

	c.servePD(cfg, listeners[0])
	for i := range stores {
		service := &storeServer{cluster: c, id: stores[i].ID}
		server := c.newServer(grpc.ForceServerCodecV2(passthroughCodec{}), grpc.UnknownServiceHandler(service.handle))
		c.serve(server, newMuxListener(listeners[i+1], cfg.TLS, cfg.guard(service.httpAPI())))
	}
	return c
}

func (c *Cluster) servePD(cfg Config, l net.Listener, options ...grpc.ServerOption) {
	pd := c.newServer(append(options, grpc.UnknownServiceHandler(rejectUnknown))...)
	pdService := &pdServer{cluster: c, version: cfg.Version}
	pdpb.RegisterPDServer(pd, pdService)
	meta_storagepb.RegisterMetaStorageServer(pd, pdService)
	pdService.registerEtcd(pd)
	spaces := &keyspaceServer{pd: pdService}
	keyspacepb.RegisterKeyspaceServer(pd, spaces)
	resource_manager.RegisterResourceManagerServer(pd, &resourceManager{pd: pdService})
	grpc_health_v1.RegisterHealthServer(pd, &pdHealth{cluster: c})
	c.serve(pd, newMuxListener(l, cfg.TLS, cfg.guard(pdService.httpAPI(spaces))))
}

// newServer returns a gRPC server with the options that PD and the stores share. Its listener terminates TLS.
func (c *Cluster) newServer(options ...grpc.ServerOption) *grpc.Server {
	// Like TiKV, the servers limit neither the message size nor the rate of keepalive pings (tikv: src/server/server.rs:
	// max_receive_message_len, http2_max_ping_strikes).
	options = append(options,
		grpc.WaitForHandlers(true), grpc.MaxRecvMsgSize(math.MaxInt32),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: time.Nanosecond, PermitWithoutStream: true}),
	)
	// The servers accept gzip, and like TiKV with its default settings do not compress their responses.
	//lint:ignore SA1019 the replacement registers gzip for the whole process
	options = append(options, grpc.RPCDecompressor(grpc.NewGZIPDecompressor()))
	return grpc.NewServer(append(options, c.unsupported.interceptors()...)...)
}

func (c *Cluster) serve(s *grpc.Server, l net.Listener) {
	c.servers = append(c.servers, s)
	// Serve returns when Close stops the server; an earlier error is dropped.
	c.goroutines.Go(func() { _ = s.Serve(l) })
}

// PD returns PD's address, which clients connect to.
func (c *Cluster) PD() string { return c.pd }

// Store returns the address of a store's server, "" when there is no such store.
func (c *Cluster) Store(id ports.StoreID) string { return c.addresses[id] }

// Do calls f with exclusive access to the world. f must not block.
func (c *Cluster) Do(f func(w *sim.World)) { c.wall.Do(f) }

// Wall returns the running world, so that package embed can open a client that bypasses the network. Close that client
// before the cluster, and do not close the Wall.
func (c *Cluster) Wall() *sim.Wall { return c.wall }

// Close stops all streams, the servers and the world, and waits until they have finished. Later and concurrent calls
// only wait for the first.
func (c *Cluster) Close() {
	c.closed.Do(func() {
		for _, s := range c.servers {
			s.Stop()
		}
		c.goroutines.Wait()
		c.caller.Close()
		c.wall.Close()
	})
}

// endpoint returns a store's current address in the simulated network.
func (c *Cluster) endpoint(id ports.StoreID) ports.Endpoint {
	to := ports.Endpoint{Store: id}
	c.wall.Do(func(w *sim.World) {
		for _, s := range w.Stores() {
			if s.ID == id {
				to.Address = s.Address
			}
		}
	})
	return to
}

// deadline converts the deadline of ctx to simulated time. Without a deadline, it applies defaultTimeout.
func (c *Cluster) deadline(ctx context.Context) ports.Instant {
	now := c.caller.Now()
	if end, ok := ctx.Deadline(); ok {
		return now.Add(time.Until(end))
	}
	return now.Add(defaultTimeout)
}

// eventChan is a sink that receives the result of one request.
type eventChan chan ports.Event

// Post implements [ports.Sink].
func (a eventChan) Post(ev ports.Event) { a <- ev }
