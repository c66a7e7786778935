package backup

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// These tests make false what a run believes of its store and of its options.

func TestRunWarnsOfACopyThatItLeavesBehind(t *testing.T) {
	simulateCopy(t, func(w *world, _ *memStore) {
		const warning = "no longer uploaded to the bucket"
		for i, run := range []struct {
			copy     *CopyOptions
			warnings int
		}{{w.opts.Copy, 0}, {w.opts.Copy, 0}, {nil, 1}, {&CopyOptions{Store: newMemStore(0), Name: "mistyped"}, 2}} {
			w.opts.Copy = run.copy
			s := w.start()
			w.catchUp()
			w.NoErr(s.stop())
			require.Equal(w, run.warnings, strings.Count(w.logged(), warning), "run %d", i)
		}
	})
}

func TestNewCopyDoesNotHideAFolderAtTheTopOfTheStore(t *testing.T) {
	simulateCopy(t, func(w *world, store *memStore) {
		options := w.opts.Copy
		w.opts.Copy = nil
		s := w.start()
		w.catchUp()
		w.NoErr(s.stop())
		for name, file := range w.disk.copy() { // as another tool uploads them
			store.objects[name] = memObject{file.Data, time.Now()}
		}
		before := store.content()
		w.opts.Copy = options
		s = w.start()
		time.Sleep(5 * time.Second)
		require.ErrorIs(w, s.stop(), errTopLevel)
		require.Equal(w, before, store.content())
	})
}

func TestObjectFromTheFutureHidesNoOutage(t *testing.T) {
	simulateCopy(t, func(w *world, store *memStore) {
		s := w.start()
		w.awaitCopy()
		w.NoErr(s.stop())
		stopped := w.now()
		store.objects[w.progress().Job+"/"+baseAt(shift(stopped, 24*time.Hour)).name()] = memObject{data: make([]byte, 99)}
		store.fail("put", "", errOutage)
		s = w.start()
		w.catchUp()
		w.NoErr(s.stop())
		require.NotZero(w, w.progress().CopyPosition)
		require.Less(w, w.progress().CopyPosition, stopped)
		require.Less(w, w.progress().CopyLastDump, stopped)
	})
}

func TestStoreThatHangsDelaysNeitherTheFolderNorTheStop(t *testing.T) {
	simulateCopy(t, func(w *world, store *memStore) {
		s := w.start()
		w.awaitCopy()
		store.set(func() {
			store.before = func(ctx context.Context, _, _ string) error {
				<-ctx.Done()
				return nil
			}
		})
		for range 2 { // it hangs in an upload, and then in the first listing
			before := strings.Count(w.logged(), copyFailing)
			time.Sleep(40 * time.Second)
			w.catchUp()
			require.Greater(w, strings.Count(w.logged(), copyFailing), before)
			began := time.Now()
			w.NoErr(s.stop())
			require.Less(w, time.Since(began), 10*time.Second)
			s = w.start()
		}
		w.NoErr(s.stop())
	})
}
