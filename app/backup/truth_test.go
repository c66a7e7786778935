package backup

import (
	"context"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// These tests are single cases of what TestBackupTellsTheTruthInMisbehavingSurroundings draws at random.

// runOnce starts the backup, and stops it when it has reached the present.
func (w *world) runOnce() {
	s := w.start()
	w.catchUp()
	w.NoErr(s.stop())
}

func (w *world) stepClocks(pd, local time.Duration) {
	w.clockOffset.Add(int64(local))
	w.Do(func(c *sim.World) { c.StepClock(pd) })
}

// skip lets time pass on both clocks at once.
func (w *world) skip(d time.Duration) { w.stepClocks(d, d) }

func TestCatchUpIsCutAtEachInterval(t *testing.T) {
	simulate(t, sim.Config{}, func(w *world) {
		w.opts.Every = DefaultEvery
		w.runOnce()
		var moments []ports.Timestamp
		for _, value := range []string{"1", "2", "3"} {
			w.skip(2 * time.Minute)
			moments = append(moments, w.write(data{"a": value, "r": value}))
		}
		w.skip(2 * time.Minute)
		w.runOnce()
		for _, at := range moments {
			require.LessOrEqual(w, at.Time().Sub(w.requireExact(at).Time()), w.opts.Every)
		}
		require.Empty(w, w.status().Inexact)
	})
}

func TestExportThatWouldBeMuchEarlierNeedsConsent(t *testing.T) {
	simulate(t, sim.Config{}, func(w *world) {
		w.runOnce()
		w.skip(time.Hour)
		at := w.write(data{"a": "1", "r": "1"})
		w.skip(time.Hour)
		w.Intercept(ports.VerbScan, func(x *sim.Exchange) { x.Delay(w.opts.Every) })
		w.runOnce()

		w.requireError(at, ErrInexact)
		spans := w.status().Inexact
		require.Len(w, spans, 1)
		require.Equal(w, app.PrefixRange([]byte("r")), spans[0].Range)
		pairs, ts, err := export(w.disk.copy(), ExportOptions{At: at, AcceptEarlier: true})
		w.NoErr(err)
		require.Equal(w, []any{data{}, spans[0].After}, []any{pairs, ts})
		w.requireExport(ExportOptions{At: at, Range: watchedKeys}, data{"a": "1"})

		end := ports.TimestampAt(spans[0].Before.Time())
		w.requireExport(ExportOptions{At: end, WholeMillisecond: true}, data{"a": "1", "r": "1"})
	})
}

func TestInexactSegmentOfAnEarlyReleaseCoversAllKeysForAMinute(t *testing.T) {
	var b builder
	files, _ := b.build("own", nil)
	segment := entry{segmentKind, 1, shift(1, time.Hour)}
	files[segment.name()] = &fstest.MapFile{Data: b.zip(segmentText("own", segment, &comparison{}, nil))}
	_, at, err := export(files, ExportOptions{At: shift(1, time.Minute), Range: watchedKeys})
	require.NoError(t, err)
	require.EqualValues(t, 1, at)
	_, _, err = export(files, ExportOptions{At: shift(1, time.Minute+time.Second), Range: watchedKeys})
	require.ErrorIs(t, err, ErrInexact)
}

func TestTimeInTheErrorForAnEarlyMomentCanBeExported(t *testing.T) {
	files := contents(t, stored)
	for name := range files {
		if e, ok := parseName(name); ok && e.through < afterGap {
			delete(files, name)
		}
	}
	_, _, err := export(files, ExportOptions{At: firstBase})
	require.ErrorIs(t, err, ErrGap)
	start, err := time.Parse(time.RFC3339, regexp.MustCompile(`[\d-]+T[\d:.]+Z`).FindString(err.Error()))
	require.NoError(t, err)
	_, _, err = export(files, ExportOptions{At: ports.TimestampAt(start)})
	require.NoError(t, err)
}

func TestRemovedFileCausesABaseAtOnce(t *testing.T) {
	for _, prefix := range []string{"base", "changes"} {
		simulate(t, sim.Config{}, func(w *world) {
			w.write(data{"a": "1"})
			s := w.start()
			w.catchUp()
			w.catchUp()
			for name := range w.disk.copy() {
				if strings.HasPrefix(name, prefix) {
					w.NoErr((&process{memDisk: w.disk}).remove(name))
				}
			}
			now := w.now()
			w.await(2*w.opts.Every, "base", func(p Progress) bool { return p.LastDump > now })
			w.NoErr(s.stop())
			w.requireExact(w.progress().Position)
			require.EqualValues(w, 1, w.progress().Gaps)
			require.Contains(w, w.logged(), "is gone from the folder")
		})
	}
}

func TestProgressHasTheGapsAndMismatchesOfEarlierRuns(t *testing.T) {
	simulate(t, sim.Config{}, func(w *world) {
		w.opts.Range, w.opts.DumpEvery = watchedKeys, 6*time.Second
		w.write(data{"a": "1"})
		s := w.start()
		w.catchUp()
		w.destroy("a")
		base := w.awaitBase()
		w.write(data{"b": "1"})
		w.catchUp()
		w.replaceSource()
		w.await(time.Minute, "gap", func(p Progress) bool { return p.FolderGaps > 0 })
		w.NoErr(s.stop())
		w.NoErr((&process{memDisk: w.disk}).remove(markerAt(base).name()))
		w.runOnce()
		p := w.progress()
		require.Equal(w, [4]int64{0, 0, 1, 1}, [4]int64{p.Gaps, p.Mismatches, p.FolderGaps, p.FolderMismatches})
	})
}

func TestLostDirectoryEndsTheBackup(t *testing.T) {
	foreign, _ := new(builder).build("foreign", []step{{}})
	for name, lose := range map[string]func(dir string) error{
		"removed":          os.RemoveAll,
		"without its lock": func(dir string) error { return os.Remove(filepath.Join(dir, lockName)) },
		"without its ID":   func(dir string) error { return os.Remove(filepath.Join(dir, identityName)) },
		"unmounted":        func(dir string) error { _ = os.Rename(dir, dir+".old"); return os.Mkdir(dir, 0o700) },
		"another's":        func(dir string) error { _ = os.Rename(dir, dir+".old"); return os.CopyFS(dir, foreign) },
		"a copy": func(dir string) error {
			_ = os.Rename(dir, dir+".old") // the copy fails too
			return os.CopyFS(dir, os.DirFS(dir+".old"))
		},
	} {
		t.Run(name, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "backup")
			simulate(t, sim.Config{}, func(w *world) {
				ended := make(chan error)
				go func() { ended <- w.runFor(time.Minute, w.own, dir, w.opts) }()
				w.catchUp()
				time.Sleep(w.opts.Every / 2)
				w.NoErr(lose(dir))
				files, position := contents(w, dir), w.progress().Position
				require.ErrorIs(w, <-ended, ErrFolderLost)
				require.Equal(w, files, contents(w, dir))
				require.Equal(w, position, w.progress().Position)
				require.Equal(w, position, w.gcState().Barriers[0].TS)
			})
		})
	}
}

