package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"syscall"
	"time"
)

const (
	// backupKeep is the backups' --keep, and backupGCLife the source's GC life time.
	backupKeep   = 8 * time.Minute
	backupGCLife = time.Second
	// leastBases is the minimum number of bases (full snapshots) that each backup must write.
	leastBases = 3
	// churnKeys is the number of keys, under each of two prefixes, that are updated, inserted and deleted concurrently
	// with the bank's transfers.
	churnKeys = 200
)

// backupTest is the state of the test step "backup". It reuses the cluster, the bank workload and the region faults of
// the step "watch".
type backupTest struct {
	watchTest
	// length is the minimum duration of the fault injection. sampleEvery is the mean time between two snapshots of the
	// source that are read for comparison with exports.
	length, sampleEvery time.Duration
	// backups has a backup of the bank's prefix, and one of all keys.
	backups []*exportChecker
	// absent is the backup that stays stopped during the current GC round, or nil.
	absent *exportChecker
	// gcRounds counts the finished GC rounds, and faults the injected faults.
	gcRounds, faults int
}

// backUpBank runs two continuous backups of a bank while stores and backups are killed, regions split and merge, and GC
// runs. It compares exports with the source's snapshots, lists changes, and restores into an empty cluster. It runs on
// three TiKV stores, for 20 minutes if it is the only step, or else on tikvx serve.
func backUpBank(ctx context.Context, t *test, sum *result) error {
	b := &backupTest{watchTest: watchTest{test: t}, length: time.Minute, sampleEvery: 3 * time.Second}
	if t.quick {
		b.length, b.sampleEvery = 5*time.Second, time.Second
	} else if t.servers.Real() && len(t.only) == 1 {
		b.length = 20 * time.Minute
	}
	err := b.run(ctx, sum)
	exports, wrong, gaps := 0, 0, 0
	for _, c := range b.backups {
		exports, wrong, gaps = exports+c.exports, wrong+len(c.wrong), gaps+len(c.gaps)
		sum.violations = append(sum.violations, c.wrong...)
		if len(c.gaps) > 0 {
			sum.violations = append(sum.violations, c.failure("there is a gap").Error())
		}
		logf("  %s: %d exports, %d bases", c.name, c.exports, len(c.bases))
	}
	status := "ok"
	if err != nil || wrong+gaps > 0 {
		status = "failed"
	}
	fmt.Printf("backup: %s exports=%d wrong=%d gaps=%d\n", status, exports, wrong, gaps)
	return err
}

func (b *backupTest) run(ctx context.Context, sum *result) (err error) {
	if b.cluster, err = b.startFaulty(ctx, "backup-source", false); err != nil {
		return err
	}
	err = b.backUp(ctx)
	sum.violations = append(sum.violations, b.cluster.close()...)
	if err != nil {
		return err
	}
	return b.restoreIntoEmpty(ctx, b.backups[1])
}

// backUp starts the backups, and checks them under load and faults. It then stops them, deletes their GC barriers, and
// checks their exports again.
func (b *backupTest) backUp(ctx context.Context) (err error) {
	ctx, cancel := context.WithCancel(ctx) // kills the backups after a failure
	defer cancel()
	pd := b.cluster.endpoint()
	if b.client, err = openIn(ctx, pd, ""); err != nil {
		return err
	}
	defer b.client.Close(ctx) //nolint:errcheck // the run is over
	if err := openAccounts(ctx, b.client); err != nil {
		return err
	}
	flags := []string{
		"--every=1s", fmt.Sprint("--base-every=", max(b.length/16, 3*time.Second)), fmt.Sprint("--keep=", backupKeep),
	}
	b.backups = []*exportChecker{
		newExportChecker(b.newBackup("backup-bank", pd, string(watchedRange.Start), flags...), b.client, false),
		newExportChecker(b.newBackup("backup-all", pd, "", flags...), b.client, true),
	}
	if err := b.catchUp(ctx); err != nil {
		return err
	}
	if err := b.underLoad(ctx); err != nil {
		return err
	}
	logf("  backup: %d faults, %d finished GC rounds", b.faults, b.gcRounds)
	if err := b.catchUp(ctx); err != nil {
		return err
	}
	for _, c := range b.backups {
		if err := c.giveUp(ctx, b.client, "--pd", pd); err != nil {
			return err
		}
		if err := c.recheck(ctx, backupKeep, 2+int(b.length/(30*time.Second))); err != nil {
			return err
		}
	}
	return nil
}

// underLoad runs the writers and the samplers during rounds of GC and faults.
func (b *backupTest) underLoad(ctx context.Context) error {
	var tasks sync.WaitGroup
	defer tasks.Wait()
	load, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	for _, writer := range b.writers()[:3] {
		tasks.Go(func() {
			stop(writePaced(load, func() error {
				pair := rand.Perm(busyAccounts)
				return transfer(load, writer, pair[0], pair[1], 1+rand.IntN(watchedBalance))
			}))
		})
	}
	for _, prefix := range []string{string(watchedRange.Start) + "x", "r/"} {
		tasks.Go(func() {
			stop(writePaced(load, func() error {
				_, err := changeKeys(load, b.client, prefix, churnKeys)
				return err
			}))
		})
	}
	for _, c := range b.backups {
		tasks.Go(func() { stop(c.sample(load, b.sampleEvery)) })
	}
	end := time.Now().Add(b.length)
	isDone := func() bool {
		return load.Err() != nil || time.Now().After(end) && (b.absent != nil || b.hasBases())
	}
	for !isDone() {
		if err := b.duringGCRound(ctx, isDone); err != nil {
			return errors.Join(err, context.Cause(load))
		}
	}
	return context.Cause(load)
}

