package backup

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"time"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/dump"
	"github.com/tikvx/tikvx/internal/dumpfile"
	"github.com/tikvx/tikvx/internal/rangeread"
	"github.com/tikvx/tikvx/ports"
)

// Export writes one moment of a backup to w, as a dump. It needs no cluster and no lock, so [Run] may go on meanwhile.
//
// The report's Header has the timestamp of the dump. If [ExportOptions].At lies inside a segment that was made by
// comparing two snapshots (see [Run]), the moment is rounded down to the segment's start, which is no error.
//
// Export verifies all files that it needs before it writes its first line. If one is damaged, it uses an older base
// where that helps, and otherwise fails with [ErrDamaged]. It fails with [ErrGap] or [ErrMismatch] for a moment that
// cannot be restored. If the backup has a gap, a call without At fails with ErrGap too: the source may have been
// replaced, and its newest state is then rarely what is wanted. A call without At also fails with ErrGap if the newest
// segments follow a missing file.
//
// Memory use does not grow with the data; changes beyond 32 MiB are sorted in a temporary file. After an error the
// output lacks its last line. Export does not close w.
func Export(ctx context.Context, dir fs.FS, w io.Writer, opts ExportOptions) (report dump.WriteReport, _ error) {
	if ctx == nil || dir == nil || w == nil {
		return report, rangeread.Misuse("export", "argument", "nil")
	}
	f, err := openFolder(dir)
	if err == nil && len(f.missing()) > 0 { // a listing can miss a file that is published meanwhile
		f, err = openFolder(dir)
	}
	if err == nil {
		err = f.export(ctx, w, opts, &report)
	}
	return report, wrap("export", err)
}

// wrap names the operation in an error that is not the client's.
func wrap(op string, err error) error {
	if _, isNamed := err.(*app.Error); err == nil || isNamed {
		return err
	}
	return fmt.Errorf("tikvx: %s: %w", op, err)
}

func (f *folder) export(ctx context.Context, w io.Writer, opts ExportOptions, report *dump.WriteReport) error {
	if dumpfile.IsWhole(opts.Range) {
		opts.Range = f.keys
	}
	if dumpfile.IsReversed(opts.Range) || !dumpfile.Covers(f.keys, opts.Range) {
		return rangeread.Misuse("export", "range", "not inside the range of the backup")
	}
	if opts.At == 0 {
		switch intervals := f.intervals(); {
		case len(intervals) == 0:
			return fmt.Errorf("%w: it has no base", ErrGap)
		case hasGap(intervals):
			return fmt.Errorf("%w: it has a gap, so its source may have been replaced; name a moment", ErrGap)
		case intervals[len(intervals)-1].Through < f.newest().through:
			return fmt.Errorf("%w: a file is missing after %s, so the newer ones cannot be used; name a moment", ErrGap,
				describe(intervals[len(intervals)-1].Through))
		default:
			opts.At = intervals[len(intervals)-1].Through
		}
	}
	m, err := f.prepare(ctx, opts.At, opts.Range, opts.TempDir)
	if err != nil {
		return err
	}
	defer m.changes.Close()
	if !opts.AcceptMismatch {
		if err := f.checkMismatch(ctx, m, opts.TempDir); err != nil {
			return err
		}
	}
	report.Header = dump.Header{Version: dump.Version, Range: opts.Range, Timestamp: m.at}
	if opts.Gzip {
		return compress(w, func(w io.Writer) error { return f.writeDump(ctx, m, w, report) })
	}
	return f.writeDump(ctx, m, w, report)
}

// describe returns a timestamp with its time.
func describe(ts ports.Timestamp) string {
	return fmt.Sprintf("%d (%s)", uint64(ts), ts.Time().UTC().Format(time.RFC3339))
}

// compress calls write with a writer that compresses into w.
func compress(w io.Writer, write func(io.Writer) error) error {
	z, _ := gzip.NewWriterLevel(w, gzip.BestSpeed) // the level is valid
	if err := write(z); err != nil {
		return err
	}
	return z.Close()
}

// moment is a verified base with the sorted changes up to a timestamp.
type moment struct {
	base    entry
	at      ports.Timestamp
	keys    app.KeyRange
	changes dumpfile.Sorter
}

