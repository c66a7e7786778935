package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/tests/cluster/rig"
)

const (
	costWriters = 16
	costKeys    = 1_000_000
	// costPeriod is the length of one measurement.
	costPeriod = 4 * time.Second
)

// measureBackupCost measures the throughput of unpaced writers on three stores, with and without a backup of all keys.
// Periods with and without the backup alternate, so that other load on the machine affects both alike.
func measureBackupCost(ctx context.Context, t *test, _ *result) error {
	ctx, cancel := context.WithCancel(ctx) // kills the backup after a failure
	defer cancel()
	cluster, err := t.start(ctx, "backupcost-source", rig.Config{Stores: 3})
	if err != nil {
		return err
	}
	defer cluster.Close()
	client, err := tikvx.Open(ctx, []string{cluster.Endpoint})
	if err != nil {
		return err
	}
	defer client.Close(ctx) //nolint:errcheck // the run is over
	backup := t.newBackup("backupcost", cluster.Endpoint, "", "--every=2s")
	pairs := 10
	if t.quick {
		pairs = 1
	}
	var with, without, ratios []float64
	for range pairs {
		if err := errors.Join(backup.start(ctx), backup.awaitPresent(ctx, client)); err != nil {
			return err
		}
		beside, err := measureCommits(ctx, client)
		if err = errors.Join(err, backup.end(syscall.SIGTERM)); err != nil {
			return err
		}
		alone, err := measureCommits(ctx, client)
		if err != nil {
			return err
		}
		with, without, ratios = append(with, beside), append(without, alone), append(ratios, beside/alone)
	}
	for _, list := range [][]float64{with, without, ratios} {
		slices.Sort(list)
	}
	fmt.Printf("backupcost: medians of %d: %.0f commits/s with a backup, %.0f without; ratio %.2f (%.2f to %.2f)\n",
		pairs, with[pairs/2], without[pairs/2], ratios[pairs/2], ratios[0], ratios[pairs-1])
	return nil
}

// measureCommits returns the commits a second of transactions that change three keys each.
func measureCommits(ctx context.Context, client *tikvx.Client) (float64, error) {
	var writers sync.WaitGroup
	var commits atomic.Int64
	failures := make([]error, costWriters)
	began := time.Now()
	for i := range failures {
		writers.Go(func() {
			for failures[i] == nil && time.Since(began) < costPeriod {
				_, failures[i] = changeKeys(ctx, client, "cost/", costKeys)
				commits.Add(1)
			}
		})
	}
	writers.Wait()
	return float64(commits.Load()) / time.Since(began).Seconds(), errors.Join(failures...)
}
