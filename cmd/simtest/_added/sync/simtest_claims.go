package sync

import (
	"runtime"
	"unsafe"
)

// The goroutines of a run queue for a mutex among themselves, while virtual time goes on. Only one whose claim has been
// granted locks the real mutex. If it must wait there, the holder is outside the run, and the whole run waits with it.
//
//	waiting --admit--> granted --real Lock--> held --Unlock--> removed
//	                                          held --revoke--> revoked --Unlock--> removed
//
// Lists and semaphores are used because the race detector does not see them.
const (
	simWaiting = iota
	simGranted
	simHeld
	simRevoked
)

// simClaim is one call of Lock or RLock.
type simClaim struct {
	simLock
	number    uint64
	state     int
	goroutine uint64
	lineage   unsafe.Pointer
	// since is the virtual time of the call. onHost is set if the goroutine belongs to a host.
	since  int64
	onHost bool
	// abandoned is set if the simulation has ended the goroutine.
	abandoned bool
	// guessed is set if it is not known which goroutine holds this read lock; see [simRun.markGuesses].
	guessed bool
	grant   uint32
	next    *simClaim
}

// list returns the list that has the claims on a mutex, oldest first, among others.
func (r *simRun) list(l simLock) **simClaim { return &r.claims[l.address()%uintptr(len(r.claims))] }

// find returns the oldest claim on l's mutex for which match is true, or nil.
func (r *simRun) find(l simLock, match func(*simClaim) bool) *simClaim {
	for c := *r.list(l); c != nil; c = c.next {
		if c.address() == l.address() && match(c) {
			return c
		}
	}
	return nil
}

// link returns the pointer to c in l's list, or the list's end if c is nil.
func (r *simRun) link(l simLock, c *simClaim) **simClaim {
	link := r.list(l)
	for *link != c {
		link = &(*link).next
	}
	return link
}

// claim adds a claim of the caller, which is granted if no other is in its way.
func (r *simRun) claim(l simLock) *simClaim {
	held := func(c *simClaim) bool { return c.state == simHeld }
	for c := r.find(l, held); c != nil && l.free(); c = r.find(l, held) {
		*r.link(l, c) = c.next // the mutex was overwritten, or unlocked outside the run
	}
	r.claimed++
	c := &simClaim{simLock: l, number: r.claimed, since: r.Now(), onHost: runtime.SimCallerStart() != nil}
	c.goroutine, c.lineage = runtime.SimCaller()
	*r.link(l, nil) = c
	r.admit(l, false)
	if c.state == simWaiting && r.killed(c.lineage) && r.obstacle(c) == nil {
		c.allow() // a killed goroutine runs on until it has to wait
	}
	return c
}

func (c *simClaim) allow() {
	c.state = simGranted
	runtime_Semrelease(&c.grant, false, 0)
}

// obstacle returns a granted or held claim that excludes c, or nil.
func (r *simRun) obstacle(c *simClaim) *simClaim {
	return r.find(c.simLock, func(other *simClaim) bool {
		return (other.state == simGranted || other.state == simHeld) && !(other.shared && c.shared)
	})
}

// admit grants the waiting claims on a mutex in their order, or only those of readers, until one is excluded. It takes
// the mutex away from a goroutine that the simulation has stopped.
func (r *simRun) admit(l simLock, onlyReaders bool) {
	eligible := func(c *simClaim) bool {
		return c.state == simWaiting && (c.shared || !onlyReaders) && !r.killed(c.lineage)
	}
	for c := r.find(l, eligible); c != nil; c = r.find(l, eligible) {
		switch other := r.obstacle(c); {
		case other == nil:
			c.allow()
		case other.state == simHeld && r.stopped(other):
			other.revoke()
		default:
			return
		}
	}
}

// revoke unlocks the mutex for its holder, whose own Unlock will have no effect.
func (c *simClaim) revoke() {
	c.state = simRevoked
	if !c.free() {
		c.realUnlock()
	}
}

func (r *simRun) lock(l simLock) {
	if l.address() == 0 {
		l.realLock() // panics
	}
	r.enter()
	c := r.claim(l)
	r.leave()
	c.await()
	l.realLock()
	c.state = simHeld
}

// await blocks durably until the claim is granted. Package simtest looks for this method in stack traces.
func (c *simClaim) await() { runtime_SemacquireWaitGroup(&c.grant, true) }

func (r *simRun) tryLock(l simLock) bool {
	r.enter()
	defer r.leave()
	c := r.claim(l)
	if c.state == simGranted && l.realTryLock() {
		c.state = simHeld
		return true
	}
	*r.link(l, c) = c.next
	return false
}

func (r *simRun) unlock(l simLock) {
	r.enter()
	defer r.leave()
	c := r.endedClaim(l)
	if r.unmatched(l, c) {
		return
	}
	if c != nil {
		*r.link(l, c) = c.next
		r.markGuesses(c)
	}
	if c == nil || c.state == simHeld {
		l.realUnlock()
	}
	if !l.shared {
		r.admit(l, true) // all waiting readers precede the next writer, as in Go
	}
	r.admit(l, false)
}

// markGuesses marks the remaining read locks that the caller's RUnlock may have ended in place of ended. A goroutine
// without a read lock of its own can be unlocking for any reader.
func (r *simRun) markGuesses(ended *simClaim) {
	goroutine, _ := runtime.SimCaller()
	handedOver := ended.goroutine != goroutine
	if !ended.shared || !handedOver && !ended.guessed {
		return
	}
	r.find(ended.simLock, func(c *simClaim) bool {
		sameReader := c.goroutine == ended.goroutine
		if c.shared && c.state == simHeld && (sameReader && ended.guessed || !sameReader && handedOver) {
			c.guessed = true
		}
		return false
	})
}

// unmatched reports whether an Unlock, which would end c, has lost its Lock to the simulation. That happens to a
// deferred Unlock if the goroutine is ended in a call for which it has released the mutex.
func (r *simRun) unmatched(l simLock, c *simClaim) bool {
	goroutine, lineage := runtime.SimCaller()
	if c != nil {
		return c.goroutine != goroutine && r.killed(lineage) && !r.killed(c.lineage)
	}
	return r.killed(lineage) || l.free() && simExiting()
}

// simExiting reports whether the caller is in a deferred function that Goexit has called.
func simExiting() bool {
	var callers [32]uintptr
	for _, pc := range callers[:runtime.Callers(0, callers[:])] {
		if runtime.FuncForPC(pc-1).Name() == "runtime.Goexit" {
			return true
		}
	}
	return false
}

// endedClaim returns the claim that the caller's Unlock ends, which another goroutine may have made. It returns nil if
// the mutex was locked outside the run.
func (r *simRun) endedClaim(l simLock) *simClaim {
	goroutine, lineage := runtime.SimCaller()
	locked := func(c *simClaim) bool { return c.state >= simHeld && c.shared == l.shared }
	if c := r.find(l, func(c *simClaim) bool { return locked(c) && c.goroutine == goroutine }); c != nil {
		return c
	}
	alike := func(c *simClaim) bool { return locked(c) && r.killed(c.lineage) == r.killed(lineage) }
	if c := r.find(l, alike); c != nil {
		return c
	}
	return r.find(l, locked)
}
