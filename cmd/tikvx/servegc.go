package main

import (
	"context"
	"runtime/debug"
	"sync"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/adapters/sim/serve"
)

// startCollector runs GC rounds on a served cluster until stop is called. It runs the same GC worker as the command
// "gc", with a client that bypasses the network. The simulator's own GC worker ([sim.Config].GCLife) is not suitable:
// it resolves no locks, and with a short life time it drops versions while network clients still rely on their cached
// safe point.
func startCollector(
	ctx context.Context, t *target, cluster *serve.Cluster, lifetime time.Duration,
) (stop func(), err error) {
	db, err := embed.Client(cluster.Wall(), "gc")
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() {
		err := db.Admin().ServeGC(ctx, lifetime, tikvx.OnRound(func(r tikvx.GCReport, err error) {
			switch {
			case err != nil:
				t.note("a GC round failed and will be repeated: %s", explain(err, "tikvx serve"))
			case r.BlockedBy != "":
				t.note("GC is held back by %s", r.BlockedBy)
			}
		}))
		if ctx.Err() == nil {
			t.note("garbage collection has stopped: %s", explain(err, "tikvx serve"))
		}
	})
	return func() {
		cancel()
		running.Wait()
		_ = db.Close(ctx) // the cluster ends too, so nothing is worth waiting for
	}, nil
}

// returnFreedMemory returns the memory that the cluster frees to the operating system, until ctx is done. Go's runtime
// would take minutes to do so in an idle process.
func returnFreedMemory(ctx context.Context, cluster *serve.Cluster) {
	freed := make(chan struct{}, 1)
	cluster.Do(func(w *sim.World) {
		w.OnReclaim(func() {
			select {
			case freed <- struct{}{}:
			default:
			}
		})
	})
	for {
		select {
		case <-freed:
			debug.FreeOSMemory()
		case <-ctx.Done():
			return
		}
	}
}
