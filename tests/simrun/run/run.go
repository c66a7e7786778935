// Package run executes one simulated run: it starts a cluster, runs a workload on several clients with fault injection,
// heals the cluster and checks the results. Some seeds also run scenarios (scenario_*.go), each on its own cluster. The
// seed determines everything.
package run

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/check"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/adapters/sim/load"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// Parameters of a run.
const (
	clients = 3
	tasks   = 4
	// faultPeriod is how long faults are injected. drainTime is how long the clients may take to finish their calls after
	// the cluster is healed. auditTime is how long the final checks may take.
	faultPeriod = 5 * time.Second
	drainTime   = 45 * time.Second
	auditTime   = 60 * time.Second
	// finalSteps is the number of steps that each task runs after the audit. finalStepTimeout is the limit for each.
	finalSteps       = 3
	finalStepTimeout = 5 * time.Second
)

// faultProfile defines the faults of a run. Of every sixteen seeds:
//   - two have no faults, one has faults that only cause delays, one changes regions constantly, and two lose one store
//     at a time. No step may fail in these runs, or in any run after the audit;
//   - one has a few faults at points that are drawn in advance, so that each fault has its full effect ([sim.PCT]);
//   - the others have all faults.
type faultProfile struct {
	faults sim.FaultSet
	// stepTimeout is the time within which every step must succeed. If it is 0, steps may fail.
	stepTimeout time.Duration
	// duration is how long faults are injected.
	duration time.Duration
	// depth is the number of points at which a fault is injected. If it is 0, faults occur at rates drawn from the seed.
	depth int
}

func faultProfileOf(seed uint64) faultProfile {
	switch seed % 16 {
	case 7, 15:
		// The longest wait is for a lock, which ends when the lock's TTL expires.
		return faultProfile{stepTimeout: sm.DefaultKnobs().LockTTL, duration: faultPeriod / 20}
	case 5, 13:
		return faultProfile{stepTimeout: 12 * time.Second, duration: faultPeriod / 2,
			faults: sim.FaultsOf(sim.FaultCrash, sim.FaultHang, sim.FaultMove, sim.FaultTransfer,
				sim.FaultOverload, sim.FaultBlankPD)}
	case 3:
		return faultProfile{stepTimeout: 3 * time.Second, duration: faultPeriod / 4,
			faults: sim.FaultsOf(sim.FaultDuplicate, sim.FaultLateDuplicate, sim.FaultSplit, sim.FaultTransfer,
				sim.FaultOracleGap, sim.FaultStalePD, sim.FaultGapPD)}
	case 11:
		// Regions change, and PD's followers lag. PD sees a merge at least one second late, and a transaction can meet two
		// merges.
		return faultProfile{stepTimeout: 5 * time.Second, duration: faultPeriod * 3 / 4,
			faults: sim.FaultsOf(sim.FaultSplit, sim.FaultTransfer, sim.FaultMerge, sim.FaultMovePeer, sim.FaultLagPD)}
	case 4:
		return faultProfile{duration: faultPeriod / 10, faults: sim.AllFaults, depth: 2 + int(seed/16%7)}
	}
	return faultProfile{faults: sim.AllFaults, duration: faultPeriod}
}

// maxRequestsPerKey limits the requests that a transaction may send per key. Without faults it needs a prewrite, a
// commit, and a few more requests for conflicts. With faults the limit allows retries with backoff until the call times
// out, but not a retry loop without backoff.
func (w *faultProfile) maxRequestsPerKey() float64 {
	if w.faults == 0 {
		return 6
	}
	return 100
}

// pctDecisions is the approximate number of chooser decisions in a run with few faults.
const pctDecisions = 1 << 13

// describedChooser is a chooser whose String describes the faults that it allows.
type describedChooser interface {
	sim.Chooser
	fmt.Stringer
}

// chooser returns the chooser for a seed, and the faults that it can inject.
func (w *faultProfile) chooser(seed uint64) (describedChooser, sim.FaultSet) {
	if w.depth > 0 {
		return sim.NewPCT(seed, w.depth, pctDecisions, w.faults), w.faults
	}
	swarm := sim.NewSwarm(seed, w.faults)
	return swarm, swarm.Faults()
}

// Enough is the number of seeds in which every fault must occur at least once.
const Enough = 50

// EnoughForMarks is the number of seeds in which every mark must be reached at least once.
const EnoughForMarks = 500

