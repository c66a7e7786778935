package overload

import (
	"context"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// quickDays run without TIKVX_FULL_SIZE too.
var quickDays = []string{
	"disk swings between 0 and 400 ms under fast commits", "batch job of low priority",
	"disk stalls for 7 s, and then takes as long as a window's target", "slow spells",
	"the only busy region of a slow store gets stuck",
}

func TestLargeNamedDays(t *testing.T) {
	for _, d := range days {
		if !fullSize() && !slices.Contains(quickDays, d.name) {
			continue
		}
		inBothModes(t, d.name, func(t *testing.T, opts ...app.ClientOption) []tally { return live(t, d, opts...) })
	}
}

var days = []day{
	{"open load at 0.9 of the capacity", 1, func(r *rig) {
		r.reads.each, r.writes.each = 8*ms, 8*ms
		r.calls("gets", get, 200*ms).rate(450, 0, 10)
		r.calls("writes", writeTwo, 500*ms).rate(112, 0, 10)
	}},
	{"bursts that the store absorbs", 1, func(r *rig) {
		r.writes.each = 4 * ms
		r.calls("writes", writeTwo, sec).rate(80, 0, 12).rate(500, 2, 2.4).rate(500, 6, 6.4).rate(500, 10, 10.4)
	}},
	{"pool of readers", 1, func(r *rig) {
		r.reads.each = 8 * ms
		r.calls("gets", get, sec).workers(256, 0, 12)
	}},
	{"pool of writers", 1, func(r *rig) {
		r.writes.each = 4 * ms
		r.calls("writes", writeTwo, sec).workers(160, 0, 12)
	}},
	{"pool without deadlines", 1, func(r *rig) {
		r.writes.each = 4 * ms
		r.calls("writes", writeTwo, noDeadline).workers(512, 0, 12)
	}},
	{"disk stalls for 2 s", 1, func(r *rig) {
		r.stall(3, 5)
		r.calls("writes", writeTwo, sec).rate(150, 0, 12)
	}},
	{"disk stalls for 8 s", 3, func(r *rig) {
		r.stall(2, 10)
		r.calls("writes", writeTwo, 2*sec).rate(150, 0, 18)
	}},
	{"disk stalls for 5 s, no deadlines", 1, func(r *rig) {
		r.stall(2, 7)
		r.calls("writes", writeTwo, noDeadline).rate(150, 0, 14)
	}},
	{"disk steps to 150 ms", 1, func(r *rig) {
		r.latency = func(*sim.Exchange) time.Duration { return r.about(150*ms, r.during(2, 12)) }
		r.calls("writes", writeTwo, 500*ms).rate(200, 0, 14)
	}},
	{"disk slows to 300 ms", 1, func(r *rig) {
		r.latency = func(*sim.Exchange) time.Duration { return r.about(seconds(0.3*r.ramp(1, 6)), true) }
		r.calls("writes", writeTwo, sec).rate(200, 0, 20)
	}},
	{"disk slows to 600 ms, no deadlines", 1, func(r *rig) {
		r.latency = func(*sim.Exchange) time.Duration { return r.about(seconds(0.6*r.ramp(1, 6)), true) }
		r.calls("writes", writeTwo, noDeadline).rate(150, 0, 20)
	}},
	{"one disk of three slows to 60 ms", 3, func(r *rig) {
		r.latency = func(x *sim.Exchange) time.Duration { return r.about(seconds(0.06*r.ramp(1, 4)), x.To.Store == 1) }
		r.calls("writes", writeTwo, 200*ms).rate(400, 0, 10)
	}},
	{"disk slows to 200 ms under fast commits", 1, func(r *rig) {
		r.db = r.another(app.FastCommits())
		r.latency = func(*sim.Exchange) time.Duration { return r.about(seconds(0.2*r.ramp(1, 6)), true) }
		r.calls("writes", writeTwo, 500*ms).rate(150, 0, 30)
	}},
	{"disk stalls for 2 s, and then takes 200 ms", 1, func(r *rig) {
		r.stall(2, 4)
		stall := r.latency
		r.latency = func(x *sim.Exchange) time.Duration { return stall(x) + r.about(200*ms, r.now() > 2) }
		r.calls("writes", writeTwo, sec).rate(150, 0, 20).Spare = 2 * 150
	}},
	{"reads slow to 40 ms", 1, func(r *rig) {
		r.latency = func(*sim.Exchange) time.Duration { return r.about(seconds(0.04*r.ramp(1, 5)), true) }
		r.calls("gets", get, 100*ms).rate(800, 0, 8)
	}},
	{"latency swings between 50 and 350 ms", 1, func(r *rig) {
		r.latency = func(*sim.Exchange) time.Duration { return r.about(seconds(0.2-0.15*math.Cos(r.now())), true) }
		r.calls("gets", get, sec).rate(300, 0, 25)
	}},
	{"disk swings between 0 and 400 ms under fast commits", 1, func(r *rig) {
		r.db = r.another(app.FastCommits())
		r.latency = func(*sim.Exchange) time.Duration { return r.about(seconds(0.2-0.2*math.Cos(r.now())), true) }
		r.calls("writes", writeOne, sec).rate(60, 0, 60)
	}},
	{"network blips, 30 ms away", 1, func(r *rig) {
		r.latency = func(*sim.Exchange) time.Duration { return 30 * ms }
		r.at(2, func() { r.w.Disconnect(r.process, 1, sim.ToClient, 400*ms) })
		r.at(6, func() { r.w.Disconnect(r.process, 1, sim.ToStore, 1200*ms) })
		r.calls("gets", get, 250*ms).rate(600, 0, 10)
	}},
	{"client pauses for 300 ms", 1, func(r *rig) {
		r.paused = func() time.Duration { return seconds(max(0.3-math.Mod(r.now()+1, 2), 0)) }
		r.calls("gets", get, 500*ms).rate(400, 0, 8)
		r.calls("writes", writeTwo, sec).rate(100, 0, 8)
	}},
	{"client is throttled", 1, func(r *rig) {
		r.paused = func() time.Duration { return seconds(max(0.08*r.ramp(1, 3)-math.Mod(r.now(), 0.1), 0)) }
		r.calls("gets", get, 200*ms).rate(800, 0, 8)
	}},
	{"rolling restart with cold caches", 3, func(r *rig) {
		for id := ports.StoreID(1); id <= 3; id++ {
			r.at(float64(4*id-3), func() { r.spreadLeaders(id) })
			r.at(float64(4*id-2), func() { r.w.Crash(id) })
			r.at(float64(4*id-1), func() { r.w.Restart(id, ""); r.spreadLeaders(0) })
		}
		r.latency = func(x *sim.Exchange) time.Duration {
			back := float64(4*x.To.Store - 1)
			return r.about(seconds(0.1*(1-r.ramp(back, back+3))), r.now() > back)
		}
		r.calls("gets", get, 300*ms).rate(300, 0, 15)
		r.calls("writes", writeTwo, sec).rate(100, 0, 15)
	}},
	{"hot keys beside cold ones", 1, func(r *rig) {
		r.calls("hot", writeOne.with(func(n int) int { return n % 2 }), 2*sec).workers(24, 2, 10)
		r.calls("cold", writeOne, 200*ms).rate(60, 0, 10)
	}},
	{"slow hot region beside cold ones", 1, func(r *rig) {
		hot := r.w.Regions()[0].ID
		r.latency = func(x *sim.Exchange) time.Duration {
			return r.about(seconds(0.3*r.ramp(1, 5)), x.Header.Region.ID == hot)
		}
		r.calls("hot", writeOne.with(func(n int) int { return n * regions }), sec).rate(300, 0, 12)
		r.calls("cold", writeOne.with(func(n int) int { return n | 1 }), sec).rate(40, 0, 12)
	}},
	{"the only busy region gets stuck, and then others are used", 1, stuckBusyRegion(0, 8)},
	{"the only busy region of a slow store gets stuck", 1, stuckBusyRegion(300*ms, 8)},
	{"the only busy region of a slow store has just got stuck", 1, stuckBusyRegion(300*ms, 5.7)},
	{"short and long deadlines at a slower store", 1, func(r *rig) {
		r.latency = func(*sim.Exchange) time.Duration { return r.about(80*ms, r.during(2, 8)) }
		r.calls("short", get, 50*ms).rate(500, 0, 10)
		r.calls("long", get, 2*sec).rate(100, 0, 10)
	}},
	{"batch job and service in one client", 1, func(r *rig) {
		r.calls("batch", batchGet(20, regions), noDeadline).workers(64, 2, 12)
		r.calls("service", get, 500*ms).rate(200, 0, 12)
	}},
	{"batch job and service in two clients", 1, func(r *rig) {
		r.calls("batch", batchGet(20, regions), noDeadline, r.another()).workers(48, 2, 12)
		r.calls("service", get, 500*ms).rate(200, 0, 12)
	}},
	{"batch job of low priority", 1, func(r *rig) {
		r.calls("batch", batchGet(20, regions, app.LowPriority()), noDeadline).workers(128, 2, 12)
		r.calls("service", get, 100*ms).rate(40, 0, 12)
	}},
	{"large values beside small ones", 1, func(r *rig) {
		r.latency = func(x *sim.Exchange) time.Duration { // a byte stands for a kilobyte
			if q, ok := x.Request.(*ports.PrewriteRequest); ok {
				return r.about(time.Duration(len(q.Mutations[0].Value))*ms/10, true)
			}
			return 0
		}
		r.calls("large", func(ctx context.Context, db *app.Client, n int) error {
			return write(1, 1000+n%5000)(ctx, db, n)
		}, 2*sec).workers(32, 2, 14)
		r.calls("small", writeOne, 200*ms).rate(30, 0, 14)
	}},
	{"big commits beside small ones", 1, func(r *rig) {
		r.calls("big", write(1000, 500), noDeadline).workers(2, 2, 10)
		r.calls("small", writeTwo, sec).rate(100, 0, 10)
	}},
	{"pessimistic pool beside optimistic writes", 1, func(r *rig) {
		r.writes.each = 4 * ms
		r.calls("pessimistic", lockAndWrite, sec).workers(200, 2, 12)
		r.calls("optimistic", writeTwo, sec).rate(40, 0, 12)
	}},
	{"watch and export beside load", 1, func(r *rig) {
		r.calls("export", scan, noDeadline).workers(16, 2, 10)
		r.calls("gets", get, 300*ms).rate(300, 0, 10)
		r.calls("writes", writeTwo, sec).rate(50, 0, 10)
		r.calls("watch", func(_ context.Context, db *app.Client, _ int) error {
			ctx, cancel := embed.Context(r.w, 5*sec)
			defer cancel()
			from, err := db.Timestamp(ctx)
			if err == nil {
				for _, err := range db.Watch(ctx, app.PrefixRange([]byte("0")), from) {
					return err
				}
			}
			return err
		}, noDeadline).workers(1, 1, 9)
	}},
	{"neighbour with a fixed number of reads", 1, func(r *rig) {
		r.calls("", batchGet(20, regions), noDeadline, r.neighbour()).workers(48, 2, 14)
		r.calls("gets", get, 500*ms).rate(200, 0, 14)
	}},
	{"neighbour with a fixed number of writes", 1, func(r *rig) {
		r.writes.each = 6 * ms
		r.calls("", writeOne, noDeadline, r.neighbour()).workers(128, 2, 14)
		r.calls("writes", writeTwo, sec).rate(50, 0, 14)
	}},
	{"a spike beside a neighbour", 1, func(r *rig) {
		r.calls("", batchGet(20, regions), noDeadline, r.neighbour()).workers(36, 1, 16).workers(120, 4, 5.5)
		r.calls("gets", get, 500*ms).rate(200, 0, 16).Spare = 2 * 200
	}},
	{"batch job of low priority with many workers", 1, func(r *rig) {
		r.calls("batch", batchGet(20, regions, app.LowPriority()), noDeadline).workers(512, 1, 12)
		r.calls("service", get, 100*ms).rate(40, 0, 12)
	}},
	{"disk stalls for 7 s, and then takes as long as a window's target", 1, func(r *rig) {
		r.latency = func(*sim.Exchange) time.Duration {
			return r.about(250*ms, r.now() > 2) + seconds(max(9-r.now(), 0)*r.ramp(2, 2.001))
		}
		r.calls("", writeTwo, 5*sec).rate(50, 0, 12)
		r.calls("writes", writeTwo, 5*sec).rate(50, 12, 30)
	}},
	{"reads slow to 2 s", 1, func(r *rig) {
		r.latency = func(*sim.Exchange) time.Duration { return r.about(seconds(2*r.ramp(1, 8)), true) }
		r.calls("gets", get, 4*sec).rate(100, 0, 20)
	}},
	{"disk slows to 2 s", 1, func(r *rig) {
		r.latency = func(*sim.Exchange) time.Duration { return r.about(seconds(2*r.ramp(1, 8)), true) }
		r.calls("writes", writeOne, 10*sec).rate(60, 0, 30)
	}},
	{"prewrites take most of the deadline, and commits are quick", 1, func(r *rig) {
		r.latency = func(x *sim.Exchange) time.Duration {
			return r.about(seconds(0.7*r.ramp(1, 4)), x.Request.Verb() == ports.VerbPrewrite)
		}
		r.calls("writes", writeTwo, sec).rate(100, 0, 10)
	}},
	{"slow spells", 1, slowSpells(1)},
	{"slow spells, and callers that try three times", 1, slowSpells(3)},
	{"a slow spell, and then a latency between 20 and 400 ms", 1, afterASlowSpell(func(r *rig) float64 {
		return 0.02 + 0.38*r.random.Float64()
	})},
	{"a slow spell, and then a latency between 150 and 400 ms", 1, afterASlowSpell(func(r *rig) float64 {
		return 0.15 + 0.25*r.random.Float64()
	})},
	{"a slow spell, and then a latency with a long tail", 1, afterASlowSpell(func(r *rig) float64 {
		return 0.1 + 0.06*r.random.ExpFloat64()
	})},
	{"a slow spell, and then more demand", 1, func(r *rig) {
		r.latency = func(*sim.Exchange) time.Duration { return r.about(seconds(1.3*r.ramp(1, 3)-r.ramp(4, 4.1)), true) }
		r.calls("", get, sec).rate(40, 0, 6).rate(200, 6, 9)
		r.calls("gets", get, sec).rate(200, 9, 15)
	}},
	{"an overload, and then a disk that is as slow as its queue was", 1, func(r *rig) {
		r.slowdown = func(*sim.Exchange) float64 { return 1 + 39*(r.ramp(1, 1.1)-r.ramp(7, 7.1)) }
		r.latency = func(*sim.Exchange) time.Duration { return r.about(210*ms, r.now() > 7) }
		r.calls("", get, sec).rate(150, 0, 20)
		r.calls("gets", get, sec).rate(150, 20, 25)
	}},
	{"an overload, and then slow spells within the deadline", 1, func(r *rig) {
		r.reads.each, r.reads.threads = 20*ms, 2
		r.latency = func(*sim.Exchange) time.Duration {
			return r.about(500*ms, r.now() >= 20 && math.Mod(r.now()-20, 3) < 2.1)
		}
		r.calls("", get, sec).rate(50, 0, 1).rate(200, 1, 20)
		r.calls("gets", get, sec).rate(50, 20, 80).Need = 60 * 50 * 97 / 100
	}},
	{"reads slow to 1.8 s, and few callers have deadlines", 1, func(r *rig) {
		r.latency = func(*sim.Exchange) time.Duration { return r.about(seconds(1.8*r.ramp(1, 6)), true) }
		r.calls("job", get, noDeadline).rate(100, 0, 25)
		r.calls("service", get, 3*sec).rate(4, 0, 25)
	}},
	{"a burst at a distant store with a short queue", 1, func(r *rig) {
		r.reads.limit = 16
		r.latency = func(*sim.Exchange) time.Duration { return r.about(150*ms, true) }
		r.calls("gets", get, sec).rate(100, 0, 12).rate(8000, 2, 2.01).rate(300, 3, 12)
	}},
	{"flow control rejects one write in a hundred", 1, flowControl(0.01)},
	{"flow control rejects one write in five", 1, flowControl(0.2)},
	{"overloaded hot keys beside cold ones", 1, func(r *rig) {
		r.calls("", writeOne.with(func(n int) int { return n % 2 }), 500*ms).rate(400, 1, 4)
		r.calls("cold", writeOne, 200*ms).rate(60, 0, 6)
	}},
	{"short and long deadlines at a much slower store", 1, func(r *rig) {
		r.latency = func(*sim.Exchange) time.Duration { return r.about(seconds(0.4*r.ramp(1, 3)), true) }
		r.calls("short", get, 200*ms).rate(400, 0, 12)
		r.calls("long", get, 2*sec).rate(60, 0, 12).SpareTime = 250 * ms
	}},

	// In a true overload, a share of the capacity must reach the callers, and the client must recover in time.
	{"overload of gets", 1, func(r *rig) {
		r.reads.each = 16 * ms
		r.calls("", get, sec).rate(100, 0, 1).rate(500, 1, 8) // until the store has served the abandoned gets
		r.calls("gets", get, sec).rate(500, 8, 28).
			recovers(overload{from: 1, capacity: 250, fast: 8350 * ms, twoPhases: 8350 * ms}).Need = 20 * 250 * 3 / 4
	}},
	{"overload of transactions", 1, func(r *rig) {
		r.writes.each = 10 * ms
		r.calls("", writeTwo, sec).rate(50, 0, 1).rate(200, 1, 15)
		r.calls("writes", writeTwo, sec).rate(200, 15, 35).
			recovers(overload{from: 1, capacity: 100, fast: 10100 * ms, twoPhases: 7230 * ms}).Need = 20 * 100 * 2 / 3
	}},
	{"overload by ten clients", 1, func(r *rig) {
		r.reads.each = 16 * ms
		var dbs []*app.Client
		for range 10 {
			dbs = append(dbs, r.another())
		}
		r.calls("gets", get, sec, dbs...).rate(100, 0, 1).rate(500, 1, 21).
			recovers(overload{from: 1, capacity: 250, fast: 8610 * ms, twoPhases: 8610 * ms}).Need = 20 * 250 * 2 / 3
	}},
	{"overload after the capacity has fallen to a fiftieth", 1, func(r *rig) {
		r.slowdown = func(*sim.Exchange) float64 { return 1 + 49*r.ramp(2, 2.001) }
		r.calls("", get, sec).rate(1000, 0, 3).rate(300, 3, 70) // the abandoned gets take about a minute
		r.calls("gets", get, sec).rate(300, 70, 90).
			recovers(overload{from: 2, capacity: 40, fast: 67970 * ms, twoPhases: 67970 * ms}).Need = 20 * 40 * 2 / 3
	}},
	{"overload of a slow disk", 1, func(r *rig) {
		r.reads.each = 16 * ms
		r.latency = func(*sim.Exchange) time.Duration { return r.about(250*ms, r.now() > 1) }
		r.calls("gets", get, sec).rate(100, 0, 2).rate(500, 2, 22).
			recovers(overload{from: 2, capacity: 250, fast: 8460 * ms, twoPhases: 8460 * ms}).Need = 20 * 250 * 2 / 3
	}},
	{"overload that begins with a stall", 1, func(r *rig) {
		r.reads.each = 16 * ms
		r.slowdown = func(*sim.Exchange) float64 { return 1 + 200*(r.ramp(1, 1.001)-r.ramp(1.2, 1.201)) }
		r.calls("", get, sec).rate(100, 0, 1).rate(500, 1, 15)
		r.calls("gets", get, sec).rate(500, 15, 35).
			recovers(overload{from: 1, capacity: 250, fast: 18230 * ms, twoPhases: 18230 * ms}).Need = 20 * 250 * 2 / 3
	}},
	{"overload of a short queue", 1, func(r *rig) {
		r.reads.limit = 32
		r.calls("batch gets", batchGet(12, 1), noDeadline).workers(32, 0, 8).Need = 8 * 111 * 2 / 3
	}},
}

// flowControl plans a day on which a store with a slow disk rejects a share of the writes, whatever their number.
func flowControl(share float64) func(*rig) {
	return func(r *rig) {
		r.latency = func(*sim.Exchange) time.Duration { return r.about(100*ms, true) }
		r.rejects = func() bool { return r.now() > 1 && r.random.Float64() < share }
		r.calls("writes", writeOne, 10*sec).rate(250, 0, 16)
	}
}

// slowSpells plans a day on which reads take 250 to 600 ms for three seconds in every six, however few they are.
func slowSpells(tries int) func(*rig) {
	return func(r *rig) {
		r.latency = func(*sim.Exchange) time.Duration {
			if math.Mod(r.now(), 6) < 3 {
				return 0
			}
			return seconds(0.25 + 0.35*r.random.Float64())
		}
		r.calls("gets", r.retrying(get, tries, 500*ms), noDeadline).rate(100, 0, 30)
	}
}

// afterASlowSpell plans a day whose latency exceeds the deadline until the seventh second, which creates a window. It
// compares the calls that begin at least eight seconds later.
func afterASlowSpell(latency func(*rig) float64) func(*rig) {
	return func(r *rig) {
		r.latency = func(*sim.Exchange) time.Duration {
			return seconds(latency(r)) + r.about(seconds(1.2*r.ramp(1, 3)), r.now() < 7)
		}
		r.calls("", writeTwo, sec).rate(120, 0, 15)
		r.calls("writes", writeTwo, sec).rate(120, 15, 22)
	}
}

// stuckBusyRegion plans a day on which the only region in use gets stuck. Calls in other regions begin later.
func stuckBusyRegion(usualLatency time.Duration, othersFrom float64) func(*rig) {
	return func(r *rig) {
		hot := r.w.Regions()[0].ID
		r.latency = func(x *sim.Exchange) time.Duration {
			return usualLatency + r.about(12*sec, r.during(2, 14) && x.Header.Region.ID == hot)
		}
		r.calls("", writeOne.with(func(n int) int { return n * regions }), sec).rate(100, 0, 14)
		r.calls("cold", writeOne.with(func(n int) int { return n | 1 }), sec).rate(50, othersFrom, 14)
	}
}
