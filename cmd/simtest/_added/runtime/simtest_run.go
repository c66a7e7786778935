package runtime

import "unsafe"

// SimRun is the state of a synctest bubble whose choices come from a seed.
type SimRun struct {
	// Locks belongs to package sync.
	Locks unsafe.Pointer

	bubble *synctestBubble
	seed   uint64
	draws  [simStreams]uint64
	ranges [256]*simRanges

	// The bubble's mutex guards the remaining fields. busy counts the goroutines that have a turn, and queued those in
	// queue, which wait for one. concurrent gives all goroutines their turn at once.
	busy, queued int
	queue        guintptr
	concurrent   bool
}

// simGoroutine is a part of each goroutine.
type simGoroutine struct {
	// turn is the ID of the bubble in which the goroutine has a turn, or 0.
	turn uint64
	// unseeded keeps the goroutine from drawing from the seed.
	unseeded bool
}

// SimBegin seeds the caller's bubble. All its other goroutines must be blocked.
func SimBegin(seed uint64, locks unsafe.Pointer) *SimRun {
	gp := getg()
	r := &SimRun{Locks: locks, bubble: gp.bubble, seed: simMix(seed + simGamma), busy: 1}
	gp.sim = simGoroutine{turn: gp.bubble.id}
	gp.bubble.sim = r
	return r
}

// SimCurrent returns the caller's run, or nil.
func SimCurrent() *SimRun { return simRunOf(getg()) }

func simRunOf(gp *g) *SimRun {
	if b := gp.bubble; b != nil {
		return b.sim
	}
	return nil
}

// SimCaller returns the caller's ID and its profiler labels.
func SimCaller() (id uint64, lineage unsafe.Pointer) { return getg().goid, getg().labels }

// simNumber gives the goroutines of a run ascending IDs, whichever processor starts them.
func simNumber(gp *g) {
	gp.sim = simGoroutine{}
	if simRunOf(gp) != nil {
		gp.goid = sched.goidgen.Add(_GoidCacheBatch)
	}
}

// simTestBinary is "1" in a binary that go test has linked.
//
//go:linkname simTestBinary testing.testBinary
var simTestBinary string

func init() {
	if simTestBinary != "1" {
		print("simtest: this program was built with an overlay that is only for tests; build it without -overlay\n")
		exit(2)
	}
}