func (b *backupTest) hasBases() bool {
	return !slices.ContainsFunc(b.backups, func(c *exportChecker) bool { return len(c.bases) < leastBases })
}

// writePaced calls write at most ten times a second, until ctx ends. It ignores transient errors: exports are compared
// with the source's snapshots, so it does not matter which writes commit.
func writePaced(ctx context.Context, write func() error) error {
	for sleep(ctx, 100*time.Millisecond) == nil {
		if err := write(); err != nil && ctx.Err() == nil && !isTransient(err) {
			return fmt.Errorf("write: %w", err)
		}
	}
	return nil
}

// duringGCRound injects faults during one GC round, which takes minutes, or until isDone. The round begins after the
// backups have been stopped for longer than the GC life time, so that only their GC barriers hold back the safe point.
// In every second round, one backup stays stopped until the round ends.
func (b *backupTest) duringGCRound(ctx context.Context, isDone func() bool) error {
	before, err := b.client.Admin().GCState(ctx)
	if err = errors.Join(err, b.endBackups(syscall.SIGKILL), sleep(ctx, 2*backupGCLife)); err != nil {
		return err
	}
	for _, c := range b.backups { // now, because GC may remove the versions below each backup's position
		if err := c.check(ctx); err != nil {
			return err
		}
	}
	if b.gcRounds%2 == 1 {
		b.absent = b.backups[b.gcRounds/2%len(b.backups)]
	}
	var collector sync.WaitGroup
	defer collector.Wait()
	round, endRound := context.WithCancelCause(ctx)
	defer endRound(nil)
	finished := errors.New("the GC round has finished")
	collector.Go(func() {
		report, err := b.client.Admin().GC(round, backupGCLife)
		if err == nil {
			logf("  backup: GC has collected up to %d, held back by %s", report.SafePoint, report.BlockedBy)
		}
		endRound(cmp.Or(err, finished))
	})
	for state := before; state.TxnSafePoint == before.TxnSafePoint && round.Err() == nil; {
		state, err = b.client.Admin().GCState(ctx)
		if err = errors.Join(err, sleep(ctx, 50*time.Millisecond)); err != nil {
			return err
		}
	}
	err = b.catchUp(ctx)
	for err == nil && round.Err() == nil && !isDone() {
		err = b.injectFaults(ctx)
	}
	if errors.Is(context.Cause(round), finished) {
		b.gcRounds++
	} else {
		err = errors.Join(err, context.Cause(round))
	}
	b.absent = nil
	if err != nil {
		return err
	}
	return b.catchUp(ctx)
}

// injectFaults injects each fault once. The backups must catch up after each.
func (b *backupTest) injectFaults(ctx context.Context) error {
	for _, fault := range []watchFault{
		{"splits", b.split},
		{"SIGTERM", func(context.Context) error { return b.endBackups(syscall.SIGTERM) }},
		{"merges", b.merge},
		{"killed backups", b.killBackups},
		{"a killed store", b.killStore},
	} {
		b.faults++
		err := fault.inject(ctx)
		if err == nil {
			err = b.catchUp(ctx)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", fault.name, err)
		}
	}
	return nil
}

// present returns the backups that are meant to run.
func (b *backupTest) present() []*exportChecker {
	return slices.DeleteFunc(slices.Clone(b.backups), func(c *exportChecker) bool { return c == b.absent })
}

func (b *backupTest) startBackups(ctx context.Context) (err error) {
	for _, c := range b.present() {
		err = errors.Join(err, c.start(ctx))
	}
	return err
}

// endBackups sends a signal to all backups at once, and waits for them to exit.
func (b *backupTest) endBackups(signal syscall.Signal) error {
	var ending sync.WaitGroup
	failures := make([]error, len(b.backups))
	for i, c := range b.backups {
		ending.Go(func() { failures[i] = c.end(signal) })
	}
	ending.Wait()
	return errors.Join(failures...)
}

// catchUp starts the stopped backups, waits until they have passed the current timestamp, and checks their exports.
func (b *backupTest) catchUp(ctx context.Context) error {
	if err := b.startBackups(ctx); err != nil {
		return err
	}
	for _, c := range b.present() {
		if err := c.awaitPresent(ctx, b.client); err != nil {
			return err
		}
		if err := c.check(ctx); err != nil {
			return err
		}
	}
	return nil
}

// killBackups kills the backups twice, the second time soon after their start.
func (b *backupTest) killBackups(ctx context.Context) (err error) {
	for range 2 {
		err = errors.Join(err, b.startBackups(ctx), sleep(ctx, rand.N(time.Second)), b.endBackups(syscall.SIGKILL))
	}
	return err
}

// killStore kills the store that leads a random region of the bank, and in half of the cases the backups too. The
// backups must catch up before the store is restarted.
func (b *backupTest) killStore(ctx context.Context) error {
	list, err := b.regions(ctx)
	if err != nil {
		return err
	}
	region := list[rand.IntN(len(list))]
	leader, _ := region.Peer(region.Leader)
	repair, err := b.cluster.fail(ctx, uint64(leader.Store), false)
	if err != nil {
		return err
	}
	if rand.IntN(2) == 0 {
		err = b.killBackups(ctx)
	}
	return errors.Join(err, b.catchUp(ctx), repair())
}
