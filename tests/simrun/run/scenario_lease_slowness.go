package run

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/lease"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/simrun/verdict"
)

// slowParty is the party that answers everything late.
type slowParty string

const (
	// slowClient is the first candidate, for its requests to the stores. distantClient is that candidate for PD, too.
	slowClient    slowParty = "slow client"
	distantClient slowParty = "distant client"
	// slowWriter is that candidate for its writes only.
	slowWriter slowParty = "slow writer"
	// slowStore is the store that leads the lease's region. slowDisk is that store for writes only.
	slowStore slowParty = "slow store"
	slowDisk  slowParty = "slow disk"
	slowPD    slowParty = "slow PD"
)

// slowness is a fault that is never healed.
type slowness struct {
	party slowParty
	delay time.Duration
	// onRequests delays the requests to a store, and not the replies.
	onRequests bool
	// sudden begins the fault after the first candidate has started.
	sudden bool
}

// slownessScenario runs an election under lasting slowness, and checks its progress and its safety.
type slownessScenario struct {
	leaseScenario
	slowness
	progress leaseProgress
}

func runLeaseSlowness(t *trial) {
	s := &slownessScenario{trial: t, ttl: t.pick[time.Duration](6, 15, 45) * time.Second}
	s.party = t.pick(slowClient, slowClient, distantClient, slowStore, slowDisk, slowPD)
	// The delay is between a twentieth and a half of the TTL. Short ones, with which a party is healthy, are more likely.
	s.delay = s.ttl * 10 / time.Duration(20+t.random.IntN(181))
	s.onRequests, s.sudden = t.pick(false, true), t.pick(false, true)
	t.simulate(setup{Splits: byteKeys("e"), clients: defaultLimits}, verdict.Documented, s.run)
	t.Dealt = fmt.Sprintf("TTL %v, %+v", s.ttl, s.slowness)
}

// drawSlowWriter draws the most harmful candidate. It campaigns first and commits its record in each attempt, but does
// not learn that within a third of the TTL. A candidate whose reads are slow, too, rarely gets that far each time.
func (s *slownessScenario) drawSlowWriter() {
	writes := time.Duration(2) // Prewrite and Commit
	if s.fast {
		writes = 1
	}
	s.party, s.onRequests, s.sudden = slowWriter, false, false
	s.delay = s.ttl / 3 / writes * time.Duration(105+s.random.IntN(36)) / 100
}

func (s *slownessScenario) run(w *simtest.World, open opener) {
	s.w, s.connect, s.history = w, open, leaseHistory{ttl: s.ttl, findings: &s.Findings}
	if s.has("slow writer", 3) {
		s.drawSlowWriter()
	}
	s.progress.history = &s.history
	campaign, stop := context.WithCancel(w.Context())
	defer stop()
	for i := range leaseCandidates {
		c, log := &candidate{leaseScenario: &s.leaseScenario, id: i + 1}, new(campaignLog)
		// A PD that needs longer than the timeout of one request counts as down.
		c.open(app.WithLogger(slog.New(log)), app.WithPD(app.PDOptions{Timeout: s.ttl}))
		s.candidates, s.progress.campaigns = append(s.candidates, c), append(s.progress.campaigns, log)
	}
	if !s.sudden {
		s.slowDown()
	}
	for i, c := range s.candidates {
		w.Go(c.name, func(context.Context) error { return s.campaign(campaign, c, s.progress.campaigns[i]) })
		s.wait(s.ttl / 4 * time.Duration(w.Choose(4)))
		switch {
		case i > 0:
		case s.sudden:
			s.slowDown()
		default:
			s.wait(s.ttl) // a slow candidate would otherwise lose each race, and never get to write
		}
	}
	s.wait(2 * electionTTLs * s.ttl)
	for !s.progress.hasLeader() && time.Since(s.progress.campaigns[leaseCandidates-1].began) < 3*warningInterval {
		s.tick()
	}
	w.Do(func(*sim.World) { s.progress.ended = time.Now() })
	stop()
	w.WaitFor(0, 2*s.ttl)
	for i, c := range s.candidates {
		s.progress.campaigns[i].healthy = s.isHealthy(c)
	}
	s.progress.check()
	if s.progress.campaigns[0].healthy {
		s.giveUp(s.candidates[0])
	}
	s.checkHistory(open("auditor", app.WithPD(app.PDOptions{Timeout: s.ttl}), app.WithDefaultTimeout(time.Hour)))
}

func (s *slownessScenario) wait(d time.Duration) {
	for range d / leaseTick {
		s.tick()
	}
}

