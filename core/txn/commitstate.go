package txn

import "github.com/tikvx/tikvx/core/sm"

// CloneInto implements [sm.Cloneable].
func (c *Commit) CloneInto(dst *Commit) {
	prewrite, primary, heartbeat := dst.prewrite, dst.primary, dst.heartbeat
	finisher, ranges := dst.finisher, dst.rangeFinisher
	c.prewrite.CloneInto(&prewrite)
	c.primary.CloneInto(&primary)
	c.finisher.CloneInto(&finisher)
	c.heartbeat.CloneInto(&heartbeat)
	c.rangeFinisher.CloneInto(&ranges)
	*dst = *c
	dst.prewrite, dst.primary, dst.heartbeat = prewrite, primary, heartbeat
	dst.finisher, dst.rangeFinisher = finisher, ranges
}

// Fingerprint implements [sm.Machine].
func (c *Commit) Fingerprint(h *sm.Hash) {
	c.common.fingerprint(h)
	c.writes.fingerprint(h)
	h.Uint(uint64(c.state))
	h.Bool(c.answered)
	c.outcome.fingerprint(h)
	c.cleanupFailure.Fingerprint(h)
	h.TS(c.minCommitTS)
	h.Gen(c.lagTimer)
	h.Bool(c.fast)
	h.Bool(c.causal)
	h.TS(c.commitAfter)
	h.Bool(c.checkTS)
	h.Bool(c.allowed)
	h.Bool(c.abortOnly)
	h.Bool(c.contended)
	c.lagBackoff.Fingerprint(h)
	c.prewrite.Fingerprint(h)
	c.fetch.Fingerprint(h)
	c.safePoint.Fingerprint(h)
	c.primary.Fingerprint(h)
	c.finisher.Fingerprint(h)
	c.heartbeat.Fingerprint(h)
	c.rangeFinisher.Fingerprint(h)
	c.flushed.fingerprint(h)
}

// String implements [sm.Machine].
func (c *Commit) String() string {
	s := "txn.Commit " + commitStates[c.state]
	switch c.state {
	case commitPrewriting:
		s += "; " + c.prewrite.String()
	case commitPreparing, commitVerifying, commitFetching:
		s += "; " + c.fetch.String() + "; " + c.safePoint.String()
	case commitDeciding:
		s += "; " + c.primary.String()
	case commitSweeping, commitRollingBack:
		if c.common.pipelined {
			return s + "; " + c.rangeFinisher.String()
		}
		s += "; " + c.finisher.String()
	case commitIdle, commitLagging, commitAsking, commitFinished:
	}
	if !c.heartbeat.Done() {
		s += "; " + c.heartbeat.String()
	}
	return s
}
