package feed_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/backup"
	"github.com/tikvx/tikvx/app/dump"
	"github.com/tikvx/tikvx/app/feed"
	"github.com/tikvx/tikvx/app/internal/feedfind"
	"github.com/tikvx/tikvx/ports"
)

func prefix(p string) app.KeyRange { return app.PrefixRange([]byte(p)) }

// tally is a feed of the files. Each of its totals has their size, and it keeps each file's size under sizes, if set.
type tally struct {
	*service
	key, sizes string
	totals     []string
}

const files = "app/files/"

func (f tally) apply(ctx context.Context, tx *app.Txn, changes []app.Change) (err error) {
	for _, c := range changes {
		for _, total := range f.totals {
			err = errors.Join(err, add(ctx, tx, []byte(total), len(c.Value)-len(c.Previous)))
		}
		if f.sizes != "" {
			err = errors.Join(err, add(ctx, tx, []byte(f.sizes+string(c.Key)), len(c.Value)-len(c.Previous)))
		}
	}
	return err
}

// run runs the feed for a span of virtual time. It returns nil if the feed has run until the end.
func (f tally) run(d time.Duration) error {
	ctx, cancel := context.WithCancel(f.Context())
	defer cancel()
	defer time.AfterFunc(d, cancel).Stop()
	f.opts.Existing = true
	if err := feed.Run(ctx, f.db, []byte(f.key), prefix(files), f.apply, f.opts); ctx.Err() == nil {
		return err
	}
	return nil
}

func (f tally) catchUp() error { return f.run(3 * time.Second) }

// addFile writes a file, and lets the feed apply it.
func (f tally) addFile(name string) {
	f.put([]byte(files+name), []byte("12345"))
	f.NoErr(f.catchUp())
}

// requireRight checks the effects against the files.
func (f tally) requireRight() {
	snapshot, sum := f.snapshot(), 0
	for kv, err := range snapshot.Scan(f.Context(), app.Prefix([]byte(files))) {
		f.NoErr(err)
		if sum += len(kv.Value); f.sizes != "" {
			require.Equal(f, len(kv.Value), must(number(f.Context(), snapshot, []byte(f.sizes+string(kv.Key)))))
		}
	}
	for _, total := range f.totals {
		require.Equal(f, sum, must(number(f.Context(), snapshot, []byte(total))), total)
	}
}

func (s *service) dump(r app.KeyRange) []byte {
	var file bytes.Buffer
	s.NoErr(errorOf(dump.Write(s.Context(), s.db, &file, dump.WriteOptions{Range: r})))
	return file.Bytes()
}

func (s *service) load(file []byte, opts dump.LoadOptions) error {
	return errorOf(dump.Load(s.Context(), s.db, bytes.NewReader(file), opts))
}

func (s *service) loadFromPipe(file []byte, opts dump.LoadOptions) error {
	return errorOf(dump.Load(s.Context(), s.db, bytes.NewBuffer(file), opts))
}

func (s *service) flashBack(r app.KeyRange, to ports.Timestamp, opts ...app.RangeOption) error {
	return errorOf(s.db.Admin().Flashback(s.Context(), r, to, func(app.FlashbackJob) error { return nil }, opts...))
}

// requireRefused checks that a call fails because of the feed, and changes nothing.
func (f tally) requireRefused(call func() error) {
	rows := func() string { _, rows, _ := strings.Cut(string(f.dump(app.KeyRange{})), "\n"); return rows }
	before := rows()
	err := call()
	var e *app.Error
	require.ErrorIs(f, err, app.ErrBlocked)
	require.ErrorAs(f, err, &e)
	require.Equal(f, f.key, string(e.Key))
	require.Equal(f, app.NotApplied, app.OutcomeOf(err))
	require.NotContains(f, err.Error(), f.key)
	require.Equal(f, before, rows())
}

// restorer prepares the restore of a range to the present state.
type restorer func(f tally, r app.KeyRange) (restore func(insist bool) error)

