package simtest

import (
	"runtime"
	"sync"
	"testing"
	"time"
)

// Only stack traces show whether World.AllowLeaks names the goroutines that a run has left, and they cover the whole
// process, including all that earlier runs have left. In a process with more than manyGoroutines, a run therefore
// reuses the verdict on an earlier run of its test that left as many. A reused verdict can miss a leak, but never fails
// a run: each reported leak comes from the run's own stack traces.
const manyGoroutines = 200

// remainder describes the goroutines that a run has left.
type remainder struct {
	// test is the address of the test's code, and allowed has its arguments of AllowLeaks.
	test    uintptr
	allowed string
	count   int
}

// verdict is what stack traces have shown of a remainder.
type verdict struct {
	// leaksUntil is the virtual time after a run until which the remainder has included a goroutine that is not allowed.
	leaksUntil time.Duration
	// reuses is the number of further runs whose remainder counts as allowed from then on.
	reuses int
}

// leakVerdicts has the verdicts of one testing.T.
type leakVerdicts struct {
	mu   sync.Mutex
	seen map[remainder]verdict
}

// verdictsByTest maps each running *testing.T to its *leakVerdicts, since [Try] and [Replay] have no session.
var verdictsByTest sync.Map

func verdictsOf(t *testing.T) *leakVerdicts {
	v, found := verdictsByTest.LoadOrStore(t, &leakVerdicts{seen: map[remainder]verdict{}})
	if !found {
		t.Cleanup(func() { verdictsByTest.Delete(t) })
	}
	return v.(*leakVerdicts)
}

// reuse returns an earlier verdict on goroutines that remain when the time waited has passed after a run.
func (l *leakVerdicts) reuse(left remainder, waited time.Duration) (leaks, found bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	v := l.seen[left]
	switch {
	case runtime.NumGoroutine() <= manyGoroutines:
		return false, false
	case waited < v.leaksUntil:
		return true, true
	case v.reuses == 0:
		return false, false
	}
	v.reuses--
	l.seen[left] = v
	return false, true
}

// record stores the verdict of stack traces. An allowed remainder is checked again after one run for each goroutine of
// the process, which keeps the average cost of a run constant.
func (l *leakVerdicts) record(left remainder, waited time.Duration, leaks bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	v := l.seen[left]
	if leaks {
		v.leaksUntil = max(v.leaksUntil, waited+1)
	} else {
		v.reuses = runtime.NumGoroutine()
	}
	l.seen[left] = v
}
