package transaction

import "sync"

// mutex is a sync.RWMutex that also works in a simulated test. There the holder can be stalled in any call of tikvx,
// and virtual time advances only if the other goroutines wait on a channel.
type mutex struct {
	rw sync.RWMutex
	// simulated replaces rw unless it is nil. It has the capacity 1.
	simulated chan struct{}
}

func newMutex(simulated bool) mutex {
	if simulated {
		return mutex{simulated: make(chan struct{}, 1)}
	}
	return mutex{}
}

func (m *mutex) Lock()    { m.acquire(m.rw.Lock) }
func (m *mutex) RLock()   { m.acquire(m.rw.RLock) }
func (m *mutex) Unlock()  { m.release(m.rw.Unlock) }
func (m *mutex) RUnlock() { m.release(m.rw.RUnlock) }

func (m *mutex) acquire(lock func()) {
	if m.simulated == nil {
		lock()
		return
	}
	m.simulated <- struct{}{}
}

func (m *mutex) release(unlock func()) {
	if m.simulated == nil {
		unlock()
		return
	}
	<-m.simulated
}
