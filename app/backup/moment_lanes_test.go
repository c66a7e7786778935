package backup

import (
	"context"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/fstest"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// manySegments is more than two batches of downloads.
const manySegments = 40

// segmentAt returns segment i of a folder that a builder has written.
func segmentAt(i int) entry {
	return entry{segmentKind, ports.Timestamp(3*i + 1), ports.Timestamp(3*i + 4)}
}

// longFolder returns a folder with one base and many segments, and its pairs at each timestamp. Each key is written
// and deleted in several segments.
func longFolder() (fstest.MapFS, map[ports.Timestamp]data) {
	random, steps := rand.New(rand.NewPCG(1, 2)), make([]step, manySegments)
	for i := range steps {
		steps[i].isExact = true
		for j := range steps[i].keys {
			steps[i].keys[j] = string("abcdefghABCD"[random.IntN(12)])
		}
	}
	return new(builder).build("job", steps)
}

// copyOf returns a copy with the files of a folder, and its store.
func copyOf(t *testing.T, files fstest.MapFS) (*Copy, *memStore) {
	store := newMemStore(0)
	for name, file := range files {
		store.objects[name] = memObject{data: file.Data}
	}
	copies, err := OpenCopies(t.Context(), store, ReadOptions{})
	require.NoError(t, err)
	t.Cleanup(func() { copies[0].Close() })
	return copies[0], store
}

func withCores(cores int, test func()) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(cores))
	test()
}

// slowFolder takes a second for the first read of each segment. It records the segments that are opened.
type slowFolder struct {
	fs.FS
	opened []string
	open   atomic.Int64
}

func (d *slowFolder) ReadDir(name string) ([]fs.DirEntry, error) { return fs.ReadDir(d.FS, name) }

func (d *slowFolder) Open(name string) (fs.File, error) {
	file, err := d.FS.Open(name)
	if err != nil || !strings.HasPrefix(name, "changes") {
		return file, err
	}
	d.opened = append(d.opened, name)
	d.open.Add(1)
	return &slowFile{File: file, dir: d, delay: time.Second}, nil
}

type slowFile struct {
	fs.File
	dir   *slowFolder
	delay time.Duration
}

func (f *slowFile) Read(p []byte) (int, error) {
	time.Sleep(f.delay)
	f.delay = 0
	return f.File.Read(p)
}

func (f *slowFile) Close() error {
	f.dir.open.Add(-1)
	return f.File.Close()
}

func TestSegmentsAreReadOnAllCores(t *testing.T) {
	files, source := longFolder()
	end := segmentAt(manySegments - 1).through
	for _, test := range []struct{ cores, parallel, lanes int }{{1, 8, 1}, {4, 8, 4}, {32, 32, maxLanes}, {8, 2, 2}} {
		withCores(test.cores, func() {
			synctest.Test(t, func(t *testing.T) {
				dir, began := &slowFolder{FS: files}, time.Now()
				got, _, err := export(dir, ExportOptions{})
				require.NoError(t, err)
				require.Equal(t, source[end], got)
				require.EqualValues(t, manySegments/min(test.cores, maxLanes), time.Since(began).Seconds(), "an export")
				require.Len(t, dir.opened, manySegments)

				f, err := openFolder(dir)
				require.NoError(t, err)
				f.workers.Limit, began = test.parallel, time.Now()
				_, err = f.checksumAt(t.Context(), end, "")
				require.NoError(t, err)
				require.EqualValues(t, manySegments/test.lanes, time.Since(began).Seconds(), "a base's check")
				require.Zero(t, dir.open.Load())
			})
		})
	}
}

func TestLanesRestoreEveryMoment(t *testing.T) {
	files, source := longFolder()
	withCores(3, func() {
		for at := ports.Timestamp(1); source[at] != nil; at += sized[ports.Timestamp](1, 7) {
			got, _, err := export(files, ExportOptions{At: at})
			require.NoError(t, err)
			require.Equal(t, source[at], got, at)
		}
	})
}

