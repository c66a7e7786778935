package main

import (
	"context"
	"fmt"
	"maps"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/tests/cluster/rig"
	"github.com/tikvx/tikvx/tests/cluster/suite"
)

// runPushdown runs examples/pushdown, which compares the results of plans with a scan.
func runPushdown(ctx context.Context, t *test, _ *result) error {
	logf("the example pushdown")
	root, err := rig.Root()
	if err != nil {
		return err
	}
	binary := filepath.Join(root, "out", "pushdown")
	if err := rig.BuildProgram(ctx, filepath.Join(root, "examples", "pushdown"), binary, "."); err != nil {
		return err
	}
	// unistore cuts a third off each large region every 5 s. The table of about 1 MiB lasts for a minute of this.
	cluster, err := t.start(ctx, "pushdown", rig.Config{Stores: 1, UnistoreRegionSize: 4 << 10})
	if err != nil {
		return err
	}
	defer cluster.Close()
	output, err := exec.CommandContext(ctx, binary, "-pd", cluster.Endpoint, fmt.Sprint("-wait=", !cluster.Real)).
		CombinedOutput()
	for line := range strings.Lines(string(output)) {
		logf("  %s", strings.TrimSpace(line))
	}
	return err
}

// smallBuckets gives a region a bucket for about every 50 rows.
var smallBuckets = rig.Settings{
	"coprocessor.enable-region-bucket":              true,
	"coprocessor.region-bucket-size":                "4KB",
	"coprocessor.prefer-approximate-bucket":         false,
	"raftstore.region-split-check-diff":             "1KB",
	"raftstore.split-region-check-tick-interval":    "1s",
	"raftstore.report-region-buckets-tick-interval": "1s",
	"resolved-ts.advance-ts-interval":               "1s",
}

// onCoprocessor checks package query on three stores, and in a keyspace on one store.
func onCoprocessor(ctx context.Context, t *test, _ *result) error {
	logf("plans and requests of one's own on three stores")
	cluster, err := t.start(ctx, "coprocessor", rig.Config{
		Stores: 3, Tick: rig.FastTick, TiKV: smallBuckets,
		PD: rig.Settings{"schedule.leader-schedule-limit": 0}, // PD would move the leaders back
	})
	if err != nil {
		return err
	}
	moves := 0
	err = suite.RunCoprocessor(ctx, cluster.Endpoint, suite.Control{
		MoveLeaders: func(ctx context.Context) error {
			moves++
			return cluster.LeadEverything(ctx, cluster.Stores[moves%len(cluster.Stores)])
		},
		KillLeader:       func() { cluster.Stores[moves%len(cluster.Stores)].Kill() },
		AdvanceSafePoint: cluster.AdvanceSafePoint,
	}, progress("coprocessor"))
	if cluster.Close(); err != nil {
		return err
	}

	logf("plans and requests of one's own in a keyspace")
	settings := rig.Settings{"storage.api-version": 2, "storage.enable-ttl": true}
	maps.Copy(settings, smallBuckets)
	if cluster, err = t.start(ctx, "coprocessor-keyspace", rig.Config{Stores: 1, TiKV: settings}); err != nil {
		return err
	}
	defer cluster.Close()
	return suite.RunCoprocessor(ctx, cluster.Endpoint, suite.Control{}, progress("coprocessor"),
		tikvx.WithKeyspace("DEFAULT"))
}
