package overload

import (
	"fmt"
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
)

// A day on which overload control saves calls does not make up for one on which it fails them. A single
// bad day can exceed the limit, so the nightly run keeps to the same days.
func TestLargeDaysOfSlowSpells(t *testing.T) {
	var excess, failedOff int
	count := drawDays(t, number("FIRST_SPELL_DAY"), drawSpells, func(_ string, on, off tally) {
		excess += max(on.Failed-off.Failed, 0)
		failedOff += off.Failed
	})
	t.Logf("on %d days, %d calls fail with control off, and %d more by default", count, failedOff, excess)
	if excess > failedOff/10 {
		t.Error("the default fails over a tenth more calls")
	}
}

// spells are the times at which store 1 is slow. They repeat from the first second on. All numbers are seconds.
type spells struct {
	shape       string
	length, gap float64
	// base is the latency of all stores outside a spell, and peak that of store 1 within one.
	base, peak float64
}

// drawSpells returns day n, whose spells last 0.5 to 3.5 s, and whose callers try once or three times.
func drawSpells(n uint64) day {
	g := rand.New(rand.NewPCG(n, 4711))
	deadline := []time.Duration{250 * ms, 500 * ms, sec, 2 * sec}[g.IntN(4)]
	work := workloads[g.IntN(len(workloads))]
	s := spells{shape: []string{"step", "hump", "jitter", "stall", "cpu"}[n%5]}
	s.peak = deadline.Seconds() * (0.5 + 0.9*g.Float64())
	if work.writes && !work.fast { // such a call takes two round trips
		s.peak *= 0.6
	}
	s.length, s.gap = 0.5+3*g.Float64(), 1+3*g.Float64()
	clients, stores, tries := []int{1, 1, 3}[g.IntN(3)], []int{1, 1, 3}[g.IntN(3)], []int{1, 3}[n/5%2]
	s.base = []float64{0, 0.05, 0.15}[g.IntN(3)] * deadline.Seconds()
	// In a spell of the shape "cpu", the load is this multiple of the store's capacity.
	overload, rate := 1.2+2*g.Float64(), work.perSecond/2
	name := fmt.Sprintf("day %d: %s of %d clients within %v, %d tries, %s for %.1f s, peak %.3f s",
		n, work.name, clients, deadline, tries, s.shape, s.length, s.peak)
	return day{name, stores, func(r *rig) {
		dbs := work.open(r, clients)
		r.latency = func(x *sim.Exchange) time.Duration { return s.latency(r, x) }
		r.slowdown = func(x *sim.Exchange) float64 {
			if _, slow := s.elapsed(r, x); slow && s.shape == "cpu" {
				return overload * 2000 / (rate * work.cost / float64(stores))
			}
			return 1
		}
		r.calls("calls", r.retrying(work.call, tries, deadline), noDeadline, dbs...).rate(rate, 0, 16)
	}}
}

// elapsed returns the time since the last spell began, and whether that spell affects the request.
func (s spells) elapsed(r *rig, x *sim.Exchange) (float64, bool) {
	elapsed := math.Mod(r.now()-1, s.length+s.gap)
	return elapsed, r.now() > 1 && elapsed < s.length && x.To.Store == 1
}

func (s spells) latency(r *rig, x *sim.Exchange) time.Duration {
	base := r.about(seconds(s.base), true)
	elapsed, slow := s.elapsed(r, x)
	if !slow {
		return base
	}
	switch s.shape {
	case "step":
		return r.about(seconds(s.peak), true)
	case "hump":
		return base + r.about(seconds(s.peak*math.Sin(elapsed/s.length*math.Pi)), true)
	case "jitter":
		return seconds(s.peak * (0.3 + 0.9*r.random.Float64()))
	case "stall":
		return base + seconds(s.length-elapsed)
	}
	return base
}
