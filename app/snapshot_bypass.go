package app

import (
	"sync/atomic"

	"github.com/tikvx/tikvx/core/lock"
)

// keptBypass holds a snapshot's [lock.Bypass], which decides whether its lists apply to a read. The zero value is ready
// to use. It is safe for concurrent use.
type keptBypass struct {
	own atomic.Pointer[lock.Bypass]
	// shared replaces own in a view from [Snapshot.With]. It belongs to the original snapshot.
	shared *atomic.Pointer[lock.Bypass]
}

// current returns the variable that holds the lists.
func (k *keptBypass) current() *atomic.Pointer[lock.Bypass] {
	if k.shared != nil {
		return k.shared
	}
	return &k.own
}

// add keeps the transactions that a read has bypassed, also if the read has failed.
func (k *keptBypass) add(more lock.Bypass) {
	for current := k.current(); ; {
		old := current.Load()
		if next := old.With(more); next == old || current.CompareAndSwap(old, next) {
			return
		}
	}
}
