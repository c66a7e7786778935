package backup

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"io/fs"
	"maps"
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

// simulateCopy runs a test of a backup with an encrypted copy.
func simulateCopy(t *testing.T, test func(*world, *memStore)) {
	t.Helper()
	simulateCopyWithFeed(t, 0, test)
}

func simulateCopyWithFeed(t *testing.T, feedInterval time.Duration, test func(*world, *memStore)) {
	t.Helper()
	simulate(t, sim.Config{FeedInterval: feedInterval}, func(w *world) {
		store := newMemStore(0)
		w.opts.Range.End = []byte("r")
		w.opts.Copy = &CopyOptions{Store: store, Name: "memory", Encrypt: scramble, Recipients: []string{"key"}}
		w.write(data{"a": "1"})
		test(w, store)
	})
}

// fail makes the calls of an operation fail for the names that contain part. A nil error ends that.
func (s *memStore) fail(failing, part string, err error) {
	s.set(func() {
		s.before = func(_ context.Context, op, name string) error {
			if strings.HasPrefix(op, failing) && strings.Contains(name, part) {
				return err
			}
			return nil
		}
	})
}

func (w *world) copied(store *memStore) *Copy {
	return openCopies(w, store.content())[w.progress().Job]
}

func TestOnlyAFirstStartFailsOnARefusal(t *testing.T) {
	simulateCopy(t, func(w *world, store *memStore) {
		store.fail("list", "", errOutage)
		require.ErrorIs(w, w.start().wait(), ErrStore)
		require.Empty(w, w.disk.copy())
		store.fail("put", "", fs.ErrPermission)
		require.ErrorIs(w, w.start().wait(), fs.ErrPermission)
		store.fail("", "", nil)
		s := w.start()
		w.awaitCopy()
		w.NoErr(s.stop())

		store.fail("", "", fs.ErrPermission)
		s = w.start()
		time.Sleep(time.Minute)
		w.catchUp()
		require.Zero(w, w.progress().CopyPosition, "the store was not listed")
		store.fail("", "", nil)
		w.awaitCopy()
		w.NoErr(s.stop())

		w.opts.Copy.Name = "mistyped"
		store.fail("", "", fs.ErrPermission)
		require.ErrorIs(w, w.start().wait(), ErrStore)
	})
}

func TestEncryptedCopyGetsNoPlainUploads(t *testing.T) {
	simulateCopy(t, func(w *world, store *memStore) {
		s := w.start()
		w.awaitCopy()
		w.NoErr(s.stop())
		before, files := store.content(), w.disk.copy()
		w.opts.Copy = &CopyOptions{Store: store, Name: "memory"}
		require.ErrorIs(w, w.start().wait(), ErrEncrypted)
		delete(files, destinationName)
		for _, folder := range []fstest.MapFS{files, nil} { // without the record, and as a new job
			w.disk.restore(folder)
			require.ErrorIs(w, w.start().wait(), ErrEncrypted)
		}
		require.Equal(w, before, store.content())
	})
}

func TestSegmentsOvertakeASlowBase(t *testing.T) {
	simulateCopy(t, func(w *world, store *memStore) {
		w.opts.DumpEvery, w.opts.Every = sized(10*time.Second, 20*time.Second), sized(2*time.Second, 5*time.Second)
		s := w.start()
		w.awaitCopy()
		first, released := w.progress().CopyLastDump, make(chan struct{})
		store.set(func() {
			store.before = func(_ context.Context, op, name string) error {
				if op == "put" && strings.Contains(name, "base-") {
					<-released
				}
				return nil
			}
		})
		time.Sleep(25 * time.Second)
		w.awaitCopy()
		require.Equal(w, first, w.progress().CopyLastDump)
		store.fail("put", "base-", errOutage)
		close(released)
		time.Sleep(2 * time.Minute)
		require.GreaterOrEqual(w, strings.Count(w.logged(), baseFailing), 3)
		store.fail("", "", nil)
		w.await(5*time.Minute, "base", func(p Progress) bool { return p.CopyLastDump == p.LastDump })
		w.NoErr(s.stop())
	})
}

