package sim

import (
	"time"

	"github.com/tikvx/tikvx/adapters/sim/network"
	"github.com/tikvx/tikvx/ports"
)

// Way is a direction of messages.
type Way = network.Way

// The directions of a message.
const (
	BothWays = network.BothWays
	ToStore  = network.ToStore
	ToClient = network.ToClient
)

// Freeze holds back the messages on a client's connection to a store for d, and then delivers them. Other connections
// keep working, so the store appears healthy.
func (w *World) Freeze(c *Client, id ports.StoreID, way Way, d time.Duration) {
	w.count(FaultFreeze)
	w.kernel.Printf("-- the connection of %s to store %d stalls for %v", c.Name(), id, d)
	w.network.Freeze(c, w.store(id).Address, way, w.Now().Add(d))
}

// Disconnect is like Freeze, but affects all of a client's connections to a store, including new ones. The client
// considers the store unreachable after [ports.SilenceLimit] without a message.
func (w *World) Disconnect(c *Client, id ports.StoreID, way Way, d time.Duration) {
	w.count(FaultDisconnect)
	w.kernel.Printf("-- %s is cut off from store %d for %v", c.Name(), id, d)
	w.network.Disconnect(c, w.store(id).Address, way, w.Now().Add(d))
}