// slowDown begins the fault.
func (s *slownessScenario) slowDown() {
	victim := s.candidates[0].name
	var store ports.StoreID
	s.w.Do(func(world *sim.World) {
		regions := world.Regions()
		last := regions[len(regions)-1]
		for _, peer := range last.Peers {
			if peer.ID == last.Leader {
				store = peer.Store
			}
		}
		switch s.party {
		case slowPD:
			world.DelayPD("", s.delay)
		case distantClient:
			world.DelayPD(victim, s.delay)
		case slowClient, slowWriter, slowStore, slowDisk:
		}
	})
	for _, verb := range []ports.Verb{
		ports.VerbGet, ports.VerbPrewrite, ports.VerbCommit, ports.VerbBatchRollback, ports.VerbCheckTxnStatus,
		ports.VerbCheckSecondaryLocks, ports.VerbResolveLock, ports.VerbTxnHeartBeat,
	} {
		s.w.Intercept(verb, func(x *sim.Exchange) {
			fromVictim := x.Client == victim &&
				(s.party == slowClient || s.party == distantClient || s.party == slowWriter && verb != ports.VerbGet)
			toVictim := x.To.Store == store && (s.party == slowStore || s.party == slowDisk && verb != ports.VerbGet)
			switch {
			case !fromVictim && !toVictim:
			case s.onRequests:
				x.Delay(s.delay)
			default:
				x.OnReply(func(ports.Reply) { x.Delay(s.delay) })
			}
		})
	}
}

// campaign leads until ctx ends. The first leader of the run resigns after a while, and stands again.
func (s *slownessScenario) campaign(ctx context.Context, c *candidate, log *campaignLog) error {
	s.w.Do(func(*sim.World) { log.began = time.Now() })
	for ctx.Err() == nil {
		err := lease.Lead(ctx, c.db, []byte(leaseKey), func(ctx context.Context, l *lease.Lease) error {
			t := &tenure{began: time.Now()}
			term := time.Hour
			s.w.Do(func(world *sim.World) {
				if len(s.history.tenures) == 0 {
					term = electionTTLs * s.ttl
				}
				s.history.tenures, log.tenures = append(s.history.tenures, l), append(log.tenures, t)
				s.history.checkContexts(world)
			})
			ctx, cancel := context.WithTimeout(ctx, term)
			defer cancel()
			ends := make(chan time.Time, 1)
			context.AfterFunc(ctx, func() { ends <- time.Now() }) // the write may return later
			_ = c.write(ctx, l)                                   // the history has the error
			ended := <-ends
			s.w.Do(func(*sim.World) { t.ended, t.cause = ended, context.Cause(ctx) })
			return nil
		}, lease.TTL(s.ttl))
		if err != nil && ctx.Err() == nil {
			return err
		}
	}
	return nil
}

// isHealthy measures whether a candidate reads and writes a key beside the lease in less than a quarter of the TTL. The
// margin covers the random part of the latencies.
func (s *slownessScenario) isHealthy(c *candidate) bool {
	const margin = 20 * time.Millisecond
	for try := range 2 { // the first may have to fill the caches
		key, began := fmt.Append(nil, "probe/", c.id, try), time.Now()
		ctx, cancel := context.WithTimeout(s.w.Context(), s.ttl)
		err := c.db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
			if _, err := tx.Get(ctx, key); !errors.Is(err, app.ErrNotFound) {
				return err
			}
			return tx.Put(key, key)
		})
		cancel()
		if err == nil && time.Since(began) < s.ttl/4-margin {
			return true
		}
	}
	return false
}

// giveUp lets a healthy candidate acquire a lock with ever longer deadlines, until it succeeds. No call that gives up
// may leave a record.
func (s *slownessScenario) giveUp(c *candidate) {
	for timeout := s.delay / 2; timeout < s.ttl/2; timeout += s.delay {
		key := fmt.Append(nil, "lock/", timeout)
		ctx, cancel := context.WithTimeout(s.w.Context(), timeout)
		l, err := lease.Acquire(ctx, c.db, key, lease.TTL(s.ttl))
		cancel()
		if err == nil {
			s.w.NoErr(l.Release(s.w.Context()))
			return
		}
		time.Sleep(s.ttl * 2 / 3)
		s.w.Do(func(world *sim.World) {
			if versions := world.Versions(key); len(versions) > 0 && !versions[0].Deleted {
				s.history.failf(verdict.Documented, "a call that gave up after %v has left a record: %v", timeout, err)
			}
		})
	}
}
