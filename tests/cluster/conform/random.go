package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/serve"
	"github.com/tikvx/tikvx/tests/cluster/rig"
	"github.com/tikvx/tikvx/tests/conform"
)

// comparison runs random commands on the simulated cluster and on another cluster, and counts the differences.
type comparison struct {
	first, sequences uint64
	// now is the timestamp offset of the latest sequence on the other cluster.
	now                 time.Duration
	played, differences int
}

func (c *comparison) print(other string) {
	fmt.Printf("  random commands on the simulator and %s: sequences=%d differences=%d\n", other, c.played, c.differences)
}

// play runs random RawKV or transaction commands. Each sequence uses later timestamps than the previous sequence.
// Otherwise the previous sequence's reads would affect the results through max_ts. The simulated store behaves like the
// target's version.
func (c *comparison) play(ctx context.Context, target *conform.Target, raw bool) error {
	const later = 10 * time.Second
	version, err := target.Version()
	if err != nil {
		return err
	}
	pair := conform.Comparison{
		Simulated: func() (*conform.Target, func(), error) { return conform.SimulatedLike(version, raw) },
		Other: func() (*conform.Target, func(), error) {
			c.now += later
			return target.Moved(c.now), func() {}, nil
		},
	}
	if !raw {
		if err := awaitFeatures(ctx, &pair); err != nil {
			return err
		}
	}
	for _, g := range conform.Generators() {
		if g.Raw != raw {
			continue
		}
		for seed := c.first; seed < c.first+c.sequences; seed++ {
			difference, err := pair.Play(g, seed)
			if err = errors.Join(err, ctx.Err()); err != nil {
				return err
			}
			c.played++
			if difference != nil {
				c.differences++
				fmt.Fprintf(os.Stderr, "%s, seed %d:\n%s\n", g.Name, seed, difference)
				if difference.Failed() {
					return errors.New("the store has stopped responding")
				}
			}
		}
	}
	return nil
}

// awaitFeatures waits until a new store keeps pessimistic locks in memory and records last_change_ts in them. The store
// enables both features when it learns the cluster's version from PD's response to a heartbeat (tikv:
// src/storage/txn/scheduler.rs, pessimistic_lock_mode; src/storage/txn/actions/acquire_pessimistic_lock.rs,
// LAST_CHANGE_TS).
func awaitFeatures(ctx context.Context, pair *conform.Comparison) error {
	probe := []string{"lock start=10 for-update=10 primary=a keys=(a)", "mvcc-by-key k=a"}
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(100 * time.Millisecond) {
		difference, err := pair.Differ(probe)
		if err = errors.Join(err, ctx.Err()); err != nil || difference == nil {
			return err
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("the store has not enabled its features:\n%s", difference)
		}
	}
}

// futureTimestamps returns settings that let TiKV accept timestamps ahead of PD's, and make TiKV reject timestamps that
// are too far ahead instead of panicking. A RawKV store has TTL enabled and serves no transactions.
func futureTimestamps(raw bool) rig.Settings {
	return rig.Settings{
		"storage.max-ts.max-drift": "3650d", "storage.max-ts.action-on-invalid-update": "error",
		"storage.enable-ttl": raw,
	}
}

// tomorrow returns the timestamp offset of commands for a real TiKV.
func tomorrow() time.Duration { return time.Duration(time.Now().Add(24 * time.Hour).UnixNano()) }

// onTiKV compares the simulated cluster with a real TiKV. The commands' timestamps are a day ahead of PD's, because
// otherwise the store would compute its results from PD's timestamps. Such future timestamps would crash a store
// without the [futureTimestamps] settings, so onTiKV starts its own cluster and accepts no address.
func onTiKV(ctx context.Context, tikv, pd string, first, sequences uint64) (bool, error) {
	if tikv == "" || pd == "" {
		return false, errors.New("-tikv and -pd go together")
	}
	here, err := os.Getwd()
	if err != nil {
		return false, err
	}
	servers, err := rig.Choose(ctx, here, tikv, pd)
	if err != nil {
		return false, err
	}
	c := &comparison{first: first, sequences: sequences, now: tomorrow()}
	for _, raw := range []bool{false, true} {
		if err := c.onNewTiKV(ctx, servers, raw); err != nil {
			return false, err
		}
	}
	c.print("on " + servers.String())
	return c.differences == 0, nil
}

func (c *comparison) onNewTiKV(ctx context.Context, servers rig.Servers, raw bool) error {
	return withNewTiKV(ctx, servers, futureTimestamps(raw), func(cluster *rig.Cluster) error {
		return c.onStore(ctx, cluster.PD.Address, cluster.Stores[0].Address, raw)
	})
}

// withNewTiKV calls use with a new cluster of one store. A panic of the store is an error.
func withNewTiKV(ctx context.Context, servers rig.Servers, settings rig.Settings, use func(*rig.Cluster) error) error {
	dir, err := os.MkdirTemp("", "conform")
	if err != nil {
		return err
	}
	cluster, err := rig.Start(ctx, servers, dir, rig.Config{Stores: 1, TiKV: settings})
	if err == nil {
		err = use(cluster)
		cluster.Close()
		panics, failure := cluster.Panics()
		if err = errors.Join(err, failure); len(panics) > 0 {
			err = errors.Join(err, errors.New(panics[0]))
		}
	}
	if err != nil && os.Remove(dir) != nil {
		return fmt.Errorf("%w; the logs are in %s", err, dir)
	}
	return errors.Join(err, os.RemoveAll(dir))
}

func (c *comparison) onStore(ctx context.Context, pd, store string, raw bool) error {
	target, end, err := connect(ctx, pd, store, raw)
	if err != nil {
		return err
	}
	defer end()
	return c.play(ctx, target, raw)
}

// onServed compares the in-process simulator with a simulator served over gRPC, for both versions of TiKV.
func onServed(ctx context.Context) (*comparison, error) {
	c := &comparison{sequences: 3}
	for _, release := range []bool{false, true} {
		for _, raw := range []bool{false, true} {
			config := conform.Configuration(raw)
			config.TiKV85 = release
			cluster, err := serveSimulator(config)
			if err != nil {
				return nil, err
			}
			err = c.onStore(ctx, cluster.PD(), cluster.Store(1), raw)
			cluster.Close()
			if err != nil {
				return nil, err
			}
		}
		c.first += c.sequences
	}
	return c, nil
}

func serveSimulator(config sim.Config) (*serve.Cluster, error) {
	w, err := sim.New(config)
	if err != nil {
		return nil, err
	}
	c, err := serve.Start(w, serve.Config{})
	if err != nil {
		w.Close()
	}
	return c, err
}
