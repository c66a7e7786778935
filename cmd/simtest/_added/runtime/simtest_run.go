package runtime

import "unsafe"

// SimRun is the state of a synctest bubble whose choices come from a seed.
type SimRun struct {
	// Locks belongs to package sync.
	Locks unsafe.Pointer
	// Env is the SimEnv of the goroutines without a start. It is nil until the run has a host.
	Env any

	bubble *synctestBubble
	seed   uint64
	draws  [simStreams]uint64
	ranges [256]*simRanges
	clock  simClock

	// The bubble's mutex guards the remaining fields. busy counts the goroutines that have a turn, and queued those in
	// queue, which wait for one. concurrent gives all goroutines their turn at once.
	busy, queued int
	queue        guintptr
	concurrent   bool
	// holder is the ID of the last goroutine that got a turn.
	holder uint64
	// reserved is the number of further turns that go only to goroutines that can yield; see [SimRun.selectNext].
	reserved int
	// members lists the goroutines of starts, and reaped those that Reap has ended.
	members, reaped *simMember
}

// simGoroutine is a part of each goroutine.
type simGoroutine struct {
	// turn is the ID of the bubble in which the goroutine has a turn, or 0.
	turn uint64
	// unseeded keeps the goroutine from drawing from the seed.
	unseeded bool
	// keepsTurn keeps the goroutine from yielding at locks.
	keepsTurn bool
	// hidesClock is set while the simulation or the client uses the clock for itself.
	hidesClock bool
	// locks counts the goroutine's chances to yield at the virtual time lockedAt.
	locks    int
	lockedAt int64
	// spins counts its calls of CountSpin at the virtual time spunAt.
	spins  int
	spunAt int64
	// stalledUntil is the virtual time until which the simulation holds it up; see [SimRun.SetStall].
	stalledUntil int64
	// start is nil unless the goroutine belongs to a host. semaphore is the last one for which it has then waited.
	start     *SimStart
	semaphore *uint32
	rawReader func([]byte) (int, error)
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

// SimCaller returns the caller's ID, and its start or else its profiler labels.
func SimCaller() (id uint64, lineage unsafe.Pointer) {
	gp := getg()
	if gp.sim.start != nil {
		return gp.goid, unsafe.Pointer(gp.sim.start)
	}
	return gp.goid, gp.labels
}

// simNumber gives the goroutines of a run ascending IDs, whichever processor starts them, and their creators' starts.
func simNumber(gp, creator *g) {
	gp.sim = simGoroutine{}
	if r := simRunOf(gp); r != nil {
		gp.goid = sched.goidgen.Add(_GoidCacheBatch)
		r.join(gp, creator.sim.start)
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
