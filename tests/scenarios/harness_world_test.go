package scenarios_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/ports"
)

// regionOfK returns the region that contains the key "k".
func regionOfK(w *sim.World) ports.Region {
	for _, r := range w.Regions() {
		if r.Range.Contains([]byte("k")) {
			return r
		}
	}
	panic("no region holds the key")
}

// leaderOfK returns the store that leads the region of the key "k", or 0 if the region has no leader.
func leaderOfK(w *sim.World) ports.StoreID {
	r := regionOfK(w)
	p, _ := r.Peer(r.Leader)
	return p.Store
}

// dropAllRequests makes all requests to a store get lost. The store still answers health checks.
func dropAllRequests(w *sim.World, id ports.StoreID) {
	if err := w.Script(fmt.Sprintf("lose-request store=%d times=1000000000", id)); err != nil {
		panic(err)
	}
}

// testKeyspaces returns two enabled keyspaces and a disabled one.
func testKeyspaces() []ports.Keyspace {
	return []ports.Keyspace{
		{ID: 7, Name: "app"}, {ID: 8, Name: "other", OwnGC: true}, {ID: 9, Name: "closed", State: ports.KeyspaceDisabled},
	}
}

// transferAllLeaders makes one store the leader of all regions.
func transferAllLeaders(w *sim.World, id ports.StoreID) {
	for _, r := range w.Regions() {
		w.Transfer(r.ID, id)
	}
}

// randomDeadline returns a context with a timeout between 20 ms and 41 s. One in four is also cancelled within 200 ms.
func randomDeadline(w *sim.World, random *rand.Rand) (context.Context, context.CancelFunc) {
	ctx, cancel := embed.Context(w, 20*time.Millisecond<<random.IntN(12))
	if random.IntN(4) == 0 {
		w.After(w.Now().Add(time.Duration(random.IntN(int(200*time.Millisecond)))), cancel)
	}
	return ctx, cancel
}

// storedLocks returns the number of locks in the cluster.
func storedLocks(w *simtest.World) (n int) {
	w.Do(func(s *sim.World) { n = len(s.Locks()) })
	return n
}
