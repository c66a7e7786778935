package run

import (
	"bytes"
	"errors"
	"fmt"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/simrun/load"
	"github.com/tikvx/tikvx/tests/simrun/verdict"
)

const (
	clients = 3
	tasks   = 4
	// workloadGCLifeTime is shorter than some calls.
	workloadGCLifeTime = 800 * time.Millisecond
)

// workloadScenario runs a workload on several clients under faults, heals the cluster, and checks the results
// (check.go).
type workloadScenario struct {
	*trial
	workloadKind
	workload load.Workload
	profile  faultProfile
	// overloaded is set if the stores' queues hold fewer requests than there are tasks, until the faults end.
	overloaded bool
	calls      *callChecker
	opened     []openClient
	// users has the tasks of the clients that have not crashed.
	users  []*load.Task
	healed ports.Instant
}

// openClient is a client and its simulated process.
type openClient struct {
	db      *app.Client
	process *sim.Client
	// record holds the lines that the client has recorded for the audit.
	record *bytes.Buffer
}

func runAnyWorkload(t *trial) { runWorkload(t, t.pick(workloads...)) }

func runWorkload(t *trial, kind workloadKind) {
	r := startWorkload(t, kind)
	if db, _ := r.openRecorded("setup"); r.setUp(r.workload, db, faultPeriod) {
		r.runFaultPhase()
		r.healAndCheck()
	}
	r.countResults()
}

// startWorkload draws the settings, and creates the cluster.
func startWorkload(t *trial, kind workloadKind) *workloadScenario {
	r := &workloadScenario{trial: t, workloadKind: kind, workload: kind.create(), profile: t.drawProfile()}
	t.Subject, t.Settings = r.workload.Name(), append(t.Settings, r.profile.name)
	s := setup{Splits: r.workload.Splits(), RawKeys: r.workload.RawKeys(), clients: anyFailures}
	if r.overloaded = t.has("overload", 16); r.overloaded {
		s.Reads = sim.Capacity{PerSecond: t.pick(250, 500, 1000), Queue: t.pick(2, 3, 4, 5)}
		s.Writes, r.profile.stepTime, r.profile.duration = s.Reads, 0, faultPeriod
	}
	s.Faults = r.profile.faults
	if r.profile.stepTime > 0 {
		s.clients = anyTimeouts
	} else if !s.RawKeys && t.has("GC", 5) {
		s.GCLife, s.twoPhase, s.Faults = workloadGCLifeTime, true, s.Faults&^duplicates
	}
	if r.profile.depth > 0 {
		s.Chooser = sim.NewPCT(t.random.Uint64(), r.profile.depth, pctDecisions, s.Faults)
	}
	if t.has("one region", 4) { // fast commits then use 1PC until the region splits
		s.Splits = nil
	}
	switch r.workload.(type) {
	case *load.QueryLoad:
		s.SafeTSInterval, s.BucketKeys = load.SafeTSInterval, load.BucketKeys
	case *load.ReplicaLoad:
		s.SafeTSInterval = load.SafeTSInterval
	}
	t.start(s)
	switch w := r.workload.(type) {
	case *load.BulkLoad, *serializableLoad:
		// A transaction that runs longer than its lock TTL would never finish, so large transactions get a longer TTL.
		// So do serializable ones, because a reader of their keys checks the lock again after each TTL.
		if t.knobs.LockTTL < shortLockTTL {
			t.knobs.LockTTL, t.knobs.MaxLockTTL = shortLockTTL*5, shortLockTTL*5
		}
	case *load.QueryLoad:
		w.NoStreams = t.knobs.Forwarding
	}
	t.observer.measureRetries(&t.knobs)
	t.observer.mildFaults = r.profile.stepTime > 0
	r.calls, t.afterStep = newCallChecker(t.world.Now, app.DefaultTimeout), r.cancelAtCommitPoint
	return r
}

// openRecorded opens a client whose calls are checked and recorded.
func (r *workloadScenario) openRecorded(name string) (*app.Client, *sim.Client) {
	record := &bytes.Buffer{}
	db, process := r.open(name, app.WithHooks(r.calls), app.WithRecord(record, 1))
	r.opened = append(r.opened, openClient{db, process, record})
	return db, process
}

