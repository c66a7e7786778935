package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/tikvx/tikvx"
)

// bound limits the time that a part of the installation may take to make progress. Outages, in which the cluster serves
// no reads, do not count.
type bound struct {
	name  string
	limit time.Duration
	// await returns after the next progress.
	await func(context.Context) error
}

// wait is one measurement for a bound. outage is the part of took in which the cluster served no reads.
type wait struct {
	bound
	took, outage time.Duration
	err          error
}

// awaitProgress waits until each part of the installation has made progress. Set calm if all parts have caught up since
// the last fault: the manual's bounds then apply, instead of catchUpWithin.
func (in *installation) awaitProgress(ctx context.Context, calm bool) (err error) {
	changeOf := func(prefix string) func(context.Context) error {
		return func(ctx context.Context) error { return awaitChange(ctx, in.client, prefix) }
	}
	bounds := []bound{
		{"follow", maxWatchDelay, in.ledger.awaitPresent},
		{"backup", segmentEvery + maxWatchDelay, func(ctx context.Context) error {
			return in.backup.awaitPresent(ctx, in.client)
		}},
		{"bank", maxTellerTakeover, changeOf(receiptPrefix)}, // a busy holder can lose its lease without a fault
		{"clientgo", 10 * time.Second, changeOf(walletPrefix + "/account/")},
	}
	waits := make([]wait, len(bounds))
	var waiting sync.WaitGroup
	for i, b := range bounds {
		if !calm {
			b.name, b.limit = b.name+"_after_fault", catchUpWithin
		}
		waiting.Go(func() { waits[i] = in.probe.measure(ctx, b) })
	}
	waiting.Wait()
	for _, w := range waits {
		err = errors.Join(err, in.judge(w))
	}
	return err
}

// judge records a wait, and reports a violation if it has exceeded its bound. It returns the wait's error.
func (in *installation) judge(w wait) error {
	if w.err != nil {
		return fmt.Errorf("%s, after %v: %w", w.name, w.took, w.err)
	}
	in.longest[w.name] = max(in.longest[w.name], w.took)
	if w.took-w.outage > w.limit {
		in.failf("%s took %v, with an outage of %v; the bound is %v", w.name, w.took, w.outage, w.limit)
	}
	return nil
}

// logWaits logs the longest waits, including their outages. It fails the run if outages took over half of it, because
// the bounds are not checked during an outage.
func (in *installation) logWaits() {
	var text strings.Builder
	for _, name := range slices.Sorted(maps.Keys(in.longest)) {
		fmt.Fprintf(&text, " %s=%v", name, in.longest[name].Round(100*time.Millisecond))
	}
	outage, length := in.probe.outage().Round(time.Second), time.Since(in.began).Round(time.Second)
	logf("  together: longest waits:%s; outages: %v of %v", &text, outage, length)
	if outage > length/2 {
		in.failf("the cluster has served no reads for %v of %v", outage, length)
	}
}

// awaitChange waits until a key under prefix has changed.
func awaitChange(ctx context.Context, client *tikvx.Client, prefix string) error {
	first, err := readSnapshot(ctx, client, prefix, 0)
	for next := first; err == nil && maps.Equal(first.pairs, next.pairs); {
		if err = sleep(ctx, 500*time.Millisecond); err == nil {
			next, err = readSnapshot(ctx, client, prefix, 0)
		}
	}
	return err
}

// outageProbe scans the watched bank every second, and counts the time by which a scan exceeds a second as an outage.
// The manual's bounds on progress do not hold then, whether a fault or a busy machine is the cause. A scan that takes
// catchUpWithin ends the run.
type outageProbe struct {
	mu sync.Mutex
	// total is the sum of the ended outages. due is when the scan in flight becomes an outage, or zero without one.
	total time.Duration
	due   time.Time
}

// run probes until ctx ends or a scan fails.
func (p *outageProbe) run(ctx context.Context, client *tikvx.Client) error {
	for sleep(ctx, time.Second) == nil {
		p.setDue(time.Now().Add(time.Second))
		scan, cancel := context.WithTimeout(ctx, catchUpWithin)
		_, err := readSnapshot(scan, client, string(watchedRange.Start), 0)
		cancel()
		p.setDue(time.Time{})
		if err != nil && !errors.Is(err, tikvx.ErrTooOld) {
			return fmt.Errorf("scan the bank: %w", err)
		}
	}
	return nil
}

func (p *outageProbe) setDue(due time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.total += p.overdue()
	p.due = due
}

func (p *outageProbe) overdue() time.Duration {
	if p.due.IsZero() {
		return 0
	}
	return max(time.Since(p.due), 0)
}

// outage returns the length of all outages so far.
func (p *outageProbe) outage() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.total + p.overdue()
}

// measure times one call of b.await, and the outages during it. It gives up after twice catchUpWithin, including
// outages.
func (p *outageProbe) measure(ctx context.Context, b bound) wait {
	ctx, cancel := context.WithTimeout(ctx, 2*catchUpWithin)
	defer cancel()
	began, before := time.Now(), p.outage()
	err := b.await(ctx)
	return wait{b, time.Since(began).Round(time.Millisecond), (p.outage() - before).Round(time.Millisecond), err}
}