// Report is the result of a run.
type Report struct {
	Seed     uint64
	Workload string
	// Dealt describes the faults that the seed allowed.
	Dealt   string
	Wrong   []string
	Tally   load.Tally
	Counts  sim.Counts
	Crashed int
	Events  uint64
	Hash    uint64
	// Marks and Triples are the run's coverage. Needed counts the requests that committed transactions sent.
	Marks   Marks
	Triples Coverage
	Needed  check.Amplification
}

// Add adds the counts of another run.
func (r *Report) Add(o Report) {
	r.Counts.Add(&o.Counts)
	r.Crashed += o.Crashed
	r.Events += o.Events
	r.Tally.Committed += o.Tally.Committed
	r.Tally.Aborted += o.Tally.Aborted
	r.Tally.Unknown += o.Tally.Unknown
	r.Marks.Add(&o.Marks)
	if r.Triples == nil {
		r.Triples = Coverage{}
	}
	r.Triples.Add(o.Triples)
	r.Needed.Add(o.Needed)
}

// Seed runs the simulation for a seed. trace may be nil.
func Seed(seed uint64, trace io.Writer) Report {
	return runSeed(seed, trace, func(c sim.Chooser) sim.Chooser { return c })
}

// runSeed is like Seed, but passes the seed's chooser through wrap.
func runSeed(seed uint64, trace io.Writer, wrap func(sim.Chooser) sim.Chooser) Report {
	r := &simulation{report: Report{Seed: seed}, workload: workloadOf(seed)}
	r.report.Workload = r.workload.Name()
	if err := r.prepare(trace, wrap); err != nil {
		r.report.Wrong = append(r.report.Wrong, "prepare: "+err.Error())
		return r.report
	}
	defer r.world.Close()
	if r.setUp() {
		r.runFaultPhase()
		r.healAndCheck()
	}
	gcOutcome := &gcOutcomeScenario{}
	if seed%gcOutcomeSeeds == 1 {
		gcOutcome = runGCOutcomeScenario(seed, trace, app.WithVisitor(&r.triples))
	}
	foreign := &foreignScenario{}
	if seed%foreignSeeds == 2 {
		foreign = runForeignScenario(seed, trace, app.WithVisitor(&r.triples))
	}
	lasting := &lastingFaultScenario{}
	if seed%lastingFaultSeeds == 3 {
		lasting = runLastingFaultScenario(seed, trace, app.WithVisitor(&r.triples))
	}
	admin := &adminScenario{}
	if seed%adminSeeds == 5 {
		admin = runAdminScenario(seed, trace, app.WithVisitor(&r.triples))
	}
	splits := &splitScenario{}
	if seed%splitSeeds == 4 {
		splits = runSplitScenario(seed, trace, app.WithVisitor(&r.triples))
	}
	gcRace := &gcRaceScenario{}
	if seed%gcRaceSeeds == 6 {
		gcRace = runGCRaceScenario(seed, trace, &r.triples)
	}
	var crossings []string
	if seed%keyspaceSeeds == 7 {
		var committed int
		crossings, committed = runKeyspaceScenario(seed, trace, app.WithVisitor(&r.triples))
		r.observer.marks[MarkNeighbours] = uint64(committed)
	}
	unhealthy := runUnhealthyScenario(seed, trace, app.WithVisitor(&r.triples))
	if seed%longLivedSeeds == 6 {
		unhealthy.violations = append(unhealthy.violations, runLongLivedScenario(seed, trace, app.WithVisitor(&r.triples))...)
	}
	r.fillReport()
	r.report.Wrong = slices.Concat(r.report.Wrong, gcOutcome.violations, foreign.violations, lasting.violations,
		admin.violations, splits.failures,
		gcRace.violations, crossings, unhealthy.violations)
	r.report.Marks[MarkForgotten] = gcOutcome.recordsGone
	r.report.Marks[MarkResolvedSplit] = uint64(splits.splits)
	r.report.Marks[MarkIllness+Mark(unhealthy.illness)] = uint64(unhealthy.served)
	r.report.Marks[MarkServedGC] = uint64(admin.rounds)
	r.report.Marks[MarkHeld], r.report.Marks[MarkThrottled] = uint64(admin.held), uint64(admin.quota.waits)
	copy(r.report.Marks[MarkForeign:], foreign.abandoned[:])
	for job, done := range admin.done {
		r.report.Marks[MarkAdmin+Mark(job)] = uint64(done)
	}
	r.report.Counts = r.world.Counts()
	r.report.Events, r.report.Hash = r.world.Events(), r.world.Hash()
	return r.report
}

