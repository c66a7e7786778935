package exhaust

import (
	"cmp"
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
)

var (
	programs = flag.Int("programs", 0, "the number of programs of each test; by default a few")
	first    = flag.Int("first", 1, "the seed of the first program")
)

// A search is one way to try every order.
type search struct {
	name   string
	bounds sim.Bounds
}

var (
	orders      = search{"orders", sim.Bounds{AllOrders: true}}
	reduced     = search{"reduced", sim.Bounds{AllOrders: true, Reduce: true}}
	kill        = search{"kill", sim.Bounds{AllOrders: true, Kills: 1}}
	reducedKill = search{"reduced-kill", sim.Bounds{AllOrders: true, Reduce: true, Kills: 1}}
	reorderings = search{"reorderings", sim.Bounds{Reorderings: math.MaxInt32}}
)

// A class is a size of programs, and the searches that can afford it. The limit counts the first search's paths.
type class struct {
	minTasks int
	limit    int
	searches []search
}

// The seeds go through the classes in turn.
var classes = []class{
	{2, 40, []search{orders, reduced}},
	{2, 10, []search{reorderings, orders, reduced}},
	{2, 60, []search{reduced}},
	{2, 70, []search{kill, reducedKill, reorderings, orders, reduced}},
	{3, 200, []search{reduced}},
	{2, 100, []search{orders, reduced}},
	{2, 110, []search{reducedKill, reduced}},
	{2, 25, []search{reorderings, orders, reduced}},
}

// adapt removes from a program what TiKV and the interpreter rightly disagree on under this search.
func (s search) adapt(p program) program {
	// The rollback of a killed commit aborts older writers, and commits whose requests interleave can abort each other.
	if s.bounds.Kills > 0 || !s.bounds.AllOrders {
		p.retry = true
	}
	return p
}

// budget returns the faults that the search promises to try.
func (s search) budget() budget {
	b := budget{kills: s.bounds.Kills, unknowns: s.bounds.Most, lateKills: s.bounds.Thorough}
	if s.bounds.Thorough {
		b.expiries = cmp.Or(s.bounds.Expiries, unlimited)
	}
	return b
}

func (s search) paths(e enumeration) int {
	if s.bounds.Reduce {
		return e.reduced
	}
	return max(e.paths, e.reduced) // e.paths is too low if the enumeration has stopped early
}

// draw returns a program whose outcome depends on the order. Of three that fit the class, it has the most outcomes.
func (c class) draw(seed int) (best program) {
	g := generator{rand.New(rand.NewPCG(uint64(seed), 0))}
	raw, s, most := g.oneIn(3), c.searches[0], 0
	for fitting := 0; fitting < 3; {
		p := g.program(raw, c.minTasks)
		e := enumerate(s.adapt(p), budget{}, c.limit)
		if len(e.outcomes) < 2 || s.paths(enumerate(s.adapt(p), s.budget(), c.limit)) > c.limit {
			continue
		}
		fitting++
		if len(e.outcomes) > most {
			best, most = p, len(e.outcomes)
		}
	}
	return best
}

// compare requires each outcome within the search's budget, and no outcome that a cluster cannot have. The two sets
// differ in two cases. If expiries are limited, one sleep or pause of a search can cause several. And a search that
// reorders only calls need not put a write between the regions of a raw scan, although the requests' timing may.
func (s search) compare(t *testing.T, p program) (outcomes, runs int) {
	p = s.adapt(p)
	b := s.budget()
	if s.bounds.AllOrders && !s.bounds.Thorough && !p.hasDeadline() {
		b.expiries = 1
	}
	promised := p
	promised.split = p.split && (s.bounds.AllOrders || s.bounds.Thorough)
	want := enumerate(promised, b, unlimited).outcomes
	b.expiries = unlimited
	possible := enumerate(p, b, unlimited).outcomes
	t.Log("program:", p)
	got, runs := exhaust(t, p, s.bounds)
	if missing := difference(want, got); len(missing) > 0 {
		t.Errorf("the search misses %d of %d outcomes:\n%s", len(missing), len(want), strings.Join(missing, "\n"))
	}
	if extra := difference(got, possible); len(extra) > 0 {
		t.Errorf("the search finds outcomes that the interpreter does not:\n%s", strings.Join(extra, "\n"))
	}
	return len(want), runs
}

func (p program) hasDeadline() bool {
	return slices.ContainsFunc(p.tasks, func(t task) bool {
		return slices.ContainsFunc(t.ops, func(o op) bool { return o.verb == deadline })
	})
}

func difference(a, b map[string]bool) (onlyInA []string) {
	for o := range a {
		if !b[o] {
			onlyInA = append(onlyInA, o)
		}
	}
	slices.Sort(onlyInA)
	return onlyInA
}

func programCount(usual, short int) int {
	switch {
	case *programs > 0:
		return *programs
	case testing.Short():
		return short
	default:
		return usual
	}
}

func TestOutcomesOfDrawnPrograms(t *testing.T) {
	compared, outcomes, runs := map[string]int{}, 0, 0
	for seed := *first; seed < *first+programCount(16, 2); seed++ {
		c := classes[seed%len(classes)]
		p := c.draw(seed)
		for _, s := range c.searches {
			t.Run(fmt.Sprintf("%d/%s", seed, s.name), func(t *testing.T) {
				o, r := s.compare(t, p)
				compared[s.name]++
				outcomes += o
				runs += r
			})
		}
	}
	t.Logf("judge: programs=%v outcomes=%d runs=%d", compared, outcomes, runs)
}

func tasksOf(lists ...[]op) (tasks []task) {
	for _, ops := range lists {
		tasks = append(tasks, task{ops: ops})
	}
	return tasks
}

// Each of these programs loses outcomes if the search breaks the rule in its name.
func TestOutcomesOfChosenPrograms(t *testing.T) {
	for _, c := range []struct {
		rule    string
		search  search
		program program
	}{
		{"a task can wait for a running call", reorderings,
			program{tasks: []task{
				{ops: []op{updating(set("a1")), updating(set("a2"))}},
				{ops: []op{read("a")}, offset: time.Microsecond},
			}}},
		{"a state includes the result of a raw scan", reduced,
			program{raw: true, tasks: tasksOf([]op{readAll, read("b")}, []op{set("a1"), set("b1")})}},
		{"a write can fall between the regions of a raw scan", reduced,
			program{raw: true, split: true, tasks: tasksOf([]op{readAll}, []op{set("a1"), set("b1")})}},
		{"a write can follow the empty region of a raw scan", reduced,
			program{raw: true, split: true, tasks: tasksOf([]op{set("a-"), readAll}, []op{set("a1"), set("b1")})}},
		{"a state includes the result of a transaction's scan", reduced,
			program{tasks: tasksOf([]op{txn(readAll), read("b")}, []op{updating(set("a1")), updating(set("b1"))})}},
		{"a killed write may or may not apply", kill,
			program{raw: true, tasks: tasksOf([]op{{verb: swap, old: '0', value: '1'}}, []op{read("a")})}},
		{"a killed commit may or may not apply", reducedKill,
			program{tasks: tasksOf([]op{updating(read("a"), set("a1"))}, []op{read("a")})}},
	} {
		t.Run(c.rule, func(t *testing.T) { c.search.compare(t, c.program) })
	}
}
