package backup

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
)

// These tests cover intact files that the file system fails to read, as a network file system does during an outage.

// forEachReadFault runs a test for each kind of file and each way in which its read can fail.
func forEachReadFault(t *testing.T, test func(*world, *readFault)) {
	for _, prefix := range []string{identityName, "base", "changes"} {
		for _, atOpen := range sized([]bool{true, false}, []bool{prefix != "base"}) {
			t.Run(fmt.Sprint(prefix, " atOpen=", atOpen), func(t *testing.T) {
				simulate(t, sim.Config{}, func(w *world) {
					w.opts.Range = watchedKeys
					w.write(data{"a": "1", "b": "1"})
					test(w, &readFault{prefix: prefix, atOpen: atOpen})
				})
			})
		}
	}
}

func TestPassingReadErrorHidesNoMismatch(t *testing.T) {
	forEachReadFault(t, func(w *world, fault *readFault) {
		w.opts.DumpEvery = 6 * time.Second
		s := w.start()
		w.catchUp()
		w.disk.setUnreadable(fault)
		w.destroy("a")
		moment := w.now() // the position waits while backup.json cannot be read
		time.Sleep(10 * time.Second)
		w.disk.setUnreadable(nil)
		w.awaitBase()
		w.NoErr(s.stop())
		w.requireError(moment, ErrMismatch)
	})
}

func TestPassingReadErrorLeavesNoGap(t *testing.T) {
	forEachReadFault(t, func(w *world, fault *readFault) {
		s := w.start()
		w.catchUp()
		w.catchUp()
		w.disk.setUnreadable(fault)
		w.deleteBarrier()
		time.Sleep(10 * time.Second)
		w.disk.setUnreadable(nil)
		w.catchUp()
		w.NoErr(s.stop())
		require.Len(w, w.status().Intervals, 1)
	})
}

func TestReadErrorIsNotReportedAsAReasonToRemoveAFile(t *testing.T) {
	forEachReadFault(t, func(w *world, fault *readFault) {
		s := w.start()
		w.catchUp()
		w.NoErr(s.stop())
		if fault.prefix == "base" { // leave the base as the newest file
			files := w.disk.copy()
			for name := range files {
				if e, _ := parseName(name); e.kind == segmentKind {
					delete(files, name)
				}
			}
			w.disk.restore(files)
		}
		w.disk.setUnreadable(fault)
		err := w.start().wait()
		require.ErrorIs(w, err, errIO)
		require.NotRegexp(w, "damaged|remove", err.Error())
	})
}

func TestLastingReadErrorOnlyDelaysTheNextBase(t *testing.T) {
	simulate(t, sim.Config{}, func(w *world) {
		w.opts.Range, w.opts.Every, w.opts.DumpEvery = watchedKeys, 20*time.Second, 20*time.Second
		w.write(data{"a": "1"})
		s := w.start()
		first := w.awaitBase()
		w.disk.setUnreadable(&readFault{prefix: baseAt(first).name()})
		w.await(rereadTimeout+2*time.Minute, "second base", func(p Progress) bool { return p.LastDump > first })
		w.NoErr(s.stop())
		require.Contains(w, w.logged(), "snapshot cannot be checked")

		dir := &process{memDisk: w.disk}
		got, _, err := export(dir, ExportOptions{})
		w.NoErr(err)
		require.Equal(w, data{"a": "1"}, got)
		status := inspect(w, dir)
		require.Len(w, status.Damaged, 1)
		require.EqualError(w, status.Damaged[0], baseAt(first).name()+" cannot be read: "+errIO.Error())
		require.Greater(w, status.LastDump, first)
	})
}

func TestFailingComparisonDiscardsNoDump(t *testing.T) {
	simulate(t, sim.Config{FeedInterval: 5 * time.Second}, func(w *world) {
		w.opts.Range, w.opts.Every, w.opts.DumpEvery = watchedKeys, 20*time.Second, 20*time.Second
		w.write(data{"a": "1"})
		s := w.start()
		first := w.awaitBase()
		w.disk.setUnreadable(&readFault{prefix: baseAt(first).name(), isDenied: true})
		w.destroy("a")
		moment := w.now()
		w.await(rereadTimeout+2*time.Minute, "second base", func(p Progress) bool { return p.LastDump > first })
		w.NoErr(s.stop())
		w.requireExact(0)
		w.requireError(moment, ErrMismatch)
	})
}

func TestUncheckedBaseIsComparedOnceTheFilesAreBack(t *testing.T) {
	for _, isOmitted := range []bool{true, false} {
		simulate(t, sim.Config{}, func(w *world) {
			w.opts.Range, w.opts.DumpEvery = watchedKeys, 10*time.Second
			w.write(data{"a": "1", "b": "1"})
			s := w.start()
			first := w.awaitBase()
			if isOmitted {
				w.destroy("a")
			}
			moment := w.catchUp()
			w.catchUp()
			w.NoErr(s.stop())

			files := w.disk.copy()
			f, err := openFolder(files)
			w.NoErr(err)
			lost := f.newest().name()
			lostFile := files[lost]
			s = w.start()
			w.catchUp()
			w.NoErr((&process{memDisk: w.disk}).remove(lost))
			second := w.awaitBase()
			w.NoErr(s.stop())
			require.Contains(w, w.logged(), "snapshot cannot be checked")
			w.requireExport(ExportOptions{At: moment}, data{"a": "1", "b": "1"}) // like a moment after the last base

			files = w.disk.copy()
			files[lost] = lostFile
			w.disk.restore(files)
			if isOmitted {
				w.requireError(moment, ErrMismatch)
				require.Contains(w, w.status().Intervals, Interval{first + 1, second - 1, true})
			} else {
				w.requireExact(moment)
				require.Len(w, w.status().Intervals, 1)
			}
			w.requireExport(ExportOptions{At: moment, AcceptMismatch: true}, data{"a": "1", "b": "1"})
			w.requireExport(ExportOptions{At: first}, data{"a": "1", "b": "1"})
			w.requireExact(second)
		})
	}
}
