package backup

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/fstest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/dump"
	"github.com/tikvx/tikvx/ports"
)

// The first run creates the folder, publishes segments and bases, and deletes old files.
func TestPowerLossBeforeEachOperation(t *testing.T) {
	stride := sized[int64](1, 13)
	for n, hasEnded := int64(1), false; !hasEnded; n += stride {
		simulate(t, sim.Config{}, func(w *world) {
			w.opts.Range, w.opts.DumpEvery, w.opts.Keep = watchedKeys, time.Second, time.Second
			w.write(data{"a": "1", "b": "1"})
			s, count := w.newService(), new(atomic.Int64)
			s.before = func(op, name string) error {
				if count.Add(1) == n {
					s.kill()
				}
				return nil
			}
			w.launch(s)
			for _, d := range []data{{"a": "2"}, {"b": deleted}, {"c": "1"}} {
				time.Sleep(1500 * time.Millisecond)
				w.write(d)
			}
			_ = s.stop() // the creation of the folder fails if it is killed
			hasEnded = count.Load() < n
			reported := w.progress().Position
			w.disk.restore(w.disk.afterPowerLoss())
			if reported != 0 {
				require.GreaterOrEqual(w, w.requireExact(0), reported)
			}
			s = w.start()
			w.catchUp()
			w.NoErr(s.stop())
			w.requireExport(ExportOptions{}, data{"a": "2", "c": "1"})
			status := w.status()
			require.Empty(w, status.Damaged)
			require.Len(w, status.Intervals, 1)
			require.True(w, !hasEnded || status.Intervals[0].From > w.first, "no base was deleted")
			files := w.disk.copy()
			for name := range files {
				require.NotContains(w, name, partialSuffix)
				if e, ok := parseName(name); ok && e.kind == baseKind {
					require.Contains(w, files, noteAt(e.through).name())
				}
			}
		})
	}
}

func TestFailedOperationOnlyDelaysTheBackup(t *testing.T) {
	for _, failing := range []string{"create", "write", "sync", "sync .", "rename", "remove"}[sized(0, 4):] {
		simulate(t, sim.Config{}, func(w *world) {
			w.opts.Range, w.opts.DumpEvery, w.opts.Keep = watchedKeys, 4*time.Second, time.Second
			var isBroken atomic.Bool
			w.before = func(op, name string) error {
				if isBroken.Load() && (op == failing || op+" "+name == failing) {
					return errors.New("input/output error")
				}
				return nil
			}
			s := w.start()
			w.catchUp()
			isBroken.Store(true)
			w.write(data{"a": "1"})
			time.Sleep(10 * time.Second)
			require.Contains(w, w.logged(), "input/output error")
			isBroken.Store(false)
			w.awaitBase()
			w.NoErr(s.stop())
			w.requireExport(ExportOptions{}, data{"a": "1"})
			require.Empty(w, w.status().Damaged)
		})
	}
}

func TestDumpWhoseNameCannotBeSyncedIsRemoved(t *testing.T) {
	simulate(t, sim.Config{}, func(w *world) {
		w.before = func(op, name string) error {
			if name == "." && w.progress().Job != "" {
				return errors.New("input/output error")
			}
			return nil
		}
		s := w.start()
		time.Sleep(10 * time.Second)
		w.NoErr(s.stop())
		require.Zero(w, w.status().Dumps)
	})
}

func TestOutageDelaysTheBackupButNotItsStop(t *testing.T) {
	simulate(t, sim.Config{}, func(w *world) {
		stores := func(act func(*sim.World, ports.StoreID)) {
			w.Do(func(c *sim.World) {
				for _, store := range c.Stores() {
					act(c, store.ID)
				}
			})
		}
		s := w.start()
		w.catchUp()
		w.write(data{"a": "1", "r": "1"})
		stores((*sim.World).Crash)
		w.Do(func(c *sim.World) { c.SilencePD(4 * time.Minute) })
		time.Sleep(200 * time.Second)
		require.Equal(w, 3, strings.Count(w.logged(), "is not advancing"))
		began := time.Now()
		w.NoErr(s.stop())
		require.LessOrEqual(w, time.Since(began), stopTimeout)
		require.Contains(w, w.logged(), "stopped before it had caught up")

		s = w.start()
		time.Sleep(time.Minute)
		stores(func(c *sim.World, id ports.StoreID) { c.Restart(id, "") })
		w.catchUp()
		w.NoErr(s.stop())
		w.requireExport(ExportOptions{}, data{"a": "1", "r": "1"})
		require.Equal(w, 1, strings.Count(w.logged(), "stopped before it had caught up"))
	})
}

