package dump

import (
	"bytes"
	"context"
	"errors"
	"io"
	"iter"
	"slices"
	"sync/atomic"
	"time"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/internal/dumpfile"
	"github.com/tikvx/tikvx/app/internal/rangeread"
)

// checkRange returns a NotEmptyError unless each key in the range has its value in src, or the load overwrites. It
// reads src up to the last key of the range, and passes these pairs to visit.
func (l *loader) checkRange(
	ctx context.Context, src dumpfile.Source, visit func(p dumpfile.Pair, exists bool) error,
) error {
	pages := l.readStored(ctx)
	defer pages.Close()
	stored, err := pages.Next()
	l.rangeHadKeys = len(stored) > 0
	if err != nil || len(stored) == 0 || l.opts.Overwrite {
		return err
	}
	for src = l.begin(ctx, Comparing, src); len(stored) > 0; {
		p, err := src.Next()
		if err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		order := bytes.Compare(p.Key, stored[0].Key)
		switch {
		case err != nil || order > 0:
			return &NotEmptyError{Key: stored[0].Key}
		case order == 0 && !bytes.Equal(p.Value, stored[0].Value):
			return &NotEmptyError{Key: stored[0].Key, InInput: true}
		case order == 0:
			stored = stored[1:]
		}
		if err := visit(p, order == 0); err != nil {
			return err
		}
		if len(stored) == 0 {
			if stored, err = pages.Next(); err != nil {
				return err
			}
		}
	}
	return nil
}

// maxRuns bounds the memory of foundPairs. An interrupted load leaves about one run for each writer.
const maxRuns = 1 << 16

// foundPairs records which pairs of the input the check of the range has found in the cluster, so that the load skips
// them without reading them again.
type foundPairs struct {
	// runs has the pairs to skip, by their index in the input. skipped is their number, and next the index of the pair
	// that add gets next.
	runs          []pairRun
	skipped, next int64
	// lastOther is the greatest found key that is in no run. Up to that key, the writers look for existing keys. It is nil
	// if there is no such key, and empty but not nil if it is the empty key.
	lastOther []byte
}

// pairRun is the pairs of the input from the index start up to, but excluding, end.
type pairRun struct{ start, end int64 }

// add records whether the next pair of the input exists. It joins a run only if maySkip is set.
func (f *foundPairs) add(k []byte, exists, maySkip bool) {
	i, n := f.next, len(f.runs)
	f.next++
	switch {
	case !exists:
	case n > 0 && f.runs[n-1].end == i:
		f.runs[n-1].end++
		f.skipped++
	case maySkip && n < maxRuns:
		f.runs = append(f.runs, pairRun{start: i, end: i + 1})
		f.skipped++
	default:
		f.lastOther = append(slices.Grow(f.lastOther[:0], 1), k...)
	}
}

// skip returns the pairs of src, which is the whole input, without those in runs.
func (f *foundPairs) skip(src dumpfile.Source) dumpfile.Source {
	if len(f.runs) == 0 {
		return src
	}
	runs, next := f.runs, int64(0)
	return dumpfile.SourceFunc(func() (dumpfile.Pair, error) {
		for {
			p, err := src.Next()
			next++
			if err != nil || len(runs) == 0 || next <= runs[0].start {
				return p, err
			}
			if next == runs[0].end {
				runs = runs[1:]
			}
		}
	})
}

// mayInclude reports whether a batch may include found pairs that were not skipped.
func (f *foundPairs) mayInclude(batch []dumpfile.Pair) bool {
	return f.lastOther != nil && bytes.Compare(batch[0].Key, f.lastOther) <= 0
}

// readStored returns the cluster's pairs, for a comparison with the input. The caller must close the stream.
func (l *loader) readStored(ctx context.Context) *rangeread.Stream {
	return rangeread.Regions{
		Op: "load", Range: l.report.Range, Client: l.db, Admin: l.admin(), Scan: l.newScan(),
		TempDir: l.opts.TempDir, Retry: retryRead, Readers: max(l.writers()/writersPerReader, 1), Logger: l.opts.Logger,
	}.Stream(ctx)
}

// retryRead makes up to maxAttempts attempts at a read, as for a batch of writes. That is enough to outlast a leader
// election.
func retryRead(ctx context.Context, read func() error) error {
	for attempt := 1; ; attempt++ {
		if err := read(); attempt == maxAttempts || !app.Retryable(err) || ctx.Err() != nil {
			return err
		}
	}
}

// maxSnapshotAge is how long the pages of a comparison share a read timestamp.
const maxSnapshotAge = time.Second

// newScan returns a scan of data that is at least as new as at this call. It renews its read timestamp, so that a long
// comparison needs no GC barrier, but not for each page, which would double the round trips.
func (l *loader) newScan() rangeread.ScanFunc {
	if l.raw != nil {
		return l.raw.Scan
	}
	type datedSnapshot struct {
		*app.Snapshot
		taken time.Time
	}
	var shared atomic.Pointer[datedSnapshot]
	return func(ctx context.Context, opts ...app.ScanOption) iter.Seq2[app.KV, error] {
		current := shared.Load()
		if current == nil || time.Since(current.taken) > maxSnapshotAge {
			taken := time.Now()
			snapshot, err := l.db.Snapshot(ctx, app.NotFillCache())
			if err != nil {
				return func(yield func(app.KV, error) bool) { yield(app.KV{}, err) }
			}
			current = &datedSnapshot{Snapshot: snapshot, taken: taken}
			shared.Store(current)
		}
		return current.Scan(ctx, opts...)
	}
}

// withoutExisting returns the pairs of a batch that the cluster lacks. It fails if a key has another value there.
func withoutExisting(
	ctx context.Context, batch []dumpfile.Pair, get func(context.Context, [][]byte) (app.Pairs, error),
) (missing []dumpfile.Pair, _ error) {
	stored, err := get(ctx, dumpfile.KeysOf(batch))
	if err != nil {
		return nil, err
	}
	for _, p := range batch {
		switch value, err := stored.Get(p.Key); {
		case err != nil:
			missing = append(missing, p)
		case !bytes.Equal(value, p.Value):
			return nil, &NotEmptyError{Key: bytes.Clone(p.Key), InInput: true}
		}
	}
	return missing, nil
}
