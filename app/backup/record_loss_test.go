package backup

import (
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

// These tests cover a record of defects that is lost, cannot be written, is full or is pruned.

// forEachLoss runs a test with a function that deletes the folder's record, and with one that damages it.
func forEachLoss(t *testing.T, test func(w *world, store *memStore, lose func())) {
	for _, isDeleted := range []bool{true, false}[:cases(2)] {
		t.Run(fmt.Sprint("deleted=", isDeleted), func(t *testing.T) {
			simulateCopy(t, func(w *world, store *memStore) {
				w.copyOnce()
				test(w, store, func() {
					name := recordName(w.listing().record.revision)
					w.flipBit(name)
					if isDeleted {
						w.NoErr((&process{memDisk: w.disk}).remove(name))
					}
				})
			})
		})
	}
}

func TestRunningJobWritesALostRecordAgain(t *testing.T) {
	forEachLoss(t, func(w *world, _ *memStore, lose func()) {
		w.copyOnce()
		bad := w.listing().segments[0]
		w.flipBit(bad.name())
		w.runUntilBase()
		s := w.start()
		w.catchUp()
		lose()
		w.catchUp()
		w.requireVerdict(w.disk.copy(), bad.through, nil)
		w.requireVerdict(w.disk.copy(), bad.after, data{"a": "1"})
		w.NoErr(s.stop())
	})
}

func TestLostRecordHidesNoRollback(t *testing.T) {
	forEachLoss(t, func(w *world, store *memStore, lose func()) {
		lost := w.progress().Position + 1
		warningCauses[moveWarning](w, store)
		w.copyOnce()
		lose()
		for range 3 {
			w.requireVerdict(w.disk.copy(), lost, nil)
			w.copyOnce()
			require.EqualValues(w, 1, w.progress().FolderMismatches)
		}
		w.requireExact(0)
		w.opts.Keep = time.Second
		w.runUntilBase()
		w.runUntilBase()
		w.copyOnce()
		require.Zero(w, w.progress().FolderMismatches)
	})
}

func TestCopyKeepsAMismatchThatTheFolderForgets(t *testing.T) {
	forEachLoss(t, func(w *world, store *memStore, lose func()) {
		early := w.progress().LastDump
		w.destroy("a")
		missed := w.now()
		w.copyOnce()
		runInOutage := func(d time.Duration) {
			store.fail("", "", errOutage)
			s := w.start()
			time.Sleep(d)
			w.NoErr(s.stop())
			store.fail("open", "", fs.ErrPermission)
		}
		w.opts.DumpEvery, w.opts.Keep = 4*time.Second, 5*time.Second
		runInOutage(25 * time.Second)
		w.copyOnce()
		for _, outage := range []time.Duration{0, 25 * time.Second}[:cases(2)] {
			lose()
			runInOutage(outage)
			w.copyOnce()
			w.requireVerdict(w.copied(store), missed, nil)
			w.requireVerdict(w.copied(store), early, data{"a": "1"})
		}
	})
}

func TestRecordReachesTheCopyFromAFullDisk(t *testing.T) {
	simulateCopy(t, func(w *world, store *memStore) {
		w.opts.Copy.Encrypt, w.opts.Copy.Recipients = nil, nil
		w.copyOnce()
		w.copyOnce()
		w.disk.setFull(true)
		segments := w.listing().segments
		for _, bad := range []entry{segments[1], segments[0]} { // both runs start from the same folder
			w.truncate(store, bad)
			s := w.start()
			time.Sleep(5 * time.Second)
			w.NoErr(s.stop())
			downloaded := fstest.MapFS{}
			for name, o := range store.content() {
				downloaded[path.Base(name)] = &fstest.MapFile{Data: o.data}
			}
			for _, dir := range []fs.FS{w.copied(store), downloaded} {
				w.requireVerdict(dir, bad.through, nil)
				w.requireVerdict(dir, bad.after, data{"a": "1"})
			}
		}
	})
}

func TestStatusFindsTheDamageThatStopsAJob(t *testing.T) {
	simulateCopy(t, func(w *world, store *memStore) {
		w.copyOnce()
		newest := w.listing().newest()
		w.flipBit(newest.name())
		require.ErrorIs(w, w.start().wait(), ErrDamaged)
		w.requireVerdict(w.disk.copy(), newest.through, nil)
		w.requireVerdict(w.copied(store), newest.through, data{"a": "1"})
	})
}

func TestAlertEndsWhenADeletedFileIsPutBack(t *testing.T) {
	simulateCopy(t, func(w *world, _ *memStore) {
		w.copyOnce()
		w.copyOnce()
		name, operator := w.listing().segments[0].name(), &process{memDisk: w.disk}
		w.flipBit(name)
		w.runUntilBase()
		s := w.start()
		w.catchUp()
		w.NoErr(operator.rename(name, "aside"))
		w.catchUp()
		w.flipBit("aside")
		w.NoErr(operator.rename("aside", name))
		w.await(2*time.Minute, "repair", func(p Progress) bool { return p.FolderGaps == 0 })
		w.NoErr(s.stop())
	})
}

func TestPassingReadErrorLeavesNoEntry(t *testing.T) {
	simulateCopy(t, func(w *world, _ *memStore) {
		w.copyOnce()
		first := w.progress().LastDump
		w.disk.setUnreadable(&readFault{prefix: baseAt(first).name(), atOpen: true})
		s := w.start()
		w.await(time.Minute, "alert", func(p Progress) bool { return p.FolderGaps > 0 })
		w.disk.setUnreadable(nil)
		w.requireVerdict(w.disk.copy(), first, data{"a": "1"})
		w.await(2*time.Minute, "repair", func(p Progress) bool { return p.FolderGaps+p.CopyGaps == 0 })
		w.NoErr(s.stop())
		require.Empty(w, w.listing().record.findings)
	})
}

func TestFullRecordForgetsNoDamageAndFitsItsFile(t *testing.T) {
	damage := func(i ports.Timestamp) finding {
		return finding{
			Kind: foundDamage, Place: inFolder, After: 1<<62 + i, Through: 1<<62 + i + 1,
			Reason: strings.Repeat("x", 200), Size: 1 << 40, Modified: 1 << 62,
		}
	}
	var v inventory
	for i := range ports.Timestamp(maxDamaged) {
		short := damage(i)
		short.Place = inCopy
		v.record.findings = append(v.record.findings, damage(i), short)
	}
	known := v.record.findings
	v.add(damage(maxDamaged))
	require.True(t, slices.Equal(known, v.record.findings))
	pair := record{findings: known[:2]}
	require.Less(t, maxDamaged*len(pair.members()), maxHeadLine)
}

func TestFullRecordHasTheFirstShortObjectOfEachChain(t *testing.T) {
	objects := objectSet{baseAt(1): {{}}, baseAt(100): {{}}}
	for i := range ports.Timestamp(maxDamaged + 1) {
		objects[entry{segmentKind, i + 1, i + 2}] = []Object{{}}
	}
	require.Equal(t, []entry{{segmentKind, 1, 2}, {segmentKind, 100, 101}}, objects.worstOf(objects.catalog().segments))
}

func TestCopyKeepDeletesOnlySupersededRecords(t *testing.T) {
	simulateCopy(t, func(w *world, store *memStore) {
		revisions := func() []ports.Timestamp {
			list, err := store.List(w.Context(), "")
			w.NoErr(err)
			objects, _ := recordsIn(list, w.progress().Job)
			return slices.Sorted(maps.Keys(objects))
		}
		for range 2 {
			w.write(data{"b": "1"})
			w.copyOnce()
			w.destroy("b")
			w.runUntilBase()
		}
		require.Len(w, revisions(), 2)
		w.opts.Keep, w.opts.Copy.Keep = time.Second, 2*time.Second
		for range 8 {
			w.runUntilBase()
			require.Contains(w, revisions(), w.listing().record.revision)
		}
		require.Len(w, revisions(), 1)
		require.Empty(w, w.listing().record.findings)
		w.requireVerdict(w.copied(store), w.progress().CopyPosition, data{"a": "1"})
	})
}
