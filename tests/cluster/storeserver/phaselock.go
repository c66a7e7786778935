package storeserver

import "sync"

// phaseLock lets calls of one side run concurrently, and excludes calls of the other side. Under contention the sides
// alternate. Each phase admits all calls that are waiting when it begins.
type phaseLock struct {
	mu      sync.Mutex
	changed sync.Cond
	active  side
	// running is the number of running calls. admitted is the number of calls that may still start in this phase.
	running, admitted int
	waiting           [2]int
}

// side is one of the two groups of calls that exclude each other.
type side int

const (
	reads side = iota
	commits
)

func newPhaseLock() *phaseLock {
	p := &phaseLock{}
	p.changed.L = &p.mu
	return p
}

// enter blocks until a call of side s may run. The caller must call leave afterwards.
func (p *phaseLock) enter(s side) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.waiting[s]++
	for !p.mayEnter(s) {
		p.changed.Wait()
	}
	p.waiting[s]--
	p.active = s
	p.running++
	p.admitted = max(p.admitted-1, 0)
}

// mayEnter reports whether a call of side s may start.
func (p *phaseLock) mayEnter(s side) bool {
	switch {
	case p.running == 0 && p.admitted == 0:
		return true
	case p.active != s:
		return false
	}
	return p.admitted > 0 || p.waiting[1-s] == 0
}

// leave ends a call. The last call of a phase hands the lock to the other side, if that side is waiting.
func (p *phaseLock) leave() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.running--; p.running > 0 || p.admitted > 0 {
		return
	}
	if other := 1 - p.active; p.waiting[other] > 0 {
		p.active, p.admitted = other, p.waiting[other]
	}
	p.changed.Broadcast()
}
