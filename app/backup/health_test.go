package backup

import (
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
)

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
		chosen := !testing.Short() || name == "unmounted" || name == "a copy"
		if runtime.GOOS == "windows" { // it neither removes the open lock file nor renames its directory
			chosen = name == "without its ID"
		}
		if !chosen {
			continue
		}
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

func TestRawKeysInTheRangeCauseAWarning(t *testing.T) {
	simulate(t, sim.Config{API: sim.APIV2, Keyspaces: keyspaces}, func(w *world) {
		w.NoErr(w.db.Raw().Put(w.Context(), []byte("session"), []byte("1")))
		w.write(data{"a": "1"})
		w.runOnce()
		require.Contains(w, w.logged(), "also has raw keys")
	}, app.WithKeyspace("app"))
}
