package txn

import (
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// Phase implements [sm.Phased].
func (c *Commit) Phase() sm.Phase {
	switch c.state {
	case commitPrewriting:
		return sm.PhasePrewrite
	case commitPreparing, commitVerifying, commitFetching, commitLagging:
		return sm.PhaseTimestamp
	case commitValidating:
		return sm.PhaseValidate
	case commitDeciding:
		return sm.PhaseCommit
	case commitIdle, commitAsking, commitSweeping, commitRollingBack, commitFinished:
	}
	return sm.PhaseNone
}

// Phase implements [sm.Phased].
func (a *Acquire) Phase() sm.Phase {
	if a.state == acquireFetching || a.state == acquireLocking {
		return sm.PhaseLock
	}
	return sm.PhaseNone
}

// Txn implements [sm.Transactional].
func (c *Commit) Txn() ports.Timestamp { return c.common.startTS }

// Txn implements [sm.Transactional].
func (a *Acquire) Txn() ports.Timestamp { return a.common.startTS }

// Txn implements [sm.Transactional].
func (l *Load) Txn() ports.Timestamp { return l.params.StartTS }
