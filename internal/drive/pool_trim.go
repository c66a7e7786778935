package drive

import (
	"slices"
	"sync"
)

// maxIdle is the number of operations that a pool keeps although they were not needed for a whole sweepInterval.
const maxIdle = 256

// trimMode selects the operations beyond maxIdle that a pool drops.
type trimMode uint8

const (
	// trimUnneeded drops the operations that have been idle since the previous trim.
	trimUnneeded trimMode = iota
	// trimIdle drops the operations that are idle now.
	trimIdle
)

// trim drops idle operations, and reports whether more than maxIdle remain.
func (p *Pool[T]) trim(mode trimMode) (oversized bool) {
	p.mu.Lock()
	if mode == trimIdle {
		p.unneeded = len(p.free)
	}
	dropped := p.free[:max(p.unneeded-maxIdle, 0)]
	if len(dropped) > 0 {
		p.free = slices.Clone(p.free[len(dropped):])
	}
	oversized = len(p.free) > maxIdle
	p.unneeded = len(p.free)
	p.oversized = oversized
	p.mu.Unlock()
	for _, o := range dropped {
		p.driver.registry.remove(&o.op)
	}
	return oversized
}

// trimmer is a [Pool] of any type.
type trimmer interface {
	trim(trimMode) (oversized bool)
}

// oversizedPools lists the pools that have grown beyond maxIdle idle operations. It is safe for concurrent use.
type oversizedPools struct {
	mu   sync.Mutex
	list []trimmer
}

// add lists a pool, whose mutex must not be held.
func (l *oversizedPools) add(p trimmer) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.list = append(l.list, p)
}

// trim trims the listed pools, and removes those that are no longer oversized from the list.
func (l *oversizedPools) trim(mode trimMode) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.list = slices.DeleteFunc(l.list, func(p trimmer) bool { return !p.trim(mode) })
}