var restorers = map[string]restorer{
	"replace": func(f tally, r app.KeyRange) func(bool) error {
		file := f.dump(r)
		return func(insist bool) error { return f.load(file, dump.LoadOptions{Replace: true, IgnoreFeeds: insist}) }
	},
	"part of a dump": func(f tally, r app.KeyRange) func(bool) error {
		file := f.dump(app.KeyRange{})
		return func(insist bool) error {
			return f.load(file, dump.LoadOptions{Replace: true, Range: r, Atomic: true, IgnoreFeeds: insist})
		}
	},
	"overwrite from a pipe": func(f tally, r app.KeyRange) func(bool) error {
		file := f.dump(r)
		return func(insist bool) error {
			return f.loadFromPipe(file, dump.LoadOptions{Overwrite: true, IgnoreFeeds: insist})
		}
	},
	"rows of a scan": func(f tally, r app.KeyRange) func(bool) error {
		lines := bytes.SplitAfter(f.dump(app.KeyRange{}), []byte("\n"))
		file := bytes.Join(lines[1:len(lines)-2], nil)
		return func(insist bool) error {
			return f.load(file, dump.LoadOptions{Replace: true, Range: r, IgnoreFeeds: insist})
		}
	},
	"flashback": func(f tally, r app.KeyRange) func(bool) error {
		to := f.snapshot().TS()
		return func(insist bool) error {
			if insist {
				return f.flashBack(r, to, app.IgnoreFeeds())
			}
			return f.flashBack(r, to)
		}
	},
}

func TestRestoreKeepsKeyAndEffectsTogether(t *testing.T) {
	for name, c := range map[string]struct {
		key, totals, restored string
		isIdle, isRefused     bool
	}{
		"effects without the key":  {key: "feed/size", totals: "app/total", restored: "app/", isRefused: true},
		"key without the effects":  {key: "app/feed", totals: "stats/total", restored: "app/", isRefused: true},
		"key with half of them":    {key: "app/feed", totals: "app/total stats/total", restored: "app/", isRefused: true},
		"both":                     {key: "app/feed", totals: "app/total", restored: "app/"},
		"neither":                  {key: "feed/size", totals: "stats/total", restored: "app/"},
		"only the feed's range":    {key: "app/feed", totals: "app/a app/z", restored: files},
		"keys between two effects": {key: "feed/size", totals: "app/h app/z", restored: "app/people/"},
		"no effects in the store":  {key: "app/feed", restored: "app/"},
		"effects that are equal":   {key: "feed/size", totals: "app/total", restored: "app/", isIdle: true},
		"a key that is equal":      {key: "app/feed", totals: "stats/total", restored: "app/", isIdle: true},
	} {
		t.Run(name, func(t *testing.T) {
			for how, prepare := range restorers {
				if testing.Short() && how != "replace" && how != "flashback" {
					continue
				}
				t.Log(how)
				simulate(t, sim.Config{}, func(s *service) {
					f := tally{service: s, key: c.key, totals: strings.Fields(c.totals)}
					f.addFile("1")
					s.put([]byte("app/people/0"), []byte("x"))
					restore := prepare(f, prefix(c.restored))
					s.put([]byte("app/people/1"), []byte("x"))
					if !c.isIdle {
						f.addFile("2")
					}
					if c.isRefused {
						f.requireRefused(func() error { return restore(false) })
						s.NoErr(restore(true))
						return
					}
					s.NoErr(restore(false))
					s.NoErr(f.catchUp())
					f.requireRight()
				})
			}
		})
	}
}

// Whatever the places of the key and the effects, and whenever the dump was taken, a restore is refused or right.
func TestRestoreIsRefusedOrRight(t *testing.T) {
	places := rapid.SampledFrom([]string{"a/", "app/", "app/x/", "z/"})
	rapid.Check(t, func(r *rapid.T) {
		f := tally{key: places.Draw(r, "key") + "feed", totals: []string{places.Draw(r, "total") + "total"}}
		if rapid.Bool().Draw(r, "has sizes") {
			f.sizes = places.Draw(r, "sizes") + "size/"
		}
		how := rapid.SampledFrom([]string{"replace", "part of a dump", "overwrite from a pipe", "flashback"}).Draw(r, "how")
		bounds := rapid.SampledFrom([]string{"", "a/g", "app/", "app/g", "app/t", "app/x/g", "b", "z/g"})
		restored := app.KeyRange{Start: []byte(bounds.Draw(r, "from")), End: []byte(bounds.Draw(r, "to"))}
		if restored.Empty() {
			restored.End = nil
		}
		if len(restored.Start)+len(restored.End) == 0 {
			restored = app.KeyRange{} // not the range of an empty prefix
		}
		before, after := rapid.IntRange(0, 1).Draw(r, "files before"), rapid.IntRange(0, 1).Draw(r, "files after")
		result := simtest.Try(t, sim.Config{}, 1, func(w *simtest.World, db *app.Client) {
			f.service = &service{World: w, db: db}
			for range before {
				f.addFile("1")
			}
			restore := restorers[how](f, restored)
			for range after {
				f.addFile("2")
			}
			if err := restore(false); !errors.Is(err, app.ErrBlocked) {
				w.NoErr(err)
			}
			w.NoErr(f.catchUp())
			f.requireRight()
		})
		require.Empty(r, result.Failures)
	})
}

