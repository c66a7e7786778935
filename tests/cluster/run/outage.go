package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/tests/cluster/rig"
)

// outage is a store failure scenario. It begins while one store leads all regions.
type outage struct {
	name string
	// kill selects SIGKILL and a restart instead of SIGSTOP and SIGCONT.
	kill bool
	// followers makes both followers fail, so that the leader loses its quorum. Otherwise the leader fails.
	followers bool
}

var outages = []outage{
	{name: "the leader is killed", kill: true},
	{name: "the leader is stopped"},
	{name: "both followers are stopped", followers: true},
	{name: "both followers are killed", kill: true, followers: true},
}

// onOutages kills and stops stores while callers of all kinds run. A call may fail during an outage but must never be
// rejected, and each kind must be served again afterwards. Without -quick the test is repeated with TiKV's default Raft
// timing, under which a leader without a quorum takes longer than most deadlines to step down.
func onOutages(ctx context.Context, t *test, sum *result) error {
	if t.quick {
		return runOutages(ctx, t, rig.FastTick, outages[:3], sum)
	}
	if err := runOutages(ctx, t, rig.FastTick, outages, sum); err != nil {
		return err
	}
	return runOutages(ctx, t, rig.SlowTick, outages, sum)
}

func runOutages(ctx context.Context, t *test, tick time.Duration, outages []outage, sum *result) error {
	logf("outages of three stores with a Raft tick of %v", tick)
	cluster, err := t.start(ctx, fmt.Sprint("outage-", tick), rig.Config{Stores: 3, Tick: tick})
	if err != nil {
		return err
	}
	defer cluster.Close()
	if err := splitAlphabet(ctx, cluster.Endpoint); err != nil {
		return err
	}
	client, err := tikvx.Open(ctx, []string{cluster.Endpoint})
	if err != nil {
		return err
	}
	defer client.Close(ctx) //nolint:errcheck // the run is over
	// One deadline is shorter than an election, one is about as long, and one is longer.
	callers, err := startCallers(ctx, client, 4*tick, 10*tick, 40*time.Second)
	if err != nil {
		return err
	}
	defer callers.stop(sum)
	for i, o := range outages {
		if err := o.run(ctx, cluster, i%len(cluster.Stores), tick, callers); err != nil {
			return fmt.Errorf("%s: %w", o.name, err)
		}
		logf("  %s: %s", o.name, callers.takeCounts())
	}
	return nil
}

// run transfers all region leaders to one store, injects the failure and then restores the failed stores.
func (o outage) run(ctx context.Context, cluster *rig.Cluster, leader int, tick time.Duration, c *callers) error {
	if err := cluster.LeadEverything(ctx, cluster.Stores[leader]); err != nil {
		return err
	}
	if err := c.awaitServed(ctx); err != nil {
		return fmt.Errorf("before: %w", err)
	}
	var victims []*rig.Process
	for i, store := range cluster.Stores {
		if (i != leader) == o.followers {
			victims = append(victims, store)
		}
	}
	var err error
	for _, store := range victims {
		if o.kill {
			store.Kill()
		} else {
			err = errors.Join(err, store.Stop())
		}
	}
	if o.followers {
		// The leader's lease ends after 9 ticks, and the leader steps down after 20 ticks at the latest.
		err = errors.Join(err, sleep(ctx, 25*tick))
	} else {
		err = errors.Join(err, c.awaitServed(ctx))
	}
	for _, store := range victims {
		if o.kill {
			err = errors.Join(err, store.Restart())
		} else {
			err = errors.Join(err, store.Continue())
		}
	}
	if err != nil {
		return err
	}
	if err := cluster.AwaitReplicas(ctx); err != nil {
		return err
	}
	return c.awaitServed(ctx)
}