// prepare reads the files of a moment, and avoids damaged ones where it can. The caller closes the result's changes.
func (f *folder) prepare(ctx context.Context, at ports.Timestamp, keys app.KeyRange, tempDir string) (*moment, error) {
	var damage error
	for isFirst := true; ; isFirst = false {
		files := f.chain(at)
		if len(files) == 0 {
			return nil, cmp.Or(damage, f.gapError(at))
		}
		// Read the first lines of the other bases. One may report a mismatch whose marker file is missing. One that
		// belongs to another backup must leave the catalog, or it would shorten the interval that a marker covers.
		if isFirst {
			if _, err := f.checkAll(ctx, f.without(files[0]).bases, false); err != nil {
				return nil, err
			}
		}
		m := &moment{base: files[0], at: at, keys: keys}
		m.changes = dumpfile.Sorter{Dir: tempDir, RunSize: dumpfile.DefaultRunSize}
		err := f.collect(ctx, m, files[1:])
		if err == nil {
			return m, nil
		}
		m.changes.Close()
		var defect *FileError
		if !errors.As(err, &defect) {
			return nil, err
		}
		damage, f.catalog = cmp.Or(damage, err), f.without(defect.entry)
	}
}

func (f *folder) gapError(at ports.Timestamp) error {
	intervals := f.intervals()
	for i := len(intervals) - 1; i >= 0; i-- {
		if end := intervals[i].Through; end < at {
			return fmt.Errorf("%w: the last one before %s is %s", ErrGap, describe(at), describe(end))
		}
	}
	if len(intervals) == 0 {
		return fmt.Errorf("%w: it has no base", ErrGap)
	}
	return fmt.Errorf("%w: it begins at %s", ErrGap, describe(intervals[0].From))
}

// collect verifies the base of a moment, and sorts the changes of its segments. If m.at lies inside a segment that is
// not exact, collect rounds it down to the segment's start.
func (f *folder) collect(ctx context.Context, m *moment, segments []entry) error {
	if err := f.check(ctx, m.base, true); err != nil {
		return err
	}
	order := 0
	for _, s := range segments {
		err := f.read(ctx, s, func(r *fileReader) error {
			if m.at < s.through && !r.segment.exact {
				m.at = s.after
			}
			return dumpfile.Drain(r, func(p dumpfile.Pair) error {
				if r.segment.timestamp > m.at || !m.keys.Contains(p.Key) {
					return nil
				}
				order++
				p.Line = order
				return m.changes.Add(p)
			})
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// pairs passes the pairs of a moment to visit, in key order.
func (f *folder) pairs(ctx context.Context, m *moment, visit func(*dumpfile.Pair) error) error {
	changes, err := m.changes.Sorted()
	if err != nil {
		return err
	}
	return f.read(ctx, m.base, func(base *fileReader) error {
		return join(base, changes, func(old, change *dumpfile.Pair) error {
			if p := cmp.Or(change, old); p.Expires != dumpfile.Gone && m.keys.Contains(p.Key) {
				return visit(p)
			}
			return nil
		})
	})
}

// join calls visit for each key of two sorted sources, with nil for a source that lacks the key.
func join(left, right dumpfile.Source, visit func(left, right *dumpfile.Pair) error) error {
	var pairs [2]dumpfile.Pair
	var current [2]*dumpfile.Pair
	for order := 0; ; {
		for i, isUsed := range [2]bool{order <= 0, order >= 0} {
			if !isUsed {
				continue
			}
			var err error
			current[i] = &pairs[i]
			pairs[i], err = [2]dumpfile.Source{left, right}[i].Next()
			if errors.Is(err, io.EOF) {
				current[i] = nil
			} else if err != nil {
				return err
			}
		}
		l, r := current[0], current[1]
		switch {
		case l == nil && r == nil:
			return nil
		case r == nil:
			order = -1
		case l == nil:
			order = 1
		default:
			order = bytes.Compare(l.Key, r.Key)
		}
		if order < 0 {
			r = nil
		} else if order > 0 {
			l = nil
		}
		if err := visit(l, r); err != nil {
			return err
		}
	}
}

func (f *folder) writeDump(ctx context.Context, m *moment, w io.Writer, report *dump.WriteReport) error {
	text, sum := dumpfile.AppendHeader(nil, (*dumpfile.Header)(&report.Header)), dumpfile.NewChecksum()
	err := f.pairs(ctx, m, func(p *dumpfile.Pair) error {
		sum.Add(p)
		report.Keys++
		report.Bytes += int64(p.Size())
		text = dumpfile.AppendRow(text, p)
		if len(text) < dumpfile.BlockSize {
			return nil
		}
		_, err := w.Write(text)
		text = text[:0]
		return cmp.Or(err, rangeread.ContextError(ctx, "export"))
	})
	if err != nil {
		return err
	}
	if _, err := w.Write(dumpfile.AppendTrailer(text, sum)); err != nil {
		return err
	}
	report.Checksum = sum.Text()
	return nil
}
