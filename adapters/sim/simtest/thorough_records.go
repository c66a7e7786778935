package simtest

import (
	"maps"
	"slices"
	"sync"
	"time"
)

// longestLifetime is the time within which a record of a table must expire, so that a pause can reach its expiry.
const longestLifetime = 400 * 24 * time.Hour

// recordExpiries is the set of the expiries of the records that a run has stored or read, in Unix milliseconds.
type recordExpiries struct {
	mu  sync.Mutex
	set map[int64]bool
	// tooFar is set once the run has failed for an expiry beyond longestLifetime.
	tooFar bool
}

// OnRecordExpiry makes the expiry the end of a possible pause.
func (p pacer) OnRecordExpiry(at int64) {
	r := p.s.records
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.set == nil {
		r.set = map[int64]bool{}
	}
	r.set[at] = true
}

func (r *recordExpiries) any() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.set) > 0
}

// recordEnds returns the future expiries of records, in ascending order. It fails a thorough run at one that is out of
// reach, since the search would otherwise pass without having tried it.
func (s *stepper) recordEnds() (ends []expiry) {
	r := s.records
	r.mu.Lock()
	all := slices.Sorted(maps.Keys(r.set))
	r.mu.Unlock()
	now := time.UnixMilli(s.w.faults.network.PD.Physical())
	for _, at := range all {
		switch left := time.UnixMilli(at).Sub(now); {
		case left <= 0:
		case left <= longestLifetime:
			ends = append(ends, expiry{s.w.sched.now().Add(left + time.Millisecond), timerID{end: at}})
		case !s.w.mode.thorough:
			s.w.search.limits.add(limitJump)
		case !r.tooFar:
			r.tooFar = true
			s.w.fail("check", "a record of a table expires in more than %d days, which no pause of Bounds.Thorough reaches; "+
				"give the record a shorter lifetime in this test, or the zero time", longestLifetime/(24*time.Hour))
		}
	}
	return ends
}

// reach returns the length of the longest pause: an hour, or the time until the last expiry of a record.
func (s *stepper) reach() time.Duration {
	if ends := s.recordEnds(); len(ends) > 0 {
		return max(longestJump, ends[len(ends)-1].at.Sub(s.w.sched.now()))
	}
	return longestJump
}