func TestRivalsKeepEachOthersEffects(t *testing.T) {
	simulate(t, sim.Config{}, func(s *service) {
		f := tally{service: s, key: "feed/size", sizes: "size/"}
		ended := make(chan error)
		for range 2 {
			go func() { ended <- f.run(20 * time.Second) }()
		}
		for i := range 12 {
			s.put(fmt.Append(nil, files, i), []byte("x"))
			time.Sleep(time.Second)
		}
		s.NoErr(errors.Join(<-ended, <-ended))
		feeds := must(feedfind.At(s.Context(), s.db, 0))
		require.Len(s, feeds[0].Effects, 12)
	})
}

func TestOverwriteCannotUndoNewerEffects(t *testing.T) {
	simulate(t, sim.Config{}, func(s *service) {
		f := tally{service: s, key: "app/feed", sizes: "app/size/"}
		f.addFile("1")
		file := s.dump(prefix("app/"))
		f.addFile("2")
		f.requireRefused(func() error { return s.load(file, dump.LoadOptions{Overwrite: true, DryRun: true}) })
		s.NoErr(s.load(file, dump.LoadOptions{Replace: true}))
	})
}

func TestLoadLeavesTheEffectsOfARunningFeedAlone(t *testing.T) {
	simulate(t, sim.Config{}, func(s *service) {
		f := tally{service: s, key: "feed/size", totals: []string{"app/total"}}
		f.addFile("1")
		s.NoErr(s.load(s.dump(prefix("app/")), dump.LoadOptions{
			Overwrite: true, Confirm: func(dump.LoadReport) error { f.addFile("2"); return nil },
		}))
		f.requireRight()
	})
}

func TestFeedWithoutABarrierIsFoundThroughTheDump(t *testing.T) {
	simulate(t, sim.Config{}, func(s *service) {
		f := tally{service: s, key: "feed/size", totals: []string{"app/total"}}
		f.addFile("1")
		restore := restorers["replace"](f, prefix("app/"))
		f.addFile("2")
		s.NoErr(s.db.Admin().DeleteBarrier(s.Context(), s.barriers()[0].Name))
		f.requireRefused(func() error { return restore(false) })
	})
}

func TestEffectsOfARetiredFeedArePlainData(t *testing.T) {
	for how, prepare := range restorers {
		t.Log(how)
		simulate(t, sim.Config{}, func(s *service) {
			f := tally{service: s, key: "feed/size", totals: []string{"app/total"}}
			f.addFile("1")
			restore := prepare(f, prefix("app/"))
			f.addFile("2")
			s.NoErr(feed.Retire(s.Context(), s.db, []byte(f.key)))
			s.NoErr(restore(false))
		})
	}
}

// twoKeyspaces returns the same feed in two keyspaces.
func twoKeyspaces(t *testing.T, test func(source, target tally)) {
	cfg := sim.Config{Keyspaces: []ports.Keyspace{{ID: 7, Name: "app"}, {ID: 8, Name: "other"}}}
	simulate(t, cfg, func(s *service) {
		source := tally{service: s, key: "feed/size", totals: []string{"app/total"}}
		target := source
		target.service = &service{World: s.World, db: s.Client("other", app.WithKeyspace("other"))}
		test(source, target)
	}, app.WithKeyspace("app"))
}

func TestEffectsReachAnotherKeyspaceOnlyWithTheirKey(t *testing.T) {
	twoKeyspaces(t, func(source, target tally) {
		source.addFile("1")
		all, data := source.dump(app.KeyRange{}), source.dump(prefix("app/"))
		target.requireRefused(func() error { return target.loadFromPipe(data, dump.LoadOptions{}) })
		target.requireRefused(func() error { return target.load(data, dump.LoadOptions{Edited: true}) })
		target.requireRefused(func() error { return target.load(all, dump.LoadOptions{Range: prefix("app/")}) })
		target.NoErr(target.load(data, dump.LoadOptions{Range: prefix(files)}))

		// The key alone is harmless, and then so are the effects: the feed cannot run.
		target.NoErr(target.load(all, dump.LoadOptions{Range: prefix("feed/")}))
		target.NoErr(target.load(data, dump.LoadOptions{}))
		require.ErrorIs(target, target.catchUp(), feed.ErrOtherSource)
	})
}

