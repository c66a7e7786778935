package lock

import (
	"slices"

	"github.com/tikvx/tikvx/core/route"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/ts"
	"github.com/tikvx/tikvx/ports"
)

// TiKV rejects CheckTxnStatus for a key with shared locks (txn/commands/check_txn_status.rs). A transaction has no lock
// on such a primary: it has ended, has lost the lock, or has not written it yet. Waiting for the shared locks to go may
// never end, because their transactions can have shared locks on each other's primaries.
//
// CheckSecondaryLocks looks beneath shared locks: it returns the commit record of the key, or else writes a protected
// rollback record (txn/commands/check_secondary_locks.rs). On the primary either one decides the transaction.

// sharedByOthers reports whether a lock is a set of shared locks in which a transaction has prewritten none. A key on
// which it has is not its primary, and a rollback record would not keep that lock from being committed.
func sharedByOthers(l *ports.Lock, start ports.Timestamp) bool {
	return len(l.Shared) > 0 && !slices.ContainsFunc(l.Shared, func(member ports.Lock) bool {
		return member.StartTS == start && !member.Pessimistic()
	})
}

// onShared handles a primary with shared locks like one that is not found: the transaction counts as alive until the
// lock that was met has expired.
func (c *check) onShared(env *sm.Env, now ports.Instant, out *sm.Effects) {
	q := &c.question
	switch life := c.life(env); {
	case !ts.Expired(q.startTS, life, q.currentTS):
		c.finish(verdict{kind: alive, left: c.left(life)})
	case q.pessimistic:
		// The transaction may be alive with another primary, so that it must not be rolled back.
		c.finish(verdict{kind: ownerless})
	default:
		c.state, c.walk.rest = checkProbing, [][]byte{q.primary}
		c.walk.next(env, now, route.Spec{
			Verb: ports.VerbCheckSecondaryLocks, Deadline: q.deadline, Attributes: q.attributes,
		}, out)
	}
}
