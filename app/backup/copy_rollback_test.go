package backup

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"io/fs"
	"strings"
	"testing"
	"testing/fstest"
	"testing/iotest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	appfeed "github.com/tikvx/tikvx/app/feed"
	"github.com/tikvx/tikvx/ports"
)

// forEachAccess runs a test with a store whose objects the job can read, may not read, and cannot decrypt.
func forEachAccess(t *testing.T, test func(*testing.T, *memStore, *CopyOptions)) {
	for _, access := range []string{"readable", "encrypted", "denied"}[:sized(3, 2)] {
		t.Run(access, func(t *testing.T) {
			store := newMemStore(0)
			opts := &CopyOptions{Store: store, Name: "memory"}
			switch access {
			case "denied":
				store.fail("open", "", fs.ErrPermission)
			case "encrypted":
				opts.Encrypt = scramble
			}
			test(t, store, opts)
		})
	}
}

func TestFolderDoesNotInventTheLostHours(t *testing.T) {
	for _, key := range []string{"user/1", "room/1"}[:cases(2)] { // a watched key, and a compared one
		forEachAccess(t, func(t *testing.T, store *memStore, opts *CopyOptions) {
			morning, noon := data{key: "morning"}, data{key: "noon"}
			var snapshot fstest.MapFS
			var barrier app.Barrier
			var shared, lost ports.Timestamp
			begin := func(w *world) {
				w.opts.Copy = opts
				w.write(morning)
				time.Sleep(time.Second)
			}
			simulate(t, sim.Config{}, func(w *world) {
				begin(w)
				w.copyOnce()
				snapshot, barrier, shared = w.disk.copy(), w.gcState().Barriers[0], w.progress().Position
				time.Sleep(3 * time.Second)
				w.write(noon)
				w.copyOnce()
				lost = w.progress().CopyPosition
			})
			simulate(t, sim.Config{}, func(w *world) {
				begin(w)
				time.Sleep(20 * time.Second)
				w.disk.restore(snapshot)
				w.NoErr(w.db.Admin().SetBarrier(w.Context(), barrier))
				for range 2 {
					w.copyOnce()
					require.EqualValues(w, 1, w.progress().FolderMismatches)
					w.requireVerdict(w.disk.copy(), shared, morning)
					w.requireVerdict(w.disk.copy(), lost, nil)
					w.requireVerdict(w.disk.copy(), shift(lost, 5*time.Second), nil)
					w.requireExact(0)
				}
				_, _, err := export(w.disk.copy(), ExportOptions{At: lost, AcceptEarlier: true})
				require.ErrorIs(w, err, ErrMismatch)
				require.ErrorContains(w, err, w.progress().Job+` of the bucket "memory"`)
				w.requireExport(ExportOptions{At: lost, AcceptEarlier: true, AcceptMismatch: true}, morning)
				w.requireVerdict(w.copied(store), lost, noon)
				report, err := Changes(w.Context(), w.disk.copy(), ChangesOptions{}, func(Change) error { return nil })
				w.NoErr(err)
				require.Len(w, report.Mismatches, 1)
			})
		})
	}
}

func TestFolderThatWentBackAloneStaysRestorable(t *testing.T) {
	forEachAccess(t, func(t *testing.T, _ *memStore, opts *CopyOptions) {
		simulate(t, sim.Config{}, func(w *world) {
			w.opts.Copy = opts
			_, err := w.db.Admin().SplitRegions(w.Context(), [][]byte{[]byte("b"), []byte("c")})
			w.NoErr(err)
			w.copyOnce()
			snapshot, s := w.disk.copy(), w.start()
			for i := range sized(6, 3) {
				value := fmt.Sprint(i)
				w.write(data{"a": value, "b": value, "b2": deleted, "c": value, "room/1": value, "user/1": value})
				time.Sleep(time.Second)
			}
			at := w.awaitCopy()
			w.NoErr(s.stop())
			w.disk.restore(snapshot)
			w.copyOnce()
			require.Contains(w, w.logged(), moveWarning)
			require.Zero(w, w.progress().FolderMismatches)
			w.requireExact(at)
		})
	})
}

func TestRollbackIsComparedWithSegmentsThatListFeeds(t *testing.T) {
	forEachAccess(t, func(t *testing.T, store *memStore, opts *CopyOptions) {
		simulate(t, sim.Config{}, func(w *world) {
			w.write(data{"a": "1"})
			ctx, cancel := context.WithTimeout(w.Context(), time.Second)
			defer cancel()
			apply := func(_ context.Context, tx *app.Txn, _ []app.Change) error { return tx.Put([]byte("n"), []byte("1")) }
			err := appfeed.Run(ctx, w.db, []byte("f"), app.SingleKey([]byte("a")), apply, appfeed.Options{Existing: true})
			require.ErrorIs(w, err, context.DeadlineExceeded)
			w.opts.Copy = opts
			w.copyOnce()
			snapshot := w.disk.copy()
			w.write(data{"b": "1"})
			w.copyOnce()
			var exported strings.Builder
			_, err = Export(w.Context(), w.copied(store), &exported, ExportOptions{})
			w.NoErr(err)
			require.Contains(w, exported.String(), `"effects_hex":["6e"]`)

			w.disk.restore(snapshot)
			w.copyOnce()
			require.Contains(w, w.logged(), moveWarning)
			require.Zero(w, w.progress().FolderMismatches)
		})
	})
}