func TestExistingBeginsNoBackup(t *testing.T) {
	dir := t.TempDir()
	simulate(t, sim.Config{}, func(w *world) {
		w.requireRejected(ErrNoBackup, w.db, dir, Options{Existing: true})
		w.requireRejected(ErrNoBackup, w.db, filepath.Join(dir, "absent"), Options{Existing: true})
		w.NoErr(w.runFor(time.Second, w.db, dir, Options{}))
		w.NoErr(w.runFor(time.Second, w.db, dir, Options{Existing: true}))
	})
}

func TestOnlyAGivenKeepLowersTheRetention(t *testing.T) {
	for _, lost := range []string{"^$", "settings", `settings|backup-`} {
		simulate(t, sim.Config{}, func(w *world) {
			w.opts.Range, w.opts.Keep, w.opts.MaxLag = watchedKeys, 30*day, 5*day
			for range 5 {
				w.skip(4 * day)
				s, recent := w.start(), shift(w.now(), -time.Minute)
				w.await(time.Minute, "base", func(p Progress) bool { return p.LastDump > recent })
				w.NoErr(s.stop())
			}
			for name := range w.disk.copy() {
				if regexp.MustCompile(lost).MatchString(name) {
					w.NoErr((&process{memDisk: w.disk}).remove(name))
				}
			}
			before := w.status().Dumps
			w.opts.Keep = 0
			w.runOnce()
			status := w.status()
			require.Equal(w, before, status.Dumps)
			require.Equal(w, lost != "^$", strings.Contains(w.logged(), "no retention is given or recorded"))
			require.Equal(w, !strings.Contains(lost, "backup-"), status.Keep == 30*day, status.Keep)
			require.NotContains(w, w.logged(), "deleted")

			w.opts.Keep = 6 * day
			w.runOnce()
			require.Equal(w, 3, w.status().Dumps)
			require.Len(w, regexp.MustCompile("deleted expired files.* first=base-").FindAllString(w.logged(), -1), before-3)
			notes, _ := fs.Glob(w.disk.copy(), "backup-*") // the pattern is valid
			require.Len(w, notes, 3)
		})
	}
}

