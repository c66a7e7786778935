package execute

import (
	"github.com/tikvx/tikvx/adapters/sim/network"
	"github.com/tikvx/tikvx/ports"
)

// entrySize returns the bytes of keys and values in the Raft entry of a request. Each lock repeats the primary key
// (components/txn_types/src/lock.rs: Lock::to_bytes), which the request has once. A one-phase commit writes no locks.
func entrySize(c *network.Call) int {
	var primary []byte
	locks := 0
	switch q := c.Request.(type) {
	case *ports.PrewriteRequest:
		if !q.TryOnePC {
			primary, locks = q.Primary, len(q.Mutations)
		}
	case *ports.PessimisticLockRequest:
		primary, locks = q.Primary, len(q.Mutations)
	case *ports.FlushRequest:
		primary, locks = q.Primary, len(q.Mutations)
	}
	return c.Size() + max(locks-1, 0)*len(primary)
}
