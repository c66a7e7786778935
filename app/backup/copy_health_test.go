package backup

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// listedStatus returns the status of a store's only copy, from its listing and its notes.
func (w *world) listedStatus(store Store) (*Copy, Status) {
	copies, err := OpenCopies(w.Context(), store, ReadOptions{Decrypt: unscramble})
	w.NoErr(err)
	status, err := Inspect(w.Context(), copies[0], InspectOptions{})
	w.NoErr(err)
	return copies[0], status
}

// copyBases copies about five bases, of which the retention needs the last two.
func (w *world) copyBases() {
	w.opts.DumpEvery, w.opts.Keep = 6*time.Second, 6*time.Second
	s := w.start()
	for i := range 14 {
		w.write(data{"b": fmt.Sprint(i)})
		time.Sleep(2 * time.Second)
	}
	w.NoErr(s.stop())
}

// Segments overtake a slow base, so they are older objects, and expire before it.
func TestRecommendedLifecycleRuleLeavesAHealthyCopy(t *testing.T) {
	simulateCopy(t, func(w *world, store *memStore) {
		const rule = 35 * time.Second
		w.opts.DumpEvery, w.opts.Keep = 10*time.Second, 10*time.Second
		store.before = func(_ context.Context, op, name string) error {
			if op == "put" && strings.Contains(name, "base-") {
				time.Sleep(5 * time.Second)
			}
			return nil
		}
		s, holes, ignored := w.start(), 0, 0
		time.Sleep(rule)
		for range 20 {
			time.Sleep(time.Second)
			store.expire(rule)
			c, status := w.listedStatus(store)
			require.Empty(w, status.Damaged)
			_, ts, err := export(c, ExportOptions{Confirm: func(plan ExportPlan) error {
				if plan.IgnoredGap != (Span{}) {
					require.Contains(w, status.Gaps, plan.IgnoredGap)
					ignored++
				}
				return nil
			}})
			w.NoErr(err)
			require.Equal(w, status.Position, ts)
			for _, gap := range status.Gaps {
				_, _, err = export(c, ExportOptions{At: gap.After + 1})
				require.ErrorIs(w, err, ErrGap)
			}
			holes += len(status.Expired)
		}
		w.NoErr(s.stop())
		require.NotZero(w, holes)
		require.NotZero(w, ignored)
	})
}

// Any bases and segments vanish or become empty, long after the job has ended. Each moment that the status names is
// exact, and a status without recent defects promises the position.
func TestStatusOfACopyAgreesWithItsExports(t *testing.T) {
	simulateCopy(t, func(w *world, store *memStore) {
		w.copyBases()
		time.Sleep(5 * w.opts.Keep)
		names := slices.Sorted(maps.Keys(store.objects))
		names = slices.DeleteFunc(names, func(name string) bool { return strings.Contains(name, "/backup-") })
		var verdicts [2]int
		for seed := range cmp.Or(*flagSeeds, sized(200, 10)) {
			changed := newMemStore(uint64(seed))
			changed.objects = store.content()
			for range 2 {
				name := names[changed.choose(len(names))]
				delete(changed.objects, name)
				if changed.choose(2) == 0 {
					changed.objects[name] = memObject{}
				}
			}
			c, status := w.listedStatus(changed)
			moments := []ports.Timestamp{status.Intervals[0].Through, status.Position}
			if len(status.Damaged)+len(gapsSince(status.Horizon, status.Gaps)) == 0 {
				moments = append(moments, 0, shift(status.Position, -w.opts.Keep))
				verdicts[0]++
			} else {
				verdicts[1]++
			}
			for _, at := range moments {
				got, _, err := export(c, ExportOptions{At: at})
				require.NoError(w, err, "seed %d", seed)
				want, err := w.snapshot(w.Context(), cmp.Or(at, status.Position))
				w.NoErr(err)
				require.Equal(w, want, got)
			}
		}
		require.NotContains(w, verdicts, 0)
	})
}

// archive is a store that has archived the objects whose names contain part.
type archive struct {
	*memStore
	part string
}

func newArchive(store *memStore, part string) archive {
	store.fail("open", part, fs.ErrPermission)
	return archive{store, part}
}

func (a archive) List(ctx context.Context, prefix string) ([]Object, error) {
	list, err := a.memStore.List(ctx, prefix)
	for i := range list {
		list[i].Archived = strings.Contains(list[i].Name, a.part)
	}
	return list, err
}

func TestOldArchivedBaseWithoutANoteStopsNoReader(t *testing.T) {
	simulateCopy(t, func(w *world, store *memStore) {
		w.copyBases()
		objects := w.copied(store).objects
		old := objects.catalog().bases[1]
		delete(store.objects, objects[noteAt(old.through)][0].Name)
		c, status := w.listedStatus(newArchive(store, old.name()))
		for _, status := range []Status{status, inspect(w, c)} {
			require.Empty(w, status.Damaged)
			require.Len(w, status.Expired, 1)
			require.ErrorIs(w, status.Expired[0], errArchived)
		}
		_, _, err := export(c, ExportOptions{})
		w.NoErr(err)
	})
}

