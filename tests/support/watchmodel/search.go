package watchmodel

import (
	"fmt"
	"slices"
	"strings"

	"github.com/tikvx/tikvx/core/watch"
	"github.com/tikvx/tikvx/ports"
)

type stepKind uint8

const (
	stepReceive stepKind = iota
	stepServe
	stepRequest
	stepScan
	stepDemand
	stepTxn
	stepResolve
	stepSplit
	stepMerge
	stepBreak
	stepGC
	stepStall
	stepDiskError
)

// step is a step of the feed, request or transaction i. j is the registration of a stepScan.
type step struct {
	kind stepKind
	i, j int
}

func (s step) String() string {
	names := [...]string{
		"receive", "serve", "request", "scan", "demand", "txn", "resolve", "split", "merge", "break", "gc", "stall",
		"disk error",
	}
	return fmt.Sprintf("%s %d", names[s.kind], s.i)
}

// work returns the steps that are bound to happen.
func (s *state) work() (steps []step) {
	for i := range s.feeds {
		f := &s.feeds[i]
		if f.canDeliver() {
			steps = append(steps, step{stepReceive, i, 0})
		}
		if len(f.requests) > 0 {
			steps = append(steps, step{stepRequest, i, 0})
		}
		for j := range f.registrations {
			if !f.registrations[j].initialized() {
				steps = append(steps, step{stepScan, i, j})
			}
		}
	}
	for i := range s.requests {
		steps = append(steps, step{stepServe, i, 0})
	}
	if s.busy {
		steps = append(steps, step{kind: stepDemand})
	}
	for i := range s.txns {
		if s.canAdvance(i) {
			steps = append(steps, step{stepTxn, i, 0})
		}
	}
	return steps
}

// options returns the steps that may happen: resolved timestamps and faults.
func (s *state) options() (steps []step) {
	c, news := s.config, false
	for i := range s.feeds {
		news = news || slices.ContainsFunc(s.feeds[i].registrations, func(r registration) bool {
			return s.resolvedOf(&r) != 0
		})
		if s.breaks < c.Breaks {
			steps = append(steps, step{stepBreak, i, 0})
		}
	}
	if news && s.resolves < c.Resolves {
		steps = append(steps, step{kind: stepResolve})
	}
	if s.stalls < c.Stalls && len(s.feeds) > 0 {
		steps = append(steps, step{kind: stepStall})
	}
	if s.disk.pending != watch.Yield && s.disk.errors < c.DiskErrors {
		steps = append(steps, step{kind: stepDiskError})
	}
	if s.splits < len(c.SplitAt) {
		steps = append(steps, step{kind: stepSplit})
	}
	if s.merges < c.Merges && len(s.regions) > 1 {
		steps = append(steps, step{kind: stepMerge})
	}
	if s.gcs < c.GCs && !slices.ContainsFunc(s.writes, write.locked) {
		steps = append(steps, step{kind: stepGC})
	}
	return steps
}

func (s *state) apply(st step) {
	switch st.kind {
	case stepReceive:
		s.receive(&s.feeds[st.i])
	case stepServe:
		s.serve(st.i)
	case stepRequest:
		s.takeRequest(&s.feeds[st.i])
	case stepScan:
		s.scan(&s.feeds[st.i], &s.feeds[st.i].registrations[st.j])
	case stepDemand, stepDiskError:
		s.post(s.demand(st.kind == stepDiskError))
	case stepTxn:
		s.advance(st.i)
	case stepResolve:
		s.resolves++
		s.resolve(false)
	case stepSplit:
		s.split()
	case stepMerge:
		s.merge()
	case stepBreak:
		s.breakFeed(st.i)
	case stepGC:
		s.gcs, s.safePoint = s.gcs+1, s.now
	case stepStall:
		s.stall()
	}
}

// stall lets the time pass after which a watch searches for locks. Before that, the stores repeat their resolved
// timestamps, and the watch receives all that is in flight.
func (s *state) stall() {
	const ticks = 4
	s.stalls++
	s.resolve(true)
	for n := 0; n < len(s.feeds); n++ {
		for n < len(s.feeds) && s.feeds[n].canDeliver() {
			s.receive(&s.feeds[n])
		}
	}
	for range ticks {
		s.post(ports.Event{Kind: ports.EventTimer, Tok: s.tick})
	}
}

// next returns the possible steps, and whether the state counts as an end. If only optional steps remain, next first
// checks that the watch catches up without them.
func (s *state) next() (steps []step, end bool) {
	if s.violation != "" {
		return nil, true
	}
	if s.machine.Done() {
		s.checkEnd()
		return nil, true
	}
	if steps = s.work(); len(steps) == 0 {
		end, s.violation = true, s.clone().catchUp()
	}
	return append(steps, s.options()...), end
}

// catchUp lets time pass without faults until the caller has all changes. It returns a violation, or "".
func (s *state) catchUp() string {
	const maxTicks = 100
	s.timestamp()
	for range maxTicks {
		s.resolve(true)
		for steps := s.work(); len(steps) > 0 && s.violation == "" && !s.machine.Done(); steps = s.work() {
			s.apply(steps[0])
		}
		if s.machine.Done() {
			s.checkEnd()
		}
		if s.violation != "" || s.machine.Done() || s.through == s.now {
			return s.violation
		}
		s.post(ports.Event{Kind: ports.EventTimer, Tok: s.tick})
	}
	return fmt.Sprintf("the watch stays at %d of %d: %s", s.through, s.now, &s.machine)
}

// Result is the result of a search.
type Result struct {
	// States counts the distinct states. Ends counts those in which the watch has ended, or only has to catch up.
	States, Ends int
	Transitions  uint64
	// Depth is the length of the longest path.
	Depth int
	// Violation describes a broken invariant with the steps that lead to it, or is empty.
	Violation string
}

// Search visits every order of a configuration's steps, depth first.
func Search(config Config) Result {
	x := search{seen: map[uint64]struct{}{}}
	x.visit(newState(&config))
	x.States = len(x.seen)
	return x.Result
}

type search struct {
	Result
	seen map[uint64]struct{}
	path []step
}

func (x *search) visit(s *state) {
	sum := s.fingerprint()
	if _, seen := x.seen[sum]; seen && s.violation == "" {
		return
	}
	x.seen[sum], x.Depth = struct{}{}, max(x.Depth, len(x.path))
	steps, end := s.next()
	if s.violation != "" {
		x.Violation = describe(s.violation, x.path)
		return
	}
	if end {
		x.Ends++
	}
	for i, st := range steps {
		next := s
		if i < len(steps)-1 {
			next = s.clone()
		}
		x.Transitions++
		next.apply(st)
		x.path = append(x.path, st)
		if x.visit(next); x.Violation != "" {
			return
		}
		x.path = x.path[:len(x.path)-1]
	}
}

// Walk follows one order of a configuration's steps, in which choose picks one of n steps. It returns a violation with
// its steps, or "".
func Walk(config Config, choose func(n int) int) string {
	s := newState(&config)
	var path []step
	for {
		steps, _ := s.next()
		if s.violation != "" {
			return describe(s.violation, path)
		}
		if len(steps) == 0 {
			return ""
		}
		path = append(path, steps[choose(len(steps))])
		s.apply(path[len(path)-1])
	}
}

func describe(violation string, path []step) string {
	names := make([]string, len(path))
	for i, st := range path {
		names[i] = st.String()
	}
	return violation + ", after: " + strings.Join(names, ", ")
}
