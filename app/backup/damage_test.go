package backup

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/internal/dumpfile"
	"github.com/tikvx/tikvx/ports"
)

// step is a segment of a drawn folder. Step i has the timestamps after 3i+1, up to 3i+4.
type step struct {
	// keys are written, one at each timestamp. A capital letter is the delete of its small letter.
	keys             [3]string
	isExact, hasBase bool
	// isMismatched adds a write that the segment lacks. Such a step has a base.
	isMismatched bool
}

func drawSteps(t *rapid.T) []step {
	return rapid.SliceOfN(rapid.Custom(func(t *rapid.T) (s step) {
		for i := range s.keys {
			s.keys[i] = rapid.SampledFrom([]string{"", "a", "b", "A", "B"}).Draw(t, "key")
		}
		s.isExact, s.isMismatched = rapid.IntRange(0, 3).Draw(t, "exact") < 3, rapid.IntRange(0, 7).Draw(t, "lost") == 5
		s.hasBase = rapid.Bool().Draw(t, "base") || s.isMismatched
		return s
	}), 1, 5).Draw(t, "steps")
}

// builder writes folders without a cluster.
type builder struct{ zipper gzip.Writer }

func (b *builder) zip(text []byte) []byte {
	var file bytes.Buffer
	b.zipper.Reset(&file)
	_, _ = b.zipper.Write(text) // a buffer does not fail
	_ = b.zipper.Close()
	return file.Bytes()
}

func unzip(t require.TestingT, file []byte) []byte {
	r, err := gzip.NewReader(bytes.NewReader(file))
	require.NoError(t, err)
	text, err := io.ReadAll(r)
	require.NoError(t, err)
	return text
}

func baseText(job string, at ports.Timestamp, pairs data, isMismatched bool) []byte {
	text := dumpfile.AppendHeader(nil, &dumpfile.Header{Version: 1, Timestamp: at})
	text = fmt.Appendf(text[:len(text)-2], `,"job":"%s"`, job)
	if isMismatched {
		text = append(text, `,"mismatch":true`...)
	}
	text, sum := append(text, "}\n"...), dumpfile.NewChecksum()
	for _, key := range slices.Sorted(maps.Keys(pairs)) {
		p := dumpfile.Pair{Key: []byte(key), Value: []byte(pairs[key])}
		sum.Add(&p)
		text = dumpfile.AppendRow(text, &p)
	}
	return dumpfile.AppendTrailer(text, sum, app.KeyRange{})
}

func segmentText(job string, e entry, compared *comparison, changes []app.Change) []byte {
	var text bytes.Buffer
	w := beginSegment(&text, job, e, compared)
	for i := range changes {
		_ = w.Add(&changes[i]) // a buffer does not fail
	}
	_ = w.End()
	return text.Bytes()
}

// build returns a folder, and its source's pairs at each timestamp.
func (b *builder) build(job string, steps []step) (fstest.MapFS, map[ports.Timestamp]data) {
	id, pairs, now := identity{job: job, keyspace: ports.NullKeyspace}, data{"a": job}, ports.Timestamp(1)
	source := map[ports.Timestamp]data{now: maps.Clone(pairs)}
	files := fstest.MapFS{
		identityName: {Data: id.encode()}, baseAt(now).name(): {Data: b.zip(baseText(job, now, pairs, false))},
	}
	for _, s := range steps {
		var changes []app.Change
		var compared *comparison
		if !s.isExact {
			compared = &comparison{}
		}
		segment := entry{segmentKind, now, now + 3}
		if s.isMismatched {
			pairs[fmt.Sprint("imported", now)] = job
			files[markerAt(segment.through).name()] = &fstest.MapFile{}
		}
		for _, key := range s.keys {
			now++
			small, value := strings.ToLower(key), fmt.Sprint(job, now)
			if key != small {
				delete(pairs, small)
			} else if key != "" {
				pairs[key] = value
			}
			change := app.Change{Key: []byte(small), Value: []byte(value), Deleted: key != small, CommitTS: now}
			if !s.isExact {
				change.CommitTS = segment.through
			}
			changes = append(changes, change)
			source[now] = maps.Clone(pairs)
		}
		files[segment.name()] = &fstest.MapFile{Data: b.zip(segmentText(job, segment, compared, changes))}
		if s.hasBase {
			files[baseAt(now).name()] = &fstest.MapFile{Data: b.zip(baseText(job, now, pairs, s.isMismatched))}
		}
	}
	return files, source
}

