package exhaust

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
)

var (
	thorough        = search{"thorough", sim.Bounds{Thorough: true}}
	reducedThorough = search{"reduced-thorough", sim.Bounds{Thorough: true, Reduce: true}}
	oneExpiry       = search{"one-expiry", sim.Bounds{Thorough: true, Reduce: true, Expiries: 1}}
	thoroughKill    = search{"thorough-kill", sim.Bounds{Thorough: true, Reduce: true, Expiries: 1, Kills: 1}}
)

// with allows one fault at a site.
func (s search) with(site sim.Site) search {
	s.bounds.Sites = []sim.Site{site}
	s.bounds.Depth = -1
	s.bounds.Most = 1
	return s
}

// A family is a kind and a size of programs that wait, and the searches that can afford it.
type family struct {
	name     string
	generate func(generator) program
	maxSize  int
	share    int // of the seeds; the first family has the largest
	searches []search
}

// The shares add up to 200. A family that needs many runs has a small share.
var families = []family{
	{"sleeps", generator.sleeps, 5, 50, []search{orders, reduced, reducedThorough}},
	{"ttls", generator.ttls, 3, 50, []search{orders, reducedThorough}},
	{"late-writes", generator.lateWrites, 3, 20, []search{reducedThorough.with(sim.SiteRequestLost)}},
	{"locks", generator.locks, 7, 24, []search{orders, reducedThorough}},
	{"deadlines", generator.deadlines, 3, 14, []search{orders, oneExpiry}},
	{"leases", generator.leases, 7, 4, []search{oneExpiry}},
	{"ttl-locks", generator.ttlLocks, 5, 4, []search{reduced, oneExpiry}},
	{"variables", generator.variables, 4, 6, []search{thorough}},
	{"goroutines", generator.goroutines, 3, 2, []search{oneExpiry}},
	{"small-late-writes", generator.lateWrites, 2, 6, []search{thorough.with(sim.SiteRequestLost)}},
	{"small-ttls", generator.ttls, 2, 4, []search{thorough, reducedThorough}},
	{"small-deadlines", generator.deadlines, 3, 2, []search{thorough, reducedThorough}},
	{"large-ttls", generator.ttls, 5, 8, []search{orders, oneExpiry}},
	{"large-deadlines", generator.deadlines, 4, 2, []search{orders, oneExpiry}},
	{"lock-deadlines", generator.lockDeadlines, 7, 1, []search{orders, oneExpiry}},
	{"kills", generator.plain, 3, 2, []search{thoroughKill}},
	{"cut-offs", generator.cutOffs, 3, 1, []search{oneExpiry.with(sim.SiteCutOff)}},
}

// schedule returns the families in the order in which the seeds go through them.
func schedule() (turns []family) {
	for round := range families[0].share {
		for _, f := range families {
			if round < f.share {
				turns = append(turns, f)
			}
		}
	}
	return turns
}

// size counts the ops. Each TTL or deadline after the first counts twice, since it costs a further pass.
func (p program) size() int {
	n, timers := 0, 0
	for _, t := range p.tasks {
		for _, o := range t.ops {
			n += 1 + len(o.body)
			if o.verb == deadline || o.value == expiring && o.verb != acquire {
				timers++
			}
		}
	}
	return n + max(timers-1, 0)
}

// draw returns a program that has several outcomes. Of three, it has the most.
func (f family) draw(seed int) (best program) {
	g := generator{rand.New(rand.NewPCG(uint64(seed), 1))}
	b, most := f.searches[len(f.searches)-1].budget(), 0
	for fitting := 0; fitting < 3; {
		p := f.generate(g)
		if p.size() > f.maxSize {
			continue
		}
		n := len(enumerate(p, b, unlimited).outcomes)
		if n > 1 {
			fitting++
		}
		if n > most {
			best, most = p, n
		}
	}
	return best
}

func TestOutcomesOfWaitingPrograms(t *testing.T) {
	turns := schedule()
	for seed := *first; seed < *first+programCount(8, 1); seed++ {
		f := turns[seed%len(turns)]
		p := f.draw(seed)
		for _, s := range f.searches {
			if len(p.tasks) == 1 && !s.bounds.Thorough { // a single task has one order, and differs only by its pauses
				continue
			}
			t.Run(fmt.Sprintf("%s/%d/%s", f.name, seed, s.name), func(t *testing.T) {
				_, runs := s.compare(t, p)
				t.Log("runs:", runs)
			})
		}
	}
}

func (o op) lasting(ticks int) op {
	o.ticks = ticks
	return o
}

// Each of these programs loses outcomes if the search breaks the rule in its name.
func TestOutcomesOfChosenWaits(t *testing.T) {
	raw := func(tasks ...[]op) program { return program{raw: true, tasks: tasksOf(tasks...), tick: time.Second} }
	txns := func(tasks ...[]op) program { return program{tasks: tasksOf(tasks...), tick: time.Second} }
	leads, resigns := op{verb: lead, ticks: 6}, op{verb: resign}
	fenced := op{verb: update, body: []op{set("a1")}, fenced: true}
	cases := []struct {
		rule    string
		search  search
		program program
	}{
		{"equal TTLs can end apart", reducedThorough,
			raw([]op{set("at").lasting(6), set("bt").lasting(6), readAll, readAll})},
		{"a shorter TTL can end later", reducedThorough,
			raw([]op{set("at").lasting(12), set("bt").lasting(6), readAll, readAll})},
		{"a lease ends before its record expires", oneExpiry,
			txns([]op{leads, fenced, updating(set("b1")), resigns}, []op{read("b"), leads, resigns})},
	}
	if testing.Short() {
		cases = cases[:1]
	}
	for _, c := range cases {
		t.Run(c.rule, func(t *testing.T) { c.search.compare(t, c.program) })
	}
}