func TestCopySkipsDamagedAndForeignFiles(t *testing.T) {
	for name, damage := range map[string]func(w *world, e entry, old []byte) []byte{
		"cut": func(_ *world, _ entry, old []byte) []byte { return old[:len(old)-9] },
		"foreign": func(w *world, e entry, _ []byte) []byte {
			var text bytes.Buffer
			w.NoErr(compress(&text, func(z io.Writer) error { return beginSegment(z, "other", e, nil).End() }))
			return text.Bytes()
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulateCopy(t, func(w *world, store *memStore) {
				s := w.start()
				w.awaitCopy()
				store.fail("put", "", errOutage)
				w.catchUp()
				w.catchUp()
				f, err := openFolder(w.disk.copy())
				w.NoErr(err)
				bad := f.newest()
				w.disk.mu.Lock()
				file := w.disk.files[bad.name()]
				file.data = damage(w, bad, file.data)
				w.disk.mu.Unlock()
				store.fail("", "", nil)
				w.awaitCopy() // through a new base, long before one is due
				w.NoErr(s.stop())
				require.Empty(w, store.called("put", bad.name()))
				require.Contains(w, w.logged(), "a damaged file is not uploaded")
				status := inspect(w, w.copied(store))
				require.Empty(w, status.Damaged)
				require.Len(w, status.Gaps, 1)
			})
		})
	}
}

func TestHourlyListingRepairsAndPrunesTheCopy(t *testing.T) {
	simulateCopyWithFeed(t, sized(3*time.Second, 8*time.Second), func(w *world, store *memStore) {
		w.opts.Every, w.opts.DumpEvery, w.opts.Keep = time.Minute, 5*time.Minute, 10*time.Minute
		w.opts.Copy.Keep = 15 * time.Minute
		store.fail("delete", "", fs.ErrPermission)
		s := w.start()
		time.Sleep(listEvery - time.Minute)
		puts := store.called("put", "changes-")
		lost := strings.TrimPrefix(puts[len(puts)-1], "put ")
		store.set(func() { delete(store.objects, lost) })
		time.Sleep(2 * time.Minute)
		require.Contains(w, store.content(), lost)
		require.Regexp(w, "vanished from the copy.* objects=1 ", w.logged())
		require.Contains(w, w.logged(), "cannot be deleted")
		w.awaitCopy()
		w.NoErr(s.stop())

		store.fail("", "", nil)
		s = w.start()
		w.awaitCopy()
		w.NoErr(s.stop())
		deletions := store.called("delete", "")
		require.Contains(w, deletions[0], "/base-")
		require.Contains(w, deletions[len(deletions)-1], "/backup-")
		require.Contains(w, w.logged(), "the copy has deleted")
		status := inspect(w, w.copied(store))
		require.Empty(w, status.Damaged)
		require.InDelta(w, 20, status.Position.Time().Sub(status.Intervals[0].From.Time()).Minutes(), 5)
	})
}

func TestObjectsExpireOnlyByBothClocks(t *testing.T) {
	day := func(n int) ports.Timestamp { return shift(0, time.Duration(n)*24*time.Hour) }
	// The copy has a base on each of the days 1 to 6, and the segments between them.
	expiredBases := func(keepDays int, modified func(ports.Timestamp) time.Time, local ...entry) (n int) {
		objects := objectSet{}
		for i := 1; i <= 6; i++ {
			for _, e := range []entry{baseAt(day(i)), noteAt(day(i)), {segmentKind, day(max(i-1, 1)), day(max(i, 2))}} {
				objects[e] = []Object{{Modified: modified(e.through)}}
			}
		}
		return len(newCatalog(objects.expired(newCatalog(local), time.Duration(keepDays)*24*time.Hour)).bases)
	}
	onTime := ports.Timestamp.Time
	require.Equal(t, 2, expiredBases(3, onTime, baseAt(day(6))))
	require.Equal(t, 2, expiredBases(3, onTime, baseAt(day(600))), "PD's clock has jumped")
	require.Equal(t, 2, expiredBases(3, func(ts ports.Timestamp) time.Time {
		if ts == day(6) {
			ts = day(600)
		}
		return ts.Time()
	}, baseAt(day(6))), "the store's clock has jumped")
	require.Zero(t, expiredBases(3, func(ports.Timestamp) time.Time { return time.Time{} }, baseAt(day(6))))
	require.Equal(t, 1, expiredBases(3, onTime, baseAt(day(2)), baseAt(day(6))), "the folder has an old base")
	require.Equal(t, 4, expiredBases(0, onTime, baseAt(day(600))), "two bases stay")
	require.Zero(t, expiredBases(3, onTime), "the folder is empty")
}

func TestCopiedFoldersShareOneCopy(t *testing.T) {
	simulateCopy(t, func(w *world, store *memStore) {
		w.opts.DumpEvery = 7 * time.Second
		s := w.start()
		w.awaitCopy()
		w.NoErr(s.stop())
		original := w.start()
		w.disk, w.opts.Every = newMemDisk(1, w.disk.copy()), 3*time.Second
		twin := w.start()
		var moments []ports.Timestamp
		for i := range 8 {
			moments = append(moments, w.write(data{"a": fmt.Sprint(i)}))
			time.Sleep(2500 * time.Millisecond)
		}
		w.NoErr(original.stop())
		w.NoErr(twin.stop())
		c := w.copied(store)
		require.Empty(w, inspect(w, c).Damaged)
		for i, at := range moments {
			got, _, err := export(c, ExportOptions{At: at})
			w.NoErr(err)
			require.Equal(w, data{"a": fmt.Sprint(i)}, got)
		}
	})
}