// fillReport fills in the report's counts and collects the checkers' violations.
func (r *simulation) fillReport() {
	tally, marks := r.workload.Done(), &r.observer.marks
	marks[MarkCommitted], marks[MarkAborted], marks[MarkUnknown] =
		uint64(tally.Committed), uint64(tally.Aborted), uint64(tally.Unknown)
	if s, ok := r.workload.(*load.SkewLoad); ok {
		marks[MarkSkew] = uint64(s.Seen)
	}
	if b, ok := r.workload.(*load.BatchLoad); ok {
		r.observer.markIf(MarkRawOrder, len(b.Calls()) > 0)
		r.observer.markIf(MarkRawRepeated, len(b.Calls()) == 0)
	}
	if b, ok := r.workload.(*load.BulkLoad); ok {
		marks[MarkLoadCommitted] = uint64(b.Flushed)
	}
	r.observer.markIf(MarkPoints, r.profile.depth > 0)
	marks[MarkUnlimited] = uint64(r.calls.noDeadline)
	r.report.Tally, r.report.Marks, r.report.Triples = tally, *marks, r.triples.coverage()
	r.report.Needed = r.observer.invariants.Amplification()
	r.report.Wrong = append(r.report.Wrong, r.report.Needed.Exceeds(r.profile.maxRequestsPerKey())...)
	r.report.Wrong = slices.Concat(r.report.Wrong, r.observer.violations, r.observer.invariants.Wrong(),
		r.observer.stores.Wrong(), r.observer.rounds.Wrong(), r.calls.violations)
}

// workloads creates a new workload for each run. Its length is coprime to 16, the period of faultProfileOf, so every
// workload runs with every fault profile.
var workloads = [...]func() load.Workload{
	func() load.Workload { return load.NewBank(30) },
	func() load.Workload { return load.NewScan(40) },
	func() load.Workload { return load.NewSwap(4) },
	func() load.Workload { return load.NewAppend(6) },
	func() load.Workload { return load.NewCycle(12) },
	func() load.Workload { return load.NewSkew(8) },
	func() load.Workload { return load.NewRegister(4) },
	func() load.Workload { return load.NewOwn(12) },
	func() load.Workload { return load.NewBatch() },
}

// workloadOf returns the workload of a seed. Workloads outside the workloads table have their own residues, so that
// other seeds keep their workloads: tests refer to seeds by number.
func workloadOf(seed uint64) load.Workload {
	switch {
	case seed%19 == 15:
		return load.NewStock(16)
	case seed%23 == 22:
		return load.NewStatements(6)
	case seed%23 == 0:
		return load.NewBulk(2, 24)
	case seed%29 == 28:
		return load.NewFamily(4)
	case seed%31 == 30:
		return load.NewIndex(4)
	case seed%37 == 36:
		return load.NewDuty(6)
	case seed%41 == 40:
		return load.NewReplicas(4)
	case seed%47 == 46:
		return load.NewQueue()
	}
	return workloads[seed%uint64(len(workloads))]()
}

// usesLocks reports whether a workload's transactions lock keys before they commit.
func usesLocks(w load.Workload) bool {
	switch w.(type) {
	case *load.StockLoad, *load.StatementsLoad, *load.FamilyLoad, *load.IndexLoad, *load.DutyLoad, *load.QueueLoad:
		return true
	}
	return false
}

// simulation is a run in progress.
type simulation struct {
	report   Report
	workload load.Workload
	world    *sim.World
	profile  faultProfile
	knobs    sm.Knobs
	// observer, calls and triples monitor all clients.
	observer *observer
	calls    *callChecker
	triples  tripleCounter
	tasks    []*sim.Task
	users    map[string]*load.Task
	opened   []openClient
	healed   ports.Instant
	// crashed holds the tasks of crashed clients.
	crashed map[*sim.Task]bool
}

