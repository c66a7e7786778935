package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/tests/cluster/rig"
)

// reachedWithin is the time in which the client must reach PD again after a firewall has dropped its connections.
const reachedWithin = 20 * time.Second

// behindFirewall silently drops a client's connections to PD, and measures the time until timestamp requests and region
// lookups succeed again.
func behindFirewall(ctx context.Context, t *test, sum *result) error {
	logf("PD behind a firewall")
	cluster, err := t.start(ctx, "firewall", rig.Config{Stores: 1, Proxied: true})
	if err != nil {
		return err
	}
	defer cluster.Close()
	mark := cluster.Proxy.Mark()
	client, err := tikvx.Open(ctx, []string{cluster.Endpoint})
	if err != nil {
		return err
	}
	defer client.Close(ctx) //nolint:errcheck // the run is over
	if _, err := client.Timestamp(ctx); err != nil {
		return err
	}
	if cluster.Proxy.Silence(mark) == 0 {
		return errors.New("the client has no connection to PD through the proxy")
	}
	dropped := time.Now()
	// The first read needs a timestamp and a region that is not in the region cache.
	for err = errors.New("not tried"); err != nil && ctx.Err() == nil; {
		err = readOnce(ctx, client)
	}
	if err != nil {
		return err
	}
	took := time.Since(dropped)
	logf("  PD is reached again after %v", took.Round(time.Millisecond))
	if took > reachedWithin {
		sum.violations = append(sum.violations, fmt.Sprintf("PD was out of reach for %v", took.Round(time.Millisecond)))
	}
	return nil
}

func readOnce(ctx context.Context, client *tikvx.Client) error {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	return client.View(ctx, func(ctx context.Context, snap *tikvx.Snapshot) error {
		if _, err := snap.Get(ctx, []byte("firewall")); err != nil && !errors.Is(err, tikvx.ErrNotFound) {
			return err
		}
		return nil
	})
}
