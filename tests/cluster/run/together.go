package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/tikvx/tikvx"
)

const (
	// segmentEvery is the backup's --every.
	segmentEvery = 2 * time.Second
	// calmTime is the least time between two faults.
	calmTime = 10 * time.Second
)

// installation is the state of the test step "together". It reuses the bank workload and the region faults of the step
// "watch", the lease takeovers of the step "lease", and the export checks of the step "backup".
type installation struct {
	watchTest
	// length is the minimum duration of the fault injection, gcLife the GC life time, and backupKeep the backup's --keep.
	length, gcLife, backupKeep time.Duration
	began                      time.Time

	tellers tellerPool
	wallets walletProgram
	backup  *exportChecker
	ledger  *ledger
	probe   outageProbe
	// meters lists the resource meters. The first measures the collector, which is the teller that runs GC. The others
	// measure the client-go program and the backup.
	meters []*resourceMeter

	faults int
	// safePoints has each GC safe point that was seen.
	safePoints map[tikvx.Timestamp]bool
	// longest maps the name of a [bound] to the longest wait that was measured for it.
	longest map[string]time.Duration
	wrong   []string
}

// runTogether tests several features at once: a serializable bank under a lease, a client-go program built on the
// module clientgo, Follow, a continuous backup of all keys and GC. Meanwhile regions split and merge, and stores and
// lease holders fail. It then restores the backup to the middle of the run. It runs for 30 minutes on three TiKV
// stores, or else for five on tikvx serve. With API=2 in the environment it runs in a keyspace.
func runTogether(ctx context.Context, t *test, sum *result) error {
	in := &installation{
		watchTest: watchTest{test: t}, length: 5 * time.Minute,
		safePoints: map[tikvx.Timestamp]bool{}, longest: map[string]time.Duration{},
	}
	if t.servers.Real() {
		in.length = 30 * time.Minute
	}
	if os.Getenv("API") == "2" {
		in.keyspace = "DEFAULT"
	}
	in.length = cmp.Or(t.length, in.length)
	in.gcLife, in.backupKeep = max(in.length/5, time.Minute), max(in.length*3/4, 5*time.Minute)
	counts, err := in.run(ctx, sum)
	status := "ok"
	if err != nil || len(in.wrong) > 0 {
		status = "failed"
	}
	for _, text := range in.wrong {
		sum.violations = append(sum.violations, "together: "+text)
	}
	fmt.Printf("together: %s length=%v faults=%d gc_rounds=%d %swrong=%d\n", status, in.length, in.faults,
		len(in.safePoints), counts, len(in.wrong))
	return err
}

func (in *installation) failf(format string, args ...any) {
	in.wrong = append(in.wrong, fmt.Sprintf(format, args...))
	logf("  together: wrong: "+format, args...)
}

// withKeyspace adds the run's keyspace, if it has one, to the flags of a command.
func (in *installation) withKeyspace(flags ...string) []string {
	if in.keyspace == "" {
		return flags
	}
	return append(flags, "--keyspace", in.keyspace)
}

// run starts the cluster and the programs, injects faults, checks the results and restores the backup. It returns the
// name=value counts for the summary line that runTogether prints.
func (in *installation) run(ctx context.Context, sum *result) (counts string, err error) {
	ctx, cancel := context.WithCancel(ctx) // kills the programs after a failure
	defer cancel()
	if in.wallets.program, err = buildOnClientgo(ctx, "bank"); err != nil {
		return "", err
	}
	if in.cluster, err = in.startFaulty(ctx, "together", in.keyspace != ""); err != nil {
		return "", err
	}
	defer func() { in.wrong = append(in.wrong, in.cluster.close()...) }()
	if in.client, err = openIn(ctx, in.cluster.endpoint(), in.keyspace); err != nil {
		return "", err
	}
	defer in.client.Close(ctx) //nolint:errcheck // the run is over
	if err := in.startPrograms(ctx); err != nil {
		return "", err
	}
	if err := in.operate(ctx); err != nil {
		return "", err
	}
	wallets, err := in.wallets.stop()
	if err != nil {
		return "", err
	}
	sum.add("together: client-go program", wallets)
	in.wrong = append(in.wrong, in.ledger.wrong...)
	tellers, err := in.tellers.audit(in.ledger.receipts, in.failf)
	if err != nil {
		return "", err
	}
	sum.transfers += len(in.ledger.receipts) + wallets.Transfers
	sum.unknown += tellers.unknown + wallets.Unknown
	sum.longestStall = max(sum.longestStall, wallets.LongestStall)
	restored, err := in.restoreMiddle(ctx)
	return fmt.Sprintf("transfers=%d resolved=%d tenures=%d clientgo_transfers=%d copies=%d exports=%d restored_keys=%d ",
		len(in.ledger.receipts), tellers.resolved, tellers.tenures, wallets.Transfers, in.ledger.copies, in.backup.exports,
		restored), err
}

