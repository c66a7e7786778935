package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/tikvx/tikvx/adapters/clock"
	"github.com/tikvx/tikvx/adapters/grpc"
	"github.com/tikvx/tikvx/adapters/pd"
	"github.com/tikvx/tikvx/tests/cluster/rig"
	"github.com/tikvx/tikvx/tests/conform"
)

// recordFeed runs the change feed scripts on a new TiKV with API v1, and records the responses. It then checks that
// another new TiKV, with API v2, gives the same responses in a keyspace.
func recordFeed(ctx context.Context, tikv, pd string) (bool, error) {
	if tikv == "" || pd == "" {
		return false, errors.New("-record-feed needs -tikv and -pd")
	}
	root, err := rig.Root()
	if err != nil {
		return false, err
	}
	servers, err := rig.Choose(ctx, root, tikv, pd)
	if err != nil {
		return false, err
	}
	for _, keyspace := range []bool{false, true} {
		scripts, err := conform.FeedScripts(filepath.Join(root, "tests", "conform"), keyspace)
		if err != nil {
			return false, err
		}
		settings := rig.Settings{}
		if keyspace {
			settings = rig.Settings{"storage.api-version": 2, "storage.enable-ttl": true}
		}
		err = withNewTiKV(ctx, servers, settings, func(c *rig.Cluster) error {
			if err := c.AwaitKeyspaceSplits(ctx); err != nil {
				return err
			}
			return playFeed(ctx, c.Endpoint, keyspace, scripts)
		})
		if err != nil {
			return false, err
		}
		fmt.Printf("conform: change feed on %v: keyspace=%t scripts=%d\n", servers, keyspace, len(scripts))
	}
	return true, nil
}

// playFeed runs the scripts and records the responses. If keyspace is set, it instead compares the responses with the
// recorded ones.
func playFeed(ctx context.Context, endpoint string, keyspace bool, scripts []*conform.Script) (failure error) {
	ticks := clock.New()
	defer ticks.Close()
	placement, err := pd.Open(ctx, pd.Config{Endpoints: []string{endpoint}, Clock: ticks})
	if err != nil {
		return err
	}
	defer placement.Close()
	network := grpc.New(grpc.Config{ClusterID: placement.ClusterID(), Clock: ticks})
	defer network.Close()
	target := &conform.Target{
		Name: "tikv", Network: network, Placement: placement, Timers: ticks, Wait: receive, Keyspace: keyspace,
	}
	for _, s := range scripts {
		fmt.Fprintln(os.Stderr, "conform:", s.Name)
		if !keyspace {
			failure = errors.Join(failure, s.Record(target))
			continue
		}
		for _, wrong := range s.Play(target).Wrong {
			failure = errors.Join(failure, errors.New(wrong))
		}
	}
	return failure
}
