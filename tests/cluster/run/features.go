package main

import (
	"context"
	"fmt"
	"strings"

	"github.com/tikvx/tikvx/tests/cluster/rig"
	"github.com/tikvx/tikvx/tests/cluster/suite"
)

// The steps of this file test what unistore does not serve.

// progress prints the checks of a step.
func progress(step string) func(check string) {
	return func(check string) { say("  %s: %s", step, check) }
}

// onReplicas runs the checks of the newest commands, of replica reads and of stale reads on three stores.
func onReplicas(ctx context.Context, t *test, _ *result) error {
	say("shared locks, pipelined transactions, replica reads and stale reads on three stores")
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
	// Stale reads come first: any lock that a later check leaves would hold the stale timestamp back.
	if err := suite.RunReplicas(ctx, cluster.Endpoint, progress("replicas")); err != nil {
		return err
	}
	return suite.RunNewest(ctx, cluster.Endpoint, progress("replicas"))
}

func (t *test) rawStores(ttl bool) suite.RawStores {
	return suite.RawStores{TTL: ttl, CompareAndDelete: !strings.HasPrefix(t.servers.StoreName, "TiKV 8.")}
}

// onRawKeys runs the checks of raw keys on API version 1, without and with TTLs.
func onRawKeys(ctx context.Context, t *test, _ *result) error {
	say("raw keys")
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

// onKeyspaces runs the checks of keyspaces, and those of transactions and raw keys in one.
func onKeyspaces(ctx context.Context, t *test, _ *result) error {
	say("keyspaces")
	cluster, err := t.start(ctx, "keyspaces", rig.Config{
		Stores: 1, TiKV: rig.Settings{"storage.api-version": 2, "storage.enable-ttl": true},
	})
	if err != nil {
		return err
	}
	defer cluster.Close()
	return suite.RunKeyspaces(ctx, cluster.Endpoint, t.rawStores(true), progress("keyspaces"))
}
