package lock

import (
	"slices"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// Bypass lists the transactions whose locks earlier reads have bypassed, so that later reads at the same timestamp need
// not resolve them again. The lists hold for that timestamp only: a transaction that was pushed past one read may
// commit below a newer one, and a transaction that one read sees may be too new for an older one (tikv#10570).
//
// A Bypass is immutable, so concurrent reads can share it. The nil Bypass is empty.
type Bypass struct {
	readTS ports.Timestamp
	// resolved and committed are like [Resolver.ResolvedLocks] and [Resolver.CommittedLocks], with the latest entry last.
	resolved, committed []ports.Timestamp
}

// maxBypassed limits each list of a [Bypass], because every request carries the lists. The first entries are dropped.
const maxBypassed = 32

// At returns the transactions whose locks a read at readTS may ignore, and those whose locks it may read through. The
// caller must not modify their elements.
func (b *Bypass) At(readTS ports.Timestamp) (resolved, committed []ports.Timestamp) {
	if b == nil || b.readTS != readTS {
		return nil, nil
	}
	return b.resolved, b.committed
}

// With returns the lists for the reads that follow one that has bypassed more; see [Resolver.Bypassed]. It returns b
// if more adds nothing. Otherwise it drops the entries for another read timestamp.
//
// A read at ports.MaxTimestamp adds nothing. TiKV reports a live transaction as pushed past it, but the next read must
// see that transaction's commit.
func (b *Bypass) With(more Bypass) *Bypass {
	if more.readTS == 0 || more.readTS == ports.MaxTimestamp {
		return b
	}
	resolved, committed := b.At(more.readTS)
	resolved, moreResolved := withLatest(resolved, more.resolved)
	committed, moreCommitted := withLatest(committed, more.committed)
	if !moreResolved && !moreCommitted {
		return b
	}
	return &Bypass{readTS: more.readTS, resolved: resolved, committed: committed}
}

// withLatest returns the last maxBypassed entries of the union of list and more, and whether more has added an entry.
// It does not modify list, which must have no spare capacity. The result has none either.
func withLatest(list, more []ports.Timestamp) (_ []ports.Timestamp, added bool) {
	for _, startTS := range more[max(len(more)-maxBypassed, 0):] {
		if !slices.Contains(list, startTS) {
			list, added = append(list, startTS), true
		}
	}
	return slices.Clip(list[max(len(list)-maxBypassed, 0):]), added
}

// Fingerprint adds b to the fingerprint of its owner.
func (b *Bypass) Fingerprint(h *sm.Hash) {
	h.Bool(b != nil)
	if b != nil {
		h.TS(b.readTS)
		h.Timestamps(b.resolved)
		h.Timestamps(b.committed)
	}
}