func (r *simulation) prepare(trace io.Writer, wrap func(sim.Chooser) sim.Chooser) error {
	r.profile = faultProfileOf(r.report.Seed)
	garbage := time.Duration(0)
	if r.runsGC() {
		garbage = workloadGCLifeTime
		r.profile.faults &^= sim.FaultsOf(sim.FaultDuplicate, sim.FaultLateDuplicate)
	}
	chooser, faults := r.profile.chooser(r.report.Seed)
	r.report.Dealt = chooser.String()
	world, err := sim.New(sim.Config{
		Seed: r.report.Seed, Chooser: wrap(chooser), Faults: faults, Splits: r.splits(),
		SnapshotTimeouts: r.report.Seed%5 != 0, StrictColumnFamilies: true, TimestampService: r.report.Seed%7 == 3,
		LeftDerive: r.report.Seed%3 == 0,
		Stores:     3 + int(r.report.Seed%3),
		RawKeys:    r.workload.RawKeys(), Trace: trace, Epoch: epoch, GCLife: garbage, SafeTSInterval: r.safeTSInterval(),
		ResolveTime: time.Duration(r.report.Seed/2%2) * time.Millisecond, MaxReplicas: 3,
		HotTime: time.Duration(r.report.Seed/4%2) * time.Second,
	})
	if err != nil {
		return err
	}
	r.world, r.users, r.crashed = world, map[string]*load.Task{}, map[*sim.Task]bool{}
	r.observer, r.calls = observe(world), newCallChecker(world.Now, app.DefaultTimeout)
	r.observer.mustSucceed = r.profile.stepTimeout > 0
	r.knobs = knobs(world, r.profile.stepTimeout > 0)
	if _, large := r.workload.(*load.BulkLoad); large && r.knobs.LockTTL < shortLockTTL {
		// A transaction that runs longer than its lock TTL would never finish.
		r.knobs.LockTTL, r.knobs.MaxLockTTL = shortLockTTL*5, shortLockTTL*5
	}
	if r.forwards() {
		r.allowForwarding()
	}
	r.observer.invariants.LocksLive(r.knobs.LockTTL)
	r.observer.stores.RegionsLive(r.knobs.RegionTTL)
	return nil
}

// safeTSInterval returns the cluster's interval for advancing safe_ts. 0 selects TiKV's default.
func (r *simulation) safeTSInterval() time.Duration {
	if _, past := r.workload.(*load.ReplicaLoad); past {
		return load.SafeTSInterval
	}
	return 0
}

// fastCommits reports whether the clients may use 1PC and async commit. These require that GC does not touch young
// transactions.
func (r *simulation) fastCommits() bool { return r.report.Seed/16%2 == 1 && !r.runsGC() }

// splits returns the initial region boundaries. Half of the runs with fast commits start with one region, so that
// transactions use 1PC until the region splits.
func (r *simulation) splits() [][]byte {
	if r.fastCommits() && r.report.Seed/32%2 == 1 {
		return nil
	}
	return r.workload.Splits()
}

// runFaultPhase runs the workload while faults are injected. If steps may fail, one client crashes.
func (r *simulation) runFaultPhase() {
	w := r.world
	end := w.Now().Add(r.profile.duration) // shorter with few faults, because more steps complete
	for c := range clients {
		db, process := r.open(fmt.Sprintf("c%d", c+1), r.report.Seed+uint64(c))
		if r.forwards() {
			r.disconnectStore(process)
		}
		var own []*sim.Task
		for i := range tasks {
			name := fmt.Sprintf("c%d.t%d", c+1, i+1)
			own = append(own, w.Go(name, func(*sim.Task) { r.work(db, name, end) }))
		}
		r.tasks = append(r.tasks, own...)
		if c == clients-1 && r.profile.stepTimeout == 0 {
			at := w.Now().Add(r.profile.duration/4 + time.Duration(w.Choose(sim.SiteWorkload, 64))*r.profile.duration/128)
			w.After(at, func() {
				process.Crash()
				r.observer.markIf(MarkCrashLeftLocks, len(w.Locks()) > 0)
				r.report.Crashed++
				for _, t := range own {
					t.Abandon()
					r.crashed[t] = true
				}
			})
		}
	}
	r.runUntil(end, func() bool { return false })
}

func (r *simulation) work(db *app.Client, name string, end ports.Instant) {
	t := &load.Task{World: r.world, DB: db, Name: name}
	r.users[name] = t
	limit := r.profile.stepTimeout
	if usesLocks(r.workload) && limit > 0 {
		// A duplicated request can lock a key for a finished transaction. Also, optimistic transactions meet many conflicts
		// with pessimistic transactions.
		limit += r.knobs.LockTTL + r.profile.stepTimeout
	}
	for r.world.Now() < end {
		r.step(t, limit)
	}
}

