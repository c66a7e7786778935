package serve

import (
	"context"

	"google.golang.org/grpc/metadata"

	"github.com/tikvx/tikvx/internal/wire"
	"github.com/tikvx/tikvx/ports"
)

// Disconnect makes a store's server reject all direct client requests until [Cluster.Reconnect]. The store keeps its
// leaders and serves requests that other stores forward to it. Disconnect has no effect if the store does not exist.
func (c *Cluster) Disconnect(id ports.StoreID) { c.disconnected.Store(id, true) }

// Reconnect undoes [Cluster.Disconnect].
func (c *Cluster) Reconnect(id ports.StoreID) { c.disconnected.Delete(id) }

func (s *storeServer) disconnected() bool {
	_, ok := s.cluster.disconnected.Load(s.id)
	return ok
}

// destination returns the target store of a call or stream. If the call is forwarded, via is this store. Forwarding is
// simulated and opens no connection, so the target must be a store of this cluster.
func (s *storeServer) destination(ctx context.Context) (to, via ports.Endpoint, err error) {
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
	return to, via, errUnreachable
}
