package overload

import (
	"fmt"
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
)

// drawDays runs DAYS days, from the number first on, with the default and without overload control. It passes the
// tallies of each day to compare, and returns the number of days.
func drawDays(t *testing.T, first uint64, draw func(n uint64) day, compare func(name string, on, off tally)) uint64 {
	count := max(number("DAYS"), 2)
	for n := first; n < first+count; n++ {
		d := draw(n)
		on, off := live(t, d)[0], live(t, d, app.WithoutOverloadControl())[0]
		if on.Failed+off.Failed > 0 {
			t.Logf("%s: default: %v; off: %v", d.name, on, off)
		}
		compare(d.name, on, off)
	}
	return count
}

// None of these days is an overload.
func TestLargeDrawnDays(t *testing.T) {
	var clean, failedOn, failedOff int
	count := drawDays(t, number("FIRST_DAY"), draw, func(name string, on, off tally) {
		if off.Failed > 0 {
			failedOn += on.Failed
			failedOff += off.Failed
			return
		}
		clean++
		if why := worse(on, off); why != "" {
			t.Errorf("%s: %s", name, why)
		}
	})
	t.Logf("no call fails on %d of %d days with control off; on the others %d fail, and %d by default",
		clean, count, failedOff, failedOn)
	if failedOn > 0 && failedOn >= 2*failedOff {
		t.Errorf("%d calls fail instead of %d", failedOn, failedOff)
	}
}

type workload struct {
	name string
	call call
	// cost is the work of one call, in small requests.
	perSecond, cost float64
	writes, fast    bool
}

var workloads = []workload{
	{name: "gets", call: get, perSecond: 300, cost: 1},
	{name: "batch gets", call: batchGet(3, 1), perSecond: 120, cost: 4.5},
	{name: "two-phase commits", call: writeTwo, perSecond: 120, cost: 4, writes: true},
	{name: "one-phase commits", call: writeOne, perSecond: 200, cost: 1, writes: true, fast: true},
	{name: "async commits", call: writeTwo, perSecond: 120, cost: 4, writes: true, fast: true},
}

// open returns clients that commit as the workload requires.
func (w workload) open(r *rig, clients int) (dbs []*app.Client) {
	var opts []app.ClientOption
	if w.fast {
		opts = append(opts, app.FastCommits())
	}
	for range clients {
		dbs = append(dbs, r.another(opts...))
	}
	return dbs
}

// draw returns day n, on which store 1 takes up to 55% of the callers' deadline.
func draw(n uint64) day {
	g := rand.New(rand.NewPCG(n, 99))
	deadline := []time.Duration{100 * ms, 250 * ms, 500 * ms, sec, 2 * sec}[g.IntN(5)]
	work := workloads[g.IntN(len(workloads))]
	shape := []string{"step", "ramp", "swing", "neighbour", "stall"}[g.IntN(5)]
	latency := deadline.Seconds() * (0.05 + 0.5*g.Float64())
	clients, period := []int{1, 1, 4}[g.IntN(3)], 1+5*g.Float64()
	name := fmt.Sprintf("day %d: %s of %d clients within %v, %s, %.3f s", n, work.name, clients, deadline, shape, latency)
	return day{name, 1 + 2*g.IntN(2), func(r *rig) {
		dbs := work.open(r, clients)
		if shape == "neighbour" {
			r.addNeighbour(work.writes, latency)
		} else {
			r.slowDown(shape, latency, period)
		}
		r.calls("calls", work.call, deadline, dbs...).rate(work.perSecond, 0, 12)
	}}
}

// slowDown raises the latency of store 1 from the first second on.
func (r *rig) slowDown(shape string, latency, period float64) {
	r.latency = func(x *sim.Exchange) time.Duration {
		if x.To.Store != 1 || r.now() <= 1 {
			return 0
		}
		share, stall := 1.0, 0.0
		switch shape {
		case "ramp":
			share = r.ramp(1, 1+period)
		case "swing":
			share = 0.5 - 0.5*math.Cos((r.now()-1)*3/period)
		case "stall":
			stall = max(1+period/2-r.now(), 0)
		}
		return r.about(seconds(latency*share), true) + seconds(stall)
	}
}

// addNeighbour starts workers of another client, whose large requests keep a queue of about the given latency.
func (r *rig) addNeighbour(writes bool, latency float64) {
	db, process := r.open(app.WithoutOverloadControl())
	r.slowdown = func(x *sim.Exchange) float64 {
		if x.Client == process.Name() {
			return 8
		}
		return 1
	}
	c, workers := call(get), 200*latency
	if writes {
		c, workers = writeOne, 140*latency
	}
	r.calls("", c.with(func(n int) int { return n * 3 }), noDeadline, db).workers(2+int(workers), 1, 12)
}
