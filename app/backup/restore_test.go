package backup

import (
	"context"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// countingFS counts the bytes that are read from each file.
type countingFS struct {
	fs.FS
	read map[string]*countingWriter
}

func (c countingFS) Open(name string) (fs.File, error) {
	file, err := c.FS.Open(name)
	if err != nil || name == "." {
		return file, err
	}
	if c.read[name] == nil {
		c.read[name] = &countingWriter{w: io.Discard}
	}
	return brokenFile{file, io.TeeReader(file, c.read[name])}, nil
}

func TestExportToFileReadsTheBaseOnceAndAvoidsADamagedOne(t *testing.T) {
	var b builder
	files, _ := b.build("own", []step{{keys: [3]string{"b"}, hasBase: true}, {keys: [3]string{"A"}}})
	file, err := os.Create(filepath.Join(t.TempDir(), "export"))
	require.NoError(t, err)
	defer file.Close()
	var want strings.Builder
	_, err = Export(t.Context(), files, &want, ExportOptions{})
	require.NoError(t, err)
	for _, base := range []entry{baseAt(4), baseAt(1)} {
		dir := countingFS{files, map[string]*countingWriter{}}
		report, err := ExportToFile(t.Context(), dir, file, ExportOptions{})
		require.NoError(t, err)
		require.Equal(t, "own", report.Job)
		got, err := os.ReadFile(file.Name())
		require.NoError(t, err)
		require.Equal(t, want.String(), string(got))
		intact := files[base.name()].Data
		require.EqualValues(t, len(files[baseAt(4).name()].Data), dir.read[baseAt(4).name()].size)

		opened, _, err := OpenExport(t.Context(), files, ExportOptions{TempDir: t.TempDir()})
		require.NoError(t, err)
		require.NoError(t, iotest.TestReader(opened, got))
		require.NoError(t, opened.Close())
		files[base.name()].Data = intact[:len(intact)-1]
	}
	_, _, err = OpenExport(t.Context(), files, ExportOptions{})
	require.ErrorIs(t, err, ErrDamaged)
	_, err = ExportToFile(t.Context(), files, file, ExportOptions{})
	require.ErrorIs(t, err, ErrDamaged)
}

func TestChangesAreThoseBetweenTwoExports(t *testing.T) {
	steps := []step{
		{keys: [3]string{"b", "A", "a"}, isExact: true}, {keys: [3]string{"B", "", "a"}, hasBase: true},
		{keys: [3]string{"b", "B", "b"}, isExact: true},
	}
	files, source := new(builder).build("own", steps)
	list := func(opts ChangesOptions) (changes []Change, _ ChangesReport, _ error) {
		report, err := Changes(context.Background(), files, opts, func(c Change) error {
			c.Key, c.Value = slices.Clone(c.Key), slices.Clone(c.Value)
			changes = append(changes, c)
			return nil
		})
		return changes, report, err
	}
	moments := []ports.Timestamp{1, 2, 3, 4, 7, 8, 9, 10}
	for i, since := range moments {
		for _, until := range moments[i:] {
			changes, report, err := list(ChangesOptions{Since: since, Until: until})
			require.NoError(t, err)
			require.Empty(t, report.Gaps)
			pairs, _, err := export(files, ExportOptions{At: since})
			require.NoError(t, err)
			for _, c := range changes {
				require.Equal(t, c.CommitTS == 7, c.Compared)
				pairs[string(c.Key)] = string(c.Value)
				if c.Deleted {
					delete(pairs, string(c.Key))
				}
			}
			require.Equal(t, source[until], pairs, "from %d to %d", since, until)
		}
	}
	changes, _, err := list(ChangesOptions{Since: 5, Until: 6, Range: app.SingleKey([]byte("b"))})
	require.NoError(t, err)
	require.Equal(t, []Change{{Key: []byte("b"), Deleted: true, CommitTS: 7, Compared: true, After: 4}}, changes)

	delete(files, entry{segmentKind, 4, 7}.name())
	_, report, err := list(ChangesOptions{})
	require.NoError(t, err)
	require.Equal(t, []Span{{4, 7}}, report.Gaps)
	last := files[entry{segmentKind, 7, 10}.name()]
	last.Data = last.Data[:len(last.Data)-1]
	changes, _, err = list(ChangesOptions{Since: 7})
	require.ErrorIs(t, err, ErrDamaged)
	require.Empty(t, changes)
}
