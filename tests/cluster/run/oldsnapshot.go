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

// runOldSnapshots reads from old snapshots while the GC safe point advances past them. Each read must return the
// snapshot's value or ErrTooOld, and no read may succeed after ErrTooOld. The safe point advances without advance
// notice, as it does under client-go's GC.
func runOldSnapshots(ctx context.Context, cluster *rig.Cluster, sum *result) error {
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
	passed := make(chan struct{})
	stop := sync.OnceFunc(func() { close(passed) })
	defer stop()
	var running sync.WaitGroup
	var rejected atomic.Int64
	wrong := make(chan string, len(snapshots))
	for i, snapshot := range snapshots {
		running.Go(func() {
			if text := readOld(ctx, passed, snapshot, key, fmt.Sprintf("version %d", i), &rejected); text != "" {
				wrong <- text
			}
		})
	}
	for _, snapshot := range snapshots {
		if err := sleep(ctx, 100*time.Millisecond); err != nil {
			return err
		}
		if err := cluster.AdvanceSafePoint(ctx, uint64(snapshot.TS())); err != nil {
			return err
		}
	}
	stop()
	running.Wait()
	close(wrong)
	for text := range wrong {
		sum.violations = append(sum.violations, text)
	}
	logf("  old snapshots: %d of %d were rejected once the safe point had passed them", rejected.Load(), len(snapshots))
	// The final safe point equals the last snapshot's timestamp, so that snapshot stays readable.
	if want := int64(len(snapshots) - 1); rejected.Load() != want {
		sum.violations = append(sum.violations,
			fmt.Sprintf("%d old snapshots were rejected instead of %d", rejected.Load(), want))
	}
	return nil
}

// readOld reads key until passed is closed, and then once more. It returns a description of the first incorrect result,
// or "".
func readOld(
	ctx context.Context, passed <-chan struct{}, snapshot *tikvx.Snapshot, key []byte, want string,
	rejected *atomic.Int64,
) string {
	old := false
	for last := false; !last; {
		select {
		case <-passed:
			last = true
		default:
		}
		value, err := snapshot.Get(ctx, key)
		switch {
		case errors.Is(err, tikvx.ErrTooOld):
			if !old {
				rejected.Add(1)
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
