package run

import (
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/check"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/adapters/sim/load"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/core/txn"
	"github.com/tikvx/tikvx/ports"
)

// The shape of a run beside that of a seed, in which ranges are split, deleted, destroyed and flashed back beside a
// bank, and a client collects the garbage of both.
const (
	// adminSeeds is the distance of the seeds that have such a run beside their own.
	adminSeeds = 8
	adminTime  = 12 * time.Minute
	adminTasks = 3
	// adminPause is the longest time between two transactions of the bank.
	adminPause = 4 * time.Second
	// adminKeep is what the collector keeps, or longKeep in every other run. It moves the GC safe point when its stores
	// execute no older commits any more, or no client relies on an older one.
	adminKeep, longKeep = 30 * time.Second, 4 * time.Minute
	// adminPace is the mean time between two disturbances.
	adminPace = 2 * time.Second
	// adminRest is how long steps may last that have begun when the time is over: some wait for the collector.
	adminRest = 15 * time.Minute
)

// adminFaults leaves out requests that arrive twice: a preparation of a flashback that comes after its end locks a
// region again, as in TiKV.
const adminFaults = sim.AllFaults &^ (1<<sim.FaultDuplicate | 1<<sim.FaultLateDuplicate)

// administration is what such a run came to.
type administration struct {
	wrong []string
	// done counts the jobs, and rounds the collections of garbage.
	done   [load.NumAdminJobs]int
	rounds int
	// held counts snapshots that were held while garbage was collected, and quota the calls that had to wait for tokens.
	held  int
	quota quota

	// name is that of the run in reports.
	name  string
	world *sim.World
	end   bool
	left  int
}

func (r *administration) report(format string, args ...any) {
	r.wrong = append(r.wrong, r.name+": "+fmt.Sprintf(format, args...))
}

// administer runs a world with two administrators, a bank with a quota, a collector and a snapshot that is held, then
// heals it: no money may be lost.
func administer(seed uint64, trace io.Writer, opts ...app.ClientOption) *administration {
	r := &administration{name: "administration"}
	chooser := sim.NewSwarm(seed, adminFaults)
	bank, ranges := load.NewBank(12), &load.AdminLoad{}
	w, err := sim.New(sim.Config{
		Chooser: chooser, Faults: chooser.Faults(), Disturbance: adminPace, Stores: 3 + int(seed/adminSeeds%3),
		Splits: slices.Concat(bank.Splits()[:1], ranges.Splits(), bank.Splits()[2:]), Trace: trace,
		NoGCStates: seed/adminSeeds/2%2 == 1, StoreTimes: true,
		Quotas: [...]sim.QuotaRule{sim.QuotaByDemand, sim.QuotaByRequests}[seed/adminSeeds/2%2],
	})
	if err != nil {
		r.report("%v", err)
		return r
	}
	defer w.Close()
	r.world = w
	o := observe(w)
	o.invariants.Collected(check.Collectors{Wait: ports.SafePointAge, Age: txn.SafeAge - drift})
	open := func(name string, opts ...app.ClientOption) *app.Client {
		db, _, err := embed.Tasks(w, name, seed, opts...)
		if err != nil {
			panic(err)
		}
		return db
	}
	teller, collector := open("teller", slices.Concat(opts, r.quota.options(w))...), open("collector", opts...)
	admin, holder := open("admin", append(slices.Clip(opts), app.FastCommits())...), open("holder", opts...)
	r.setUp(bank, teller)
	for i := range adminTasks {
		r.work(fmt.Sprint("teller", i), bank, teller, adminPause)
		r.work(fmt.Sprint("admin", i), ranges, admin, time.Second)
	}
	keep := adminKeep
	if seed/adminSeeds%2 == 1 {
		keep = longKeep
	}
	r.hold(holder)
	stop := r.collect(collector, keep)
	w.Run(w.Now().Add(adminTime), func() bool { return false })
	r.end = true
	w.Heal()
	w.Run(w.Now().Add(adminRest), func() bool { return r.left == 1 })
	w.After(w.Now(), stop)
	if w.Run(w.Now().Add(audit), func() bool { return r.left == 0 }); r.left > 0 {
		r.report("%d tasks have not come back", r.left)
		return r
	}
	r.settle(bank, teller)
	r.settle(ranges, admin)
	r.done = ranges.Jobs
	r.wrong = slices.Concat(r.wrong, bank.Check(o.archive), ranges.Check(o.archive), o.violations, o.invariants.Wrong())
	return r
}

// setUp opens the accounts, however long that takes under the faults.
func (r *administration) setUp(bank load.Workload, db *app.Client) {
	done := false
	r.world.Go("setup", func(*sim.Task) {
		for !done {
			ctx, cancel := embed.Context(r.world, load.CallTimeout)
			done = bank.Setup(ctx, db) == nil
			cancel()
		}
	})
	r.world.Run(r.world.Now().Add(adminRest), func() bool { return done })
}

// work lets a task make steps of a workload until the time is over. A step may fail under the faults.
func (r *administration) work(name string, workload load.Workload, db *app.Client, pause time.Duration) {
	r.left++
	r.world.Go(name, func(t *sim.Task) {
		for task := (&load.Task{World: r.world, DB: db, Name: name}); !r.end; {
			_ = workload.Step(task) // what it has left behind is for the checks to say
			t.Sleep(pause * time.Duration(1+r.world.Choose(sim.SiteWorkload, 16)) / 16)
		}
		r.left--
	})
}

// collect lets a client collect garbage until stop is called.
func (r *administration) collect(db *app.Client, keep time.Duration) (stop func()) {
	r.left++
	r.world.Go("collector", func(*sim.Task) {
		ctx, cancel := embed.Context(r.world, adminTime+2*adminRest)
		stop = cancel
		err := db.Admin().ServeGC(ctx, keep, app.OnRound(func(_ app.GCReport, err error) {
			if err == nil {
				r.rounds++
			}
		}))
		if ctx.Err() == nil {
			r.report("the collection has ended: %v", err)
		}
		r.left--
	})
	return func() { stop() }
}

// settle reads what a workload has written, which removes the locks that are left, and closes its client.
func (r *administration) settle(workload load.Workload, db *app.Client) {
	done := false
	r.world.Go("audit", func(t *sim.Task) {
		ctx, cancel := embed.Context(r.world, adminRest)
		defer cancel()
		for range 2 { // what readers resolve, they resolve in the background
			if err := workload.Settle(ctx, db); err != nil {
				r.report("the audit of %s failed in a healed cluster: %v", workload.Name(), err)
			}
			t.Sleep(audit)
		}
		if err := db.Close(ctx); err != nil {
			r.report("closing a client failed: %v", err)
		}
		done = true
	})
	if r.world.Run(r.world.Now().Add(2*adminRest), func() bool { return done }); !done {
		r.report("the audit of %s has not come back", workload.Name())
	}
}
