package app

import (
	"bytes"
	"slices"

	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/ports"
)

// mergeLocked overlays a page with the versions that a pessimistic transaction has locked. covered is the key range of
// the page.
func (s *scan) mergeLocked(page []ports.KV, covered ports.KeyRange, locked *buffer.View) []ports.KV {
	c := locked.Ascend(covered)
	if !c.Valid() {
		return page
	}
	if s.settings.reverse {
		slices.Reverse(page)
	}
	merged := make([]ports.KV, 0, len(page)+1)
	for _, kv := range page {
		for ; c.Valid() && bytes.Compare(c.Key(), kv.Key) < 0; c.Next() {
			merged = appendLocked(merged, &c, s)
		}
		if c.Valid() && bytes.Equal(c.Key(), kv.Key) {
			merged = appendLocked(merged, &c, s)
			c.Next()
			continue
		}
		merged = append(merged, kv)
	}
	for ; c.Valid(); c.Next() {
		merged = appendLocked(merged, &c, s)
	}
	if s.settings.reverse {
		slices.Reverse(merged)
	}
	return merged
}

func appendLocked(list []ports.KV, c *buffer.Cursor, s *scan) []ports.KV {
	if c.Deleted() {
		return list
	}
	kv := ports.KV{Key: bytes.Clone(c.Key())}
	if !s.settings.keysOnly {
		kv.Value = bytes.Clone(c.Value())
	}
	return append(list, kv)
}

// coveredRange returns the key range that a page has read, given the remaining range before and after the page.
func coveredRange(before, after ports.KeyRange, more, reverse bool) ports.KeyRange {
	switch {
	case !more:
		return before
	case reverse:
		return ports.KeyRange{Start: after.End, End: before.End}
	}
	return ports.KeyRange{Start: before.Start, End: after.Start}
}