// startPrograms creates the accounts, and starts the backup, the client-go program and two tellers.
func (in *installation) startPrograms(ctx context.Context) (err error) {
	pd := in.cluster.endpoint()
	if err := openAccounts(ctx, in.client); err != nil {
		return err
	}
	wallets, err := in.wallets.start(ctx, in.client, pd, in.keyspace, in.dir)
	if err != nil {
		return err
	}
	process := in.newBackup("together-backup", pd, "", in.withKeyspace(fmt.Sprint("--every=", segmentEvery),
		fmt.Sprint("--base-every=", in.length/10), fmt.Sprint("--keep=", in.backupKeep))...)
	process.env = []string{runtimeTraces}
	in.backup = newExportChecker(process, in.client, in.keyspace == "")
	if err := process.start(ctx); err != nil {
		return err
	}
	if err := process.awaitPresent(ctx, in.client); err != nil {
		return err
	}
	if in.ledger, err = newLedger(ctx, in.client); err != nil {
		return err
	}
	in.tellers = tellerPool{life: ctx, keyspace: in.keyspace, leaseTest: leaseTest{
		test: in.test, cluster: in.cluster, client: in.client, candidates: map[string]*exec.Cmd{},
	}}
	in.began = time.Now()
	collector, err := in.tellers.add(in.gcLife)
	if err != nil {
		return err
	}
	in.meters = []*resourceMeter{
		collector, wallets, {name: "backup", pid: process.running.Process.Pid, log: process.dir + ".log"},
	}
	_, err = in.tellers.add(0)
	return err
}

// operate runs the checkers during the faults. It ends the tellers, and returns once the ledger has all their commits.
func (in *installation) operate(ctx context.Context) error {
	var tasks sync.WaitGroup
	defer tasks.Wait()
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	tasks.Go(func() { stop(in.ledger.follow(ctx)) })
	tasks.Go(func() { stop(in.ledger.audit(ctx)) })
	tasks.Go(func() { stop(in.probe.run(ctx, in.client)) })
	tasks.Go(func() { stop(in.backup.sample(ctx, in.length/60)) })
	for _, m := range in.meters {
		tasks.Go(func() { m.sample(ctx) })
	}
	err := in.injectFaults(ctx)
	in.logWaits()
	for _, m := range in.meters {
		if err == nil {
			err = m.check(in.length >= leastMeteredRun, in.failf)
		}
	}
	if err == nil {
		err = errors.Join(in.tellers.killAll(), in.ledger.awaitAudited(ctx))
	}
	return errors.Join(err, context.Cause(ctx))
}

// injectFaults injects one fault after another, with a calm period after each. It injects each kind at least once.
func (in *installation) injectFaults(ctx context.Context) error {
	if err := in.awaitProgress(ctx, false); err != nil {
		return err
	}
	faults := []watchFault{
		{"splits", in.splitBank},
		{"a killed store", func(ctx context.Context) error { return in.withoutStore(ctx, false) }},
		{"a stopped holder", func(ctx context.Context) error { return in.failHolder(ctx, false) }},
		{"merges", in.merge},
		{"a killed holder", func(ctx context.Context) error { return in.failHolder(ctx, true) }},
		{"a stopped store", func(ctx context.Context) error { return in.withoutStore(ctx, true) }},
	}
	for ; in.faults < len(faults) || time.Since(in.began) < in.length; in.faults++ {
		fault, began := faults[in.faults%len(faults)], time.Now()
		err := fault.inject(ctx)
		if err == nil {
			err = in.awaitProgress(ctx, false)
		}
		logf("  together: at %v, %s: %v", began.Sub(in.began).Round(time.Second), fault.name,
			time.Since(began).Round(100*time.Millisecond))
		for end := time.Now().Add(calmTime); err == nil && time.Now().Before(end); {
			err = in.awaitProgress(ctx, true)
		}
		if err == nil {
			err = errors.Join(in.backup.check(ctx), in.checkGC(ctx))
		}
		if err != nil {
			return fmt.Errorf("%s: %w", fault.name, err)
		}
	}
	return nil
}

// splitBank splits at random accounts until the bank has six regions, and so undoes the merges.
func (in *installation) splitBank(ctx context.Context) error {
	for {
		list, err := in.regions(ctx)
		if err != nil || len(list) >= 6 {
			return err
		}
		if _, err := in.client.Admin().SplitRegions(ctx, [][]byte{accountKey(rand.IntN(busyAccounts))}); err != nil {
			return err
		}
	}
}

// withoutStore kills the store that leads the bank's first region, or suspends it if hang is set. All programs must
// make progress before the store is repaired.
func (in *installation) withoutStore(ctx context.Context, hang bool) error {
	repair, err := in.failLeader(ctx, hang)
	if err != nil {
		return err
	}
	return errors.Join(in.awaitProgress(ctx, false), repair())
}

