package execute

import (
	"github.com/tikvx/tikvx/adapters/sim/network"
	"github.com/tikvx/tikvx/ports"
)

// entrySize returns the size of the keys and values in a request's Raft entry. The request has the primary key once,
// but every lock repeats that key (components/txn_types/src/lock.rs: Lock::to_bytes). A 1PC prewrite writes no locks.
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