// The first export leaves downloads that end in the middle of the second one's first batch.
func TestSecondExportOfOneCopyDownloadsEachSegmentOnce(t *testing.T) {
	files, source := longFolder()
	c, store := copyOf(t, files)
	withCores(8, func() {
		synctest.Test(t, func(t *testing.T) {
			for _, at := range []ports.Timestamp{segmentAt(4).through, segmentAt(manySegments - 1).through} {
				f, err := openReadable(c)
				require.NoError(t, err)
				f.dir = &slowFolder{FS: c}
				_, err = f.export(t.Context(), io.Discard, ExportOptions{At: at}, true)
				require.NoError(t, err)
				require.Empty(t, f.found)
			}
		})
		require.Len(t, store.called("open", "changes"), manySegments)

		for _, dir := range []fs.FS{c, struct{ fs.ReadDirFS }{c}} { // the lanes cannot tell that the second is a copy
			for _, at := range []ports.Timestamp{segmentAt(4).through, segmentAt(manySegments - 1).through} {
				got, _, err := export(dir, ExportOptions{At: at})
				require.NoError(t, err)
				require.Equal(t, source[at], got)
			}
		}
	})
}

// faultyFolder passes the result of opening some files through a fault.
type faultyFolder struct {
	fstest.MapFS
	names []string
	fault func(fs.File) (fs.File, error)
}

func (d faultyFolder) Open(name string) (fs.File, error) {
	file, err := d.MapFS.Open(name)
	if slices.Contains(d.names, name) {
		return d.fault(file)
	}
	return file, err
}

func TestLanesFindTheDefectsOfASerialRead(t *testing.T) {
	files, _ := longFolder()
	first, end := segmentAt(18), segmentAt(manySegments-1).through
	for name, fault := range map[string]func(fs.File) (fs.File, error){
		"cut":     func(f fs.File) (fs.File, error) { return brokenFile{f, io.LimitReader(f, 100)}, nil },
		"renamed": func(fs.File) (fs.File, error) { return files.Open(segmentAt(0).name()) },
		"read":    func(f fs.File) (fs.File, error) { return brokenFile{f, iotest.ErrReader(errIO)}, nil },
		"open":    func(fs.File) (fs.File, error) { return nil, errIO },
		"gone":    func(fs.File) (fs.File, error) { return nil, fs.ErrNotExist },
		"denied":  func(fs.File) (fs.File, error) { return nil, fs.ErrPermission },
	} {
		faulty := faultyFolder{files, []string{first.name(), segmentAt(20).name()}, fault}
		serial, err := openFolder(faulty)
		require.NoError(t, err)
		want := serial.check(t.Context(), first, true)
		require.Error(t, want)

		var opened [][]string
		for _, cores := range []int{1, 3, 8} {
			withCores(cores, func() {
				synctest.Test(t, func(t *testing.T) {
					dir := &slowFolder{FS: faulty}
					f, err := openFolder(dir)
					require.NoError(t, err)
					_, err = f.checksumAt(t.Context(), end, "")
					require.Equal(t, want, err, name)
					require.Equal(t, serial.found, f.found, name)
					require.Equal(t, serial.readErr, f.readErr, name)
					require.Zero(t, dir.open.Load(), name)
					opened = append(opened, dir.opened)
					require.Equal(t, opened[0], dir.opened, "%s: the calls must not depend on the cores", name)
				})
			})
		}
	}
}

func TestFailedDownloadIsNotRepeatedAndHidesNoEarlierDefect(t *testing.T) {
	files, _ := longFolder()
	damaged, cut := maps.Clone(files), segmentAt(parallelDownloads-1).name()
	damaged[cut] = &fstest.MapFile{Data: files[cut].Data[:100]}
	for want, files := range map[error]fstest.MapFS{ErrStore: files, ErrDamaged: damaged} {
		c, store := copyOf(t, files)
		var failures atomic.Int64
		store.before = func(_ context.Context, _, name string) error {
			if name != segmentAt(parallelDownloads).name() {
				return nil
			}
			return fmt.Errorf("%w, attempt %d", errOutage, failures.Add(1))
		}
		_, _, err := export(c, ExportOptions{})
		require.ErrorIs(t, err, want)
		require.LessOrEqual(t, failures.Load(), int64(1))
	}
}