// step runs one step of the workload. If limit is not 0, the step must succeed within it. ErrTxnAborted is still
// allowed if faults are injected or the lock TTL is as short as a commit, because other transactions roll back expired
// locks.
func (r *simulation) step(t *load.Task, limit time.Duration) {
	began := r.world.Now()
	t.Patient = limit > 0
	err := r.workload.Step(t)
	took := r.world.Now().Sub(began)
	r.checkClockEstimate(t.DB, drift)
	switch {
	case limit == 0 || errors.Is(err, app.ErrTxnAborted) && (r.profile.faults != 0 || r.knobs.LockTTL < shortLockTTL):
	case err != nil:
		r.failf("%s failed in a run in which every step must succeed: %v", t.Name, err)
	case took > limit:
		r.failf("%s needed %v, which exceeds the step timeout", t.Name, took)
	}
}

// setUp writes the initial data, and retries while faults make that fail. If it does not succeed within faultPeriod, it
// must succeed after the cluster is healed.
func (r *simulation) setUp() bool {
	done := false
	db, _ := r.open("setup", r.report.Seed)
	r.world.Go("setup", func(*sim.Task) {
		for !done {
			ctx, cancel := embed.Context(r.world, load.CallTimeout)
			done = r.workload.Setup(ctx, db) == nil
			cancel()
		}
	})
	holds := func() bool { return done }
	if r.runUntil(r.world.Now().Add(faultPeriod), holds) {
		return true
	}
	r.world.Heal()
	if !r.runUntil(r.world.Now().Add(drainTime), holds) {
		r.failf("the data was not set up within %v of healing", drainTime)
	}
	return done
}

// healAndCheck heals the cluster, waits for all tasks to finish, and runs the final checks.
func (r *simulation) healAndCheck() {
	w := r.world
	w.Heal()
	r.healed = w.Now()
	if !r.runUntil(w.Now().Add(drainTime), r.finished) {
		for _, t := range r.tasks {
			if !t.Done() && !r.crashed[t] {
				r.failf("%s has not come back %v after the cluster was healed", t.Name(), drainTime)
			}
		}
		return
	}
	r.awaitLockCleanup(r.finishedTxns())
	r.settle()
	r.checkFutureRead()
	r.runFinalSteps()
	r.report.Wrong = append(r.report.Wrong, r.observer.invariants.AtRest()...)
	r.report.Wrong = append(r.report.Wrong, r.workload.Check(r.observer.archive)...)
	r.checkIdle()
	r.closeClients()
	r.checkRecords()
	if registers, ok := r.workload.(load.Registers); ok {
		r.report.Wrong = append(r.report.Wrong, checkLinearizable(registers.Calls())...)
	}
}

// runFinalSteps makes the surviving clients run a few more steps in the healed cluster.
func (r *simulation) runFinalSteps() {
	w := r.world
	before := len(r.workload.Txns())
	limit := finalStepTimeout
	if r.usesForceLock() {
		limit *= 2 // a late request may have locked a key again
	}
	old := r.tasks
	r.tasks = nil
	for _, t := range old {
		if user := r.users[t.Name()]; !r.crashed[t] && user != nil {
			r.tasks = append(r.tasks, w.Go(t.Name()+".again", func(*sim.Task) {
				for range finalSteps {
					r.step(user, limit)
				}
			}))
		}
	}
	if !r.runUntil(w.Now().Add(drainTime), r.finished) {
		r.failf("clients hang in a healed cluster")
		return
	}
	late := map[ports.Timestamp]bool{}
	for _, t := range r.workload.Txns()[before:] {
		late[t.Start] = true
	}
	r.awaitLockCleanup(late)
}

// usesForceLock reports whether transactions lock keys with WakeUpModeForceLock. Such a request locks the key even if
// its duplicate arrives after the commit (tikv: src/storage/txn/actions/acquire_pessimistic_lock.rs).
func (r *simulation) usesForceLock() bool {
	switch r.workload.(type) {
	case *load.StatementsLoad, *load.IndexLoad:
		return true
	}
	return false
}

// finishedTxns returns the transactions that must hold no locks once their clients have had time to clean up. These are
// the committed transactions and, if no duplicate prewrite can arrive late, all others too.
func (r *simulation) finishedTxns() map[ports.Timestamp]bool {
	counts := r.world.Counts()
	clean := map[ports.Timestamp]bool{}
	gone := map[string]bool{}
	for t := range r.crashed {
		gone[t.Name()] = true
	}
	once := counts[sim.FaultDuplicate]+counts[sim.FaultLateDuplicate] == 0
	// A repeated commit that finds no lock needs PD to tell a rollback from a collected commit record.
	unverifiable := r.runsGC() && counts[sim.FaultSilentPD]+counts[sim.FaultRestartPD] > 0
	for _, t := range r.workload.Txns() {
		if unverifiable && t.Outcome == check.Unknown {
			continue
		}
		if !gone[t.Task] && (once || t.Outcome == check.Committed && !r.usesForceLock()) {
			clean[t.Start] = true
		}
	}
	return clean
}

