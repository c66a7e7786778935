package lock

import (
	"slices"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// txnSet is a set of start timestamps, used for the transactions whose locks a read may ignore or read through.
// Elements of list are never overwritten, because request headers share its memory.
type txnSet struct {
	list []ports.Timestamp
	// index duplicates list once it is too long for a linear search.
	index map[ports.Timestamp]struct{} `fp:"-"`
}

// maxLinearSearch is the list length up to which a txnSet uses a linear search.
const maxLinearSearch = 32

// add inserts a transaction and reports whether it was new.
func (p *txnSet) add(startTS ports.Timestamp) bool {
	if len(p.list) < maxLinearSearch {
		if slices.Contains(p.list, startTS) {
			return false
		}
		p.list = append(p.list, startTS)
		return true
	}
	if p.index == nil {
		p.index = make(map[ports.Timestamp]struct{}, 2*len(p.list))
		for _, member := range p.list {
			p.index[member] = struct{}{}
		}
	}
	if _, member := p.index[startTS]; member {
		return false
	}
	p.index[startTS] = struct{}{}
	p.list = append(p.list, startTS)
	return true
}

// has reports whether a transaction is in the set.
func (p *txnSet) has(startTS ports.Timestamp) bool {
	if p.index == nil {
		return slices.Contains(p.list, startTS)
	}
	_, member := p.index[startTS]
	return member
}

// without returns the transactions that are not in other. The caller must not modify the list.
func (p *txnSet) without(other *txnSet) []ports.Timestamp {
	if len(other.list) == 0 {
		return slices.Clip(p.list)
	}
	return slices.DeleteFunc(slices.Clone(p.list), other.has)
}

func (p *txnSet) clone() txnSet { return txnSet{list: slices.Clone(p.list)} }

func (p *txnSet) fingerprint(h *sm.Hash) { h.Timestamps(p.list) }
