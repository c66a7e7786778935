package dump

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/core/key"
)

var (
	// errUnsorted ends a survey at the first key that is not greater than its predecessor.
	errUnsorted = errors.New("the keys are not in ascending order")
	errChanged  = errors.New("the file changed during the load")
)

// verify reads the whole input, sets l.reopen, and returns the split keys. in is the open input of r, and rewind is nil
// if r can be read only once.
func (l *loader) verify(ctx context.Context, in *input, r io.Reader, rewind func() error) ([][]byte, error) {
	if rewind != nil {
		reopen := func() (*input, error) {
			if err := rewind(); err != nil {
				return nil, err
			}
			again, err := openInput(r, &l.opts, l.rulesOf)
			if err == nil && again.raw != in.raw {
				err = errChanged
			}
			return again, err
		}
		splits, err := l.survey(ctx, in)
		if !errors.Is(err, errUnsorted) {
			l.warnOf(in)
			l.reopen = func() (source, error) {
				again, err := reopen()
				return &verifiedSource{src: again, left: l.report.Keys, keys: l.report.Range}, err
			}
			return splits, err
		}
		if in, err = reopen(); err != nil {
			return nil, err
		}
	}
	if err := drain(l.begin(ctx, Verifying, in), l.sorter.add); err != nil {
		return nil, err
	}
	l.warnOf(in)
	pairs := l.report.Read
	l.reopen = l.sorter.sorted
	sorted, err := l.reopen()
	if err != nil {
		return nil, err
	}
	splits, err := l.survey(ctx, sorted)
	if err == nil {
		l.report.Duplicates = pairs - l.report.Keys
	}
	return splits, err
}

// defaultRaftEntrySize is the default of TiKV's raftstore.raft-entry-max-size, which limits the size of a write.
const defaultRaftEntrySize = 8 << 20

// warnOf reports the warnings of an input that has been read, and a dump's pair that stores reject by default. Other
// input has passed the client's limits.
func (l *loader) warnOf(in *input) {
	l.report.Warnings = append(l.report.Warnings, in.warnings()...)
	if in.header != nil && in.largestSize > defaultRaftEntrySize {
		l.report.Warnings = append(l.report.Warnings, fmt.Errorf(
			"line %d: the key with its value has %d bytes; the stores need a raft-entry-max-size above that",
			in.largestLine, in.largestSize))
	}
}

// survey reads ascending pairs to their end, and returns the split keys.
func (l *loader) survey(ctx context.Context, src source) ([][]byte, error) {
	s := &surveyor{src: src, report: &l.report, splits: splitKeys{stride: cmp.Or(l.opts.RegionSize, defaultRegionSize)}}
	err := drain(l.begin(ctx, Verifying, s), nil)
	return s.splits.keys, err
}

// surveyor passes ascending pairs on. At their end it sets the report's Keys, Bytes and Range.
type surveyor struct {
	src         source
	report      *LoadReport
	splits      splitKeys
	keys, bytes int64
	first, last []byte
}

func (s *surveyor) next() (pair, error) {
	p, err := s.src.next()
	switch {
	case errors.Is(err, io.EOF):
		if s.report.Keys, s.report.Bytes = s.keys, s.bytes; s.report.Header == nil && s.keys > 0 {
			s.report.Range = app.KeyRange{Start: s.first, End: key.Next(s.last)}
		}
		return pair{}, err
	case err != nil:
		return pair{}, err
	case s.keys == 0:
		s.first = bytes.Clone(p.key)
	case bytes.Compare(p.key, s.last) <= 0:
		return pair{}, errUnsorted
	}
	s.splits.offer(p.key, s.bytes)
	s.keys, s.bytes, s.last = s.keys+1, s.bytes+int64(p.size()), append(s.last[:0], p.key...)
	return p, nil
}

// verifiedSource reads a file again, and fails if its number of keys or its range is not the verified one.
type verifiedSource struct {
	src  source
	left int64
	keys app.KeyRange
	// last is the previous key, if started is set.
	last    []byte
	started bool
}

func (s *verifiedSource) next() (pair, error) {
	p, err := s.src.next()
	switch {
	case errors.Is(err, io.EOF) && s.left > 0:
		return pair{}, errChanged
	case err != nil:
		return pair{}, err
	case s.left == 0 || !s.keys.Contains(p.key) || s.started && bytes.Compare(p.key, s.last) <= 0:
		return pair{}, errChanged
	}
	s.left, s.last, s.started = s.left-1, append(s.last[:0], p.key...), true
	return p, nil
}

const (
	// defaultRegionSize is much less than TiKV's region size, so that the chunks in flight lie in several regions. PD
	// merges small regions later.
	defaultRegionSize = 4 << 20
	maxSplits         = 1024
)

// splitKeys selects keys at equal distances from ascending pairs of unknown total size.
type splitKeys struct {
	// stride is the distance in bytes. If it is negative, no keys are selected.
	stride int64
	keys   [][]byte
	// offsets has the size of the pairs before each of the keys.
	offsets []int64
}

// offer considers a key that follows pairs of the given total size.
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
	if l.report.Splits = len(regions); err != nil && ctx.Err() == nil {
		l.report.Warnings = append(l.report.Warnings, fmt.Errorf("the load may be slower: %w", err))
	}
	return contextError(ctx, "load")
}
