package serve

import (
	"context"

	"google.golang.org/grpc/metadata"

	"github.com/tikvx/tikvx/adapters/wire"
	"github.com/tikvx/tikvx/ports"
)

// Disconnect lets the server of a store refuse everything that clients send, until [Cluster.Reconnect]. The store keeps
// its leaders, and serves the requests that other stores forward to it. Nothing happens if there is no such store.
func (c *Cluster) Disconnect(id ports.StoreID) { c.disconnected.Store(id, true) }

// Reconnect ends what [Cluster.Disconnect] began.
func (c *Cluster) Reconnect(id ports.StoreID) { c.disconnected.Delete(id) }

func (s *station) disconnected() bool {
	_, ok := s.cluster.disconnected.Load(s.id)
	return ok
}

// destination returns the store that serves a call or a stream, and this store if it forwards it there. Only stores of
// the cluster can be named: no connection is made.
func (s *station) destination(ctx context.Context) (to, via ports.Endpoint, err error) {
	c := s.cluster
	hosts := metadata.ValueFromIncomingContext(ctx, wire.ForwardedHost)
	if len(hosts) == 0 || hosts[0] == "" {
		return c.endpoint(s.id), via, nil
	}
	for id, address := range c.addresses {
		if address == hosts[0] {
			return c.endpoint(id), c.endpoint(s.id), nil
		}
	}
	return to, via, errBroken
}
