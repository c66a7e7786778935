package dump

import (
	"bytes"
	"context"
	"errors"
	"io"
	"iter"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/internal/dumpfile"
	"github.com/tikvx/tikvx/app/internal/rangeread"
)

// checkRange returns a NotEmptyError unless each key in the range has its value in src, or the load overwrites. It
// reads src up to the last key of the range, and passes these pairs to visit.
func (l *loader) checkRange(
	ctx context.Context, src dumpfile.Source, visit func(p dumpfile.Pair, exists bool) error,
) (isEmpty bool, _ error) {
	pages := l.readStored(ctx)
	defer pages.Close()
	stored, err := pages.Next()
	if err != nil || len(stored) == 0 || l.opts.Overwrite {
		return len(stored) == 0, err
	}
	for src = l.begin(ctx, Comparing, src); len(stored) > 0; {
		p, err := src.Next()
		if err != nil && !errors.Is(err, io.EOF) {
			return false, err
		}
		order := bytes.Compare(p.Key, stored[0].Key)
		switch {
		case err != nil || order > 0:
			return false, &NotEmptyError{Key: stored[0].Key}
		case order == 0 && !bytes.Equal(p.Value, stored[0].Value):
			return false, &NotEmptyError{Key: stored[0].Key, InInput: true}
		case order == 0:
			stored = stored[1:]
		}
		if err := visit(p, order == 0); err != nil {
			return false, err
		}
		if len(stored) == 0 {
			if stored, err = pages.Next(); err != nil {
				return false, err
			}
		}
	}
	return false, nil
}

// readStored returns the cluster's pairs, for a comparison with the input. The caller must close the stream.
func (l *loader) readStored(ctx context.Context) *rangeread.Stream {
	admin := l.db.Admin()
	if l.raw != nil {
		admin = admin.Raw()
	}
	return rangeread.Regions{
		Op: "load", Range: l.report.Range, Client: l.db, Admin: admin, Scan: l.scanCurrent, TempDir: l.opts.TempDir,
		Retry: retryRead, Readers: max(l.writers()/writersPerReader, 1), Logger: l.opts.Logger,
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

// scanCurrent scans the current data. Each page of a comparison has its own read timestamp, so that a long comparison
// needs no GC barrier.
func (l *loader) scanCurrent(ctx context.Context, opts ...app.ScanOption) iter.Seq2[app.KV, error] {
	if l.raw != nil {
		return l.raw.Scan(ctx, opts...)
	}
	snapshot, err := l.db.Snapshot(ctx, app.NotFillCache())
	if err != nil {
		return func(yield func(app.KV, error) bool) { yield(app.KV{}, err) }
	}
	return snapshot.Scan(ctx, opts...)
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
