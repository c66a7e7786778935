package backup

import (
	"compress/gzip"
	"io/fs"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestIntactLongerFileBlamesNoObject(t *testing.T) {
	for name, change := range map[string]func(*world, []byte) []byte{
		"stored":            func(w *world, file []byte) []byte { return w.zip(unzip(w, file), gzip.NoCompression) },
		"empty stream last": func(w *world, file []byte) []byte { return append(file, w.zip(nil, gzip.BestSpeed)...) },
		"empty stream first": func(w *world, file []byte) []byte {
			return append(w.zip(nil, gzip.NoCompression), file...)
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulateCopy(t, func(w *world, store *memStore) {
				w.opts.Copy.Encrypt, w.opts.Copy.Recipients = nil, nil
				w.write(data{"b": strings.Repeat("b", 1000)})
				w.copyOnce()
				w.copyOnce()
				f := w.listing()
				for _, e := range f.inOrder() {
					w.alter(e.name(), func(file []byte) []byte { return change(w, file) })
				}
				delete(store.objects, w.copied(store).objects[f.notes[0]][0].Name)
				w.copyAwhile()
				require.Empty(w, w.status().Damaged)
				w.requireBlamesOnly(store, nil)
				w.requireNewestRestores(store)
			})
		})
	}
}

func TestNoteOmitsTheSizeOfABaseThatHasChanged(t *testing.T) {
	simulateCopy(t, func(w *world, store *memStore) {
		w.opts.Copy.Encrypt, w.opts.Copy.Recipients = nil, nil
		w.copyOnce()
		store.fail("list", "", errOutage)
		w.opts.DumpEvery = 5 * time.Second
		s, began := w.start(), w.now()
		w.await(time.Minute, "base", func(p Progress) bool { return p.LastDump > began })
		w.alter(baseAt(w.progress().LastDump).name(), func(file []byte) []byte {
			return w.zip(unzip(w, file), gzip.BestCompression)
		})
		store.fail("", "", nil)
		w.NoErr(s.stop())
		require.Len(w, w.copied(store).objects.catalog().bases, 2)
		w.requireBlamesOnly(store, nil)
	})
}

func TestEachNewSizeOfAnObjectIsJudged(t *testing.T) {
	for name, cuts := range map[string][]int{
		"repaired doubt": {1, 0}, "half-repaired defect": {320, 1}, "cut by one recipient": {0, x25519Stanza},
	} {
		t.Run(name, func(t *testing.T) {
			simulateCopyWithFeed(t, time.Minute, func(w *world, store *memStore) {
				w.opts.Every = 10 * time.Minute
				w.useAge(2)
				s := w.start()
				time.Sleep(time.Second)
				w.NoErr(s.stop())
				cut := w.cutBy(store, w.listing().bases[0])
				cut(cuts[0])
				s = w.start()
				time.Sleep(time.Minute)
				cut(cuts[1])
				require.Equal(w, min(cuts[1], 1), w.warningsOfNextListing())
				w.NoErr(s.stop())
			})
		})
	}
}

func TestTruncationBesideADamagedFileIsLoggedAndGetsABase(t *testing.T) {
	simulateCopy(t, func(w *world, store *memStore) {
		w.copyOnce()
		w.copyOnce()
		bad := w.listing().segments[0]
		w.truncate(store, bad)
		w.flipBit(bad.name())
		w.copyAwhile()
		require.Equal(w, 1, strings.Count(w.logged(), objectUnverified))
		require.Empty(w, w.listing().record.all(foundDamage, inCopy))
		w.requireNewestRestores(store)
	})
}

func TestFilesOfEachReleaseHaveTheOwnFraming(t *testing.T) {
	simulateCopy(t, func(w *world, _ *memStore) {
		w.copyOnce()
		w.copyOnce()
		for _, dir := range []fs.FS{w.disk.copy(), os.DirFS("testdata/version1")} {
			f, err := openReadable(dir)
			w.NoErr(err)
			for _, e := range f.inOrder() {
				require.True(w, hasOwnFraming(w.Context(), dir, e), e.name())
			}
		}
	})
}

func TestEntryOutlastsAnIncompleteRepair(t *testing.T) {
	simulateCopy(t, func(w *world, store *memStore) {
		w.opts.Copy.Encrypt, w.opts.Copy.Recipients = nil, nil
		w.copyOnce()
		w.copyOnce()
		cut := w.cutBy(store, w.listing().segments[0])
		for _, n := range []int{30, 1, 0} {
			cut(n)
			w.copyAwhile()
			require.Len(w, w.listing().record.all(foundDamage, inCopy), min(n, 1))
		}
	})
}

func TestSuspectBaseIsNotOneOfTheTwoThatStay(t *testing.T) {
	c := listedCopier(t, 10, 1)
	c.Keep = time.Hour
	for e, objects := range c.objects {
		objects[0].Modified = e.through.Time()
	}
	local, err := c.listFolder()
	require.NoError(t, err)
	prune := func() int {
		c.startPrune(t.Context(), local)
		c.awaitBackground()
		return len(c.objects.catalog().bases)
	}
	for _, base := range c.objects.catalog().bases[2:] {
		c.suspects[base] = nil
	}
	require.Equal(t, 10, prune())
	clear(c.suspects)
	require.Equal(t, 7, prune())
}
