// Package serve makes a simulated cluster available over the protocols of PD and TiKV, for clients in any language and
// for the test suites of other clients. PD and each store listen on a port of their own, by default on 127.0.0.1. The
// command tikvx serve does the same without a program.
//
// The network to the clients is real, and the faults of the world come on top. A request that the world loses is not
// answered. A store that crashes or resets a connection ends the stream. A store that hangs answers nothing, not even
// health checks.
package serve

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"math"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/pingcap/kvproto/pkg/keyspacepb"
	"github.com/pingcap/kvproto/pkg/meta_storagepb"
	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/pingcap/kvproto/pkg/resource_manager"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/keepalive"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/ports"
)

// ClusterID is the identifier of every simulated cluster.
const ClusterID = sim.ClusterID

// patience is how long a question waits whose caller names no end.
const patience = time.Minute

// Config says where and how the servers listen.
type Config struct {
	// PD is the address of PD, host:port; empty means a free port on 127.0.0.1. The stores have free ports of the same
	// host, which must be one that clients can reach: PD's answers contain it.
	PD string
	// TLS, when set, is what PD and the stores secure their connections with.
	TLS *tls.Config
	// Version is the version of TiKV in PD's answers, as "8.5.4"; empty means none, which clients take for the newest.
	// The stores behave like the newest one whatever it is.
	Version string
}

// Cluster is a world that is served. Safe for concurrent use.
type Cluster struct {
	wall    *sim.Wall
	pd      string
	secure  bool
	servers []*grpc.Server
	// addresses are those of the stores' servers, by store.
	addresses map[ports.StoreID]string
	// disconnected has the ids of the stores whose servers refuse clients.
	disconnected sync.Map
	// caller makes the calls that belong to no stream.
	caller     *sim.WallClient
	goroutines sync.WaitGroup
	closed     sync.Once
}

// Start serves a world, in real time from now on. The world is then reached through [Cluster.Do] only. It may have a
// past: let clients of package embed write in virtual time, and [sim.World.Run] go on until today, for instance to test
// what happens to old versions and to the locks of clients that died long ago.
func Start(w *sim.World, cfg Config) (*Cluster, error) {
	c := &Cluster{secure: cfg.TLS != nil, addresses: map[ports.StoreID]string{}}
	stores := w.Stores()
	var listeners []net.Listener
	address := cmp.Or(cfg.PD, "127.0.0.1:0")
	for range len(stores) + 1 {
		l, err := net.Listen("tcp", address)
		if err != nil {
			for _, l := range listeners {
				err = errors.Join(err, l.Close())
			}
			return nil, fmt.Errorf("serve: %w", err)
		}
		listeners = append(listeners, l)
		host, _, _ := net.SplitHostPort(l.Addr().String()) // every address of a listener has both
		address = net.JoinHostPort(host, "0")
	}
	c.wall = sim.NewWall(w)
	c.caller = c.wall.Client("caller")
	c.pd = listeners[0].Addr().String()
	for i := range stores {
		c.addresses[stores[i].ID] = listeners[i+1].Addr().String()
	}
	// Messages may have any size, and clients may ask as often as they like whether the connection lives (tikv:
	// src/server/server.rs: max_receive_message_len, http2_max_ping_strikes).
	options := []grpc.ServerOption{
		grpc.WaitForHandlers(true), grpc.MaxRecvMsgSize(math.MaxInt32),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: time.Nanosecond, PermitWithoutStream: true}),
	}
	if c.secure {
		options = append(options, grpc.Creds(credentials.NewTLS(cfg.TLS)))
	}
	pd := grpc.NewServer(options...)
	driver := &driver{cluster: c, version: cfg.Version}
	pdpb.RegisterPDServer(pd, driver)
	meta_storagepb.RegisterMetaStorageServer(pd, driver)
	driver.registerEtcd(pd)
	spaces := &keyspaces{driver: driver}
	keyspacepb.RegisterKeyspaceServer(pd, spaces)
	resource_manager.RegisterResourceManagerServer(pd, &resourceManager{driver: driver})
	if !c.secure {
		web := http.NewServeMux()
		web.Handle("POST /pd/api/v2/keyspaces", spaces)
		listeners[0] = newTwoProtocols(listeners[0], web)
	}
	c.serve(pd, listeners[0])
	for i := range stores {
		station := &station{cluster: c, id: stores[i].ID}
		own := []grpc.ServerOption{grpc.ForceServerCodecV2(codec{}), grpc.UnknownServiceHandler(station.handle)}
		c.serve(grpc.NewServer(append(own, options...)...), listeners[i+1])
	}
	return c, nil
}

func (c *Cluster) serve(s *grpc.Server, l net.Listener) {
	c.servers = append(c.servers, s)
	// Serve returns when Close stops the server; an earlier error is dropped.
	c.goroutines.Go(func() { _ = s.Serve(l) })
}

// PD returns the address that clients open.
func (c *Cluster) PD() string { return c.pd }

// Store returns the address of a store's server, "" when there is no such store.
func (c *Cluster) Store(id ports.StoreID) string { return c.addresses[id] }

// Do calls f on the world while nothing else happens to it. f must not wait.
func (c *Cluster) Do(f func(w *sim.World)) { c.wall.Do(f) }

// Close ends every stream, every server and the world, and waits for them. Only the first call does anything; the
// others wait for it.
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

// endpoint returns where the world has a store at this moment.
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

// deadline is the instant at which a call's context ends.
func (c *Cluster) deadline(ctx context.Context) ports.Instant {
	now := c.caller.Now()
	if end, ok := ctx.Deadline(); ok {
		return now.Add(time.Until(end))
	}
	return now.Add(patience)
}

// answer takes one event.
type answer chan ports.Event

// Post implements [ports.Sink].
func (a answer) Post(ev ports.Event) { a <- ev }
