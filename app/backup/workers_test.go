package backup

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"context"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/dump"
	"github.com/tikvx/tikvx/app/internal/dumpfile"
)

// These tests show that bases, exports and loads give their work to the workers of package dumpfile, whose own tests
// show how little is left to the caller.

// memberSizes returns the size of the text of each gzip member of a file.
func memberSizes(t require.TestingT, file []byte) (sizes []int64) {
	var z gzip.Reader
	for source := bufio.NewReader(bytes.NewReader(file)); z.Reset(source) == nil; {
		size, ok := skipStream(context.Background(), &z)
		require.True(t, ok)
		sizes = append(sizes, size)
	}
	return sizes
}

// watchedFile is a folder whose reads of one file advance content.
type watchedFile struct {
	fstest.MapFS
	name    string
	content *bytes.Reader
}

func (d watchedFile) Open(name string) (fs.File, error) {
	if name != d.name {
		return d.MapFS.Open(name)
	}
	d.content.Reset(d.MapFS[name].Data)
	return &objectFile{Reader: d.content, name: name}, nil
}

// requireNoWorkers requires that no goroutine runs code of package dumpfile.
func requireNoWorkers(t require.TestingT) {
	stacks := make([]byte, 1<<20)
	require.NotContains(t, string(stacks[:runtime.Stack(stacks, true)]), "/dumpfile.")
}

// On one core, the workers inflate four members and parse four blocks ahead. Only both together reach the end of the
// file by the time that the caller has got the first third of its pairs.
func TestWorkersShareABaseAnExportAndALoad(t *testing.T) {
	const keys, third = 192, 72
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	simulate(t, sim.Config{}, func(w *world) {
		pairs, random, value := data{}, rand.NewChaCha8([32]byte{}), make([]byte, 8<<10)
		for i := range keys {
			_, _ = random.Read(value) // it does not fail
			pairs[fmt.Sprintf("k%03d", i)] = fmt.Sprintf("%x", value)
		}
		w.write(pairs)
		w.opts.Range = app.PrefixRange([]byte("k"))
		w.runOnce()
		dir := watchedFile{w.disk.copy(), baseAt(w.progress().LastDump).name(), new(bytes.Reader)}
		require.Equal(w, slices.Repeat([]int64{dumpfile.MemberSize}, 6), memberSizes(w, dir.MapFS[dir.name].Data)[1:7])

		var exported bytes.Buffer
		_, err := Export(w.Context(), dir, &exported, ExportOptions{Gzip: true, OnProgress: func(p ExportProgress) {
			require.True(w, p.Keys < third || dir.content.Len() == 0, "key %d", p.Keys)
		}})
		w.NoErr(err)
		require.Len(w, memberSizes(w, exported.Bytes()), 7)

		var phases []dump.Phase
		file := bytes.NewReader(exported.Bytes())
		report, err := dump.Load(w.Context(), w.db, file, dump.LoadOptions{
			Replace: true, OnProgress: func(r dump.LoadReport) {
				phases = append(phases, r.Phase)
				require.True(w, r.Read < third || file.Len() == 0, "key %d", r.Read)
			},
		})
		w.NoErr(err)
		require.EqualValues(w, keys, report.Existing)
		require.Equal(w, []dump.Phase{dump.Verifying, dump.Comparing}, slices.Compact(phases))

		requireCancelledCallsEndTheirWorkers(w, dir, exported.Bytes())
	})
}

func requireCancelledCallsEndTheirWorkers(w *world, dir fs.FS, exported []byte) {
	const lastKey = 30
	ctx, cancel := context.WithCancel(w.Context())
	defer cancel()
	_, err := Export(ctx, dir, io.Discard, ExportOptions{Gzip: true, OnProgress: func(p ExportProgress) {
		if p.Keys > lastKey {
			cancel()
		}
	}})
	require.ErrorIs(w, err, app.ErrCancelled)
	requireNoWorkers(w)

	ctx, cancel = context.WithCancel(w.Context())
	defer cancel()
	_, err = dump.Load(ctx, w.db, bytes.NewReader(exported), dump.LoadOptions{OnProgress: func(r dump.LoadReport) {
		if r.Read > lastKey {
			cancel()
		}
	}})
	require.ErrorIs(w, err, app.ErrCancelled)
	requireNoWorkers(w)
}

