package backup

import (
	"bytes"
	"compress/gzip"
	"io"
	"io/fs"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
)

// These tests cover bases that take long to read, and much room.

func TestGCIsNotHeldBackWhileOldBasesAreRead(t *testing.T) {
	simulate(t, sim.Config{}, func(w *world) {
		w.opts.Range, w.opts.DumpEvery, w.opts.Keep = watchedKeys, 4*time.Second, time.Second
		w.write(data{"a": "1"})
		s := w.newService()
		var reads atomic.Int64
		s.beforeOpen = func(name string) {
			if !strings.HasPrefix(name, "base") {
				return
			}
			reads.Add(1)
			began := w.now()
			time.Sleep(8 * time.Second)
			state, err := w.db.Admin().GCState(w.Context())
			assert.NoError(w, err)
			assert.NotEmpty(w, state.Barriers)
			for _, b := range state.Barriers {
				assert.Greater(w, b.TS, began, b.Name)
			}
		}
		w.launch(s)
		w.awaitBase()
		w.awaitBase()
		require.EqualValues(w, 1, reads.Swap(0), "the comparison")
		due := w.now()
		third := w.awaitBase()
		require.EqualValues(w, 2, reads.Load(), "the verification before a deletion, and the comparison")
		require.Greater(w, third, shift(due, 4*time.Second), "the timestamp is chosen after the verification")
		w.NoErr(s.stop())
		w.requireExact(third)
	})
}

func TestMismatchSurvivesAFailureAtEachStepOfItsBase(t *testing.T) {
	for step, isReached := int64(1), true; isReached; step++ {
		for _, isCrash := range []bool{true, false} {
			simulate(t, sim.Config{}, func(w *world) {
				w.opts.Range, w.opts.DumpEvery = watchedKeys, 6*time.Second
				w.write(data{"a": "1", "b": "1"})
				s := w.newService()
				var steps atomic.Int64
				s.before = func(op, name string) error {
					isStep := op == "overwrite" || !testing.Short() && name != "." && !strings.HasPrefix(name, "changes")
					if w.progress().Dumps != 1 || !isStep || steps.Add(1) != step {
						return nil
					}
					if isCrash {
						s.kill()
					}
					return errIO
				}
				w.launch(s)
				first := w.awaitBase()
				w.destroy("a")
				moment := w.now()
				w.await(time.Minute, "step", func(p Progress) bool { return steps.Load() >= step || p.LastDump > first })
				isReached = steps.Load() >= step
				if isReached && isCrash {
					w.NoErr(s.wait())
					w.disk.restore(w.disk.afterPowerLoss())
					s = w.start()
				}
				w.await(time.Minute, "base", func(p Progress) bool { return p.LastDump > first })
				w.NoErr(s.stop())
				files := w.disk.afterPowerLoss()
				markers, _ := fs.Glob(files, "mismatch-*") // the pattern is valid
				for _, name := range markers {
					delete(files, name)
				}
				w.disk.restore(files)
				w.requireError(moment, ErrMismatch)
				w.requireExport(ExportOptions{}, data{"b": "1"})
			})
		}
	}
}

func TestMemberIsAddedInPlace(t *testing.T) {
	d := newOSDisk(t.TempDir())
	lock, err := d.lock()
	require.NoError(t, err)
	defer lock.Close()
	for _, size := range []int{1, 65530} { // a stored block has at most 65,535 bytes
		start := "{" + strings.Repeat("x", size)
		var head headWriter
		_, err := stage(d, baseAt(1).name(), func(file io.Writer) error {
			return compress(file, func(rows io.Writer) error {
				head = headWriter{file: file, rows: rows}
				_, err := io.Copy(&head, io.MultiReader(strings.NewReader(start), strings.NewReader("}\nrow\n")))
				return err
			})
		})
		require.NoError(t, err)
		require.NoError(t, (&stagedBase{at: 1, firstLine: head.line}).addMember(d, uncheckedMember))
		zipped, err := fs.ReadFile(d, baseAt(1).name()+partialSuffix)
		require.NoError(t, err)
		z, err := gzip.NewReader(bytes.NewReader(zipped))
		require.NoError(t, err)
		text, err := io.ReadAll(z)
		require.NoError(t, err)
		require.Equal(t, start+`,"unchecked":true}`+"\nrow\n", string(text))
	}
}

func TestExportAnnouncesAndCountsItsDownloads(t *testing.T) {
	simulateCopy(t, func(w *world, store *memStore) {
		s := w.start()
		w.awaitCopy()
		w.write(data{"b": "1"})
		w.awaitCopy()
		w.NoErr(s.stop())
		var plan ExportPlan
		var last ExportProgress
		refusal := errFull
		opts := ExportOptions{
			Range:      app.PrefixRange([]byte("a")),
			Confirm:    func(p ExportPlan) error { plan = p; return refusal },
			OnProgress: func(p ExportProgress) { last = p },
		}
		c := w.copied(store)
		defer c.Close()
		_, _, err := export(c, opts)
		require.ErrorIs(w, err, errFull)
		require.True(w, plan.Partial)
		require.Empty(w, c.downloads)

		refusal, opts.Range = nil, w.opts.Range
		_, _, err = export(c, opts)
		w.NoErr(err)
		require.False(w, plan.Partial)
		require.Equal(w, c.objects[baseAt(w.progress().LastDump)][0].Size, plan.DumpBytes)
		require.Equal(w, ExportProgress{Downloaded: plan.DumpBytes + plan.SegmentBytes, Keys: 2}, last)
	})
}