func TestSegmentEndsAtItsSizeBetweenCommits(t *testing.T) {
	simulate(t, sim.Config{}, func(w *world) {
		w.opts.Every, w.segmentSize = time.Hour, 1
		s := w.start()
		w.catchUp()
		var moments []ports.Timestamp
		for _, value := range []string{"1", "2", "3"} {
			moments = append(moments, w.write(data{"a": value, "b": value, "z": value}))
		}
		w.NoErr(s.stop())
		for _, at := range moments[:2] {
			require.Equal(w, at, w.requireExact(at))
		}
		w.requireExport(ExportOptions{}, data{"a": "3", "b": "3", "z": "3"})
	})
}

func TestClosedClientEndsTheBackup(t *testing.T) {
	simulate(t, sim.Config{}, func(w *world) {
		s := w.start()
		w.catchUp()
		w.NoErr(w.own.Close(w.Context()))
		require.ErrorIs(w, s.wait(), app.ErrClosed)
	})
}

func TestDamageIsHealedByTheNextDump(t *testing.T) {
	simulate(t, sim.Config{}, func(w *world) {
		w.opts.Range = watchedKeys
		s := w.start()
		w.catchUp()
		w.write(data{"a": "1"})
		w.catchUp()
		w.catchUp()
		w.NoErr(s.stop())
		files := w.disk.copy()
		f, err := openFolder(files)
		w.NoErr(err)

		newest := files[f.newest().name()]
		intact := newest.Data
		newest.Data = intact[:len(intact)-1]
		w.disk.restore(files)
		require.ErrorIs(w, w.start().wait(), ErrDamaged)
		require.Equal(w, files, w.disk.copy())

		newest.Data = intact
		delete(files, f.segments[0].name())
		w.disk.restore(files)
		s = w.start()
		at := w.awaitBase()
		w.NoErr(s.stop())
		require.Contains(w, w.logged(), "has a damaged file")
		w.requireExport(ExportOptions{At: at}, data{"a": "1"})
	})
}

func TestRetentionKeepsTheStandInOfADamagedDump(t *testing.T) {
	simulate(t, sim.Config{}, func(w *world) {
		w.opts.Range, w.opts.DumpEvery = watchedKeys, 4*time.Second
		w.write(data{"a": "1"})
		s := w.start()
		first, second, third := w.awaitBase(), w.awaitBase(), w.awaitBase()
		w.NoErr(s.stop())
		files := w.disk.copy()
		cut := files[baseAt(second).name()]
		cut.Data = cut.Data[:len(cut.Data)-1]
		w.disk.restore(files)
		w.opts.DumpEvery, w.opts.Keep = time.Hour, time.Second
		s = w.start()
		w.catchUp()
		w.NoErr(s.stop())
		require.Contains(w, w.disk.copy(), baseAt(first).name())
		w.requireExact(third - 1)
	})
}

// runFor calls Run, and stops it after some time.
func (w *world) runFor(d time.Duration, db *app.Client, dir string, opts Options) error {
	ctx, cancel := context.WithTimeout(w.Context(), d)
	defer cancel()
	return Run(ctx, db, dir, opts)
}

// contents returns the files of a directory, or nil if it does not exist.
func contents(t require.TestingT, dir string) fstest.MapFS {
	list, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	require.NoError(t, err)
	files := fstest.MapFS{}
	for _, item := range list {
		text, _ := os.ReadFile(filepath.Join(dir, item.Name())) // a directory has none
		files[item.Name()] = &fstest.MapFile{Data: text}
	}
	return files
}