func TestReadersNeedOnlyTheNotesFromTheirBaseOn(t *testing.T) {
	simulateCopy(t, func(w *world, store *memStore) {
		w.copyBases()
		notes := w.copied(store).objects.catalog().notes
		store.fail("open", notes[1].name(), fs.ErrPermission)
		c, status := w.listedStatus(store)
		require.Empty(w, status.Damaged)
		require.Len(w, status.Expired, 1)
		require.Empty(w, inspect(w, c).Damaged)
		for at, want := range map[ports.Timestamp]error{notes[0].through + 1: ErrStore, notes[2].through: nil} {
			_, _, err := export(c, ExportOptions{At: at})
			require.ErrorIs(w, err, want)
			_, err = Changes(w.Context(), c, ChangesOptions{Since: at}, func(Change) error { return nil })
			require.ErrorIs(w, err, want)
		}

		store.fail("open", lastOf(notes).name(), errOutage)
		copies, err := OpenCopies(w.Context(), store, ReadOptions{})
		w.NoErr(err)
		_, err = Inspect(w.Context(), copies[0], InspectOptions{})
		require.ErrorIs(w, err, ErrStore)
		store.fail("open", "", errOutage)
		_, err = OpenCopies(w.Context(), store, ReadOptions{})
		require.ErrorIs(w, err, ErrStore)
	})
}

func TestOldMismatchOutlastsItsMarkerAndItsBase(t *testing.T) {
	simulateCopy(t, func(w *world, store *memStore) {
		w.copyOnce()
		_, err := w.db.Admin().IgnoringBackups().DeleteRange(w.Context(), app.SingleKey([]byte("a")))
		w.NoErr(err)
		missed := w.now()
		w.copyBases()
		objects := w.copied(store).objects
		marker := objects.catalog().markers[0]
		delete(store.objects, objects[marker][0].Name)
		delete(store.objects, objects[baseAt(marker.through)][0].Name)
		c, status := w.listedStatus(store)
		require.True(w, status.Intervals[1].Mismatch)
		require.Less(w, status.Intervals[1].Through, status.Horizon)
		_, _, err = export(c, ExportOptions{At: missed})
		require.ErrorIs(w, err, ErrMismatch)
	})
}

func TestOlderBaseStandsInForAnArchivedOne(t *testing.T) {
	simulateCopy(t, func(w *world, store *memStore) {
		w.copyBases()
		c, status := w.listedStatus(newArchive(store, baseAt(w.progress().CopyLastDump).name()))
		require.Equal(w, w.progress().Position, status.Position)
		got, _, err := export(c, ExportOptions{})
		w.NoErr(err)
		require.Equal(w, data{"a": "1", "b": "13"}, got)

		c, _ = w.listedStatus(newArchive(store, "base-"))
		_, _, err = export(c, ExportOptions{})
		require.ErrorIs(w, err, ErrStore)
	})
}

func TestRetentionOfAnEarlierRunHidesNoGap(t *testing.T) {
	simulateCopy(t, func(w *world, store *memStore) {
		w.opts.Keep = time.Second
		w.copyOnce()
		w.replaceSource()
		w.opts.Keep = time.Hour
		w.copyOnce()
		time.Sleep(5 * time.Second)
		w.copyOnce()
		delete(store.objects, w.copied(store).objects[noteAt(w.progress().LastDump)][0].Name)
		_, _, err := export(w.copied(store), ExportOptions{})
		require.ErrorIs(w, err, ErrGap)
	})
}

func TestDownloadThatIsShorterThanListedIsNoDamage(t *testing.T) {
	simulateCopy(t, func(w *world, store *memStore) {
		w.copyBases()
		c, _ := w.listedStatus(store)
		store.objects[c.objects[baseAt(w.progress().CopyLastDump)][0].Name] = memObject{}
		_, _, err := export(c, ExportOptions{})
		require.ErrorIs(w, err, ErrStore)
	})
}

// sizelessStore lists no sizes, and loses the reply to each upload of a base.
type sizelessStore struct{ *memStore }

func (s sizelessStore) List(ctx context.Context, prefix string) ([]Object, error) {
	list, err := s.memStore.List(ctx, prefix)
	for i := range list {
		list[i].Size = 0
	}
	return list, err
}

func (s sizelessStore) Put(ctx context.Context, name string, content io.Reader, size int64) error {
	err := s.memStore.Put(ctx, name, content, size)
	if strings.Contains(name, "base-") {
		return io.ErrUnexpectedEOF
	}
	return err
}

func TestStoreThatListsNoSizesHasAHealthyCopy(t *testing.T) {
	simulateCopy(t, func(w *world, store *memStore) {
		w.opts.Copy.Store, w.opts.DumpEvery = sizelessStore{store}, time.Hour
		for i := range 2 {
			s := w.start()
			w.write(data{"b": fmt.Sprint(i)})
			time.Sleep(10 * time.Second)
			w.NoErr(s.stop())
		}
		c, status := w.listedStatus(sizelessStore{store})
		require.Empty(w, status.Damaged)
		require.Zero(w, status.Bytes)
		require.Len(w, c.objects.catalog().bases, 1, "the job has found no defect")
		got, _, err := export(c, ExportOptions{})
		w.NoErr(err)
		require.Equal(w, "1", got["b"])

		for name := range store.objects {
			store.objects[name] = memObject{}
		}
		list, err := listObjects(w.Context(), store, "")
		w.NoErr(err)
		require.Zero(w, list[0].Size, "these objects are empty indeed")
	})
}