func TestOneClockDeletesNothing(t *testing.T) {
	for _, step := range [][2]time.Duration{{30 * day, 0}, {0, 30 * day}} {
		simulate(t, sim.Config{}, func(w *world) {
			w.opts.Range, w.opts.DumpEvery = watchedKeys, 4*time.Second
			s := w.start()
			early := w.awaitBase()
			w.awaitBase()
			w.awaitBase()
			w.stepClocks(step[0], step[1])
			w.awaitBase()
			w.awaitBase()
			w.requireExact(early)
			w.stepClocks(step[1], step[0])
			w.awaitBase()
			w.awaitBase()
			w.NoErr(s.stop())
			w.requireError(early, ErrGap)
		})
	}
}

func TestBaseHasANote(t *testing.T) {
	simulate(t, sim.Config{}, func(w *world) {
		w.write(data{"a": "1", "b": "1"})
		w.runOnce()
		p, files := w.progress(), w.disk.copy()
		id := strings.TrimSuffix(string(files[identityName].Data), "}\n")
		recorded := id + `,"keep_ms":604800000,"every_ms":2000,"base_every_ms":86400000,"barrier":"` + p.Barrier + `"`
		require.Equal(w, recorded+"}\n", string(files[settingsName].Data))
		require.Regexp(w, "^"+regexp.QuoteMeta(recorded)+`,"timestamp":"\d+","written":"20[^"]+Z","mismatch":false,`+
			`"unchecked":false,"count":2\}\n$`, string(files[noteAt(p.LastDump).name()].Data))
		require.EqualValues(w, 2, w.status().LastDumpKeys)

		files[noteAt(p.LastDump).name()].Data = nil
		require.Len(w, inspect(w, files).Damaged, 1)
	})
}

func TestCopyOfTheFolderStarvesNeitherBackup(t *testing.T) {
	for _, age := range []time.Duration{0, 7 * time.Second} {
		simulate(t, sim.Config{GCLife: 10 * time.Second}, func(w *world) {
			first := w.start()
			w.catchUp()
			other := &world{
				World: w.World, db: w.db, own: w.Client("copy"), disk: newMemDisk(0, w.disk.copy()), opts: w.opts,
				segmentSize: maxSegment, watchBuffer: w.watchBuffer, backlogAge: backlogAge,
			}
			other.opts.OnProgress, other.opts.Every = other.report, 3*time.Second
			time.Sleep(age)
			second := other.start()
			time.Sleep(15 * time.Second)
			for range 5 {
				now := w.now()
				time.Sleep(5 * time.Second)
				require.Greater(w, min(w.progress().Position, other.progress().Position), now)
			}
			w.NoErr(first.stop())
			w.NoErr(second.stop())
			require.Equal(w, 1, strings.Count(w.logged(), "a second writer"))
			require.NotEqual(w, w.status().Barrier, other.status().Barrier)
			require.Zero(w, w.progress().Gaps+other.progress().Gaps)
		})
	}
}

func TestRestoredFolderKeepsItsBarrier(t *testing.T) {
	simulate(t, sim.Config{}, func(w *world) {
		w.runOnce()
		older, name := w.disk.copy(), w.progress().Barrier
		w.write(data{"a": "1"})
		w.runOnce()
		w.disk.restore(older)
		w.runOnce()
		require.Equal(w, name, w.status().Barrier)
		require.Len(w, w.gcState().Barriers, 1)
		w.requireExport(ExportOptions{}, data{"a": "1"})
	})
}

func TestRawKeysInTheRangeCauseAWarning(t *testing.T) {
	simulate(t, sim.Config{API: sim.APIV2, Keyspaces: keyspaces}, func(w *world) {
		w.NoErr(w.db.Raw().Put(w.Context(), []byte("session"), []byte("1")))
		w.write(data{"a": "1"})
		w.runOnce()
		require.Contains(w, w.logged(), "also has raw keys")
	}, app.WithKeyspace("app"))
}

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
		files[base.name()].Data = intact[:len(intact)-1]
	}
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
