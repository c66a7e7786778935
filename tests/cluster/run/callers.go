package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tikvx/tikvx"
)

const (
	// callInterval is the delay between a caller's calls. It keeps a slow store from being overloaded.
	callInterval = 500 * time.Millisecond
	// servedAgainWithin is the time in which a cluster with a quorum must serve every kind of call.
	servedAgainWithin = 2 * time.Minute
)

// constantKey is written only once, so reads of it meet no lock and do not fall back to the leader.
var constantKey = []byte("m/outage/constant")

// callers runs one loop of calls for each combination of call kind and deadline, and checks the results.
type callers struct {
	client  *tikvx.Client
	cancel  context.CancelFunc
	running sync.WaitGroup
	// counters has one entry per writer.
	counters []*counter

	mu sync.Mutex
	// served maps each call kind to the start time of its latest successful call.
	served map[string]time.Time
	// counts is the number of calls per result. wrong is the number of incorrect results per description.
	counts, wrong map[string]int
}

// counter is a set of keys to which one writer commits increasing numbers.
type counter struct {
	keys [][]byte
	// committed is the last number whose commit has returned nil.
	committed atomic.Int64
}

// call makes a caller's n-th call. n starts at 1.
type call func(ctx context.Context, n int64) error

// errWrongValue reports that a read missed a committed write.
var errWrongValue = errors.New("wrong value")

// startCallers starts one caller of each kind for each deadline.
func startCallers(ctx context.Context, client *tikvx.Client, deadlines ...time.Duration) (*callers, error) {
	var first tikvx.Commit
	err := client.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error { return tx.Put(constantKey, []byte("1")) },
		tikvx.ReportCommit(&first))
	if err != nil {
		return nil, err
	}
	c := &callers{client: client, served: map[string]time.Time{}, counts: map[string]int{}, wrong: map[string]int{}}
	var loops []func()
	ctx, c.cancel = context.WithCancel(ctx)
	for _, deadline := range deadlines {
		for kind, call := range map[string]call{
			"leader read":        c.snapshotReadCall(),
			"follower read":      c.snapshotReadCall(tikvx.ReplicaRead(tikvx.Follower)),
			"mixed read":         c.snapshotReadCall(tikvx.ReplicaRead(tikvx.Mixed)),
			"prefer-leader read": c.snapshotReadCall(tikvx.ReplicaRead(tikvx.PreferLeader)),
			"young stale read":   c.snapshotReadCall(tikvx.StaleRead()),
			"old stale read": func(ctx context.Context, _ int64) error {
				return readAtLeast(ctx, client.SnapshotAt(first.TS, tikvx.StaleRead()), constantKey, 1)
			},
			"one-phase commit": c.writer("a", false),
			"async commit":     c.writer("az", false),
			"two-phase commit": c.writer("az", false, tikvx.TwoPhaseOnly()),
			"lock":             c.writer("a", true, tikvx.Pessimistic()),
		} {
			c.served[kind] = time.Time{}
			loops = append(loops, func() { c.loop(ctx, kind, deadline, call) })
		}
	}
	for _, loop := range loops {
		c.running.Go(loop)
	}
	return c, nil
}

// snapshotReadCall returns a call that reads from a new snapshot. Every fourth call reads a counter; the others read
// constantKey.
func (c *callers) snapshotReadCall(options ...tikvx.SnapshotOption) call {
	return func(ctx context.Context, n int64) error {
		key, minimum := constantKey, int64(1)
		if n%4 == 0 {
			counter := c.counters[int(n/4)%len(c.counters)]
			key, minimum = counter.keys[len(counter.keys)-1], counter.committed.Load()
		}
		snapshot, err := c.client.Snapshot(ctx, options...)
		if err != nil {
			return err
		}
		return readAtLeast(ctx, snapshot, key, minimum)
	}
}

