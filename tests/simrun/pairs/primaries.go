package pairs

import (
	"bytes"
	"slices"

	"github.com/tikvx/tikvx/ports"
)

// BlockedPrimaries finds the only commits that a healthy cluster may roll back. In such a commit, other transactions'
// locks block the prewrite of the primary's batch for a whole TTL. Without a primary lock, no heartbeat can keep the
// other prewrites alive. The zero value is ready for use.
type BlockedPrimaries struct {
	// blocked marks the transactions whose last prewrite of the primary's batch has met a lock. rolledBack marks the
	// blocked transactions that another transaction has rolled back, because their primary had no lock.
	blocked, rolledBack map[ports.Timestamp]bool
}

// Executed must be called for each request that a store executes.
func (m *BlockedPrimaries) Executed(request ports.Request, reply ports.Reply) {
	if m.blocked == nil {
		m.blocked, m.rolledBack = map[ports.Timestamp]bool{}, map[ports.Timestamp]bool{}
	}
	switch q := request.(type) {
	case *ports.PrewriteRequest:
		r, ok := reply.(*ports.PrewriteReply)
		if ok && slices.ContainsFunc(q.Mutations, func(m ports.Mutation) bool { return bytes.Equal(m.Key, q.Primary) }) {
			locked := func(e ports.KeyError) bool { return e.Kind == ports.KeyLocked }
			m.blocked[q.StartTS] = slices.ContainsFunc(r.Errors, locked)
		}
	case *ports.CheckTxnStatusRequest:
		r, ok := reply.(*ports.CheckTxnStatusReply)
		if ok && r.Action == ports.ActionLockNotExistRollback && m.blocked[q.LockTS] {
			m.rolledBack[q.LockTS] = true
		}
	}
}

// RolledBack reports whether a transaction was rolled back while it waited to prewrite its primary.
func (m *BlockedPrimaries) RolledBack(start ports.Timestamp) bool { return m.rolledBack[start] }