// damage damages a file, and reports whether Inspect must notice that.
func (b *builder) damage(t *rapid.T, files, foreign fstest.MapFS, e entry) (isEvident bool) {
	name := e.name()
	content := slices.Clone(files[name].Data)
	flip := func(text []byte) []byte {
		text[rapid.IntRange(0, len(text)-1).Draw(t, "offset")] ^= 1 << rapid.IntRange(0, 7).Draw(t, "bit")
		return text
	}
	cut := func(text []byte) []byte { return text[:rapid.IntRange(0, len(text)-2).Draw(t, "length")] }
	kinds := []string{"missing", "renamed", "cut", "cut text", "altered", "altered text", "line", "foreign", "misplaced"}
	if e.kind == markerKind {
		kinds = kinds[:2]
	}
	switch rapid.SampledFrom(kinds).Draw(t, "damage") {
	case "missing":
		delete(files, name)
		return false
	case "renamed":
		by := ports.Timestamp(rapid.IntRange(1, 9).Draw(t, "by"))
		other := entry{e.kind, e.after + by, e.through + by}.name()
		if files[other] != nil {
			other = name + ".old"
		}
		delete(files, name)
		files[other] = &fstest.MapFile{Data: content}
		return e.kind != markerKind
	case "cut":
		content, isEvident = cut(content), true
	case "cut text":
		content, isEvident = b.zip(cut(unzip(t, content))), true
	case "altered":
		content = flip(content)
	case "altered text":
		content = b.zip(flip(unzip(t, content)))
	case "line":
		lines := slices.Collect(bytes.Lines(unzip(t, content)))
		i := rapid.IntRange(0, len(lines)-1).Draw(t, "line")
		lines[i] = bytes.Repeat(lines[i], 2*rapid.IntRange(0, 1).Draw(t, "doubled"))
		content, isEvident = b.zip(bytes.Join(lines, nil)), true
	case "foreign":
		content, isEvident = foreign[name].Data, true
	default:
		other := rapid.SampledFrom(slices.Sorted(maps.Keys(files))).Draw(t, "other")
		content, isEvident = files[other].Data, other != name
	}
	files[name] = &fstest.MapFile{Data: content}
	return isEvident
}

// isRestorable reports whether a moment has a base and segments apart from the damaged file.
func isRestorable(steps []step, damaged entry, at ports.Timestamp) bool {
	for i := (int(at)+1)/3 - 1; i >= 0; i-- {
		segment := entry{segmentKind, ports.Timestamp(3*i + 1), ports.Timestamp(3*i + 4)}
		if at >= segment.through && steps[i].hasBase && damaged != baseAt(segment.through) {
			return true
		}
		if damaged == segment {
			return false
		}
	}
	return damaged != baseAt(1)
}

func TestDamageNeverGivesAWrongExport(t *testing.T) {
	var b builder
	rapid.Check(t, func(t *rapid.T) {
		steps := drawSteps(t)
		files, source := b.build("own", steps)
		foreign, _ := b.build("foreign", steps)
		intact := inspect(t, files)
		require.Empty(t, intact.Damaged)
		victim, isFile := parseName(rapid.SampledFrom(slices.Sorted(maps.Keys(files))).Draw(t, "file"))
		isEvident := isFile && b.damage(t, files, foreign, victim)
		status := inspect(t, files)
		require.True(t, !isEvident || len(status.Damaged) > 0, "the damage is not reported")
		// Without a base or with a renamed marker, a mismatch can cover more moments.
		mayWiden := victim.kind != segmentKind && len(intact.Intervals) > 1
		for at := ports.Timestamp(1); source[at] != nil; at++ {
			pairs, ts, err := exportOrEarlier(files, ExportOptions{At: at})
			switch {
			case err == nil:
				require.Equal(t, source[ts], pairs, "at %d", at)
				require.True(t, ts == at || ts == at-(at-1)%3 && !steps[(at-1)/3].isExact, "%d became %d", at, ts)
			case errors.Is(err, ErrMismatch):
				require.True(t, mayWiden || !isClean(intact, at), "at %d: %v", at, err)
			default:
				require.True(t, errors.Is(err, ErrDamaged) || errors.Is(err, ErrGap), "at %d: %v", at, err)
				require.False(t, isRestorable(steps, victim, at), "at %d: %v", at, err)
			}
			if err != nil || ts == at {
				require.Equal(t, err == nil, isClean(status, at), "the status does not match the export at %d: %v", at, err)
			}
		}
		if pairs, ts, err := export(files, ExportOptions{}); err == nil {
			require.Equal(t, source[ts], pairs)
			f, _ := openFolder(files) // the export has opened it
			require.Equal(t, f.newest().through, ts, "the export is older than the folder")
		}
	})
}

