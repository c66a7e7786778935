package key

import (
	"bytes"
	"cmp"

	"github.com/tikvx/tikvx/ports"
)

// Bounded returns r with a stand-in for an unbounded end, for the commands that take an empty end key literally. The
// stand-in is above every stored key and above r.Start, however long that is.
func (c Codec) Bounded(r ports.KeyRange) ports.KeyRange {
	if len(r.End) == 0 {
		r.End = c.above(r.Start).AboveAll()
	}
	return r
}

// Fit lowers the end of a range whose keys all lie in one region, so that it does not exceed the region's end in PD's
// key space. That is necessary if the region's end is not a complete encoded key. An unbounded range is not changed.
//
// If no end key fits between the region's last possible key and the region's end, the result ends before that key,
// which is returned as last. Only then can the result be empty. It is never reversed.
func (c Codec) Fit(r ports.KeyRange, regionEnd []byte) (fitted ports.KeyRange, last []byte) {
	if !c.exceeds(r.End, regionEnd) {
		return r, nil
	}
	if end := c.above(r.Start).UserEnd(nil, regionEnd); len(end) > 0 {
		r.End = end
	}
	if !c.exceeds(r.End, regionEnd) {
		return r, nil
	}
	last = r.End[:len(r.End)-1]
	if len(last) == 0 { // as an end key, this would mean "unbounded"
		return ports.KeyRange{Start: r.End, End: r.End}, last
	}
	return ports.KeyRange{Start: r.Start, End: last}, last
}

// exceeds reports whether the user key that ends a range lies past a region's end.
func (c Codec) exceeds(end, regionEnd []byte) bool {
	if len(end) == 0 || len(regionEnd) == 0 {
		return false
	}
	var short [64]byte
	return bytes.Compare(c.RegionKey(short[:0], end), regionEnd) > 0
}

// above returns a codec whose AboveAll and UserEnd are longer than start, which as a bound can be longer than any key.
func (c Codec) above(start []byte) Codec {
	length := len(start)
	if c.Keyspace != nil {
		length += PrefixLen
	}
	c.Longest = max(cmp.Or(c.Longest, DefaultLongest), length)
	return c
}