// failHolder kills or suspends the holder of the lease, and waits for its successor. The teller that runs GC (the
// collector) is never killed, so that its resources can be compared over the whole run. If it is the holder to kill, it
// is suspended instead, and its successor is killed.
func (in *installation) failHolder(ctx context.Context, kill bool) error {
	for range 3 { // the collector may regain a lease that its successor loses
		holder, err := in.tellers.awaitHolder(ctx, 0)
		if err != nil {
			return err
		}
		fault, isLast := in.tellers.stop, !kill
		if kill && string(holder.Value) != fmt.Sprint(in.meters[0].pid) {
			fault, isLast = in.tellers.replace, true
		}
		w := in.probe.measure(ctx, bound{"takeover", maxTellerTakeover, func(ctx context.Context) error {
			return fault(ctx, holder)
		}})
		if err := in.judge(w); err != nil || isLast {
			return err
		}
	}
	return nil
}

// checkGC checks that the txn safe point is at least gcLife old, and that the next GC round is not overdue. Below the
// GC safe point, no lock may remain and a read must fail.
func (in *installation) checkGC(ctx context.Context) error {
	state, err := in.client.Admin().GCState(ctx)
	if err != nil {
		return err
	}
	if age := time.Since(state.TxnSafePoint.Time()); age < in.gcLife-time.Second { // PD's clock is this machine's
		in.failf("the txn safe point is only %v old", age)
	}
	round := 100 * time.Second
	if in.gcLife < 200*time.Second {
		round = 5 * time.Minute
	}
	// The next GC round began when the round that set the safe point ended, or else at the start of the run. It may take
	// catchUpWithin longer than round, to resolve locks.
	nextBegan := in.began
	if state.SafePoint != 0 {
		in.safePoints[state.SafePoint] = true
		nextBegan = state.SafePoint.Time().Add(in.gcLife + round)
	}
	if late := time.Since(nextBegan) - round; late > catchUpWithin {
		return fmt.Errorf("the GC round after the safe point %d is %v late", state.SafePoint, late)
	}
	if state.SafePoint == 0 {
		return nil
	}
	for lock, err := range in.client.Admin().Locks(ctx, tikvx.KeyRange{}, state.SafePoint-1) {
		return cmp.Or(err, fmt.Errorf("GC has left an old lock on %q", lock.Key))
	}
	return expectTooOld(in.client.SnapshotAt(state.SafePoint-1).Get(ctx, accountKey(0)))
}

// restoreMiddle restores the source to the middle of the run, and returns the number of keys. The backup still runs,
// and must record the restore too.
func (in *installation) restoreMiddle(ctx context.Context) (keys int, err error) {
	b := in.backup
	if err := errors.Join(b.awaitPresent(ctx, in.client), b.check(ctx)); err != nil {
		return 0, err
	}
	middle := in.began.Add(time.Since(in.began) / 2)
	i := slices.IndexFunc(b.checked, func(s sourceSnapshot) bool { return s.ts.Time().After(middle) })
	if i < 0 {
		return 0, fmt.Errorf("no export from the second half was equal to the source: %q", b.wrong[:min(len(b.wrong), 3)])
	}
	want := b.checked[i]
	before, err := readSnapshot(ctx, in.client, "", 0)
	if err != nil {
		return 0, err
	}
	if want.difference(before.pairs) == "" {
		in.failf("the restore proves nothing: no key has changed since the middle")
	}
	if err := b.restore(ctx, want.ts, in.withKeyspace("--pd", in.cluster.endpoint())...); err != nil {
		return 0, err
	}
	after, err := readSnapshot(ctx, in.client, "", 0)
	if err != nil {
		return 0, err
	}
	if text := want.difference(after.pairs); text != "" {
		in.failf("the restored range differs from the snapshot: %s", text)
	}
	logf("  together: restored the moment at %v: %d keys in place of %d", want.ts.Time().Sub(in.began).Round(time.Second),
		len(after.pairs), len(before.pairs))
	return len(after.pairs), in.endBackup(ctx, before, after)
}

// endBackup stops the backup. It compares exports with the snapshots in last, and again with some older snapshots.
func (in *installation) endBackup(ctx context.Context, last ...sourceSnapshot) error {
	b := in.backup
	b.pending = append(b.pending, last...)
	if err := errors.Join(b.awaitPresent(ctx, in.client), b.end(syscall.SIGTERM)); err != nil {
		return err
	}
	err := b.recheck(ctx, in.backupKeep, 5)
	in.wrong = append(in.wrong, b.wrong...)
	if len(b.gaps) > 0 {
		in.failf("%v", b.failure("there is a gap"))
	}
	if len(b.bases) < leastBases {
		in.failf("the backup has written only %d bases", len(b.bases))
	}
	if in.length >= 5*time.Minute && len(in.safePoints) == 0 {
		in.failf("no GC round has finished")
	}
	return err
}
