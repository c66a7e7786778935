package backup

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
)

func TestCopyOfTheFolderStarvesNeitherBackup(t *testing.T) {
	for _, age := range []time.Duration{0, 7 * time.Second}[:cases(2)] {
		simulate(t, sim.Config{GCLife: 10 * time.Second}, func(w *world) {
			first := w.start()
			w.catchUp()
			other := &world{
				World: w.World, db: w.db, own: w.Client("copy"), disk: newMemDisk(0, w.disk.copy()), opts: w.opts,
				segmentSize: maxSegment, watchBuffer: w.watchBuffer, backlogAge: backlogAge,
			}
			other.opts.OnProgress, other.opts.Every = other.report, 3*time.Second
			time.Sleep(age)
			second := other.start()
			time.Sleep(15 * time.Second)
			for range 5 {
				now := w.now()
				time.Sleep(5 * time.Second)
				require.Greater(w, min(w.progress().Position, other.progress().Position), now)
			}
			w.NoErr(first.stop())
			w.NoErr(second.stop())
			require.Equal(w, 1, strings.Count(w.logged(), "uses the same GC barrier"))
			require.NotEqual(w, w.status().Barrier, other.status().Barrier)
			require.Zero(w, w.progress().Gaps+other.progress().Gaps)
		})
	}
}

func TestRestoredFolderKeepsItsBarrier(t *testing.T) {
	simulate(t, sim.Config{}, func(w *world) {
		w.runOnce()
		older, name := w.disk.copy(), w.progress().Barrier
		w.write(data{"a": "1"})
		w.runOnce()
		w.disk.restore(older)
		w.runOnce()
		require.Equal(w, name, w.status().Barrier)
		require.Len(w, w.gcState().Barriers, 1)
		w.requireExport(ExportOptions{}, data{"a": "1"})
	})
}
