package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/tests/cluster/rig"
	"github.com/tikvx/tikvx/tests/cluster/suite"
	"github.com/tikvx/tikvx/tests/support/workload/bank"
)

// workers is the number of concurrent bank workers, the same as in the client-go baseline.
const workers = 8

// The number of bank accounts and the initial balance of each.
const (
	accounts = 1000
	initial  = 100
)

// startOneStore starts a cluster of one store with unistore's regions, and opens a client. The step must close both.
func (t *test) startOneStore(ctx context.Context, name string) (*rig.Cluster, *tikvx.Client, error) {
	cluster, err := t.start(ctx, name, rig.Config{Stores: 1})
	if err != nil {
		return nil, nil, err
	}
	client, err := tikvx.Open(ctx, []string{cluster.PD.Address})
	if err == nil && cluster.Real {
		if err = suite.SplitAlphabet(ctx, client); err != nil {
			err = errors.Join(err, client.Close(ctx))
		}
	}
	if err != nil {
		cluster.Close()
		return nil, nil, err
	}
	return cluster, client, nil
}

// loadLength is the length of the workloads on one store.
func (t *test) loadLength() time.Duration {
	if t.quick {
		return 3 * time.Second
	}
	return 10 * time.Second
}

// onOneStore runs the suite for each transaction kind, and then workloads whose results are checked. It is the gate's
// step, so it compiles neither client-go nor the stores with Raft.
func onOneStore(ctx context.Context, t *test, sum *result) error {
	logf("transactions on one store")
	cluster, client, err := t.startOneStore(ctx, "transactions")
	if err != nil {
		return err
	}
	defer cluster.Close()
	defer client.Close(ctx) //nolint:errcheck // the step is over
	for _, kind := range []suite.Kind{suite.Default, suite.TwoPhase, suite.Pessimistic} {
		logf("  suite of %s transactions", kind.Name)
		if err := suite.Run(ctx, cluster.PD.Address, kind, func(name string) { logf("    %s", name) }); err != nil {
			return err
		}
	}
	listCtx, stopLists := context.WithTimeout(ctx, t.loadLength()/2)
	defer stopLists()
	if err := runLists(listCtx, client, workers, sum); err != nil {
		return err
	}
	if err := runBatchGets(ctx, client, t.loadLength()/2, sum); err != nil {
		return err
	}
	return runOldSnapshots(ctx, cluster, sum)
}

// besideClientGo resolves the locks of a killed client-go, and meanwhile runs bank workloads of all transaction kinds
// concurrently with client-go's.
func besideClientGo(ctx context.Context, t *test, sum *result) error {
	logf("transactions beside client-go")
	cluster, client, err := t.startOneStore(ctx, "mixed")
	if err != nil {
		return err
	}
	defer cluster.Close()
	defer client.Close(ctx) //nolint:errcheck // the step is over
	survive, err := killPeer(ctx, client, cluster.PD.Address)
	if err != nil {
		return err
	}
	survived := sum.runConcurrently(survive)
	counted := db{Client: client, modes: new(modes)}
	err = runBank(ctx, counted, sum, func(*bank.Bank) error {
		logf("  transactions of other kinds and client-go move money between the same accounts")
		return runKinds(ctx, client, cluster.PD.Address, t.loadLength(), sum)
	})
	if err != nil {
		return err
	}
	sum.addModes("default", counted.modes, tikvx.OnePhase, tikvx.AsyncCommit)
	return survived()
}

// runBank runs the bank workload until events returns, and then audits the accounts.
func runBank(ctx context.Context, own db, sum *result, events func(*bank.Bank) error) error {
	config := bank.Config{
		Prefix: "bank", Apart: "z/bank", Name: "tikvx", Accounts: accounts, Workers: workers, Initial: initial,
		CallTimeout: 40 * time.Second,
	}
	// The transactions that create the accounts are not counted in the commit modes.
	if _, err := bank.Open(ctx, db{Client: own.Client}, config); err != nil {
		return err
	}
	b := bank.Join(own, config)
	running, stop := context.WithCancel(ctx)
	defer stop()
	finished := make(chan struct{})
	go func() {
		defer close(finished)
		b.Run(running)
	}()
	err := events(b)
	stop()
	<-finished
	if err != nil {
		return err
	}
	report, err := b.Audit(ctx)
	if err != nil {
		return err
	}
	sum.add("tikvx", report)
	sum.transfers += report.Transfers
	sum.unknown += report.Unknown
	sum.longestStall = max(sum.longestStall, report.LongestStall)
	if report.Transfers == 0 {
		return errors.New("no transfer was committed")
	}
	return nil
}