// readAtLeast reads key and fails if its value is below minimum. An absent key counts as 0.
func readAtLeast(ctx context.Context, snapshot *tikvx.Snapshot, key []byte, minimum int64) error {
	value, err := snapshot.Get(ctx, key)
	if errors.Is(err, tikvx.ErrNotFound) {
		value, err = []byte("0"), nil
	}
	if err != nil {
		return err
	}
	if n, err := strconv.ParseInt(string(value), 10, 64); err != nil || n < minimum {
		return fmt.Errorf("%w: %s is %q after the commit of %d", errWrongValue, key, value, minimum)
	}
	return nil
}

// writer creates a counter with one key per letter of regions, and returns a call that writes it. If lock is set, the
// call locks the keys first.
func (c *callers) writer(regions string, lock bool, options ...tikvx.TxnOption) call {
	own := &counter{}
	for _, letter := range regions {
		own.keys = append(own.keys, fmt.Appendf(nil, "%c/outage/%d", letter, len(c.counters)))
	}
	c.counters = append(c.counters, own)
	return func(ctx context.Context, n int64) error {
		err := c.client.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) (err error) {
			if lock {
				_, err = tx.Lock(ctx, own.keys)
			}
			for _, key := range own.keys {
				if err == nil {
					err = tx.Put(key, strconv.AppendInt(nil, n, 10))
				}
			}
			return err
		}, options...)
		if err == nil {
			own.committed.Store(n)
		}
		return err
	}
}

// loop runs one caller until ctx is cancelled. A call in flight is not cancelled.
func (c *callers) loop(ctx context.Context, kind string, deadline time.Duration, call call) {
	for n := int64(1); sleep(ctx, callInterval) == nil; n++ {
		began := time.Now()
		bounded, cancel := context.WithTimeout(context.WithoutCancel(ctx), deadline)
		err := call(bounded, n)
		cancel()
		c.recordResult(kind, deadline, began, err)
	}
}

// recordResult counts a call's result. A rejected request, a wrong value or a client defect counts as wrong even during
// an outage.
func (c *callers) recordResult(kind string, deadline time.Duration, began time.Time, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	inexcusable := []error{tikvx.ErrRejected, tikvx.ErrProtocol, tikvx.ErrInternal, tikvx.ErrMisuse, errWrongValue}
	switch {
	case err == nil:
		c.counts["served"]++
		if began.After(c.served[kind]) {
			c.served[kind] = began
		}
	case slices.ContainsFunc(inexcusable, func(target error) bool { return errors.Is(err, target) }):
		c.counts["wrong"]++
		c.wrong[fmt.Sprintf("%s with a deadline of %v: %v", kind, deadline, err)]++
	case tikvx.OutcomeOf(err) == tikvx.Unknown:
		c.counts["unknown"]++
	default:
		c.counts["failed"]++
	}
}

// awaitServed waits until each call kind has succeeded in a call that started after awaitServed did.
func (c *callers) awaitServed(ctx context.Context) error {
	for since := time.Now(); ; {
		c.mu.Lock()
		waiting := maps.Clone(c.served)
		c.mu.Unlock()
		maps.DeleteFunc(waiting, func(_ string, began time.Time) bool { return began.After(since) })
		if len(waiting) == 0 {
			return nil
		}
		if time.Since(since) > servedAgainWithin {
			return fmt.Errorf("not served for %v: %q", servedAgainWithin, slices.Sorted(maps.Keys(waiting)))
		}
		if err := sleep(ctx, 100*time.Millisecond); err != nil {
			return err
		}
	}
}

// takeCounts describes the results of the calls since the last takeCounts.
func (c *callers) takeCounts() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	defer clear(c.counts)
	return fmt.Sprintf("%d calls served, %d failed, %d unknown, %d rejected or wrong",
		c.counts["served"], c.counts["failed"], c.counts["unknown"], c.counts["wrong"])
}

// stop waits for the calls in flight and adds the incorrect results to sum.
func (c *callers) stop(sum *result) {
	c.cancel()
	c.running.Wait()
	for _, text := range slices.Sorted(maps.Keys(c.wrong)) {
		sum.violations = append(sum.violations, fmt.Sprintf("outage: %d × %s", c.wrong[text], text))
	}
}
