package run

import (
	"context"
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

const (
	// One seed in leaseSeeds runs the lease scenario, and another the slowness scenario. The number is odd, so that they
	// run both with and without fast commits.
	leaseSeeds      = 11
	leaseCandidates = 3
	// leaseFaultPeriod is how long faults are injected, in TTLs.
	leaseFaultPeriod = 4
	// takeoverSlack is how much of PD's time a takeover may need on a healthy cluster, in addition to the TTL.
	takeoverSlack = 10 * time.Second
	// leaseTick is the interval at which the scenario checks the holders' contexts, and may inject a fault.
	leaseTick = 250 * time.Millisecond

	leasePrefix = "lease/"
	leaseKey    = leasePrefix + "leader"
)

// fencedKeys are the keys that holders write. The first two start in one region.
var fencedKeys = [...]string{"data/a", "data/b", "data/x"}

// leaseScenario lets candidates compete for one lease and write under it, with all faults, pauses and steps of PD's
// clock. Package lease uses goroutines and package time, so the scenario runs on [simtest]. Its tasks use the shared
// fields only after a call of the World, which orders them.
type leaseScenario struct {
	w    *simtest.World
	ttl  time.Duration
	fast bool
	// healed is set once the faults have ended.
	healed     bool
	candidates []*candidate
	history    leaseHistory
	marks      Marks
}

// addLeaseScenario runs a scenario of leases, if the seed selects one.
func (r *Report) addLeaseScenario(trace io.Writer) {
	var own Report
	switch r.Seed % leaseSeeds {
	case 5:
		own = runLeaseScenario(r.Seed, trace)
	case 8:
		own = runSlownessScenario(r.Seed, trace)
	}
	r.Wrong = append(r.Wrong, own.Wrong...)
	r.Marks.Add(&own.Marks)
}

// runLeaseScenario runs the scenario on a cluster of its own.
func runLeaseScenario(seed uint64, trace io.Writer) Report {
	s := &leaseScenario{ttl: time.Duration(6+seed%3*3) * time.Second, fast: seed%2 == 1}
	config := sim.Config{
		Faults: sim.AllFaults, Trace: trace, TiKV85: onTiKV85(seed), Splits: [][]byte{[]byte("data/m"), []byte("e")},
		Disturbance: 200 * time.Millisecond << (seed / 2 % 5),
	}
	return s.try(config, seed, s.run)
}

// try runs a test of the scenario, and returns its report.
func (s *leaseScenario) try(config sim.Config, seed uint64, test simtest.Test) Report {
	// A synctest bubble needs a testing.T, which a program does not have. Try reports nothing to it.
	result := simtest.Try(new(testing.T), config, seed, test)
	report := Report{Seed: seed, Marks: s.marks, Hash: result.Hash, Events: result.Events}
	for _, f := range result.Failures {
		report.Wrong = append(report.Wrong, "lease: "+f.Text)
	}
	return report
}

func (s *leaseScenario) run(w *simtest.World, db *app.Client) {
	s.w, s.history.ttl = w, s.ttl
	campaign, stop := context.WithCancel(w.Context())
	defer stop()
	for i := range leaseCandidates {
		c := &candidate{leaseScenario: s, id: i + 1}
		c.open()
		s.candidates = append(s.candidates, c)
		w.Go(c.name, func(context.Context) error { c.run(campaign); return nil })
	}
	for range leaseFaultPeriod * s.ttl / leaseTick {
		s.tick()
		s.injectFault()
	}
	s.awaitTakeover()
	stop()
	w.Wait()
	s.checkHistory(db)
}

// checkHistory closes the candidates' clients, and checks the stored versions.
func (s *leaseScenario) checkHistory(db *app.Client) {
	w := s.w
	s.resolveLocks(db)
	w.Do(func(world *sim.World) {
		s.history.checkRecords(world.Versions([]byte(leaseKey)), &s.marks)
		for _, key := range fencedKeys {
			s.history.checkWrites(key, world.Versions([]byte(key)), &s.marks)
		}
	})
	for _, wrong := range s.history.violations {
		w.Errorf("%s", wrong)
	}
}

// tick waits for leaseTick, checks the holders' contexts, and returns PD's time.
func (s *leaseScenario) tick() (now ports.Timestamp) {
	time.Sleep(leaseTick)
	s.w.Do(func(world *sim.World) {
		now = world.Reserve(1)
		s.history.clock = append(s.history.clock, clockSample{time.Now(), now})
		s.history.checkContexts(world)
	})
	return now
}

// injectFault sometimes pauses a client or steps PD's clock, either at once or at one of the client's next Prewrite or
// Commit requests, where the fault is most harmful.
func (s *leaseScenario) injectFault() {
	w := s.w
	if w.Choose(int(s.ttl/leaseTick)/2) != 1 {
		return
	}
	victim := s.candidates[w.Choose(leaseCandidates)]
	for _, c := range s.candidates {
		if c.holds() && w.Choose(4) > 0 {
			victim = c
		}
	}
	d := s.ttl / 8 * time.Duration(1+w.Choose(12))
	switch w.Choose(8) {
	case 0:
		w.Do(func(world *sim.World) { world.Pause(victim.name, d) })
	case 1:
		w.Do(func(world *sim.World) { world.StepClock(d) })
	case 2:
		w.Do(func(world *sim.World) { world.StepClock(-d / 2) })
	case 3:
		w.Script(fmt.Sprintf("pause for=%v client=%s verb=Prewrite", d, victim.name))
	case 4:
		w.Script(fmt.Sprintf("pause for=%v client=%s verb=Prewrite key=%s", d, victim.name, leaseKey))
	case 5:
		w.Script(fmt.Sprintf("pause for=%v client=%s verb=Commit", d, victim.name))
	case 6:
		w.Script(fmt.Sprintf("step-clock by=%v client=%s verb=Prewrite", d, victim.name))
	case 7: // the largest step with which contexts must not overlap, while the holder cannot renew
		w.Do(func(world *sim.World) {
			world.Pause(victim.name, s.ttl)
			world.StepClock(s.ttl/3 - leaseTick)
		})
	}
}

// awaitTakeover heals the cluster and closes the holders' clients without releasing their leases. A candidate must then
// acquire the lease within the TTL plus takeoverSlack, measured in PD's time.
func (s *leaseScenario) awaitTakeover() {
	var healedAt ports.Timestamp
	s.w.Do(func(world *sim.World) {
		world.Heal()
		s.healed, healedAt = true, world.Reserve(1)
	})
	before := len(s.history.tenures)
	for _, c := range s.candidates {
		if c.holds() {
			c.crash()
		}
	}
	for {
		elapsed := s.tick().Time().Sub(healedAt.Time())
		if len(s.history.tenures) > before {
			return
		}
		if elapsed > s.ttl+takeoverSlack {
			s.history.failf("no holder %v of PD's time after healing, with a TTL of %v", elapsed, s.ttl)
			return
		}
	}
}

// resolveLocks finishes all transactions, so that the stores show every committed version.
func (s *leaseScenario) resolveLocks(db *app.Client) {
	for _, c := range s.candidates {
		c.crash()
	}
	s.w.Do(func(world *sim.World) { world.StepClock(time.Hour) }) // all locks expire
	now, err := db.Timestamp(s.w.Context())
	s.w.NoErr(err)
	_, err = db.Admin().ResolveLocks(s.w.Context(), app.KeyRange{}, now)
	s.w.NoErr(err)
}