// requireRejected requires that Run fails, and changes neither the directory nor the barriers.
func (w *world) requireRejected(want error, db *app.Client, dir string, opts Options) {
	files, barriers := contents(w, dir), len(w.gcState().Barriers)
	require.ErrorIs(w, w.runFor(time.Minute, db, dir, opts), want)
	require.Equal(w, files, contents(w, dir))
	require.Len(w, w.gcState().Barriers, barriers)
}

func TestOtherSourceAndSecondWriterAreRejected(t *testing.T) {
	dir, cfg := filepath.Join(t.TempDir(), "new", "backup"), sim.Config{API: sim.APIV2, Keyspaces: keyspaces}
	simulate(t, cfg, func(w *world) {
		w.write(data{"a": "1"})
		w.opts.Every = time.Hour
		w.Go("first", func(context.Context) error { return w.runFor(20*time.Second, w.own, dir, w.opts) })
		w.await(time.Minute, "segment", func(p Progress) bool { return p.Segments > 0 })
		w.requireRejected(ErrInUse, w.db, dir, Options{})
		w.Wait()
		w.requireRejected(ErrOtherSource, w.db, dir, Options{Range: watchedKeys})
		w.requireRejected(ErrOtherSource, w.Client("other", app.WithKeyspace("other")), dir, Options{})
		w.requireRejected(ErrOtherSource, w.Client("none"), dir, Options{})

		w.write(data{"b": "1"})
		w.NoErr(w.runFor(time.Second, w.db, dir, Options{}))
		pairs, _, err := export(os.DirFS(dir), ExportOptions{})
		w.NoErr(err)
		require.Equal(w, data{"a": "1", "b": "1"}, pairs)
	}, app.WithKeyspace("app"))
	cfg.ClusterID = 42
	simulate(t, cfg, func(w *world) { w.requireRejected(ErrOtherSource, w.db, dir, Options{}) }, app.WithKeyspace("app"))
}

func TestDirectoryWithOtherFilesIsRejected(t *testing.T) {
	root := t.TempDir()
	simulate(t, sim.Config{}, func(w *world) {
		for name, want := range map[string]error{
			"notes.txt": ErrNoBackup, baseAt(1).name(): ErrNoBackup, "x.partial": ErrNoBackup, identityName: ErrDamaged,
		} {
			dir := filepath.Join(root, name)
			w.NoErr(os.CopyFS(dir, fstest.MapFS{name: {Data: []byte("{}")}}))
			w.requireRejected(want, w.db, dir, Options{})
		}
		require.Error(w, w.runFor(time.Minute, w.db, filepath.Join(root, "notes.txt", "notes.txt"), Options{}))

		dir := filepath.Join(root, "mount")
		w.NoErr(os.MkdirAll(filepath.Join(dir, "lost+found"), 0o700))
		w.NoErr(w.runFor(time.Second, w.db, dir, Options{}))
		require.Subset(w, slices.Collect(maps.Keys(contents(w, dir))), []string{identityName, "lost+found"})
	})
}

func TestClientThatTheStoresRejectCreatesNothing(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "backup")
	for _, api := range []sim.API{sim.APIV2, sim.APIV1TTL} {
		simulate(t, sim.Config{API: api}, func(w *world) { w.requireRejected(app.ErrRejected, w.db, dir, Options{}) })
	}
}

func TestRawKeysAndInvalidOptionsAreRejected(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "backup")
	simulate(t, sim.Config{}, func(w *world) {
		for _, opts := range []Options{
			{Range: app.KeyRange{Start: []byte("b"), End: []byte("a")}}, {Every: -1}, {DumpEvery: -1}, {Keep: -1},
			{MaxLag: -1}, {Buffer: -1}, {Buffer: 64}, {Every: time.Minute, MaxLag: time.Minute},
		} {
			w.requireRejected(app.ErrMisuse, w.db, dir, opts)
		}
		w.requireRejected(app.ErrMisuse, nil, dir, Options{})
		raw := w.Client("raw")
		w.NoErr(raw.Raw().Put(w.Context(), []byte("key"), []byte("value")))
		w.requireRejected(app.ErrMisuse, raw, dir, Options{})
		w.requireRejected(dump.ErrKind, w.db, dir, Options{})
		w.requireRejected(dump.ErrKind, w.db, dir, Options{Range: app.PrefixRange([]byte("other"))})
	})
}
