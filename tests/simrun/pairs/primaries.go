package pairs

import (
	"bytes"
	"slices"

	"github.com/tikvx/tikvx/ports"
)

// BlockedPrimaries finds the only commits that a healthy cluster may roll back: those whose primary could not be
// prewritten for a whole TTL, because other transactions had locked a key of its request. No heartbeat can keep their
// other prewrites alive. The zero value is ready for use.
type BlockedPrimaries struct {
	// blocked marks the transactions whose last prewrite of the primary has met a lock. rolledBack marks those of them
	// whose missing primary another transaction has rolled back.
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