// Without its key, the feed would add the existing files to the total again. A new cluster may have the old one's ID.
func TestEffectsDoNotReachANewClusterAlone(t *testing.T) {
	f := tally{key: "feed/size", totals: []string{"app/total"}}
	var all, data []byte
	simulate(t, sim.Config{ClusterID: 1}, func(s *service) {
		f.service = s
		f.addFile("1")
		all, data = s.dump(app.KeyRange{}), s.dump(prefix("app/"))
	})
	for _, id := range []uint64{1, 2} {
		simulate(t, sim.Config{ClusterID: id}, func(s *service) {
			f.service = s
			f.requireRefused(func() error { return s.load(data, dump.LoadOptions{}) })
			f.requireRefused(func() error { return s.load(data, dump.LoadOptions{Replace: true}) })
			s.NoErr(s.loadFromPipe(all, dump.LoadOptions{}))
		})
	}
}

// runBackup starts a backup of the range, and returns a function that stops it.
func (s *service) runBackup(dir string, r app.KeyRange) (stop func()) {
	ctx, cancel := context.WithCancel(s.Context())
	done := make(chan error)
	opts := backup.Options{Range: r, Every: time.Second, Logger: slog.New(slog.NewTextHandler(s, nil))}
	go func() { done <- backup.Run(ctx, s.db, dir, opts) }()
	time.Sleep(time.Second)
	return func() {
		cancel()
		s.NoErr(<-done)
	}
}

func (s *service) export(dir string, opts backup.ExportOptions) []byte {
	var file bytes.Buffer
	s.NoErr(errorOf(backup.Export(s.Context(), os.DirFS(dir), &file, opts)))
	return file.Bytes()
}

func TestExportListsTheFeedsOfItsMoment(t *testing.T) {
	early, late := t.TempDir(), t.TempDir()
	twoKeyspaces(t, func(source, target tally) {
		stop := source.runBackup(early, prefix("app/"))
		source.addFile("1") // the feed is newer than the base
		during := source.snapshot().TS()
		source.runBackup(late, prefix("app/"))()
		source.NoErr(feed.Retire(source.Context(), source.db, []byte(source.key)))
		time.Sleep(2 * time.Second)
		stop()
		status := must(backup.Inspect(source.Context(), os.DirFS(late), backup.InspectOptions{}))
		for _, file := range [][]byte{
			source.export(early, backup.ExportOptions{At: during, Gzip: true}),
			source.export(late, backup.ExportOptions{At: status.Intervals[0].From}),
		} {
			target.requireRefused(func() error { return target.load(file, dump.LoadOptions{Replace: true}) })
		}
		require.NotContains(source, string(source.export(late, backup.ExportOptions{Range: prefix(files)})), "feeds")
		target.NoErr(target.load(source.export(early, backup.ExportOptions{}), dump.LoadOptions{Replace: true}))
	})
}

func TestDumpAndBackupSucceedWhileTheKeyOfAFeedIsUnreadable(t *testing.T) {
	dir := t.TempDir()
	simulate(t, sim.Config{}, func(s *service) {
		f := tally{service: s, key: "feed/size", totals: []string{"app/total"}}
		f.addFile("1")
		stop := s.runBackup(dir, prefix("app/"))
		time.Sleep(2 * time.Second)
		s.Intercept(ports.VerbBatchGet, func(x *sim.Exchange) { x.Delay(time.Minute) })

		ctx, cancel := context.WithTimeout(s.Context(), 10*time.Second)
		defer cancel()
		require.EqualValues(s, 2, must(dump.Write(ctx, s.db, io.Discard, dump.WriteOptions{Range: prefix("app/")})).Keys)
		require.Contains(s, s.logged(), "the dump lists no feeds")

		s.put([]byte(files+"2"), []byte("late"))
		time.Sleep(10 * time.Second)
		stop()
		require.Contains(s, s.logged(), "the feeds cannot be read")
		require.Regexp(s, `(?s)"feeds".*"late"`, string(s.export(dir, backup.ExportOptions{})))
	})
}

