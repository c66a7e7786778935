package simtest

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
)

// Exhaust runs a test with every sequence of decisions within bounds ([sim.Exhaustive]) instead of with seeds, for
// example in every order and with every way to lose a message. Like [Run], it fails t at the first failing sequence,
// writes a transcript and a picture, and replays an existing transcript first. The test must be small: Exhaust makes
// one run per sequence.
//
// With bounds.AllOrders, one task takes a step at a time. A step begins with a call of [app.CallHook], with the
// commit or rollback of an Update, with a further page or batch of a call that is not atomic, or with a client's Close.
// Each attempt to acquire a lease is a single step, and so is its release. A step includes the code up to the next
// step. The other tasks step while one sleeps or waits for a lock. With bounds.Reorderings, the tasks run side by side,
// and a few times in a run one is held back for a call of another. In both cases timers fire as usual, so a held task
// can miss its deadline.
//
// Decisions are counted from the start of the first task, as with a seed. With -v, a test that passes logs how many
// runs it made and what it has not tried, and a long search logs its progress. A search that would pass the test's
// deadline fails before it. Exhaust supports the flags -sim.check, -sim.html, -sim.replay, -sim.shrink and -sim.trace.
//
// # Thorough searches
//
// bounds.Thorough adds pauses to AllOrders. Between any two steps, time can jump to the end of a raw key's TTL, of a
// call's deadline or of a lease, or by an hour. Tasks that poll can go on for an hour, at any rate. Calls of goroutines
// are steps, and without Reduce so is the code between two calls. A write whose call has failed can arrive between any
// two later steps. The search fails as incomplete if its runs do not repeat, or if one has more than 1,000 steps.
//
// # Waits under AllOrders
//
// If a call misses its deadline before it could begin, the search runs a second time, and holds each task before it
// sets the deadline. While a fault delays a call, the other tasks step if that call is raw, or if one of them is
// pessimistic or near its deadline.
//
// If a task cannot proceed without a held task, as when it waits on a channel, the order is impossible. The search
// counts that run and ignores the rest of it. A check that has failed earlier in the run still fails the test.
//
// # Equal states under Reduce
//
// A state consists of the newest data, the locks, what each open snapshot sees, all results that each task has
// received, the sleeping tasks, and the faults and kills that are left. It also includes the time, in units of 100 ms,
// once the tasks have slept that long, or the test has called [World.Clock] or written a raw key with a TTL. Each read
// of a snapshot is then a separate step. With Thorough, both always hold.
//
// # When faults end
//
// If bounds.Most is between 1 and 5, faults can happen until the tasks have ended, and the tasks' time limit starts
// again after each fault. Otherwise faults end after [Turmoil], and each request meets at most one fault of the
// cluster. The faults of [World.Script] and [World.Do] always end after Turmoil. [World.WaitFor] ends all faults after
// the duration that it is given.
func Exhaust(t *testing.T, cfg sim.Config, bounds sim.Bounds, test Test) {
	t.Helper()
	s := session{t: t, out: t, cfg: cfg, settings: flags(t), file: transcriptFile(t), test: test}
	deadline, _ := t.Deadline()
	s.pacing = newSearchClock(time.Now, deadline)
	s.exhaust(bounds)
}

// searchState is the part of a [session] that only [Exhaust] sets.
type searchState struct {
	// sequences counts the runs.
	sequences int
	// bounds and coverage describe a finished exhaustive search. bounds is nil if there was none.
	bounds   *sim.Bounds
	coverage sim.Coverage
	unvaried []sim.Site
	// sharesMemory is set unless the test has asked for Reduce.
	sharesMemory bool
	// pacing is the clock of a search.
	pacing searchClock
}