// isClean reports whether a status has a moment, without a mismatch.
func isClean(s Status, at ports.Timestamp) bool {
	has := func(i Interval) bool { return i.From <= at && at <= i.Through && !i.Mismatch }
	return slices.ContainsFunc(s.Intervals, has)
}

func TestDamagedIdentityIsAnError(t *testing.T) {
	files, _ := new(builder).build("own", []step{{}})
	intact := string(files[identityName].Data)
	for text, want := range map[string]string{
		"":                                     "not JSON",
		intact[:len(intact)/2]:                 "not JSON",
		strings.Replace(intact, ":1", ":2", 1): "it has version 2",
		strings.Replace(intact, "own", "../x", 1):         `"job" is not`,
		strings.Replace(intact, "own", "other", 1):        "belongs to another backup",
		strings.Replace(intact, `"0"`, `"x"`, 1):          `"cluster" is not`,
		strings.Replace(intact, `"to":""`, `"to":"b"`, 1): "its key range differs",
	} {
		files[identityName].Data = []byte(text)
		_, _, err := export(files, ExportOptions{})
		require.ErrorIs(t, err, ErrDamaged)
		require.ErrorContains(t, err, want)
	}
	delete(files, identityName)
	_, _, err := export(files, ExportOptions{})
	require.ErrorIs(t, err, ErrNoBackup)
}

func TestCutDumpStillLimitsAMismatch(t *testing.T) {
	files, _ := new(builder).build("own", []step{{hasBase: true}, {hasBase: true, isMismatched: true}})
	cut := files[baseAt(4).name()]
	cut.Data = cut.Data[:len(cut.Data)-1]
	require.Equal(t, []Interval{{1, 4, false}, {5, 6, true}, {7, 7, false}}, inspect(t, files).Intervals)
	_, _, err := export(files, ExportOptions{At: 4})
	require.NoError(t, err)
}

func TestMissingSegmentDoesNotAgeTheNewestMoment(t *testing.T) {
	files, source := new(builder).build("own", []step{{}, {keys: [3]string{"b"}}, {}})
	delete(files, entry{segmentKind, 4, 7}.name())
	_, _, err := export(files, ExportOptions{})
	require.ErrorIs(t, err, ErrGap)
	pairs, _, err := export(files, ExportOptions{At: 4})
	require.NoError(t, err)
	require.Equal(t, source[4], pairs)
}

// privateFile is a folder in which one file belongs to another user.
type privateFile struct {
	fs.FS
	name string
}

func (p privateFile) Open(name string) (fs.File, error) {
	if name == p.name {
		return nil, &fs.PathError{Op: "open", Path: name, Err: fs.ErrPermission}
	}
	return p.FS.Open(name)
}

// The remedy for damage is to remove the file, and a damaged file lets a base pass without its check.
func TestFileOfAnotherUserIsNotDamaged(t *testing.T) {
	files, _ := new(builder).build("own", []step{{}})
	_, _, err := export(privateFile{files, entry{segmentKind, 1, 4}.name()}, ExportOptions{})
	require.ErrorIs(t, err, fs.ErrPermission)
	require.NotErrorIs(t, err, ErrDamaged)
}

func TestEditedValueIsFoundByTheChecksum(t *testing.T) {
	var b builder
	for _, e := range []entry{baseAt(1), {segmentKind, 1, 4}} {
		files, _ := b.build("own", []step{{keys: [3]string{"b"}}})
		file := files[e.name()]
		file.Data = b.zip(bytes.Replace(unzip(t, file.Data), []byte(`"value":"own`), []byte(`"value":"odd`), 1))
		_, _, err := export(files, ExportOptions{})
		require.ErrorIs(t, err, ErrDamaged)
		require.ErrorContains(t, err, "the checksum does not match")
	}
}

func TestExportReportsTheBaseThatItAvoids(t *testing.T) {
	intact, source := new(builder).build("own", []step{{keys: [3]string{"b"}, hasBase: true}})
	for _, length := range []int{0, len(intact[baseAt(4).name()].Data) - 1} {
		files := maps.Clone(intact)
		files[baseAt(4).name()] = &fstest.MapFile{Data: slices.Clone(intact[baseAt(4).name()].Data[:length])}
		var reported []string
		opts := ExportOptions{OnDamaged: func(file *FileError) { reported = append(reported, file.Name) }}
		_, _, err := export(intact, opts)
		require.NoError(t, err)
		got, _, err := export(files, opts)
		require.NoError(t, err)
		require.Equal(t, source[4], got)
		require.Equal(t, []string{baseAt(4).name()}, reported)
	}
}