func TestReadersOfACopy(t *testing.T) {
	simulateCopy(t, func(w *world, store *memStore) {
		w.opts.Every, w.opts.DumpEvery = time.Second, 25*time.Second
		s := w.start()
		time.Sleep(46 * time.Second)
		at := w.write(data{"b": "2"})
		time.Sleep(10 * time.Second)
		w.NoErr(s.stop())
		open := func(decrypt func(io.Reader) (io.Reader, error)) *Copy {
			store.calls = nil
			copies, err := OpenCopies(w.Context(), store, ReadOptions{Decrypt: decrypt})
			w.NoErr(err)
			return copies[0]
		}
		status, err := Inspect(w.Context(), open(nil), InspectOptions{})
		w.NoErr(err)
		require.Equal(w, w.status().Intervals, status.Intervals)
		require.EqualValues(w, 2, status.LastDumpKeys)
		require.Len(w, store.calls, 1+status.Dumps, "one listing, and the notes")

		c := open(unscramble)
		got, _, err := export(c, ExportOptions{At: at})
		w.NoErr(err)
		require.Equal(w, data{"a": "1", "b": "2"}, got)
		chain := c.objects.catalog().chain(at)
		require.Greater(w, len(chain), parallelDownloads)
		require.Len(w, store.called("open", ".age"), len(chain))

		// An older base could stand in for a damaged one, but these failures say nothing about the file.
		wrongKey := func(io.Reader) (io.Reader, error) { return nil, ErrKey }
		for _, c := range []*Copy{open(nil), open(wrongKey)} {
			_, _, err = export(c, ExportOptions{At: at})
			require.ErrorIs(w, err, ErrKey)
			_, err = Inspect(w.Context(), c, InspectOptions{Verify: true})
			require.ErrorIs(w, err, ErrKey)
		}
		store.fail("open", chain[0].name(), errOutage)
		_, _, err = export(open(unscramble), ExportOptions{At: at})
		require.ErrorIs(w, err, ErrStore)
		require.NotErrorIs(w, err, ErrDamaged)
		store.fail("", "", nil)
		store.objects[c.objects[chain[0]][0].Name] = memObject{data: []byte("damaged")}
		got, _, err = export(open(unscramble), ExportOptions{At: at})
		w.NoErr(err)
		require.Equal(w, data{"a": "1", "b": "2"}, got)
		require.Len(w, inspect(w, open(unscramble)).Damaged, 1)
	})
}

func TestNotesReplaceLostMarkersAndTheIdentity(t *testing.T) {
	simulateCopy(t, func(w *world, store *memStore) {
		w.opts.DumpEvery = 10 * time.Second
		s := w.start()
		w.awaitCopy()
		_, err := w.db.Admin().IgnoringBackups().DeleteRange(w.Context(), app.SingleKey([]byte("a")))
		w.NoErr(err)
		missed := w.catchUp()
		w.await(time.Minute, "base", func(p Progress) bool { return p.CopyLastDump > missed })
		w.NoErr(s.stop())
		objects, downloaded := store.content(), fstest.MapFS{}
		require.Len(w, store.called("put", "mismatch-"), 1)
		maps.DeleteFunc(objects, func(name string, _ memObject) bool { return strings.Contains(name, "mismatch-") })
		for name, o := range objects {
			name, isEncrypted := strings.CutSuffix(name[strings.Index(name, "/")+1:], encryptedSuffix)
			if isEncrypted {
				o.data = invert(o.data[len(scrambleHeader):])
			}
			downloaded[name] = &fstest.MapFile{Data: o.data}
		}
		for _, dir := range []fs.FS{openCopies(w, objects)[w.progress().Job], downloaded} {
			status, err := Inspect(w.Context(), dir, InspectOptions{})
			w.NoErr(err)
			require.True(w, slices.ContainsFunc(status.Intervals, func(i Interval) bool { return i.Mismatch }))
			_, _, err = export(dir, ExportOptions{At: missed})
			require.ErrorIs(w, err, ErrMismatch)
			_, _, err = export(dir, ExportOptions{})
			w.NoErr(err)
		}
		w.disk.restore(downloaded)
		require.ErrorIs(w, w.start().wait(), ErrNoBackup, "a job does not continue from its copy")
	})
}
