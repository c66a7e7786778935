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

// catchUpWithin is the time in which a watch must pass the current timestamp, also during an election.
const catchUpWithin = 90 * time.Second

// watchCounts counts the changes that the mirrors have received, and those that were lost or repeated according to the
// stores' versions.
type watchCounts struct {
	changes, lost, repeated int
	// delays lists the delay of each change during the contention.
	delays []time.Duration
}

func (c *watchCounts) add(other watchCounts) {
	c.changes, c.lost, c.repeated = c.changes+other.changes, c.lost+other.lost, c.repeated+other.repeated
	c.delays = append(c.delays, other.delays...)
}

// watchBank keeps mirrors of a bank while writers contend, regions split and merge, and stores and writers are killed.
// It runs with API v1 and in a keyspace, on three TiKV stores or else on tikvx serve.
func watchBank(ctx context.Context, t *test, sum *result) error {
	var counts [2]watchCounts
	var waits []func() error
	var err error
	violations := len(sum.violations)
	for i, keyspace := range []string{"", "DEFAULT"} {
		w := &watchTest{test: t, keyspace: keyspace}
		wait := sum.runConcurrently(func(own *result) (err error) {
			counts[i], err = w.run(ctx, own)
			return err
		})
		if t.servers.Real() { // six stores need too much of a small machine
			err = errors.Join(err, wait())
		} else {
			waits = append(waits, wait)
		}
	}
	for _, wait := range waits {
		err = errors.Join(err, wait())
	}
	counts[0].add(counts[1])
	status := "ok"
	if err != nil || len(sum.violations) > violations {
		status = "failed"
	}
	fmt.Printf("watch: %s changes=%d lost=%d repeated=%d %s\n", status, counts[0].changes, counts[0].lost,
		counts[0].repeated, describeDelays(counts[0].delays))
	return err
}

// watchTest is the state of the test step "watch" on one cluster.
type watchTest struct {
	*test
	// keyspace is "" for API v1.
	keyspace string
	cluster  faultyCluster
	client   *tikvx.Client
	// mirrors lists the mirrors. The first one keeps a single watch for the whole run.
	mirrors []*mirror
	// staleKeyTS is the commit timestamp of staleKey.
	staleKeyTS tikvx.Timestamp
}

func (w *watchTest) name() string {
	if w.keyspace == "" {
		return "watch-v1"
	}
	return "watch-keyspace"
}

func (w *watchTest) run(ctx context.Context, sum *result) (counts watchCounts, err error) {
	w.cluster, err = w.startFaulty(ctx, w.name(), w.keyspace != "")
	if err != nil {
		return counts, err
	}
	defer func() { sum.violations = append(sum.violations, w.cluster.close()...) }()
	w.client, err = openIn(ctx, w.cluster.endpoint(), w.keyspace)
	if err != nil {
		return counts, err
	}
	defer w.client.Close(ctx) //nolint:errcheck // the run is over
	if err := openAccounts(ctx, w.client); err != nil {
		return counts, err
	}
	w.staleKeyTS, err = w.putZero(ctx, staleKey)
	if err != nil {
		return counts, err
	}
	for _, resumes := range []bool{false, true} {
		m, err := newMirror(ctx, w.client, resumes)
		if err != nil {
			return counts, err
		}
		w.mirrors = append(w.mirrors, m)
	}
	err = w.watchUnderFaults(ctx)
	for _, m := range w.mirrors {
		c, failure := m.audit(ctx)
		counts.add(c)
		err = errors.Join(err, failure)
		for _, text := range m.wrong {
			sum.violations = append(sum.violations, w.name()+": "+text)
		}
	}
	counts.delays = w.mirrors[0].delays
	logf("  %s: beside contending writers, %s", w.name(), describeDelays(counts.delays))
	if !w.quick && slices.ContainsFunc(counts.delays, func(d time.Duration) bool { return d > maxWatchDelay }) {
		sum.violations = append(sum.violations, fmt.Sprintf("%s: a change was over %v late", w.name(), maxWatchDelay))
	}
	if err != nil {
		return counts, fmt.Errorf("%s: %w", w.name(), err)
	}
	return counts, nil
}

// watchUnderFaults runs the mirrors and the writers until the mirrors have caught up after the last fault.
func (w *watchTest) watchUnderFaults(ctx context.Context) error {
	var tasks sync.WaitGroup
	defer tasks.Wait()
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	for _, m := range w.mirrors {
		tasks.Go(func() { stop(m.follow(ctx)) })
	}
	for _, writer := range w.writers()[:3] {
		tasks.Go(func() { stop(transferAtRandom(ctx, writer, busyAccounts)) })
	}
	for _, fault := range w.faults() {
		began := time.Now()
		err := fault.inject(ctx)
		if err == nil {
			err = w.awaitMirrors(ctx)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", fault.name, errors.Join(err, context.Cause(ctx)))
		}
		logf("  %s: caught up with %s after %v", w.name(), fault.name, time.Since(began).Round(time.Millisecond))
	}
	return nil
}

