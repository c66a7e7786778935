// Package feedmodel runs a feed on a simulated cluster, and checks a guarantee of package feed: "The function's writes
// through its transaction take effect once for each change, in the order of [app.Client.Watch], even if processes crash
// or several run the same feed."
//
// The tests of package feed also use its keys.
package feedmodel

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/feed"
	"github.com/tikvx/tikvx/tests/support/simmodel"
)

const (
	keys = 9
	// The work comes in bursts, between which GC would remove what the feed has not applied.
	bursts, gap = 3, simmodel.GCDelay
	// shortLag is a MaxLag that outlasts all faults of a run.
	shortLag = 6 * time.Hour
)

// Run runs two writers, GC, and up to three processes of one feed, which faults can kill. Each run has its own regions,
// options and way to create the feed. All calls go through clients from open.
//
// Writes are numbered, so the feed's copy shows a lost, repeated or reordered change. Keys 0 and 1 are written
// together, and 2 to 8 in a transaction that mostly exceeds MaxStep.
func Run(w *simtest.World, open func(name string) *app.Client) {
	c, db := &copier{w: w, deleteEvery: 2 + w.Choose(4)}, open("service")
	c.flaky.Store(w.Choose(2) == 1)
	for range w.Choose(3) {
		_, err := db.Admin().SplitRegions(w.Context(), [][]byte{OrderKey(w.Choose(keys))})
		w.NoErr(err)
	}
	opts := c.create(db)
	began := time.Now()
	w.Always("a small transaction is whole", smallTxnIsWhole)
	simmodel.ServeGC(w, open)
	for _, group := range [][2]int{{0, 2}, {2, keys}} {
		w.Go(fmt.Sprint("writer-", group[0]), func(ctx context.Context) error {
			return inBursts(began, func() error {
				for range 5 {
					_ = c.write(ctx, db, group[0], group[1]) // the count of writes shows the outcome
					time.Sleep(time.Duration(100+w.Choose(1900)) * time.Millisecond)
				}
				return nil
			})
		})
	}
	longestRun := simmodel.OneOf(w, 7000, 7000, 60_000)
	for i := range 1 + w.Choose(3) {
		simmodel.Process(w, open, fmt.Sprint("feed-", i), func(ctx context.Context, db *app.Client) error {
			return inBursts(began, func() error {
				return RunFor(ctx, db, c.apply, opts, time.Duration(500+w.Choose(longestRun))*time.Millisecond)
			})
		})
	}
	simmodel.Wait(w, (bursts-1)*gap+time.Minute)
	c.flaky.Store(false)
	state, err := db.Admin().GCState(w.Context())
	w.Sometimes("GC has followed the barrier", err == nil && state.SafePoint.Time().After(began.Add(time.Minute)))
	c.catchUp(db, opts)
	w.Sometimes("a backlog is sorted", c.sorts.Load() > 0)
}

// create writes each key once, and returns the feed's options. Unless they have Existing, it also creates the feed.
func (c *copier) create(db *app.Client) feed.Options {
	w, ctx := c.w, c.w.Context()
	opts := feed.Options{MaxStep: simmodel.OneOf(w, 3, 2, 5, 0), MaxLag: simmodel.OneOf(w, shortLag, 0)}
	opts.Watch = []app.WatchOption{
		app.WatchBuffer(simmodel.OneOf(w, 3<<10, 3<<10, 4<<10, 1<<20)),
		app.Access{}.SortOnDisk("", time.Second, slog.New(slog.NewTextHandler(c, nil))),
	}
	first, err := db.Timestamp(ctx)
	w.NoErr(err)
	creation := simmodel.OneOf(w, "existing", "start", "after")
	opts.Existing = creation == "existing"
	if creation == "start" {
		w.NoErr(feed.Start(ctx, db, FeedKey, Orders, opts))
	}
	w.NoErr(c.write(ctx, db, 0, keys))
	if creation == "after" {
		opts.After = first
		w.NoErr(feed.Start(ctx, db, FeedKey, Orders, opts))
	}
	return opts
}

// inBursts calls burst for the current burst and each later one, until it fails.
func inBursts(began time.Time, burst func() error) (err error) {
	for i := time.Since(began) / gap; i < bursts && err == nil; i++ {
		time.Sleep(time.Until(began.Add(i * gap)))
		err = burst()
	}
	return err
}

func smallTxnIsWhole(data map[string][]byte) error {
	a, b := data["last/order/00000"], data["last/order/00001"]
	if b != nil && !bytes.Equal(a, b) {
		return fmt.Errorf("%s and %s", a, b)
	}
	return nil
}

// catchUp runs the feed after the faults, twice as long each time, until the copy is complete.
func (c *copier) catchUp(db *app.Client, opts feed.Options) {
	w, span := c.w, time.Minute
	w.NoErr(simmodel.Eventually(w, func() error {
		w.NoErr(RunFor(w.Context(), db, c.apply, opts, span))
		span *= 2
		data, err := simmodel.Pairs(w.Context(), db, app.KeyRange{})
		for i := 0; i < keys && err == nil; i++ {
			err = c.checkCopy(data, OrderKey(i), !opts.Existing)
		}
		return err
	}))
}
