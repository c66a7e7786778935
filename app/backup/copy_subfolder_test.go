package backup

import (
	"cmp"
	"fmt"
	"maps"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
)

const moveWarning = "the bucket has changes that the folder lacks"

// The property of [copyTrial] for a host that returns from an earlier snapshot of its cluster and its folder. With even
// seeds, the store is down for the whole first run after that.
func TestCopySurvivesARolledBackHost(t *testing.T) {
	for seed := range cmp.Or(*flagSeeds, cases(12)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			store, morning := newMemStore(uint64(seed)), data{"kept": "morning"}
			var snapshot fstest.MapFS
			var lost Progress
			simulate(t, sim.Config{}, func(w *world) {
				trial := newCopyTrial(w, store, seed)
				w.write(morning)
				w.runOnce()
				snapshot = w.disk.copy()
				w.write(data{"kept": "noon"})
				s := w.start()
				time.Sleep(time.Duration(store.choose(20)) * time.Second)
				trial.awaitCopy()
				s.kill()
				_ = s.wait() // its error is that of the kill
				lost = w.progress()
			})
			before := store.content()
			simulate(t, sim.Config{}, func(w *world) {
				trial := newCopyTrial(w, store, seed)
				w.write(morning)
				w.disk.restore(snapshot)
				time.Sleep(time.Minute)
				if seed%2 == 0 {
					w.opts.Keep = time.Hour
					store.fail("", "", errOutage)
					w.runOnce()
					store.fail("", "", nil)
				}
				s := w.start()
				time.Sleep(time.Duration(store.choose(3000)) * time.Millisecond)
				s.kill()
				_ = s.wait()
				w.NoErr(trial.run(true, false).stop())
				trial.checkStates(false)
				require.Equal(w, w.progress().Position, w.progress().CopyPosition)
				require.Equal(w, 1, strings.Count(w.logged(), moveWarning))
				require.Equal(w, before, objectsOf(store.content(), lost.Job))
				copies := openCopies(w, store.content())
				require.Len(w, copies, 2)
				got, _, err := export(copies[lost.Job], ExportOptions{At: lost.CopyPosition})
				w.NoErr(err)
				require.Equal(w, data{"kept": "noon"}, got)
				_, _, err = export(copies[w.subfolder()], ExportOptions{At: lost.CopyPosition})
				require.ErrorIs(w, err, ErrGap)
			})
		})
	}
}

func (w *world) subfolder() string {
	s, err := readSubfolder(w.disk.copy(), w.progress().Job)
	w.NoErr(err)
	return s.name
}

func (w *world) copyOnce() {
	s := w.start()
	w.awaitCopy()
	w.NoErr(s.stop())
}

func TestEachReturnToASnapshotGetsOneSubfolderAndABase(t *testing.T) {
	simulateCopy(t, func(w *world, store *memStore) {
		w.copyOnce()
		for moves := 1; moves <= 2; moves++ {
			snapshot := w.disk.copy()
			w.copyOnce()
			w.disk.restore(snapshot)
			w.copyOnce() // long before a base is due
			w.opts.Copy.Name += " under another name"
			w.copyOnce()
			copies := openCopies(w, store.content())
			require.Len(w, copies, 1+moves)
			status := inspect(w, copies[w.subfolder()])
			require.Empty(w, status.Damaged)
			require.Equal(w, 1, status.Dumps)
		}
		require.Regexp(w, "another subfolder, of this job.*"+w.progress().Job, w.logged())
		require.NotContains(w, w.logged(), "the backup of another job")
	})
}

func TestCopyThatIsAlreadyMixedKeepsItsSubfolder(t *testing.T) {
	simulateCopy(t, func(w *world, store *memStore) {
		w.copyOnce()
		snapshot, other := w.disk.copy(), newMemStore(0)
		w.opts.Copy.Store = other
		w.write(data{"a": "2"})
		w.copyOnce()
		w.disk.restore(snapshot)
		w.opts.Copy.Store = store
		time.Sleep(10 * time.Second)
		w.copyOnce()
		maps.Copy(store.objects, other.content())
		w.copyOnce()
		require.NotContains(w, w.logged(), moveWarning)
		overlaps := inspect(w, w.copied(store)).Overlaps
		require.Len(w, overlaps, 1)
		require.False(w, overlaps[0].Diverged)
	})
}
