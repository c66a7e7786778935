package sync

import "internal/race"

// Each run has its own contents of each Pool. What Go's pool returns depends on processors, garbage collection and
// earlier runs, and a timer or a channel from another run ends the process.

// simPool has the values that a run has put into a Pool, the latest first.
type simPool struct {
	pool   *Pool
	values *simPooled
	next   *simPool
}

type simPooled struct {
	value any
	next  *simPooled
}

func (r *simRun) contents(p *Pool) *simPool {
	for s := r.pools; s != nil; s = s.next {
		if s.pool == p {
			return s
		}
	}
	r.pools = &simPool{pool: p, next: r.pools}
	return r.pools
}

func (p *Pool) Put(x any) {
	r := simCurrent()
	if r == nil || x == nil {
		p.realPut(x)
		return
	}
	race.ReleaseMerge(poolRaceAddr(x))
	r.enter()
	defer r.leave()
	s := r.contents(p)
	s.values = &simPooled{x, s.values}
}

func (p *Pool) Get() any {
	r := simCurrent()
	if r == nil {
		return p.realGet()
	}
	x := r.take(p)
	if x == nil && p.New != nil {
		return p.New()
	}
	return x
}

// take removes and returns the latest value of a pool, or nil.
func (r *simRun) take(p *Pool) any {
	r.enter()
	defer r.leave()
	s := r.contents(p)
	if s.values == nil {
		return nil
	}
	x := s.values.value
	s.values = s.values.next
	race.Acquire(poolRaceAddr(x))
	return x
}
