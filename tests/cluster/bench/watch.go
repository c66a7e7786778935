package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/tikvx/tikvx"
)

// watch names the benchmark of the delay between a commit and its arrival at a watcher. client-go has no watches.
const watch = "watch"

const (
	// waitBudget limits the median time from the return of a commit to the return of WaitForChange. watchBudget limits the
	// median time by which Watch yields a commit later than readFeed receives a resolved timestamp that covers it.
	waitBudget, watchBudget = 20 * time.Millisecond, 100 * time.Millisecond
	// commitsPerRound is the number of measured commits in each round.
	commitsPerRound = 5
	// registerTime lets WaitForChange register before the commit. Otherwise its initial scan would find the change.
	registerTime = 200 * time.Millisecond
)

var watchedKey = []byte("bench/watch")

// measureWatch measures the delays on a TiKV, or else on the simulator, since unistore has no change feed.
func measureWatch(ctx context.Context, root string, o options) error {
	measure := func(pd, name string) error {
		d, err := measureDelays(ctx, pd, o.rounds*commitsPerRound)
		if err == nil {
			fmt.Printf("On %s. Medians of %d commits; %s.\n", name, len(d.wait), machine())
			fmt.Printf("bench: watch: wait_for_change=%v (%s) watch=%v beyond_resolved=%v (%s)\n", medianDelay(d.wait),
				judge(d.wait, waitBudget), medianDelay(d.watch), medianDelay(d.beyond), judge(d.beyond, watchBudget))
		}
		return err
	}
	if o.pd == "" && !usesTiKV() {
		return withSimulator(ctx, root, false, func(pd string) error { return measure(pd, "the simulator (`tikvx serve`)") })
	}
	return withTarget(ctx, root, o, func(on target) error { return measure(on.pd, on.name) })
}

// delays holds one sample for each commit. A watcher may see a commit before the event from which its delay is
// measured, so samples can be negative.
type delays struct {
	// wait and watch are the delays of WaitForChange and Watch after the commit has returned. beyond is the delay of Watch
	// after readFeed has received a resolved timestamp that covers the commit.
	wait, watch, beyond []time.Duration
}

func medianDelay(list []time.Duration) time.Duration {
	return slices.Sorted(slices.Values(list))[len(list)/2].Round(10 * time.Microsecond)
}

func judge(list []time.Duration, budget time.Duration) string {
	if medianDelay(list) > budget {
		return fmt.Sprintf("missed: %v", budget)
	}
	return "kept"
}

// progress records when a reader's position has advanced. It is safe for concurrent use.
type progress struct {
	mu        sync.Mutex
	positions []tikvx.Timestamp
	times     []time.Time
}

func (p *progress) advance(to tikvx.Timestamp) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.positions, p.times = append(p.positions, to), append(p.times, time.Now())
}

// await waits until the position has reached ts, and returns the time at which that happened.
func (p *progress) await(ctx context.Context, ts tikvx.Timestamp) (at time.Time, _ error) {
	for at.IsZero() && ctx.Err() == nil {
		time.Sleep(20 * time.Millisecond)
		p.mu.Lock()
		if i := slices.IndexFunc(p.positions, func(to tikvx.Timestamp) bool { return to >= ts }); i >= 0 {
			at = p.times[i]
		}
		p.mu.Unlock()
	}
	return at, context.Cause(ctx)
}

// measureDelays commits one key at a time, with one client for the writer and one for the watchers.
func measureDelays(ctx context.Context, pd string, commits int) (d delays, _ error) {
	var clients [2]*tikvx.Client
	for i := range clients {
		db, err := tikvx.Open(ctx, []string{pd})
		if err != nil {
			return d, err
		}
		defer db.Close(ctx) //nolint:errcheck // the measurement is over
		clients[i] = db
	}
	writer, watcher := clients[0], clients[1]
	last, err := commitWatched(ctx, writer)
	if err != nil {
		return d, err
	}
	var readers sync.WaitGroup
	defer readers.Wait()
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	var watched, resolved progress
	start := last
	readers.Go(func() { stop(readResolved(ctx, pd, start, &resolved)) })
	readers.Go(func() {
		for batch, err := range watcher.Watch(ctx, tikvx.PrefixRange(watchedKey), start) {
			if err != nil {
				stop(err)
			}
			watched.advance(batch.Through)
		}
	})
	for range commits {
		var committed, notified time.Time
		if last, committed, notified, err = commitWhileWaiting(ctx, writer, watcher, last); err != nil {
			return d, errors.Join(err, context.Cause(ctx))
		}
		yielded, _ := watched.await(ctx, last) // resolved.await below returns the same error
		reference, err := resolved.await(ctx, last)
		if err != nil {
			return d, err
		}
		d.wait, d.watch = append(d.wait, notified.Sub(committed)), append(d.watch, yielded.Sub(committed))
		d.beyond = append(d.beyond, yielded.Sub(reference))
	}
	return d, nil
}

// commitWhileWaiting commits while WaitForChange waits. It returns the commit_ts, and the times at which the commit and
// WaitForChange returned.
func commitWhileWaiting(
	ctx context.Context, writer, watcher *tikvx.Client, after tikvx.Timestamp,
) (_ tikvx.Timestamp, committed, notified time.Time, _ error) {
	var commitTS tikvx.Timestamp
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	failure := make(chan error, 1)
	go func() {
		// The random part spreads the commits over the interval of the resolved timestamps.
		time.Sleep(registerTime + rand.N(time.Second))
		var err error
		commitTS, err = commitWatched(ctx, writer)
		committed = time.Now()
		failure <- err
	}()
	ts, err := watcher.WaitForChange(ctx, tikvx.PrefixRange(watchedKey), after)
	notified = time.Now()
	if err = errors.Join(err, <-failure); err == nil && ts != commitTS {
		err = fmt.Errorf("WaitForChange has returned %d for the commit at %d", ts, commitTS)
	}
	return ts, committed, notified, err
}

func commitWatched(ctx context.Context, db *tikvx.Client) (tikvx.Timestamp, error) {
	var commit tikvx.Commit
	err := db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error {
		return tx.Put(watchedKey, watchedKey)
	}, tikvx.ReportCommit(&commit))
	return commit.TS, err
}