// runFaultPhase runs the workload while faults are injected. If steps may fail, the last client crashes.
func (r *workloadScenario) runFaultPhase() {
	w, expired, usual := r.world, r.leaveExpiredLocks(), r.profile.stepTime
	if r.locks && usual > 0 {
		// A duplicated request can lock a key for a finished transaction, and optimistic transactions meet many conflicts
		// with pessimistic ones.
		usual += r.knobs.LockTTL + usual
	}
	for c := range clients {
		db, process := r.openRecorded(fmt.Sprintf("c%d", c+1))
		if r.knobs.Forwarding {
			w.Disconnect(process, ports.StoreID(1+r.choose(len(w.Stores()))), sim.BothWays, usualTime)
		}
		var own []*sim.Task
		for i := range tasks {
			user := &load.Task{World: w, DB: db, Name: fmt.Sprintf("c%d.t%d", c+1, i+1)}
			r.users = append(r.users, user)
			own = append(own, r.spawn(user.Name, func(*sim.Task) {
				if i == 0 && expired != nil {
					r.removeExpiredLock(db, expired[c])
				}
				for !r.stopped {
					r.step(user, usual)
				}
			}))
		}
		if c == clients-1 && usual == 0 {
			r.Settings = append(r.Settings, "killed client")
			w.After(w.Now().Add(r.profile.duration*time.Duration(32+r.choose(64))/128), func() {
				r.crash(process, own...)
				r.observer.markIf(MarkCrashLeftLocks, len(w.Locks()) > 0)
				r.users = r.users[:c*tasks]
			})
		}
	}
	r.runFor(r.profile.duration)
}

// step runs one step of the workload, and reports whether it has succeeded. If usual is not 0, it should succeed in
// that time. ErrTxnAborted is no surprise under faults, or if the lock TTL is as short as a commit, because other
// transactions roll back expired locks.
func (r *workloadScenario) step(user *load.Task, usual time.Duration) bool {
	began := r.world.Now()
	user.Patient = usual > 0
	err := r.workload.Step(user)
	r.checkClockEstimate(user.DB, drift)
	switch {
	case !r.explains(err) || usual == 0:
	case errors.Is(err, app.ErrTxnAborted) && (r.profile.faults != 0 || r.knobs.LockTTL < shortLockTTL):
	case err != nil && r.profile.faults == 0 && !r.overloaded:
		r.failf(verdict.HealthyErrors, "%s: %v", user.Name, err)
	case err != nil:
		r.lapsef(verdict.FailedStep, "%s: %v", user.Name, err)
	default:
		r.checkTime(user.Name, began, usual)
	}
	return err == nil
}

// countResults adds the workload's outcomes, marks and costs to the report.
func (r *workloadScenario) countResults() {
	r.countOutcomes(r.workload.Done())
	switch w := r.workload.(type) {
	case *load.SkewLoad:
		r.Marks[MarkSkew] = uint64(w.Seen)
	case *load.BatchLoad:
		r.observer.markIf(MarkRawOrder, len(w.Calls()) > 0)
		r.observer.markIf(MarkRawRepeated, len(w.Calls()) == 0)
	case *load.BulkLoad:
		r.Marks[MarkLoadCommitted] = uint64(w.Flushed)
	case *serializableLoad:
		r.Marks[MarkSerializable], r.Marks[MarkSerializableConflict] = w.validated, w.refused
	}
	r.observer.markIf(MarkPoints, r.profile.depth > 0)
	r.Marks[MarkUnlimited] = uint64(r.calls.noDeadline)
	r.Add(&r.calls.Findings)
	// Without faults a key needs a prewrite, a commit, and a few more requests for conflicts. With faults or full queues
	// the limit allows retries with backoff until the call times out, but no loop without backoff.
	most := 100.0
	if r.profile.faults == 0 && !r.overloaded {
		most = 6
	}
	if r.Needed = r.observer.invariants.Amplification(); r.Needed.Most > most {
		r.Lapse(verdict.CommitRequests, "a transaction sent %.1f requests a key instead of at most %v", r.Needed.Most, most)
	}
}

func (t *trial) countOutcomes(tally load.Tally) {
	t.Tally = tally
	t.Marks[MarkCommitted], t.Marks[MarkAborted], t.Marks[MarkUnknown] =
		uint64(tally.Committed), uint64(tally.Aborted), uint64(tally.Unknown)
}
