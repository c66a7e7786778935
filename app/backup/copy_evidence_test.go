package backup

import (
	"cmp"
	"fmt"
	"maps"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"
)

// Whatever happens to the folder's files or to the recipients, no untouched object is called damaged. After any
// truncation that the sizes of the files show, the newest time still restores.
func TestOnlyTouchedObjectsAreBlamedAndTheNewestTimeRestores(t *testing.T) {
	for seed := range cmp.Or(*flagSeeds, cases(10)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			simulateCopy(t, func(w *world, store *memStore) {
				random := newMemStore(uint64(seed))
				if seed%3 == 2 {
					w.opts.Copy.Encrypt, w.opts.Copy.Recipients = nil, nil
				}
				var touched []string
				w.copyOnce()
				for step := range sized(3, 2) {
					w.write(data{"b": fmt.Sprint(step)})
					w.copyOnce()
					if recipients := random.choose(4); recipients > 0 {
						w.useAge(recipients)
					}
					f := w.listing()
					files := f.chain(f.newest().through)
					files = append(files[:len(files)-1], lastOf(f.notes)) // damage in the newest file stops the job
					altered := files[random.choose(len(files))]
					changes := []func([]byte) []byte{longerJunk, withTrailingJunk, w.recompress}
					if altered.kind == noteKind {
						changes[2] = func(note []byte) []byte { return append(note, strings.Repeat(" ", 200)...) }
					}
					repair := w.alter(altered.name(), changes[random.choose(len(changes))])
					if (seed+step)%2 == 1 {
						victim := files[random.choose(len(files)-1)]
						w.cutVisibly(store, victim, []int{1, 30, 150, 1000}[random.choose(4)])
						touched = append(touched, victim.name())
					}
					w.copyAwhile()
					w.requireBlamesOnly(store, touched)
					w.requireNewestRestores(store)
					if random.choose(2) == 0 {
						repair()
					}
				}
			})
		})
	}
}

func TestDamageInTheFolderLeavesTheCopyHealthy(t *testing.T) {
	simulateCopy(t, func(w *world, store *memStore) {
		w.copyOnce()
		w.copyOnce()
		segments := w.listing().segments
		repair := w.alter(segments[0].name(), longerJunk)
		w.alter(w.listing().bases[0].name(), w.recompress)
		w.alter(w.listing().notes[0].name(), func(note []byte) []byte { return append(note, strings.Repeat(" ", 200)...) })
		w.copyAwhile()
		repair()
		w.copyOnce()
		w.requireBlamesOnly(store, nil)
		w.requireNewestRestores(store)
		require.NotContains(w, w.logged(), objectsDamaged)
	})
}

func TestNoteRecordsOnlyAVerifiedSize(t *testing.T) {
	simulateCopy(t, func(w *world, store *memStore) {
		w.copyOnce()
		w.copyOnce()
		base := w.listing().bases[0]
		notedSize := func() int64 {
			delete(store.objects, w.copied(store).objects[noteAt(base.through)][0].Name)
			w.copyOnce()
			f, err := openReadable(w.copied(store))
			w.NoErr(err)
			n, err := f.readNote(base.through)
			w.NoErr(err)
			return n.size
		}
		require.EqualValues(w, len(w.disk.copy()[base.name()].Data), notedSize())
		w.alter(base.name(), withTrailingJunk)
		require.Zero(w, notedSize())
		w.requireBlamesOnly(store, nil)
		require.NotZero(w, w.progress().FolderGaps, "the damage of the file is evident")
	})
}

func TestObjectsOfAnEarlierCipherStayWhole(t *testing.T) {
	simulateCopy(t, func(w *world, store *memStore) {
		w.copyOnce()
		before := w.now()
		w.copyOnce()
		delete(store.objects, w.copied(store).objects[w.listing().notes[0]][0].Name) // its successor names age's keys
		w.useAge(1)
		w.copyAwhile()
		w.copyAwhile()
		require.Contains(w, w.logged(), objectsDamaged)
		require.Empty(w, w.listing().record.findings)
		c, quick := w.listedStatus(store)
		for _, status := range []Status{quick, inspect(w, c)} {
			require.Empty(w, status.Damaged)
			require.Empty(w, status.Gaps)
			require.Equal(w, 2, status.Dumps)
		}
		w.requireVerdict(c, before, data{"a": "1"})
		w.requireNewestRestores(store)

		first := c.objects[w.listing().bases[0]][0].Name
		for cause, unreadable := range map[error]Store{ErrStore: store, errArchived: newArchive(store, first)} {
			_, status := w.listedStatus(unreadable)
			require.Len(w, status.Damaged, 1)
			require.ErrorIs(w, status.Damaged[0], cause, "an object that cannot be read is not called short")
		}
	})
}

func TestEntryEndsOnlyIfItsObjectFitsTheVerifiedFile(t *testing.T) {
	for name, test := range map[string]struct {
		prepare func(*world)
		ends    bool
	}{
		"plain":          {func(w *world) { w.opts.Copy.Encrypt, w.opts.Copy.Recipients = nil, nil }, true},
		"age":            {func(w *world) { w.useAge(2) }, true},
		"another cipher": {func(*world) {}, false},
	} {
		t.Run(name, func(t *testing.T) {
			simulateCopy(t, func(w *world, store *memStore) {
				test.prepare(w)
				w.copyOnce()
				w.copyOnce()
				f := w.listing()
				e, files := f.segments[0], w.disk.copy()
				x := finding{Kind: foundDamage, Place: inCopy, After: e.after, Through: e.through}
				x.Size = w.copied(store).objects[e][0].Size
				wrong := record{first: e.through, findings: []finding{x}}
				files[recordName(e.through)] = &fstest.MapFile{Data: f.encode(wrong.members()...)}
				w.disk.restore(files)
				repair := w.alter(e.name(), withTrailingJunk)
				w.copyAwhile()
				w.requireVerdict(w.disk.copy(), e.after, data{"a": "1"})
				require.Contains(w, w.listing().record.findings, x, "the file is not verified")
				repair()
				w.copyOnce()
				_, status := w.listedStatus(store)
				require.Equal(w, test.ends, len(status.Damaged)+len(status.Gaps) == 0, "%+v", status)
				require.Equal(w, test.ends, w.progress().CopyGaps == 0)
			})
		})
	}
}

func TestSegmentsFollowAShortObjectSoThatItsRepairClosesTheGap(t *testing.T) {
	simulateCopy(t, func(w *world, store *memStore) {
		w.copyOnce()
		w.copyOnce()
		whole, bad := store.content(), w.listing().segments[0]
		w.truncate(store, bad)
		at := w.write(data{"a": "2"})
		w.copyAwhile()
		require.Equal(w, w.listing().segments, w.copied(store).objects.catalog().segments)
		require.EqualValues(w, 1, w.progress().CopyGaps)
		gaps := w.listing().record.all(foundGap, inCopy)
		require.Len(w, gaps, 1)
		require.Equal(w, bad.after, gaps[0].After)
		w.requireVerdict(w.copied(store), at, nil)
		maps.Copy(store.objects, whole)
		w.requireVerdict(w.copied(store), at, data{"a": "2"})
		w.copyOnce()
		require.Empty(w, w.listing().record.findings)
	})
}
