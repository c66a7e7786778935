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
	h.Gen(b.alarm)
	for _, at := range [...]ports.Instant{
		b.sent, b.alarmed, b.pause, b.until, b.renewal, b.adjust, b.gone, b.end,
	} {
		h.Instant(at)
	}
	h.Bool(b.asked.remove)
	h.Bool(b.asked.own)
	h.Text(b.asked.name)
	h.TS(b.asked.ts)
	b.fallback.Fingerprint(h)
	b.pauses.Fingerprint(h)
	h.Cause(b.cause)
	for _, list := range [...][]holder{b.holders, b.leaving} {
		h.Int(len(list))
		for _, holder := range list {
			h.Uint(holder.id)
			h.TS(holder.ts)
			h.Bool(holder.held)
		}
	}
	h.Int(b.waiting)
	h.Text(b.name)
	h.Text(b.retired)
	h.TS(b.ts)
	h.TS(b.doubt)
}

// String implements [sm.Machine].
func (b *Barrier) String() string { return "gc.Barrier " + barrierStates[b.state] }
