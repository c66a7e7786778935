package overload

import (
	"context"
	"errors"
	"math"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/backup"
	"github.com/tikvx/tikvx/app/lease"
	"github.com/tikvx/tikvx/ports"
)

// A service starts background work that needs goroutines. probe checks that it works, and stop ends it.
type service func(w *simtest.World, db *app.Client, dir string) (probe func(context.Context) error, stop func())

func TestLargeDaysOfServices(t *testing.T) {
	for name, s := range map[string]service{"lease": holdLease, "backup": runBackup} {
		inBothModes(t, name, func(t *testing.T, opts ...app.ClientOption) []tally { return liveWith(t, name, s, opts) })
	}
}

// liveWith runs a service beside the same client's writes. The store's latency swings between 0 and 400 ms, and it
// stalls from the fourth to the seventh second.
func liveWith(t *testing.T, name string, start service, opts []app.ClientOption) []tally {
	length, dir := 9*sec, t.TempDir()
	if fullSize() {
		length = time.Minute
	}
	writes, probes := tally{Name: "writes"}, tally{Name: name}
	result := simtest.Try(t, cluster(1), 1+number("SEED"), func(w *simtest.World, _ *app.Client) {
		db, began := w.Client("service", opts...), time.Now()
		w.Intercept(ports.VerbNone, func(x *sim.Exchange) {
			now, stall := time.Since(began).Seconds(), 0.0
			if now > 4 {
				stall = max(7-now, 0)
			}
			x.Delay(seconds(stall + 0.2 - 0.2*math.Cos(now)))
		})
		probe, stop := start(w, db, dir)
		defer stop()
		count := func(sum *tally, timeout time.Duration, f func(context.Context) error) {
			w.Go(sum.Name, func(ctx context.Context) error {
				ctx, cancel := context.WithTimeout(ctx, timeout)
				defer cancel()
				called := time.Now()
				err := f(ctx)
				sum.add(time.Since(called), err)
				return nil
			})
		}
		const perSecond = 25
		for n := 1; time.Since(began) < length; n++ {
			time.Sleep(sec / perSecond)
			count(&writes, sec, func(ctx context.Context) error { return writeOne(ctx, db, n) })
			if n%(2*perSecond) == 0 {
				count(&probes, 10*sec, probe)
			}
		}
		w.Wait()
	})
	for _, f := range result.Failures {
		t.Fatal(f)
	}
	return []tally{writes.result(), probes.result()}
}

// holdLease acquires a lease. Its probe is a fenced write.
func holdLease(w *simtest.World, db *app.Client, _ string) (func(context.Context) error, func()) {
	l, err := lease.Acquire(w.Context(), db, []byte("lease"), lease.TTL(15*sec))
	w.NoErr(err)
	return func(ctx context.Context) error {
		return l.Update(ctx, func(_ context.Context, tx *app.Txn) error { return tx.Put([]byte("led"), []byte("v")) })
	}, func() { w.NoErr(l.Release(w.Context())) }
}

// runBackup starts a backup job. Its probe waits until the backup has reached the present.
func runBackup(w *simtest.World, db *app.Client, dir string) (func(context.Context) error, func()) {
	ctx, cancel := context.WithCancel(w.Context())
	var job sync.WaitGroup
	job.Go(func() {
		err := backup.Run(ctx, db, dir, backup.Options{Range: app.PrefixRange([]byte("0")), Every: 2 * sec})
		if err != nil && !errors.Is(err, context.Canceled) {
			w.Errorf("the job has ended: %v", err)
		}
	})
	return func(ctx context.Context) error {
		now, err := db.Timestamp(ctx)
		for ; err == nil; err = ctx.Err() {
			status, failure := backup.Inspect(ctx, os.DirFS(dir), backup.InspectOptions{})
			if failure == nil && status.Position >= now {
				return nil
			}
			time.Sleep(sec / 2)
		}
		return err
	}, func() { cancel(); job.Wait() }
}
