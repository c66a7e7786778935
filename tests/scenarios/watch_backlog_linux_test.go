package scenarios_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

// hasOpenFile reports whether the process has a file of a directory open. A temporary file has no name there.
func hasOpenFile(dir string) bool {
	descriptors, _ := filepath.Glob("/proc/self/fd/*")
	for _, name := range descriptors {
		if target, _ := os.Readlink(name); strings.HasPrefix(target, dir) {
			return true
		}
	}
	return false
}

func TestSortedWatchClosesItsFile(t *testing.T) {
	run(t, sim.Config{}, func(w *simtest.World, _ *tikvx.Client) {
		db, dir := w.Client("watcher", tikvx.WithEmptyValues()), t.TempDir()
		after, end := writeBacklog(w, db, false)
		for _, leavesEarly := range []bool{true, false} {
			wasOpen := false
			for batch, err := range db.Watch(w.Context(), jobRange, after, tikvx.WatchBuffer(2<<10), tikvx.SortOnDisk(dir)) {
				w.NoErr(err)
				isOpen := hasOpenFile(dir)
				wasOpen = wasOpen || isOpen
				if batch.Through >= end || leavesEarly && isOpen {
					require.Equal(w, leavesEarly, isOpen)
					break
				}
			}
			require.True(w, wasOpen)
			require.False(w, hasOpenFile(dir))
		}
	})
}