// onRaft runs the bank workload on a separate cluster for each kind of store failure. A killed store does not always
// recover, because the stand-in stores lose unsynced data.
func onRaft(ctx context.Context, t *test, sum *result) error {
	logf("a bank on three stores")
	err := onRaftCluster(ctx, t, "killed", sum, func(f faults) error {
		if err := f.killLeader(ctx); err != nil {
			return fmt.Errorf("kill the leading store: %w", err)
		}
		if err := f.restartPD(ctx); err != nil {
			return fmt.Errorf("restart PD: %w", err)
		}
		return sleep(ctx, 3*time.Second)
	})
	if err != nil || t.quick {
		return err
	}
	logf("a bank on three new stores")
	return onRaftCluster(ctx, t, "frozen", sum, func(f faults) error {
		if err := f.freezeLeader(ctx); err != nil {
			return fmt.Errorf("freeze the leading store: %w", err)
		}
		return nil
	})
}

// timedElections configures three stores for measuring election times. It disables Hibernate Region, because
// hibernating regions would elect a leader long after the active regions.
func timedElections(tick time.Duration) rig.Config {
	return rig.Config{Stores: 3, Tick: tick, TiKV: rig.Settings{"raftstore.hibernate-regions": false}}
}

func onRaftCluster(ctx context.Context, t *test, name string, sum *result, events func(faults) error) error {
	cluster, err := t.start(ctx, name, timedElections(rig.SlowTick))
	if err != nil {
		return err
	}
	defer cluster.Close()
	record, err := os.Create(filepath.Join(t.dir, name, "record"))
	if err != nil {
		return err
	}
	defer record.Close() //nolint:errcheck // the audit detects missing lines
	client, err := tikvx.Open(ctx, []string{cluster.PD.Address}, tikvx.WithRecord(record, 1),
		tikvx.WithFlightRecorder(lastEvents, nil))
	if err != nil {
		return err
	}
	defer client.Close(ctx) //nolint:errcheck // the run is over
	// The list-append workload runs under the same faults and is checked for snapshot isolation.
	listCtx, stopLists := context.WithCancel(ctx)
	defer stopLists()
	lists := make(chan error, 1)
	own := &result{}
	go func() { lists <- runLists(listCtx, client, listUsers, own) }()
	counted := db{Client: client, modes: new(modes)}
	err = runBank(ctx, counted, sum, func(b *bank.Bank) error {
		err := events(faults{cluster: cluster, bank: b, sum: sum})
		if err != nil {
			logf("  the last events of the client:")
			_, _ = io.Copy(os.Stderr, client.FlightRecord()) // the failure itself is returned
		}
		return err
	})
	sum.addModes("tikvx", counted.modes)
	stopLists()
	err = errors.Join(err, <-lists)
	sum.violations = append(sum.violations, own.violations...)
	if err = errors.Join(err, client.Close(ctx)); err != nil {
		return err
	}
	return auditRecord(record.Name(), sum)
}

// lastEvents is the number of flight recorder events that are printed if the bank does not recover.
const lastEvents = 200

// listUsers is the number of list-append workers during store failures. It is small because the bank's throughput is
// measured at the same time.
const listUsers = 2

// faults injects store and PD failures into a cluster while the bank workload runs.
type faults struct {
	cluster *rig.Cluster
	bank    *bank.Bank
	sum     *result
}

func (f *faults) killLeader(ctx context.Context) error {
	victim := f.cluster.Stores[0]
	logf("  %s leads all regions and is killed", victim.Name)
	if err := f.leadAndRun(ctx, victim); err != nil {
		return err
	}
	victim.Kill()
	return f.recover(ctx, victim, time.Now())
}

// freezeFor is how long a store is frozen.
const freezeFor = 20 * time.Second

