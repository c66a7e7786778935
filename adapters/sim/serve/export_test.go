package serve

import (
	"net"
	"time"

	"google.golang.org/grpc"

	"github.com/tikvx/tikvx/adapters/sim"
)

// ShortenLostResponseTimeout makes a call without a deadline fail as soon as PD's response is lost.
func (c *Cluster) ShortenLostResponseTimeout() { c.lostResponseTimeout = time.Millisecond }

// StartOn serves PD on the first listener, and the stores on the others.
func StartOn(w *sim.World, listeners []net.Listener) *Cluster { return startOn(w, Config{}, listeners) }

// ServePD serves PD on a further listener.
func (c *Cluster) ServePD(l net.Listener, options ...grpc.ServerOption) {
	c.servePD(Config{}, l, options...)
}