// lockHolder returns the start_ts of the transaction in txns that holds l, alone or shared. It returns 0 if none does.
func lockHolder(l *ports.Lock, txns map[ports.Timestamp]bool) ports.Timestamp {
	for i := range l.Shared {
		if start := l.Shared[i].StartTS; txns[start] {
			return start
		}
	}
	if len(l.Shared) == 0 && txns[l.StartTS] {
		return l.StartTS
	}
	return 0
}

// awaitLockCleanup waits until the finished transactions hold no locks. Their own clients must remove the locks, since
// no other call meets them.
func (r *simulation) awaitLockCleanup(ended map[ports.Timestamp]bool) {
	held := func() int {
		return slices.IndexFunc(r.world.Locks(), func(l ports.Lock) bool {
			start := lockHolder(&l, ended)
			return start != 0 && !r.observer.lateLocks.isLate(start, l.Key)
		})
	}
	end := r.world.Now().Add(drainTime)
	for held() >= 0 {
		if r.world.Now() >= end {
			l := r.world.Locks()[held()]
			r.failf("%d has ended and still locks %q", lockHolder(&l, ended), l.Key)
			return
		}
		next := r.world.Now().Add(time.Second)
		r.runUntil(next, func() bool { return false })
		r.world.After(next, func() {})
		r.world.Step()
	}
}

// settle makes a new client read all keys repeatedly until no lock is left. The reads resolve the expired locks of
// crashed clients. Pessimistic locks block no reader and may remain.
func (r *simulation) settle() {
	w := r.world
	locks := func() []ports.Lock {
		return slices.DeleteFunc(w.Locks(), func(l ports.Lock) bool { return l.Pessimistic() })
	}
	end := w.Now().Add(auditTime)
	done := false
	db, _ := r.open("audit", r.report.Seed)
	w.Go("audit", func(t *sim.Task) {
		for !done {
			ctx, cancel := embed.Context(w, load.CallTimeout)
			if err := r.workload.Settle(ctx, db); err != nil {
				r.failf("the audit failed in a healed cluster: %v", err)
			}
			cancel()
			t.Sleep(time.Second) // readers resolve locks in the background
			done = len(locks()) == 0
		}
	})
	if !r.runUntil(end, func() bool { return done }) {
		left := locks()
		r.failf("%d locks are left, the first on %q of %d with primary %q", len(left), left[0].Key, left[0].StartTS,
			left[0].Primary)
	}
}

// open adds a client. It panics on failure, which is impossible in the worlds that this package creates.
func (r *simulation) open(name string, seed uint64) (*app.Client, *sim.Client) {
	opts := []app.ClientOption{app.WithKnobs(r.knobs), app.WithVisitor(&r.triples), app.WithHooks(r.calls)}
	record := &bytes.Buffer{}
	opts = append(opts, app.WithRecord(record, 1))
	if r.report.Seed%4 == 1 {
		// A logger and a flight recorder enable extra code, which must not change the run.
		opts = append(opts, app.WithLogger(slog.New(slog.NewTextHandler(io.Discard, nil))),
			app.WithFlightRecorder(64, func(io.Reader) {}))
	}
	if r.fastCommits() {
		opts = append(opts, app.FastCommits())
	}
	if r.report.Seed%7 == 5 { // never a seed with a timestamp service
		opts = append(opts, app.WithTiDBOrigin())
	}
	db, process, err := embed.Tasks(r.world, name, seed, opts...)
	if err != nil {
		panic(err)
	}
	r.opened = append(r.opened, openClient{db, process, record})
	return db, process
}

// runUntil processes events until holds returns true or the time end is reached. It reports whether holds returned
// true.
func (r *simulation) runUntil(end ports.Instant, holds func() bool) bool {
	for !holds() {
		if r.world.Next() >= end {
			return false
		}
		if r.world.Step(); r.observer.committer != nil {
			r.cancelAtCommitPoint()
		}
	}
	return true
}

func (r *simulation) finished() bool {
	for _, t := range r.tasks {
		if !t.Done() && !r.crashed[t] {
			return false
		}
	}
	return true
}

func (r *simulation) failf(format string, args ...any) {
	r.report.Wrong = append(r.report.Wrong, fmt.Sprintf(format, args...))
}