func (f *faults) freezeLeader(ctx context.Context) error {
	victim := f.cluster.Stores[0]
	logf("  %s leads all regions and is frozen", victim.Name)
	if err := f.leadAndRun(ctx, victim); err != nil {
		return err
	}
	frozen := time.Now()
	if err := victim.Stop(); err != nil {
		return err
	}
	if err := f.recover(ctx, victim, frozen); err != nil {
		return err
	}
	if err := sleep(ctx, time.Until(frozen.Add(freezeFor))); err != nil {
		return err
	}
	if err := victim.Continue(); err != nil {
		return err
	}
	return sleep(ctx, 3*time.Second)
}

func (f *faults) restartPD(ctx context.Context) error {
	logf("  PD is killed and restarted")
	f.cluster.PD.Kill()
	if err := sleep(ctx, 2*time.Second); err != nil {
		return err
	}
	if err := f.cluster.PD.Restart(); err != nil {
		return err
	}
	return f.cluster.AwaitPD(ctx)
}

// leadAndRun transfers all region leaders to store and lets the bank run for three seconds.
func (f *faults) leadAndRun(ctx context.Context, store *rig.Process) error {
	if err := f.cluster.LeadEverything(ctx, store); err != nil {
		return err
	}
	return sleep(ctx, 3*time.Second)
}

// recover waits until the other stores have elected new leaders and the bank's throughput has recovered. It records the
// time from the election to the recovery.
func (f *faults) recover(ctx context.Context, victim *rig.Process, broken time.Time) error {
	id, err := f.cluster.StoreID(ctx, victim)
	if err != nil {
		return err
	}
	// The baseline must be positive; otherwise half of it would be reached immediately.
	before := max(rate(f.bank.Committed(), broken.Add(-2*time.Second), broken), 0.1)
	elected, err := f.cluster.AwaitLeadersElsewhere(ctx, id)
	if err != nil {
		return err
	}
	within := 4 * time.Second
	if f.cluster.Real {
		within = 30 * time.Second // real TiKV may be slow, and locks are resolved after their TTL
	}
	var full time.Time
	for back := false; !back && time.Since(elected) < within; {
		if err := sleep(ctx, 4*time.Second); err != nil {
			return err
		}
		full, back = recoveryTime(f.bank.Committed(), broken, before)
	}
	f.timeline(broken, elected)
	if full.IsZero() {
		return fmt.Errorf("the bank did not come back to half of its rate within %v of the election", within)
	}
	after := max(full.Sub(elected), 0)
	logf("  elected after %v, full rate %v later",
		elected.Sub(broken).Round(time.Millisecond), after.Round(time.Millisecond))
	f.sum.afterElection = max(f.sum.afterElection, after)
	return nil
}

// timeline logs the number of transfers committed in each second, starting two seconds before the failure.
func (f *faults) timeline(broken, elected time.Time) {
	commits := f.bank.Committed()
	var text strings.Builder
	for from := broken.Add(-2 * time.Second); from.Before(time.Now()); from = from.Add(time.Second) {
		fmt.Fprintf(&text, " %.0f", rate(commits, from, from.Add(time.Second))*float64(time.Second/window))
	}
	logf("  committed a second, from 2 s before; elected after %v:%s", elected.Sub(broken).Round(time.Millisecond),
		text.String())
}

// window is the interval over which throughput is measured.
const window = 200 * time.Millisecond

// rate is the number of commits in one window, averaged over [from, to).
func rate(commits []time.Time, from, to time.Time) float64 {
	first, _ := slices.BinarySearchFunc(commits, from, time.Time.Compare)
	last, _ := slices.BinarySearchFunc(commits, to, time.Time.Compare)
	return float64(last-first) * float64(window) / float64(to.Sub(from))
}

// recoveryTime returns the first time after broken at which throughput stays at or above half of the earlier rate,
// before, for a whole second. The threshold is half because losing one of three stores changes the cost of a commit.
// The period is a second because the servers themselves can stall for 200 ms.
func recoveryTime(commits []time.Time, broken time.Time, before float64) (time.Time, bool) {
	if len(commits) == 0 {
		return time.Time{}, false
	}
	end := commits[len(commits)-1]
	for from := broken; !from.Add(time.Second).After(end); from = from.Add(window / 4) {
		started := rate(commits, from, from.Add(window)) >= before/2
		if started && rate(commits, from, from.Add(time.Second)) >= before/2 {
			return from, true
		}
	}
	return time.Time{}, false
}

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(d):
		return nil
	}
}