// The flashback takes over a minute, so the feed stores its position meanwhile.
func TestFeedAppliesASlowFlashbackOfAWiderRange(t *testing.T) {
	for _, isInterrupted := range []bool{false, true} {
		t.Run(fmt.Sprint("interrupted=", isInterrupted), func(t *testing.T) {
			simulate(t, sim.Config{}, func(s *service) {
				f := tally{service: s, key: "feed/size", totals: []string{"size"}}
				s.put([]byte("app/account/1"), []byte("ada"))
				f.addFile("1")
				good := s.snapshot().TS()
				s.put([]byte("app/account/1"), []byte("eve"))
				f.addFile("2")
				ended := make(chan error)
				go func() { ended <- f.run(90 * time.Second) }()

				var job app.FlashbackJob
				save := func(next app.FlashbackJob) error {
					begins := next.Phase != job.Phase
					job = next
					switch {
					case begins && job.Phase == app.FlashbackPreparing && isInterrupted:
						return errBroken
					case begins && job.Phase == app.FlashbackFinishing:
						time.Sleep(70 * time.Second)
					}
					return nil
				}
				_, err := s.db.Admin().Flashback(s.Context(), prefix("app/"), good, save)
				if isInterrupted {
					require.ErrorIs(s, err, errBroken)
					// The third of the five regions is the feed's range.
					s.Do(func(w *sim.World) { w.Merge(w.Regions()[1].ID, w.Regions()[2].ID) })
					time.Sleep(time.Second)
					s.Do(func(w *sim.World) { require.Len(s, w.Regions(), 4) })
					_, err = s.db.Admin().ResumeFlashback(s.Context(), job, app.SaveFlashback(save))
				}
				s.NoErr(err)
				s.NoErr(<-ended)
				f.requireRight()
			})
		})
	}
}

func TestResumedFlashbackChecksFeedsAgain(t *testing.T) {
	simulate(t, sim.Config{}, func(s *service) {
		f := tally{service: s, key: "feed/size", totals: []string{"app/total"}}
		f.addFile("1")
		var job app.FlashbackJob
		_, err := s.db.Admin().Flashback(s.Context(), prefix("app/"), s.snapshot().TS(), func(j app.FlashbackJob) error {
			job = j
			return errBroken
		})
		require.ErrorIs(s, err, errBroken)
		f.addFile("2")
		save := app.SaveFlashback(func(app.FlashbackJob) error { return nil })
		f.requireRefused(func() error { return errorOf(s.db.Admin().ResumeFlashback(s.Context(), job, save)) })
		s.NoErr(errorOf(s.db.Admin().ResumeFlashback(s.Context(), job, save, app.IgnoreFeeds())))
	})
}

// A service restarts its feed after each error, while a slow load restores the feed's key and its total.
func TestRestoreBesideARunningFeed(t *testing.T) {
	for _, opts := range []dump.LoadOptions{{Replace: true, Parallel: 1}, {Overwrite: true, Parallel: 1}} {
		for _, names := range [][2]string{{"app/zfeed", "app/count"}, {"app/feed", "app/total"}} {
			simulate(t, sim.Config{}, func(s *service) {
				f := tally{service: s, key: names[0], totals: names[1:]}
				fill := func(size int) {
					for i := range 8 {
						s.put(fmt.Append(nil, files, i), bytes.Repeat([]byte("x"), size))
					}
					s.NoErr(f.catchUp())
				}
				fill(20_000)
				var file bytes.Buffer
				must(dump.Write(s.Context(), s.db, &file, dump.WriteOptions{Range: prefix("app/")}))
				fill(4)
				s.Intercept(ports.VerbPrewrite, func(x *sim.Exchange) {
					if x.Client == "loader" {
						x.Delay(time.Second)
					}
				})
				var loading sync.WaitGroup
				var isLoaded atomic.Bool
				loader := s.Client("loader")
				loading.Go(func() {
					defer isLoaded.Store(true)
					s.NoErr(errorOf(dump.Load(s.Context(), loader, &file, opts)))
				})
				stops := 0
				for ; !isLoaded.Load(); time.Sleep(100 * time.Millisecond) {
					if err := f.catchUp(); err != nil {
						require.ErrorIs(s, err, feed.ErrRetired)
						stops++
					}
				}
				loading.Wait()
				require.Positive(s, stops)
				s.NoErr(f.catchUp())
				f.requireRight()
			})
		}
	}
}