func TestWorkersOfARunAreBoundedByParallel(t *testing.T) {
	text := make([]byte, dumpfile.MemberSize)
	for parallel, want := range map[int]int{1: 1, 3: 3, 0: 8} {
		r := runner{disk: newOSDisk(stored), opts: Options{Parallel: parallel}}
		var file bytes.Buffer
		members := 0
		err := r.newCompressor().compress(&file, func(rows io.Writer) error {
			for ; file.Len() == 0; members++ {
				_, _ = rows.Write(text) // a buffer does not fail
			}
			return errFull
		})
		require.ErrorIs(t, err, errFull)
		requireNoWorkers(t)
		require.Equal(t, want, members-2, "the last two members have waited for a worker")

		f, err := r.openFolder()
		require.NoError(t, err)
		require.Equal(t, want, f.workers.Limit)
		require.Equal(t, want, r.reader(r.disk).workers.Limit)
	}
}

func TestWorkersCompressASegment(t *testing.T) {
	simulate(t, sim.Config{}, func(w *world) {
		w.opts.Range = app.PrefixRange([]byte("k"))
		w.runOnce()
		want := data{"k": strings.Repeat("v", dumpfile.MemberSize)}
		w.write(want)
		w.runOnce()
		dir, members := w.disk.copy(), 0
		for _, s := range w.listing().segments {
			members = max(members, len(memberSizes(w, dir[s.name()].Data)))
		}
		require.Equal(w, 2, members)
		got, _, err := export(dir, ExportOptions{})
		w.NoErr(err)
		require.Equal(w, want, got)
	})
}

func TestSizeOfAnObjectMatchesInOneMemberOrSeveral(t *testing.T) {
	c := copier{r: &runner{}, CopyOptions: &CopyOptions{Encrypt: scramble}}
	write := func(w io.Writer) error {
		_, err := w.Write(make([]byte, 2*dumpfile.MemberSize))
		return err
	}
	for _, zip := range []func(io.Writer, func(io.Writer) error) error{compress, c.r.newCompressor().compress} {
		file := countingWriter{w: io.Discard}
		require.NoError(t, zip(&file, write))
		for extra, want := range map[int64]bool{0: true, 1: false} {
			o := Object{Name: "a.age", Size: file.size + int64(len(scrambleHeader)) + extra}
			isEqual, _, err := c.matches(t.Context(), o, write)
			require.NoError(t, err)
			require.Equal(t, want, isEqual)
		}
	}
}

func TestMembersOfABaseAreItsOwnFraming(t *testing.T) {
	zip := func(size int) []byte {
		var file bytes.Buffer
		require.NoError(t, compress(&file, func(w io.Writer) error {
			_, err := w.Write(make([]byte, size))
			return err
		}))
		return file.Bytes()
	}
	head, full, short := encodeHead([]byte("{}\n"), "", headPadding), zip(dumpfile.MemberSize), zip(1)
	base, segment := baseAt(1), entry{segmentKind, 1, 2}
	for name, test := range map[string]struct {
		entry   entry
		members [][]byte
		isOwn   bool
	}{
		"members":             {base, [][]byte{head, full, full, short}, true},
		"a full last member":  {base, [][]byte{head, full, full}, true},
		"an earlier release":  {base, [][]byte{head, zip(dumpfile.MemberSize + 1)}, true},
		"other members":       {base, [][]byte{head, short, full}, false},
		"an empty last one":   {base, [][]byte{head, full, zip(0)}, false},
		"a segment in pieces": {segment, [][]byte{full, short}, true},
		"a segment in others": {segment, [][]byte{short, full}, false},
	} {
		dir := fstest.MapFS{test.entry.name(): {Data: slices.Concat(test.members...)}}
		require.Equal(t, test.isOwn, hasOwnFraming(t.Context(), dir, test.entry), name)
	}
}
