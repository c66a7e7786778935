package main

import (
	"context"
	"fmt"
	"strings"

	"github.com/tikvx/tikvx/tests/cluster/rig"
	"github.com/tikvx/tikvx/tests/cluster/suite"
)

// The steps in this file test features that unistore does not support.

// progress returns a callback that logs each check of a step.
func progress(step string) func(check string) {
	return func(check string) { logf("  %s: %s", step, check) }
}

// onReplicas checks replica reads, stale reads, shared locks and pipelined transactions on three stores.
func onReplicas(ctx context.Context, t *test, _ *result) error {
	logf("shared locks, pipelined transactions, replica reads and stale reads on three stores")
	cluster, err := t.start(ctx, "replicas", rig.Config{
		Stores: 3, Tick: rig.FastTick, TiKV: rig.Settings{"resolved-ts.advance-ts-interval": "1s"},
	})
	if err != nil {
		return err
	}
	defer cluster.Close()
	if err := splitAlphabet(ctx, cluster.Endpoint); err != nil {
		return err
	}
	// Stale reads run first, because a lock left by a later check would keep the resolved timestamp from advancing.
	if err := suite.RunReplicas(ctx, cluster.Endpoint, progress("replicas")); err != nil {
		return err
	}
	return suite.RunNewest(ctx, cluster.Endpoint, progress("replicas"))
}

func (t *test) rawStores(ttl bool) suite.RawStores {
	return suite.RawStores{TTL: ttl, CompareAndDelete: !strings.HasPrefix(t.servers.StoreName, "TiKV 8.")}
}

// onRawKeys runs the RawKV checks on API V1, with TTL disabled and enabled.
func onRawKeys(ctx context.Context, t *test, _ *result) error {
	logf("raw keys")
	for _, ttl := range []bool{false, true} {
		name := fmt.Sprintf("raw-ttl-%v", ttl)
		cluster, err := t.start(ctx, name, rig.Config{Stores: 1, TiKV: rig.Settings{"storage.enable-ttl": ttl}})
		if err != nil {
			return err
		}
		err = suite.RunRaw(ctx, cluster.Endpoint, t.rawStores(ttl), progress(name))
		cluster.Close()
		if err != nil {
			return err
		}
	}
	return nil
}

// onKeyspaces checks keyspace management, and transactions and RawKV inside a keyspace.
func onKeyspaces(ctx context.Context, t *test, _ *result) error {
	logf("keyspaces")
	cluster, err := t.start(ctx, "keyspaces", rig.Config{
		Stores: 1, TiKV: rig.Settings{"storage.api-version": 2, "storage.enable-ttl": true},
	})
	if err != nil {
		return err
	}
	defer cluster.Close()
	return suite.RunKeyspaces(ctx, cluster.Endpoint, t.rawStores(true), progress("keyspaces"))
}
