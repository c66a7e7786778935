package context

import (
	"cmp"
	"runtime"
	"slices"
)

// simChildren returns the children of a context, oldest first in a run. The map's own order depends on their addresses.
func simChildren(born map[canceler]uint64) func(func(canceler) bool) {
	return func(yield func(canceler) bool) {
		children := make([]canceler, 0, 8)
		for child := range born {
			children = append(children, child)
		}
		if runtime.SimCurrent() != nil {
			slices.SortFunc(children, func(a, b canceler) int { return cmp.Compare(born[a], born[b]) })
		}
		slices.Values(children)(yield)
	}
}

// simStarter returns a function that runs f on a new goroutine of the caller's start, whichever goroutine calls it.
func simStarter(f func()) func() {
	start := runtime.SimCallerStart()
	return func() { runtime.SimGo(start, f) }
}
