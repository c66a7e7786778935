package simtest

import (
	"bytes"
	"context"
	"runtime"
	"runtime/pprof"
	"strconv"
	"unsafe"
)

// goroutineID returns the ID of the calling goroutine, which package runtime exposes only in stack traces. The ID
// identifies an actor, because the driver's Enter hook receives no other identification.
func goroutineID() uint64 {
	if hasOverlay {
		return overlay.SimGoroutineID()
	}
	var buf [64]byte
	_, rest, _ := bytes.Cut(buf[:runtime.Stack(buf[:], false)], []byte(" "))
	digits, _, _ := bytes.Cut(rest, []byte(" "))
	id, err := strconv.ParseUint(string(digits), 10, 64)
	if err != nil {
		panic("simtest: a stack trace begins without the goroutine's number: " + string(buf[:]))
	}
	return id
}

// callStack returns the stack of the calling goroutine.
func callStack() []byte {
	buf := make([]byte, 64<<10)
	return buf[:runtime.Stack(buf, false)]
}

// lineage returns the profiler labels of the calling goroutine, which it has inherited from its creator unless it has
// set its own. The result is only compared. Go keeps this function for other packages (go.dev/issue/67401).
//
//go:linkname lineage runtime/pprof.runtime_getProfLabel
func lineage() unsafe.Pointer

// beginLineage gives the calling goroutine, and all that descend from it, a new lineage with the run's labels.
func beginLineage(labels context.Context, task string) unsafe.Pointer {
	pprof.SetGoroutineLabels(pprof.WithLabels(labels, pprof.Labels("task", task)))
	return lineage()
}

// allStacks returns the stacks of all goroutines, the caller's first.
func allStacks() string {
	for size := 1<<14 + runtime.NumGoroutine()<<10; ; size *= 4 {
		buf := make([]byte, size)
		if n := runtime.Stack(buf, true); n < size {
			return withoutLabels(string(buf[:n]))
		}
	}
}
