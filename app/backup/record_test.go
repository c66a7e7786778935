package backup

import (
	"cmp"
	"fmt"
	"io/fs"
	"slices"
	"testing"
	"testing/fstest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

func (w *world) listing() *folder {
	f, err := openReadable(w.disk.copy())
	w.NoErr(err)
	return f
}

// flipBit changes a bit near the end of a file, where only a complete read finds it. A second call repairs the file.
func (w *world) flipBit(name string) {
	w.disk.mu.Lock()
	defer w.disk.mu.Unlock()
	file := w.disk.files[name]
	file.data = slices.Clone(file.data)
	file.data[len(file.data)-6] ^= 1
}

// truncate shortens a file's object so little that the listing alone does not show it.
func (w *world) truncate(store *memStore, e entry) {
	o := w.copied(store).objects[e][0]
	store.objects[o.Name] = memObject{data: store.objects[o.Name].data[:o.Size-30]}
}

// runUntilBase runs the backup until it has taken a base after the present.
func (w *world) runUntilBase() {
	now, every := w.now(), w.opts.DumpEvery
	w.opts.DumpEvery = time.Second
	s := w.start()
	w.await(time.Minute, "base", func(p Progress) bool { return p.LastDump > now })
	w.NoErr(s.stop())
	w.opts.DumpEvery = every
}

// requireVerdict requires that the quick status and an export agree on whether a moment is healthy. want is nil if not.
func (w *world) requireVerdict(dir fs.FS, at ports.Timestamp, want data) {
	status, err := Inspect(w.Context(), dir, InspectOptions{})
	w.NoErr(err)
	require.Equal(w, want != nil, isClean(status, at), "%d in %T: %+v", at, dir, status)
	got, _, err := export(dir, ExportOptions{At: at})
	require.Equal(w, want, got, "%d in %T: %v", at, dir, err)
}

// Once the job has seen a defect, no reader of the damaged place calls its period healthy, whatever kills and power
// failures follow. The other place stays restorable, and the entries end with their periods.
func TestNoReaderCallsAKnownDefectHealthy(t *testing.T) {
	type verdict struct {
		at           ports.Timestamp
		folder, copy data
	}
	for seed := range cmp.Or(*flagSeeds, cases(10)) {
		simulateCopy(t, func(w *world, store *memStore) {
			w.opts.Copy.Encrypt, w.opts.Copy.Recipients = nil, nil
			random := newMemStore(uint64(seed))
			var verdicts []verdict
			var isAlerting [3]bool
			var touched []string
			w.copyOnce()
			for step := range sized(4, 2) {
				at := w.write(data{"b": fmt.Sprint(step)})
				pairs, err := w.snapshot(w.Context(), at)
				w.NoErr(err)
				w.copyOnce()
				w.copyOnce()
				v, segments := verdict{at, pairs, pairs}, w.listing().chain(at)[1:]
				victim, defect := segments[random.choose(len(segments))], random.choose(3)
				switch defect {
				case 0:
					w.flipBit(victim.name())
					v.folder = nil
				case 1:
					w.truncate(store, victim)
					touched = append(touched, victim.name())
					v.copy = nil
				case 2:
					w.destroy("b")
					v.folder, v.copy = nil, nil
				}
				verdicts = append(verdicts, v)
				isAlerting[defect] = true
				for range 2 { // before and after the job has seen the defect
					s := w.start()
					time.Sleep(time.Duration(random.choose(1500)) * time.Millisecond)
					s.kill()
					_ = s.wait() // its error is that of the kill
					w.disk.restore(w.disk.afterPowerLoss())
					w.runUntilBase()
				}
				p := w.progress()
				require.Equal(w, isAlerting, [3]bool{p.FolderGaps > 0, p.CopyGaps > 0, p.FolderMismatches > 0}, "seed %d", seed)
				w.requireBlamesOnly(store, touched)
				w.requireNewestRestores(store)
				for _, v := range verdicts {
					w.requireVerdict(w.disk.copy(), v.at, v.folder)
					w.requireVerdict(w.copied(store), v.at, v.copy)
				}
			}
			w.opts.Keep = time.Second
			w.runUntilBase()
			w.runUntilBase()
			clear(store.objects)
			w.copyOnce()
			require.Empty(w, w.listing().record.findings, "seed %d", seed)
			require.Len(w, w.listing().revisions, 1)
		})
	}
}

func TestEntryEndsWhenItsFileVerifiesAgain(t *testing.T) {
	simulateCopy(t, func(w *world, store *memStore) {
		w.copyOnce()
		w.copyOnce()
		bad := w.listing().segments[0]
		w.flipBit(bad.name())
		clear(store.objects)
		s := w.start()
		w.await(time.Minute, "gaps", func(p Progress) bool { return p.FolderGaps == 1 && p.CopyGaps == 1 })
		w.flipBit(bad.name())
		w.requireVerdict(w.disk.copy(), bad.through, data{"a": "1"})
		w.await(2*time.Minute, "repair", func(p Progress) bool { return p.FolderGaps+p.CopyGaps == 0 })
		w.NoErr(s.stop())
		w.requireVerdict(w.copied(store), bad.through, data{"a": "1"})
		require.Empty(w, w.listing().record.findings)
	})
}

func TestQuickStatusTrustsTheRecordUntilTheFileChanges(t *testing.T) {
	files, _ := new(builder).build("job", []step{{}})
	f, err := openFolder(files)
	require.NoError(t, err)
	base := f.bases[0]
	files[base.name()].ModTime = time.Unix(1, 0)
	x := finding{Kind: foundDamage, Place: inFolder, After: base.after, Through: base.through, Reason: `a "<bit>"`}
	x.Size, x.Modified = fileVersion(files, base)
	files[recordName(base.through)] = &fstest.MapFile{Data: f.encode(record{findings: []finding{x}}.members()...)}
	status, err := Inspect(t.Context(), files, InspectOptions{})
	require.NoError(t, err)
	require.ErrorContains(t, status.Damaged[0], x.Reason)
	require.Empty(t, inspect(t, files).Damaged)
	files[base.name()].ModTime = time.Unix(2, 0)
	status, err = Inspect(t.Context(), files, InspectOptions{})
	require.NoError(t, err)
	require.Empty(t, status.Damaged)
}

func TestGapAndMismatchOfALongOutageOutlastRestarts(t *testing.T) {
	simulateCopy(t, func(w *world, store *memStore) {
		w.copyOnce()
		w.destroy("a")
		missed := w.now()
		w.copyOnce()
		w.opts.DumpEvery, w.opts.Keep = 6*time.Second, 15*time.Second
		store.fail("", "", errOutage)
		s := w.start()
		time.Sleep(45 * time.Second)
		w.NoErr(s.stop())
		require.Empty(w, w.listing().markers)
		store.fail("", "", nil)
		for range 2 {
			w.copyOnce()
			require.EqualValues(w, 1, w.progress().CopyGaps)
			require.Zero(w, w.progress().FolderMismatches)
			w.requireVerdict(w.copied(store), missed, nil)
		}
	})
}

func TestDamagedRecordHidesNoDefect(t *testing.T) {
	simulateCopy(t, func(w *world, store *memStore) {
		w.copyOnce()
		early, healthy := w.progress().LastDump, data{"a": "1"}
		w.destroy("a")
		w.runUntilBase()
		name := recordName(w.listing().record.revision)
		w.flipBit(name)
		require.Equal(w, name, w.status().Damaged[0].Name)
		for range 2 {
			w.requireVerdict(w.disk.copy(), early, nil)
			w.copyOnce()
		}
		w.requireExact(0)
		w.requireVerdict(w.copied(store), early, healthy)

		store.objects[w.progress().Job+"/"+recordName(w.listing().record.revision)] = memObject{}
		w.requireVerdict(w.copied(store), early, nil)
		w.copyOnce()
		w.requireVerdict(w.copied(store), early, healthy)
	})
}
