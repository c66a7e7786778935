package lock

import (
	"slices"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/ts"
	"github.com/tikvx/tikvx/ports"
)

// TiKV rejects CheckTxnStatus for a key with shared locks (txn/commands/check_txn_status.rs). The transaction has no
// lock on such a primary: it has finished, has lost the lock, or has not written it yet. Waiting for the shared locks
// to be released may never end, because transactions can hold shared locks on each other's primaries.
//
// CheckSecondaryLocks works despite shared locks. It returns the key's commit record, or else writes a protected
// rollback record (txn/commands/check_secondary_locks.rs). On the primary, either record decides the outcome.

// sharedByOthers reports whether l is a set of shared locks that contains no prewrite lock of the given transaction. If
// the set contains such a prewrite lock, the key is not that transaction's primary, and a rollback record would not
// prevent the lock from being committed.
func sharedByOthers(l *ports.Lock, startTS ports.Timestamp) bool {
	return len(l.Shared) > 0 && !slices.ContainsFunc(l.Shared, func(member ports.Lock) bool {
		return member.StartTS == startTS && !member.Pessimistic()
	})
}

// onSharedPrimary treats a primary with shared locks like a missing primary: the transaction is considered alive until
// the blocking lock has expired.
func (c *statusCheck) onSharedPrimary(env *sm.Env, now ports.Instant, out *sm.Effects) {
	q := &c.query
	switch ttl := c.lockTTL(env); {
	case q.keepMissing:
		c.finish(txnStatus{kind: statusUnknown})
	case !ts.Expired(q.startTS, ttl, q.currentTS):
		c.finish(txnStatus{kind: statusAlive, remainingTTL: c.remainingTTL(ttl), ttl: ttl})
	case q.pessimistic:
		// The transaction may be alive with another primary, so it must not be rolled back.
		c.finish(txnStatus{kind: statusOrphaned})
	default:
		c.state, c.keyWalk.remaining = checkProbing, [][]byte{q.primary}
		c.keyWalk.next(env, now, q.callSpec(ports.VerbCheckSecondaryLocks, now), out)
	}
}

// onProbed handles the result of CheckSecondaryLocks for the primary.
func (c *statusCheck) onProbed(env *sm.Env) {
	if _, locked := c.onSecondaries(c.keyWalk.call.Result(), 1); locked {
		// The shared locks are gone, and the transaction has prewritten its primary since.
		c.finish(txnStatus{kind: statusAlive, remainingTTL: c.remainingTTL(c.lockTTL(env))})
	}
}
