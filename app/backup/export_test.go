package backup

import (
	"bytes"
	"context"
	"io"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/dump"
	"github.com/tikvx/tikvx/app/internal/dumpfile"
	"github.com/tikvx/tikvx/ports"
)

// stored is a folder that Run wrote in version 1 of the format. Later versions must read it, so it never changes.
const stored = "testdata/version1"

// The timestamps of the stored folder.
const (
	firstBase      = 463267587948806144
	firstCommit    = 463267587975020545
	secondCommit   = 463267587975020547
	comparedCommit = 463267587975282688
	secondBase     = 463267593715712000
	mismatchedBase = 463267598958592000
	beforeGap      = 463267599745024000
	afterGap       = 463267600269836289
	lastPosition   = 463267600531456000
)

var storedRange = app.KeyRange{Start: []byte("a"), End: []byte("z\xff")}

func TestStoredFolderIsRead(t *testing.T) {
	require.Equal(t, Status{
		Job: "a46dcaipbstxupwx", Barrier: "backup-a46dcaipbstxupwx", Cluster: sim.ClusterID, Keyspace: 7, Range: storedRange,
		Intervals: []Interval{
			{firstBase, secondBase, false}, {secondBase + 1, mismatchedBase - 1, true}, {mismatchedBase, beforeGap, false},
			{afterGap, lastPosition, false},
		},
		Gaps: []Span{{beforeGap, afterGap}}, LastDumpKeys: -1,
		Position: lastPosition, LastDump: afterGap, Dumps: 4, Segments: 10, Bytes: 3177,
	}, inspect(t, os.DirFS(stored)))
	for at, want := range map[ports.Timestamp]any{
		0:                ErrGap,
		firstBase - 1:    ErrGap,
		firstCommit - 1:  data{"a": "1", "b": "1", "lost": "1"},
		firstCommit:      data{"a": "two\nlines, \"ü\"", "c\xff": "\x00\xff", "lost": "1"},
		secondCommit:     data{"b": "2", "c\xff": "\x00\xff", "lost": "1"},
		comparedCommit:   data{"b": "3", "c\xff": "\x00\xff", "lost": "1"},
		secondBase + 1:   ErrMismatch,
		beforeGap:        data{"b": "3", "c\xff": "\x00\xff"},
		beforeGap + 1:    ErrGap,
		lastPosition:     data{"new": "1"},
		lastPosition + 1: ErrGap,
	} {
		pairs, ts, err := export(os.DirFS(stored), ExportOptions{At: at})
		if wantErr, fails := want.(error); fails {
			require.ErrorIs(t, err, wantErr, "at %d", at)
			continue
		}
		require.NoError(t, err)
		require.Equal(t, want, pairs, "at %d", at)
		require.Equal(t, at, ts)
	}
}

func TestStoredFolderWouldBeWrittenTheSame(t *testing.T) {
	files := contents(t, stored)
	f, err := openFolder(files)
	require.NoError(t, err)
	require.Equal(t, string(files[identityName].Data), string(f.encode()))
	for _, e := range f.segments {
		require.NoError(t, f.read(t.Context(), e, func(r *fileReader) error {
			var changes []app.Change
			err := dumpfile.Drain(r, func(p dumpfile.Pair) error {
				isDeleted := p.Expires == dumpfile.Gone
				changes = append(changes, app.Change{
					Key: bytes.Clone(p.Key), Value: bytes.Clone(p.Value), Deleted: isDeleted, CommitTS: r.segment.timestamp,
				})
				return nil
			})
			require.Equal(t, string(unzip(t, files[e.name()].Data)), string(segmentText(f.job, e, r.segment.compared, changes)))
			return err
		}))
	}
}

func TestExportIsTheDumpOfItsMoment(t *testing.T) {
	simulate(t, sim.Config{}, func(w *world) {
		w.opts.Range = watchedKeys
		w.write(data{"a": "1", "b": "1", "c": "1"})
		s := w.start()
		w.catchUp()
		at := w.write(data{"a": "2", "b\xff": "2", "c": deleted})
		w.write(data{"b": deleted, "d": "3"})
		w.NoErr(s.stop())
		for _, keys := range []app.KeyRange{app.PrefixRange([]byte("b")), watchedKeys} {
			var want, got bytes.Buffer
			dumped, err := dump.Write(w.Context(), w.db, &want, dump.WriteOptions{At: at, Range: keys})
			w.NoErr(err)
			exported, err := Export(w.Context(), w.disk.copy(), &got, ExportOptions{At: at, Range: keys, Gzip: true})
			w.NoErr(err)
			require.Equal(w, want.String(), string(unzip(w, got.Bytes())))
			dumped.Regions = 0
			require.Equal(w, dumped, exported)
		}
	})
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

func TestExportFailsWithItsArguments(t *testing.T) {
	dir, opts := os.DirFS(stored), ExportOptions{At: firstBase}
	_, err := Export(t.Context(), dir, writerFunc(func([]byte) (int, error) { return 0, errFull }), opts)
	require.ErrorIs(t, err, errFull)
	require.NotErrorIs(t, err, ErrDamaged)

	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err = Export(ctx, dir, io.Discard, opts)
	require.ErrorIs(t, err, app.ErrCancelled)
	_, err = Inspect(ctx, dir, InspectOptions{})
	require.ErrorIs(t, err, app.ErrCancelled)

	for _, opts.Range = range []app.KeyRange{{Start: []byte("b")}, {Start: []byte("c"), End: []byte("b")}} {
		_, err = Export(t.Context(), dir, io.Discard, opts)
		require.ErrorIs(t, err, app.ErrMisuse)
	}
	_, err = Export(t.Context(), nil, io.Discard, opts)
	require.ErrorIs(t, err, app.ErrMisuse)
	_, err = Inspect(t.Context(), os.DirFS("testdata/absent"), InspectOptions{})
	require.ErrorIs(t, err, os.ErrNotExist)
}

func TestMissingSegmentIsReported(t *testing.T) {
	files, name := contents(t, stored), entry{segmentKind, secondCommit - 1, comparedCommit - 1}.name()
	delete(files, name)
	damaged := inspect(t, files).Damaged
	require.Len(t, damaged, 1)
	require.Equal(t, name, damaged[0].Name)
	require.ErrorIs(t, damaged[0], os.ErrNotExist)
}
