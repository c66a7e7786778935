package backup

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

func TestCopyResumesAtANewBaseAfterADefectiveObject(t *testing.T) {
	for name, test := range map[string]struct {
		part string
		// percent is how much of the object remains. A whole one is archived.
		percent int
		gaps    int
	}{
		"empty base": {"/base-", 0, 1}, "cut base": {"/base-", 80, 1}, "archived base": {"/base-", 100, 1},
		"empty segment": {"/changes-", 0, 1}, "cut segment": {"/changes-", 80, 1}, "empty note": {"/backup-", 0, 0},
		"cut note": {"/backup-", 80, 0},
	} {
		if testing.Short() && !slices.Contains([]string{"archived base", "cut segment", "cut note"}, name) {
			continue
		}
		t.Run(name, func(t *testing.T) {
			simulateCopy(t, func(w *world, store *memStore) {
				w.copyOnce()
				bad := strings.TrimPrefix(store.called("put", test.part)[0], "put ")
				whole := store.objects[bad].data
				store.objects[bad] = memObject{data: whole[:len(whole)*test.percent/100]}
				if test.percent == 100 {
					w.opts.Copy.Store = newArchive(store, bad)
				}
				if test.part == "/base-" {
					_, status := w.listedStatus(w.opts.Copy.Store)
					require.Zero(w, status.Position)
					require.Len(w, status.Damaged, 1)
				}
				for run := 1; run <= 2; run++ {
					s := w.start()
					time.Sleep(10 * time.Second)
					w.NoErr(s.stop())
					c, status := w.listedStatus(w.opts.Copy.Store)
					require.Equal(w, 2, status.Dumps)
					require.Equal(w, w.progress().Position, w.progress().CopyPosition)
					got, _, err := export(c, ExportOptions{At: w.progress().CopyPosition})
					w.NoErr(err)
					require.Equal(w, data{"a": "1"}, got)
					require.EqualValues(w, test.gaps, w.progress().CopyGaps)
					require.Equal(w, run*test.gaps, strings.Count(w.logged(), copyHasGap))
					require.Equal(w, run, strings.Count(w.logged(), objectsDamaged))
				}
				require.Len(w, store.called("put", bad), 1)
			})
		})
	}
}

func TestStoreThatLeavesEmptyObjectsCausesOneBaseAnHour(t *testing.T) {
	for _, part := range []string{"/base-", "/backup-"}[:cases(2)] {
		simulateCopy(t, func(w *world, store *memStore) {
			store.before = func(_ context.Context, op, name string) error {
				if op == "put" && strings.Contains(name, part) {
					store.set(func() { store.objects[name] = memObject{} })
				}
				return nil
			}
			s := w.start()
			time.Sleep(time.Minute)
			w.NoErr(s.stop())
			require.Zero(w, w.progress().CopyPosition)
			require.EqualValues(w, 2, w.progress().Dumps)
		})
	}
}

func TestOutageBeyondTheRetentionCountsAsAGap(t *testing.T) {
	simulateCopy(t, func(w *world, store *memStore) {
		w.opts.DumpEvery, w.opts.Keep = 6*time.Second, 10*time.Second
		s := w.start()
		w.awaitCopy()
		store.fail("", "", errOutage)
		time.Sleep(30 * time.Second)
		store.fail("", "", nil)
		w.awaitCopy()
		require.EqualValues(w, 1, w.progress().CopyGaps)
		w.await(2*w.opts.Keep, "end of the alert", func(p Progress) bool { return p.CopyGaps == 0 })
		w.NoErr(s.stop())
		w.copyOnce()
		require.Zero(w, w.progress().CopyGaps)
		require.Equal(w, 1, strings.Count(w.logged(), copyHasGap))
	})
}

func TestShortBaseIsNotOneOfTheTwoThatStay(t *testing.T) {
	objects := objectSet{}
	for ts := range ports.Timestamp(4) {
		objects[baseAt(ts+1)] = []Object{{Modified: time.Unix(1, 0)}}
	}
	local := newCatalog([]entry{baseAt(shift(0, time.Hour))})
	require.Equal(t, []entry{baseAt(1)}, objects.expired(local, 0, baseAt(3)))
}

// listedCopier returns a copier that has listed the objects of some days. Its folder has those of the last seven.
func listedCopier(t testing.TB, days, segmentsPerDay int) *copier {
	store, content := newMemStore(0), make([]byte, minFileSize)
	r := &runner{job: "job", log: slog.New(slog.DiscardHandler), position: shift(0, time.Hour)}
	files := fstest.MapFS{identityName: {Data: r.encode()}}
	for day := range days {
		entries := []entry{baseAt(r.position), noteAt(r.position)}
		for range segmentsPerDay {
			next := shift(r.position, 24*time.Hour/time.Duration(segmentsPerDay))
			entries, r.position = append(entries, entry{segmentKind, r.position, next}), next
		}
		for _, e := range entries {
			store.objects["job/"+e.name()] = memObject{data: content}
			if day >= days-7 {
				files[e.name()] = &fstest.MapFile{Data: content}
			}
		}
	}
	r.disk, r.opts.Copy, r.settings.keep = &process{memDisk: newMemDisk(0, files)}, &CopyOptions{Store: store}, DefaultKeep
	r.inventory = inventory{turn: make(chan struct{}, 1), lastBase: r.position, lastSegment: r.position}
	_, err := r.disk.lock()
	require.NoError(t, err)
	c := newCopier(r)
	require.NoError(t, c.round(t.Context()))
	require.Equal(t, r.position, r.progress.CopyPosition)
	return c
}

func TestRoundVisitsNoMoreObjectsInAnOlderStore(t *testing.T) {
	require.Len(t, listedCopier(t, 90, 24).recent, len(listedCopier(t, 7, 24).recent))
}

// BenchmarkCopyRound measures the copier's work for a segment, without the upload, at the default options.
func BenchmarkCopyRound(b *testing.B) {
	for name, days := range map[string]int{"week": 7, "quarter": 90} {
		b.Run(name, func(b *testing.B) {
			c := listedCopier(b, days, 2880)
			for b.Loop() {
				require.NoError(b, c.round(b.Context()))
			}
		})
	}
}
