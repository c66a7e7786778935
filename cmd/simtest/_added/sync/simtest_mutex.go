package sync

import "unsafe"

// The overlay gives Go's methods of the two mutexes the prefix "real". These methods take their places.

func (m *Mutex) Lock()         { simLock{plain: m}.lock() }
func (m *Mutex) TryLock() bool { return simLock{plain: m}.tryLock() }
func (m *Mutex) Unlock()       { simLock{plain: m}.unlock() }

func (rw *RWMutex) Lock()          { simLock{rw: rw}.lock() }
func (rw *RWMutex) TryLock() bool  { return simLock{rw: rw}.tryLock() }
func (rw *RWMutex) Unlock()        { simLock{rw: rw}.unlock() }
func (rw *RWMutex) RLock()         { simLock{rw: rw, shared: true}.lock() }
func (rw *RWMutex) TryRLock() bool { return simLock{rw: rw, shared: true}.tryLock() }
func (rw *RWMutex) RUnlock()       { simLock{rw: rw, shared: true}.unlock() }

// simLock is a Mutex, or one side of an RWMutex.
type simLock struct {
	plain  *Mutex
	rw     *RWMutex
	shared bool
}

func (l simLock) address() uintptr {
	return uintptr(unsafe.Pointer(l.plain)) | uintptr(unsafe.Pointer(l.rw))
}

func (l simLock) lock() {
	simPause(2)
	if r := simCurrent(); r != nil {
		r.lock(l)
	} else {
		l.realLock()
	}
}

func (l simLock) tryLock() bool {
	r := simCurrent()
	if r == nil {
		return l.realTryLock()
	}
	locked := r.tryLock(l)
	if !locked && r.pause != nil {
		r.CountFailedTryLock()
	}
	return locked
}

func (l simLock) unlock() {
	if r := simCurrent(); r != nil {
		r.unlock(l)
	} else {
		l.realUnlock()
	}
}

func (l simLock) realLock() {
	switch {
	case l.rw == nil:
		l.plain.realLock()
	case l.shared:
		l.rw.realRLock()
	default:
		l.rw.realLock()
	}
}

func (l simLock) realTryLock() bool {
	switch {
	case l.rw == nil:
		return l.plain.realTryLock()
	case l.shared:
		return l.rw.realTryRLock()
	}
	return l.rw.realTryLock()
}

func (l simLock) realUnlock() {
	switch {
	case l.rw == nil:
		l.plain.realUnlock()
	case l.shared:
		l.rw.realRUnlock()
	default:
		l.rw.realUnlock()
	}
}

// free reports whether the real mutex has no holder of either kind.
func (l simLock) free() bool {
	l.shared = false
	if !l.realTryLock() {
		return false
	}
	l.realUnlock()
	return true
}
