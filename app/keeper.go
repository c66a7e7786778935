package app

import (
	"time"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/txn"
	"github.com/tikvx/tikvx/ports"
)

// holdAge is the age at which a pessimistic or pipelined transaction begins to keep the garbage collector away.
const holdAge = time.Minute

// keeper is the machine that keeps the locks of a pessimistic transaction alive. A garbage collection resolves the
// locks of all transactions that are older than what is kept, also of those that live. So a transaction that lasts
// holds its start, until it ends or is too old to be committed.
type keeper struct {
	txn.KeepAlive
	hold *Hold
	// due is when the hold begins.
	due ports.Instant
	// locks is where the transaction finds out that it has lost a lock.
	locks *lockTable
}

// Step implements [sm.Machine].
func (k *keeper) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	// The cancel arrives some time after the transaction has ended. A commit that has begun by then must either know
	// that the primary may be locked again, or be sure that it will not.
	k.locks.stepping.Store(true)
	defer k.locks.stepping.Store(false)
	if k.locks.unkept.Load() && !k.Relocking() && ev.Kind != ports.EventStart && ev.Kind != ports.EventCancel {
		return
	}
	k.KeepAlive.Step(env, ev, out)
	if k.Relocking() {
		k.locks.doubted.Store(true)
		k.locks.late.Store(true) // the commit does not wait for the answer
	}
	if f := k.Lost(); f != nil {
		failure := *f // the machine is used again
		k.locks.lost.Store(&failure)
	}
	switch {
	case ev.Kind == ports.EventCancel: // the transaction ends, and its hold with it when the commit is decided
	case k.Done():
		k.hold.leave()
	case ev.Now >= k.due:
		k.due = ports.Never
		k.hold.beginLate()
	}
}