// exhaust implements [Exhaust].
func (s *session) exhaust(bounds sim.Bounds) {
	s.t.Helper()
	bounds.AllOrders = bounds.AllOrders || bounds.Thorough
	if problem := checkBounds(&bounds); problem != "" {
		s.out.Errorf("simtest: Bounds.%s", problem)
		return
	}
	s.seeds, s.only = 0, false // without seeds, search runs only the transcript, if there is one
	failed := s.search()
	if failed == nil && s.replay == "" {
		s.sharesMemory = !bounds.Reduce
		if bounds.Reduce && s.hasCapacity() { // a store's queues do not belong to a state
			bounds.Reduce = false
			s.totals.search.irreducible = "stores with a capacity"
		}
		s.bounds, s.mode = &bounds, searchMode(s.cfg.Faults, &bounds)
		failed = s.runPasses()
	}
	switch {
	case failed != nil:
		s.report(failed)
	case s.incompleteness() != "":
		s.out.Errorf("the search is incomplete: %s\n%s", s.incompleteness(), s.describeCoverage())
	case s.pacing.expired:
		s.out.Errorf("the search is incomplete: the test's deadline is near, after %s\n%s\n%s", s.describeProgress(),
			s.describeCoverage(), s.adviceOnRuns())
	default:
		s.conclude()
	}
}

// incompleteness says why a thorough search cannot pass, or returns "".
func (s *session) incompleteness() string {
	switch {
	case !s.thorough:
	case s.coverage.Diverged > 0:
		return "its runs do not repeat; run the test with cmd/simtest, which makes maps, select and random numbers repeat, " +
			"and keep no state from one run to the next"
	case s.totals.search.limits.has(limitSteps):
		return fmt.Sprintf("a run has more than %d steps; if tasks can overtake each other for ever, "+
			"set Bounds.Expiries or limit their attempts", maxDecisions)
	}
	return ""
}

func (s *session) adviceOnRuns() string {
	const advice = "raise -timeout, or make fewer runs: with lower bounds, Reduce, or a few Reorderings"
	if s.thorough && s.expiries == 0 {
		return advice + "; if a task starts over after an expiry, the search ends only with Bounds.Expiries"
	}
	return advice
}

func (s *session) hasCapacity() bool { return s.cfg.Reads.PerSecond > 0 || s.cfg.Writes.PerSecond > 0 }

// checkBounds returns what is wrong with the bounds, or "".
func checkBounds(b *sim.Bounds) string {
	switch {
	case b.Reorderings < 0:
		return fmt.Sprintf("Reorderings is %d, which is negative", b.Reorderings)
	case b.Kills < 0:
		return fmt.Sprintf("Kills is %d, which is negative", b.Kills)
	case b.Expiries < 0:
		return fmt.Sprintf("Expiries is %d, which is negative", b.Expiries)
	case b.Expiries > 0 && !b.Thorough:
		return "Expiries needs Bounds.Thorough"
	case b.Reduce && !b.AllOrders:
		return "Reduce needs Bounds.AllOrders"
	case len(b.Sites) > 0 && int(slices.Max(b.Sites)) >= sim.Sites:
		return fmt.Sprintf("Sites has the site %d, which does not exist", slices.Max(b.Sites))
	}
	return ""
}

// maxLastingFaults is the highest Most with which faults outlast Turmoil. With more, only time ends a search of a task
// that retries.
const maxLastingFaults = 5

// searchMode returns the mode of a search's runs.
func searchMode(allowed sim.FaultSet, b *sim.Bounds) mode {
	disturbs := b.Depth != 0 && (len(b.Sites) == 0 || slices.Contains(b.Sites, sim.SiteDisturb))
	return mode{
		reorders: b.Reorderings > 0 && !b.AllOrders, steps: b.AllOrders, reduced: b.Reduce,
		mergesReads: b.Reduce && !b.Thorough, thorough: b.Thorough, expiries: b.Expiries,
		kills: b.Kills > 0, atRequests: disturbs && allowed&sim.SiteDisturb.Faults() != 0,
		outlasts: b.Most > 0 && b.Most <= maxLastingFaults, revised: b.AllOrders,
	}
}