func TestCancelledExportEndsItsLanes(t *testing.T) {
	files, _ := longFolder()
	withCores(4, func() {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			defer time.AfterFunc(1500*time.Millisecond, cancel).Stop()
			dir, began := &slowFolder{FS: files}, time.Now()
			_, err := Export(ctx, dir, io.Discard, ExportOptions{})
			require.ErrorIs(t, err, app.ErrCancelled)
			require.Equal(t, 2*time.Second, time.Since(began))
			require.Zero(t, dir.open.Load())
		})
	})
}

type panickingReader struct{}

func (panickingReader) Read([]byte) (int, error) { panic(errIO) }

type panickingCloser struct{ fs.File }

func (panickingCloser) Close() error { panic(errIO) }

func TestPanicOfAFileReachesTheCallerOfExport(t *testing.T) {
	files, _ := longFolder()
	for name, fault := range map[string]func(fs.File) (fs.File, error){
		"open":  func(fs.File) (fs.File, error) { panic(errIO) },
		"read":  func(f fs.File) (fs.File, error) { return brokenFile{f, panickingReader{}}, nil },
		"close": func(f fs.File) (fs.File, error) { return panickingCloser{f}, nil },
	} {
		for _, cores := range []int{1, 4} {
			withCores(cores, func() {
				synctest.Test(t, func(t *testing.T) {
					dir := faultyFolder{files, []string{segmentAt(2).name()}, fault}
					require.PanicsWithValue(t, errIO, func() { _, _, _ = export(dir, ExportOptions{}) }, name)
				})
			})
		}
	}
}

func TestPanicThatDoesNotRecurIsLogged(t *testing.T) {
	files, _ := longFolder()
	want, _, err := export(files, ExportOptions{})
	require.NoError(t, err)
	opened := 0
	dir := faultyFolder{files, []string{segmentAt(2).name()}, func(f fs.File) (fs.File, error) {
		opened++
		if opened == 1 {
			return panickingCloser{f}, nil
		}
		return f, nil
	}}
	var log strings.Builder
	got, _, err := export(dir, ExportOptions{Logger: slog.New(slog.NewTextHandler(&log, nil))})
	require.NoError(t, err)
	require.Equal(t, want, got)
	require.Regexp(t, "ERROR .*has panicked.*"+errIO.Error()+".*panickingCloser", log.String())
}

func TestLaneInflatesOneMemberAtATime(t *testing.T) {
	l := new(folder).newLane(newMoment(entry{}, 0, app.KeyRange{}, ""))
	require.Equal(t, 1, l.reader.workers.Limit)
}

func TestChangesThatFitIntoMemoryNeedNoTemporaryFile(t *testing.T) {
	var b builder
	files, _ := b.build("job", nil)
	last := segmentAt(2)
	for i, size := range []int{1, 1, 17 << 20} { // more than a lane's share of the memory
		e := segmentAt(i)
		change := app.Change{Key: []byte("a"), Value: []byte(strings.Repeat("x", size)), CommitTS: e.after + 1}
		files[e.name()] = &fstest.MapFile{Data: b.zip(segmentText("job", e, nil, []app.Change{change}))}
	}
	withCores(2, func() {
		for _, at := range []ports.Timestamp{last.through - 1, last.through} {
			opts := ExportOptions{At: at, TempDir: filepath.Join(t.TempDir(), "absent")}
			report, err := Export(t.Context(), files, io.Discard, opts)
			require.NoError(t, err)
			require.EqualValues(t, 1+17<<20, report.Bytes)
		}
	})
}