type watchFault struct {
	name   string
	inject func(context.Context) error
}

// faults returns the faults in the order of their injection. A quick run injects each once and suspends no store. In a
// quick run, the contention begins while the watches still wait for the locks of the killed writers.
func (w *watchTest) faults() []watchFault {
	splits, merges := watchFault{"splits", w.split}, watchFault{"merges", w.merge}
	kill := watchFault{"a killed store", func(ctx context.Context) error { return w.failStore(ctx, false) }}
	if w.quick {
		return []watchFault{splits, merges, {"killed writers and contention", func(ctx context.Context) error {
			return errors.Join(w.killWriters(ctx), w.contend(ctx))
		}}, kill}
	}
	stop := watchFault{"a stopped store", func(ctx context.Context) error { return w.failStore(ctx, true) }}
	round := []watchFault{splits, merges, {"killed writers", w.killWriters}, kill, stop}
	return slices.Insert(slices.Repeat(round, 2), 1, watchFault{"contention", w.contend})
}

// awaitMirrors waits until each mirror has all changes up to the current timestamp.
func (w *watchTest) awaitMirrors(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, catchUpWithin)
	defer cancel()
	now, err := w.client.Timestamp(ctx)
	for _, m := range w.mirrors {
		for err == nil && m.position() < now {
			if err = sleep(ctx, 20*time.Millisecond); err != nil {
				err = fmt.Errorf("%v stays at %d, below %d: %w", m, m.position(), now, err)
			}
		}
	}
	return err
}

func (w *watchTest) split(ctx context.Context) error {
	for _, account := range rand.Perm(busyAccounts)[:5] {
		if _, err := w.client.Admin().SplitRegions(ctx, [][]byte{accountKey(account)}); err != nil {
			return err
		}
		if err := sleep(ctx, splitInterval); err != nil {
			return err
		}
	}
	return nil
}

func (w *watchTest) regions(ctx context.Context) (list []tikvx.Region, _ error) {
	for r, err := range w.client.Admin().Regions(ctx, watchedRange) {
		if err != nil {
			return nil, err
		}
		list = append(list, r)
	}
	return list, nil
}

// merge merges a region into its right neighbour, and another into its left one.
func (w *watchTest) merge(ctx context.Context) error {
	list, err := w.regions(ctx)
	if err != nil {
		return err
	}
	if len(list) < 4 {
		return fmt.Errorf("the splits have left only %d regions", len(list))
	}
	if err := w.cluster.merge(ctx, uint64(list[0].ID), uint64(list[1].ID)); err != nil {
		return err
	}
	return w.cluster.merge(ctx, uint64(list[3].ID), uint64(list[2].ID))
}

// failLeader kills the store that leads the first watched region, or suspends it if hang is set.
func (w *watchTest) failLeader(ctx context.Context, hang bool) (repair func() error, _ error) {
	list, err := w.regions(ctx)
	if err != nil {
		return nil, err
	}
	leader, _ := list[0].Peer(list[0].Leader)
	return w.cluster.fail(ctx, uint64(leader.Store), hang)
}

// failStore calls failLeader, and requires that the mirrors catch up before the store is repaired.
func (w *watchTest) failStore(ctx context.Context, hang bool) error {
	repair, err := w.failLeader(ctx, hang)
	if err != nil {
		return err
	}
	began := time.Now()
	if err := w.awaitMirrors(ctx); err != nil {
		return errors.Join(err, repair())
	}
	logf("  %s: caught up without the store after %v", w.name(), time.Since(began).Round(time.Millisecond))
	return repair()
}

// killWriters lets one process die before the commit of its primary key, and one after it. Only the watches resolve
// their locks, because no other transaction touches these accounts.
func (w *watchTest) killWriters(ctx context.Context) error {
	for commits := range 2 {
		from := busyAccounts + 2*commits
		if _, err := w.client.Admin().SplitRegions(ctx, [][]byte{accountKey(from + 1)}); err != nil {
			return err
		}
		writer := dyingWriter{PD: w.cluster.endpoint(), Keyspace: w.keyspace, From: from, Commits: commits}
		if err := writer.start(ctx); err != nil {
			return err
		}
		locks := 0
		accounts := tikvx.KeyRange{Start: accountKey(from), End: accountKey(from + 2)}
		for _, err := range w.client.Admin().Locks(ctx, accounts, tikvx.MaxTimestamp) {
			locks++
			if err != nil {
				return err
			}
		}
		if locks == 0 {
			return fmt.Errorf("the writer that died after %d commit requests has left no lock", commits)
		}
	}
	return nil
}
