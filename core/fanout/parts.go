package fanout

import (
	"bytes"
	"slices"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// Parts divides a key range among workers, region by region. One free worker at a time locates the next region, and
// takes the part of the range that lies in it. If that region splits afterwards, the worker still processes its whole
// part, in one share per region.
//
//	rest of the range ──Next──▶ looking for the region ──Enter──▶ part of a worker ──Leave──▶ done
//
// The parent owns the calls, and numbers its workers from 0, as Next does. It must call Start first. Not safe for
// concurrent use.
type Parts struct {
	// rest is the range that no worker has taken yet; it is valid only if more is set. locating is the worker that is
	// locating the first region of rest, or -1.
	rest     ports.KeyRange `fp:"shared"`
	more     bool
	locating int
	taken    int
	list     []part
}

// part is one worker's range. rest is the unprocessed remainder, and share is the prefix of rest that the current
// request covers.
type part struct {
	busy        bool
	rest, share ports.KeyRange `fp:"shared"`
}

// Start sets the range to divide. Its memory is borrowed.
func (p *Parts) Start(r ports.KeyRange) {
	clear(p.list)
	*p = Parts{rest: r, more: !r.Empty(), locating: -1, list: p.list[:0]}
}

// Next returns a free worker, which must locate the region that contains From. It returns -1 if nothing is left, all
// workers are busy, or another worker is already locating a region.
func (p *Parts) Next(workers int) int {
	if !p.more || p.locating >= 0 {
		return -1
	}
	i := slices.IndexFunc(p.list, func(x part) bool { return !x.busy })
	switch {
	case i < 0 && len(p.list) >= workers:
		return -1
	case i < 0:
		i = len(p.list)
		p.list = append(p.list, part{})
	}
	p.locating, p.list[i] = i, part{busy: true, rest: p.rest}
	return i
}

// Busy reports whether a worker is locating a region or has a part.
func (p *Parts) Busy(i int) bool { return i >= 0 && i < len(p.list) && p.list[i].busy }

// From returns the key at which a worker continues.
func (p *Parts) From(i int) []byte { return p.list[i].rest.Start }

// Enter returns the share of a worker's part that lies in a region, whose bounds are in PD's key space. If the worker
// was locating the next region, that share becomes its part.
func (p *Parts) Enter(env *sm.Env, i int, region ports.KeyRange) ports.KeyRange {
	w := &p.list[i]
	w.share = Clip(env, w.rest, region)
	if p.locating == i {
		p.locating, p.taken, w.rest = -1, p.taken+1, w.share
		p.rest, p.more = Behind(p.rest, w.share)
	}
	return w.share
}

// Skip marks the worker's keys before next as done. next must lie in the worker's share.
func (p *Parts) Skip(i int, next []byte) { p.list[i].rest.Start = next }

// Leave records that a worker's share is done. If it was the part's last share, Leave frees the worker and returns
// false.
func (p *Parts) Leave(i int) bool {
	w := &p.list[i]
	rest, more := Behind(w.rest, w.share)
	*w = part{busy: more}
	if more {
		w.rest = rest
	}
	return more
}

// Drop abandons a worker's part. If the worker was locating the next region, the rest of the range is abandoned too.
func (p *Parts) Drop(i int) {
	if p.list[i] = (part{}); p.locating == i {
		p.locating, p.more = -1, false
	}
}

// Taken returns the number of parts that were taken.
func (p *Parts) Taken() int { return p.taken }

// Idle reports whether no worker is busy. More reports whether some of the range has not been taken by a worker.
func (p *Parts) Idle() bool { return !slices.ContainsFunc(p.list, func(x part) bool { return x.busy }) }
func (p *Parts) More() bool { return p.more } // see Idle

// Rest returns the unfinished parts of the range, in key order.
func (p *Parts) Rest() []ports.KeyRange {
	var left []ports.KeyRange
	for i := range p.list {
		if p.list[i].busy && i != p.locating {
			left = append(left, p.list[i].rest)
		}
	}
	if p.more {
		left = append(left, p.rest)
	}
	slices.SortFunc(left, func(a, b ports.KeyRange) int { return bytes.Compare(a.Start, b.Start) })
	return left
}

// Clip truncates r at the end of the region in which it starts. The region's bounds are in PD's key space.
func Clip(env *sm.Env, r, region ports.KeyRange) ports.KeyRange {
	end := env.Codec.UserBound(nil, region.End)
	if len(end) > 0 && (len(r.End) == 0 || bytes.Compare(end, r.End) < 0) {
		r.End = end
	}
	return r
}

// Behind returns the remainder of whole after its prefix first, and whether that remainder is non-empty.
func Behind(whole, first ports.KeyRange) (ports.KeyRange, bool) {
	rest := ports.KeyRange{Start: first.End, End: whole.End}
	return rest, len(first.End) > 0 && !rest.Empty()
}

// CloneInto makes dst an independent copy, reusing dst's buffers.
func (p *Parts) CloneInto(dst *Parts) {
	list := append(dst.list[:0], p.list...)
	*dst = *p
	dst.list = list
}

// Fingerprint adds all state that affects later steps to h.
func (p *Parts) Fingerprint(h *sm.Hash) {
	h.Range(p.rest)
	h.Bool(p.more)
	h.Int(p.locating)
	h.Int(p.taken)
	h.Int(len(p.list))
	for i := range p.list {
		h.Bool(p.list[i].busy)
		h.Range(p.list[i].rest)
		h.Range(p.list[i].share)
	}
}
