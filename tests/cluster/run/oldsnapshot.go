package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/tests/cluster/rig"
)

// runOldSnapshots reads at old snapshots while the safe point of garbage collection advances past them: each read gives
// what the snapshot sees, or tells that the snapshot is too old, and stays with that.
// The safe point moves as under client-go's collector, without a notice.
func runOldSnapshots(ctx context.Context, cluster *rig.Cluster, _ *tikvx.Client, sum *result) error {
	client, err := tikvx.Open(ctx, []string{cluster.Endpoint}, tikvx.WithSafePointCheck())
	if err != nil {
		return err
	}
	defer client.Close(ctx) //nolint:errcheck // the step is over
	key := []byte("old/snapshot")
	var snapshots []*tikvx.Snapshot
	for i := range 8 {
		err := client.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error {
			return tx.Put(key, fmt.Appendf(nil, "version %d", i))
		})
		if err != nil {
			return err
		}
		snapshot, err := client.Snapshot(ctx)
		if err != nil {
			return err
		}
		snapshots = append(snapshots, snapshot)
	}
	readers, stop := context.WithCancel(ctx)
	defer stop()
	var running sync.WaitGroup
	var refused atomic.Int64
	wrong := make(chan string, len(snapshots))
	for i, snapshot := range snapshots {
		running.Go(func() {
			if text := readOld(readers, snapshot, key, fmt.Sprintf("version %d", i), &refused); text != "" {
				wrong <- text
			}
		})
	}
	for _, snapshot := range snapshots {
		if err := pause(ctx, 100*time.Millisecond); err != nil {
			return err
		}
		if err := cluster.AdvanceSafePoint(ctx, uint64(snapshot.TS())); err != nil {
			return err
		}
	}
	if err := pause(ctx, 200*time.Millisecond); err != nil {
		return err
	}
	stop()
	running.Wait()
	close(wrong)
	for text := range wrong {
		sum.wrong = append(sum.wrong, text)
	}
	say("  old snapshots: %d of %d were refused once the safe point had passed them", refused.Load(), len(snapshots))
	// The last safe point is the last snapshot's own timestamp, which may still be read.
	if want := int64(len(snapshots) - 1); refused.Load() != want {
		sum.wrong = append(sum.wrong, fmt.Sprintf("%d old snapshots were refused instead of %d", refused.Load(), want))
	}
	return nil
}

// readOld reads until ctx ends, and returns what is wrong.
func readOld(
	ctx context.Context, snapshot *tikvx.Snapshot, key []byte, want string, refused *atomic.Int64,
) string {
	old := false
	for ctx.Err() == nil {
		value, err := snapshot.Get(context.WithoutCancel(ctx), key)
		switch {
		case errors.Is(err, tikvx.ErrTooOld):
			if !old {
				refused.Add(1)
			}
			old = true
		case err != nil:
			return fmt.Sprintf("a read of %s: %v", want, err)
		case old:
			return want + " was read after its snapshot was too old"
		case string(value) != want:
			return fmt.Sprintf("%s was read as %q", want, value)
		}
	}
	return ""
}