// The old subfolder has exact and inexact segments, although the cluster's keys are the same throughout.
func TestRollbackIsComparedWithBothKindsOfSegments(t *testing.T) {
	for _, cause := range []string{"a key comes and goes", "the proof fails"} {
		forEachAccess(t, func(t *testing.T, store *memStore, opts *CopyOptions) {
			simulate(t, sim.Config{}, func(w *world) {
				w.opts.Copy = opts
				w.copyOnce()
				snapshot := w.disk.copy()
				at := w.write(data{"a": "1"})
				w.copyOnce()
				remove, mismatches := func() {}, 0
				if cause == "the proof fails" {
					remove = w.onRecordScan(func(x *sim.Exchange) { x.AnswerMalformed() })
					if !strings.Contains(t.Name(), "readable") {
						mismatches = 1 // by its size, the object might as well be an exact segment with a lost write
					}
				} else {
					w.write(data{"r": "1"})
					w.write(data{"r": deleted})
				}
				w.copyOnce()
				remove()
				w.disk.restore(snapshot)
				w.copyOnce()
				require.Contains(w, w.logged(), moveWarning)
				require.EqualValues(w, mismatches, w.progress().FolderMismatches)
				w.requireVerdict(w.copied(store), at, data{"a": "1"}) // the old subfolder still restores the period
			})
		})
	}
}

func TestPassingReadErrorOnlyDelaysTheComparison(t *testing.T) {
	simulateCopy(t, func(w *world, _ *memStore) {
		w.copyOnce()
		snapshot, shared := w.disk.copy(), w.progress().Position
		at := w.write(data{"a": "2"})
		w.copyOnce()
		w.disk.restore(snapshot)
		w.disk.setUnreadable(&readFault{prefix: fmt.Sprintf("changes-%020d", uint64(shared))})
		s := w.start()
		time.Sleep(10 * time.Second)
		require.EqualValues(w, 1, w.progress().FolderMismatches)
		w.disk.setUnreadable(nil)
		w.await(2*time.Minute, "comparison", func(p Progress) bool { return p.FolderMismatches == 0 })
		w.NoErr(s.stop())
		w.requireExact(at)
	})
}

// breakingStore is a store whose downloads fail after some bytes.
type breakingStore struct {
	Store
	head []byte
}

func (s breakingStore) Open(context.Context, string) (io.ReadCloser, error) {
	return io.NopCloser(io.MultiReader(bytes.NewReader(s.head), iotest.ErrReader(errOutage))), nil
}

func TestBrokenDownloadIsNoDifference(t *testing.T) {
	c := copier{CopyOptions: &CopyOptions{Store: breakingStore{head: []byte(fastGzipHeader)}}}
	_, _, err := c.matches(t.Context(), Object{}, func(io.Writer) error { return nil })
	require.ErrorIs(t, err, errOutage)
}

func TestRollbackComparesTheTextOfAReadableObject(t *testing.T) {
	simulateCopy(t, func(w *world, store *memStore) {
		w.opts.Copy.Encrypt, w.opts.Copy.Recipients = nil, nil
		w.copyOnce()
		snapshot := w.disk.copy()
		at := w.write(data{"a": "2"})
		w.copyOnce()
		for name, o := range store.objects {
			if strings.Contains(name, "/changes-") {
				store.objects[name] = memObject{w.recompress(o.data), o.modified}
			}
		}
		w.disk.restore(snapshot)
		w.copyAwhile()
		require.Contains(w, w.logged(), moveWarning)
		w.requireExact(at)
	})
}

func TestExportInAGapNamesTheBucketThatHasTheTime(t *testing.T) {
	simulateCopy(t, func(w *world, store *memStore) {
		w.copyOnce()
		w.copyOnce()
		snapshot, lost := w.disk.copy(), w.listing().segments[0]
		at := w.write(data{"a": "2"})
		w.copyOnce()
		copied := w.progress().CopyPosition
		time.Sleep(time.Second)
		delete(snapshot, lost.name())
		w.disk.restore(snapshot)
		w.replaceSource()
		w.copyOnce()
		gapError := func(at ports.Timestamp) error {
			_, _, err := export(w.disk.copy(), ExportOptions{At: at})
			require.ErrorIs(w, err, ErrGap)
			return err
		}
		require.ErrorContains(w, gapError(at), w.progress().Job+` of the bucket "memory"`)
		require.ErrorContains(w, gapError(lost.through), `the bucket "memory" may still have`)
		require.NotContains(w, gapError(copied+1).Error(), "bucket")
		w.requireVerdict(w.copied(store), at, data{"a": "2"})
	})
}
