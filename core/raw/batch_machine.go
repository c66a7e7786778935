package raw

import (
	"slices"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// CloneInto implements [sm.Cloneable].
func (b *Batch) CloneInto(dst *Batch) {
	fan := dst.fan
	b.fan.CloneInto(&fan)
	*dst = *b
	dst.fan = fan
	dst.outcomes = slices.Clone(b.outcomes)
	dst.results = clonePairs(b.results)
}

// Fingerprint implements [sm.Machine].
func (b *Batch) Fingerprint(h *sm.Hash) {
	h.Int(int(b.verb))
	h.Instant(b.deadline)
	b.options.fingerprint(h)
	hashPairs(h, b.pairs)
	h.Int(int(b.state))
	b.fan.Fingerprint(h)
	hashPairs(h, b.results)
	h.Int(len(b.outcomes))
	for _, o := range b.outcomes {
		h.Int(int(o))
	}
}

// String implements [sm.Machine].
func (b *Batch) String() string { return "raw.Batch " + batchStates[b.state] + b.fan.String() }

func hashPairs(h *sm.Hash, pairs []ports.KV) {
	h.Int(len(pairs))
	for _, p := range pairs {
		h.Bytes(p.Key)
		h.Bytes(p.Value)
		h.Uint(p.TTL)
	}
}

func clonePairs(pairs []ports.KV) []ports.KV {
	if pairs == nil {
		return nil
	}
	clone := make([]ports.KV, len(pairs))
	for i, p := range pairs {
		clone[i] = ports.KV{Key: slices.Clone(p.Key), Value: slices.Clone(p.Value), TTL: p.TTL}
	}
	return clone
}
