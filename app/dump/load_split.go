package dump

import (
	"bytes"
	"cmp"
	"context"
	"fmt"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/internal/rangeread"
)

const (
	// defaultRegionSize is much less than TiKV's region size, so that the chunks in flight lie in several regions. PD
	// merges small regions later.
	defaultRegionSize = 4 << 20
	maxSplits         = 1024
)

// splitKeys selects split keys from pairs that arrive in key order, with about the same number of bytes between any two
// split keys. The total size of the pairs is not known in advance.
type splitKeys struct {
	// stride is the distance in bytes. If it is negative, no keys are selected.
	stride int64
	keys   [][]byte
	// offsets[i] is the total size of the pairs before keys[i].
	offsets []int64
}

func (l *loader) newSplitKeys() splitKeys {
	return splitKeys{stride: cmp.Or(l.opts.RegionSize, defaultRegionSize)}
}

// offer selects k as a split key if it lies at least stride bytes after the previous one. offset is the total size of
// the pairs before k. Above maxSplits keys, offer drops every other key and doubles the stride.
func (s *splitKeys) offer(k []byte, offset int64) {
	previous := int64(0)
	if n := len(s.offsets); n > 0 {
		previous = s.offsets[n-1]
	}
	if s.stride < 0 || offset-previous < s.stride {
		return
	}
	s.keys, s.offsets = append(s.keys, bytes.Clone(k)), append(s.offsets, offset)
	if len(s.keys) <= maxSplits {
		return
	}
	n := len(s.keys) / 2
	for i := range n {
		s.keys[i], s.offsets[i] = s.keys[2*i+1], s.offsets[2*i+1]
	}
	s.keys, s.offsets, s.stride = s.keys[:n], s.offsets[:n], 2*s.stride
}

// split splits regions at keys. It scatters them only if the range is empty, because moving data is expensive.
func (l *loader) split(ctx context.Context, keys [][]byte, isEmpty bool) error {
	if len(keys) == 0 {
		return nil
	}
	l.begin(ctx, Splitting, nil)
	admin := l.db.Admin()
	if l.raw != nil {
		admin = admin.Raw()
	}
	var scatter app.SplitOption
	if isEmpty {
		scatter = app.ScatterWithoutWaiting()
	}
	regions, err := admin.SplitRegions(ctx, keys, scatter)
	l.report.Splits = len(regions)
	if err != nil && ctx.Err() == nil {
		l.warn(fmt.Errorf("the range could not be split and scattered, so the load may be slower: %w", err))
	}
	return rangeread.ContextError(ctx, "load")
}
