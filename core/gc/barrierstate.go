package gc

import (
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// CloneInto implements [sm.Cloneable].
func (b *Barrier) CloneInto(dst *Barrier) {
	holders, leaving := append(dst.holders[:0], b.holders...), append(dst.leaving[:0], b.leaving...)
	*dst = *b
	dst.holders, dst.leaving, dst.verdicts = holders, leaving, nil
	dst.request = ports.AdminRequest{}
	b.fallback.CloneInto(&dst.fallback)
}

// Fingerprint implements [sm.Machine].
func (b *Barrier) Fingerprint(h *sm.Hash) {
	h.Uint(uint64(b.state))
	h.Gen(b.gen)
	h.Gen(b.timer)
	for _, at := range [...]ports.Instant{
		b.sentAt, b.timerAt, b.backoffUntil, b.protectedUntil, b.renewAt, b.adjustAt, b.retiredExpiry, b.closeDeadline,
	} {
		h.Instant(at)
	}
	h.Bool(b.pending.remove)
	h.Bool(b.pending.inKeyspace)
	h.Text(b.pending.name)
	h.TS(b.pending.ts)
	b.fallback.Fingerprint(h)
	b.backoff.Fingerprint(h)
	h.Cause(b.cause)
	for _, list := range [...][]holder{b.holders, b.leaving} {
		h.Int(len(list))
		for _, holder := range list {
			h.Uint(holder.id)
			h.TS(holder.ts)
			h.Bool(holder.protected)
		}
	}
	h.Int(b.waiting)
	h.Text(b.name)
	h.Text(b.retired)
	h.TS(b.ts)
	h.TS(b.unconfirmedTS)
}

// String implements [sm.Machine].
func (b *Barrier) String() string { return "gc.Barrier " + barrierStates[b.state] }