// runPasses searches until a run fails, and returns that run. It starts over if the test turns out to need another
// mode.
func (s *session) runPasses() *Result {
	s.t.Helper()
	for {
		failed := s.runPass()
		switch {
		case failed != nil, s.pacing.expired, s.incompleteness() != "":
			return failed
		case s.mustStopReducing():
			s.out.Logf("the search starts over without Reduce, which cannot compare the states of a test that uses %s",
				s.totals.search.irreducible)
			s.bounds.Reduce = false
			s.mode = searchMode(s.cfg.Faults, s.bounds)
		case s.mustSeparateReads():
			s.mergesReads, s.holdsEarly = false, false
		case s.mustHoldCode():
			s.holdsCode = true
		case s.thorough && s.sharesMemory && !s.holdsCode: // the longest jump would multiply these many runs by their steps
			s.holdsCode, s.omitsLongestJump = true, true
		case s.totals.search.limits.has(limitMasked) && !s.approaches:
			s.approaches = true
		case s.totals.search.limits.has(limitDeadline) && !s.holdsEarly && !s.thorough:
			s.out.Logf("held calls have missed their deadlines; after %s, a second pass holds tasks before they set them",
				plural(s.sequences, "run"))
			s.holdsEarly = true
		default:
			return nil
		}
	}
}

func (s *session) mustStopReducing() bool {
	return s.bounds.Reduce && s.totals.search.irreducible != ""
}

func (s *session) mustSeparateReads() bool {
	return s.mergesReads && s.totals.search.limits.has(limitTimedReads)
}

// mustHoldCode reports whether a thorough search has yet to try holds before a task starts a timer.
func (s *session) mustHoldCode() bool {
	met := &s.totals.search.limits
	return s.thorough && !s.holdsCode && (met.has(limitDeadline) || met.has(limitOwnTimer))
}

// runPass runs every sequence of decisions in the session's mode.
func (s *session) runPass() *Result {
	s.t.Helper()
	every, earlier := sim.NewExhaustive(*s.bounds), s.coverage
	update := func() { s.coverage, s.unvaried = mergeCoverage(earlier, every.Coverage()), every.Unvaried() }
	defer update()
	for {
		s.sequences++
		r := s.runPlan(plan{seed: s.cfg.Seed, exhaustive: every, mode: s.mode})
		if r.Failed() || r.failedT {
			return r
		}
		if !every.Next() || s.mustStopReducing() || s.mustSeparateReads() || s.mustHoldCode() {
			return nil
		}
		update()
		if s.incompleteness() != "" {
			return nil
		}
		if s.pacing.tick() {
			s.out.Logf("searching: %s", s.describeProgress())
		}
		if s.pacing.expired {
			return nil
		}
	}
}

// describeProgress describes a search whose next run is prepared.
func (s *session) describeProgress() string {
	return fmt.Sprintf("%s in %v, with at least %s to try", plural(s.sequences, "run"),
		s.pacing.last.Sub(s.pacing.began).Round(time.Second), plural(s.coverage.Untried+1, "alternative"))
}

// progressInterval is the real time between two lines on a search's progress.
const progressInterval = 10 * time.Second

// searchClock follows the real time of a search. The zero value stands still.
type searchClock struct {
	now                 func() time.Time
	began, last, logged time.Time
	// end is when the search gives up, or zero. expired is set once the next run could pass it.
	end     time.Time
	expired bool
}

// newSearchClock returns a clock that leaves a tenth of the time until the deadline, which may be zero, to other tests.
func newSearchClock(now func() time.Time, deadline time.Time) searchClock {
	began := now()
	c := searchClock{now: now, began: began, last: began, logged: began}
	if !deadline.IsZero() {
		c.end = deadline.Add(-min(deadline.Sub(began)/10, 30*time.Second))
	}
	return c
}

// tick notes the end of a run, and reports whether a line on the progress is due.
func (c *searchClock) tick() bool {
	if c.now == nil {
		return false
	}
	now := c.now()
	c.expired = !c.end.IsZero() && now.Add(now.Sub(c.last)).After(c.end)
	c.last = now
	if now.Sub(c.logged) < progressInterval {
		return false
	}
	c.logged = now
	return true
}
