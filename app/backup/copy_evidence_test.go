package backup

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

// fakeAgeIntro begins the objects of useAge. Spaces follow it, and then the output of scramble.
const fakeAgeIntro = "age-encryption.org/v1\n"

// useAge makes the next runs encrypt small files to the size that age gives them for a number of recipients.
func (w *world) useAge(recipients int) {
	w.opts.Copy.Recipients = slices.Repeat([]string{"age1" + strings.Repeat("q", 58)}, recipients)
	w.opts.Copy.Encrypt = func(to io.Writer) (io.WriteCloser, error) {
		size := ageFraming + ageTag + x25519Stanza*recipients - len(scrambleHeader)
		if _, err := fmt.Fprintf(to, "%-*s", size, fakeAgeIntro); err != nil {
			return nil, err
		}
		return scramble(to)
	}
}

// alter changes the content of a file, and returns a function that undoes that.
func (w *world) alter(name string, change func([]byte) []byte) (repair func()) {
	replace := func(change func([]byte) []byte) (old []byte) {
		w.disk.mu.Lock()
		defer w.disk.mu.Unlock()
		file := w.disk.files[name]
		old = file.data
		file.data = change(slices.Clone(old))
		file.synced = len(file.data)
		return old
	}
	intact := replace(change)
	return func() { replace(func([]byte) []byte { return intact }) }
}

func longerJunk(file []byte) []byte { return bytes.Repeat([]byte("x"), len(file)+200) }

func withTrailingJunk(file []byte) []byte { return append(file, make([]byte, 300)...) }

// recompress returns an intact, longer version of a file, with the header that the program gzip writes.
func (w *world) recompress(file []byte) []byte {
	var again bytes.Buffer
	z, err := gzip.NewWriterLevel(&again, gzip.NoCompression)
	w.NoErr(err)
	z.Name, z.OS = strings.Repeat("n", 250), 3
	_, err = z.Write(unzip(w, file))
	w.NoErr(cmp.Or(err, z.Close()))
	return again.Bytes()
}

// copyAwhile runs the backup long enough for the copier to request a base, and to upload it.
func (w *world) copyAwhile() {
	s := w.start()
	time.Sleep(3 * w.opts.Every)
	w.NoErr(s.stop())
}

// requireBlamesOnly requires that neither the status of the copy nor the record calls any other object damaged.
func (w *world) requireBlamesOnly(store *memStore, touched []string) {
	_, status := w.listedStatus(store)
	for _, file := range slices.Concat(status.Damaged, status.Expired) {
		require.Contains(w, touched, file.Name, "an untouched object is called damaged")
	}
	for _, x := range w.listing().record.all(foundDamage, inCopy) {
		require.Contains(w, touched, x.file().name(), "an untouched object is recorded")
	}
}

// requireNewestRestores requires that an export of the copy needs no time, and has the folder's position.
func (w *world) requireNewestRestores(store *memStore) {
	got, at, err := export(w.copied(store), ExportOptions{})
	require.NoError(w, err, "the newest time does not restore")
	require.Equal(w, w.listing().newest().through, at)
	want, err := w.snapshot(w.Context(), at)
	w.NoErr(err)
	require.Equal(w, want, got)
}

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

// cutVisibly removes at least n bytes from an object, and more until it is shorter than its file and the recipients
// imply.
func (w *world) cutVisibly(store *memStore, e entry, n int) {
	objects, fileSize := w.copied(store).objects, int64(len(w.disk.copy()[e.name()].Data))
	o := &objects[e][0]
	o.Size = max(o.Size-int64(n), 0)
	for o.Size >= objects.leastSize(e, fileSize, w.opts.Copy.Recipients) {
		o.Size--
	}
	store.objects[o.Name] = memObject{data: store.objects[o.Name].data[:o.Size]}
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
