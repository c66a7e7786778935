package run

import (
	"context"
	"fmt"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/simrun/verdict"
)

const (
	leaseCandidates = 3
	// leaseFaultPeriod is how long faults are injected, in TTLs.
	leaseFaultPeriod = 4
	// takeoverSlack is how much of PD's time a takeover usually needs on a healthy cluster, in addition to the TTL.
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
	*trial
	w       *simtest.World
	connect opener
	ttl     time.Duration
	// healed is set once the faults have ended.
	healed     bool
	candidates []*candidate
	history    leaseHistory
}

func runLease(t *trial) {
	s := &leaseScenario{trial: t, ttl: t.pick[time.Duration](6, 9, 12) * time.Second}
	t.simulate(setup{
		Faults: sim.AllFaults, Splits: byteKeys("data/m", "e"), Disturbance: 200 * time.Millisecond << t.random.IntN(5),
	}, verdict.Documented, s.run)
}

func (s *leaseScenario) run(w *simtest.World, open opener) {
	s.w, s.connect, s.history = w, open, leaseHistory{ttl: s.ttl, findings: &s.Findings}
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
	s.checkHistory(open("auditor"))
}

// checkHistory closes the candidates' clients, and checks the stored versions.
func (s *leaseScenario) checkHistory(db *app.Client) {
	w := s.w
	s.resolveLocks(db)
	w.Do(func(world *sim.World) {
		s.history.checkRecords(world.Versions([]byte(leaseKey)), &s.Marks)
		for _, key := range fencedKeys {
			s.history.checkWrites(key, world.Versions([]byte(key)), &s.Marks)
		}
	})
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
// acquire the lease. The time is measured by PD's clock.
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
	usual := s.ttl + takeoverSlack
	var elapsed time.Duration
	for len(s.history.tenures) == before {
		if elapsed = s.tick().Time().Sub(healedAt.Time()); elapsed > generous*usual {
			s.history.failf(verdict.Liveness, "no holder %v of PD's time after healing, with a TTL of %v", elapsed, s.ttl)
			return
		}
	}
	if elapsed > usual {
		s.Lapse(verdict.Slow, "a takeover: %v with a TTL of %v", elapsed, s.ttl)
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
