package txn

import "github.com/tikvx/tikvx/core/sm"

// CloneInto implements [sm.Cloneable].
func (c *Commit) CloneInto(dst *Commit) {
	prewrite, primary, sweep, heartbeat, area := dst.prewrite, dst.primary, dst.sweep, dst.heartbeat, dst.area
	c.prewrite.CloneInto(&prewrite)
	c.primary.CloneInto(&primary)
	c.sweep.CloneInto(&sweep)
	c.heartbeat.CloneInto(&heartbeat)
	c.area.CloneInto(&area)
	*dst = *c
	dst.prewrite, dst.primary, dst.sweep, dst.heartbeat, dst.area = prewrite, primary, sweep, heartbeat, area
}

// Fingerprint implements [sm.Machine].
func (c *Commit) Fingerprint(h *sm.Hash) {
	c.terms.fingerprint(h)
	c.writes.fingerprint(h)
	h.Uint(uint64(c.state))
	h.Bool(c.answered)
	c.outcome.fingerprint(h)
	c.trouble.Fingerprint(h)
	h.TS(c.least)
	h.Gen(c.wait)
	h.Bool(c.fast)
	h.Bool(c.causal)
	h.TS(c.after)
	h.Bool(c.check)
	h.Bool(c.allowed)
	h.Bool(c.aborts)
	h.Bool(c.contended)
	c.pauses.Fingerprint(h)
	c.prewrite.Fingerprint(h)
	c.fetch.Fingerprint(h)
	c.safePoint.Fingerprint(h)
	c.primary.Fingerprint(h)
	c.sweep.Fingerprint(h)
	c.heartbeat.Fingerprint(h)
	c.area.Fingerprint(h)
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
		if c.terms.pipelined {
			return s + "; " + c.area.String()
		}
		s += "; " + c.sweep.String()
	case commitIdle, commitLagging, commitAsking, commitFinished:
	}
	if !c.heartbeat.Done() {
		s += "; " + c.heartbeat.String()
	}
	return s
}
