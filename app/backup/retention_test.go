package backup

import (
	"io/fs"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
)

func TestOnlyAGivenKeepLowersTheRetention(t *testing.T) {
	for _, lost := range []string{"^$", "settings", `settings|backup-`}[sized(0, 2):] {
		simulate(t, sim.Config{}, func(w *world) {
			w.opts.Range, w.opts.Keep, w.opts.MaxLag = watchedKeys, 30*day, 5*day
			for range 5 {
				w.skip(4 * day)
				s, recent := w.start(), shift(w.now(), -time.Minute)
				w.await(time.Minute, "base", func(p Progress) bool { return p.LastDump > recent })
				w.NoErr(s.stop())
			}
			for name := range w.disk.copy() {
				if regexp.MustCompile(lost).MatchString(name) {
					w.NoErr((&process{memDisk: w.disk}).remove(name))
				}
			}
			before := w.status().Dumps
			w.opts.Keep = 0
			w.runOnce()
			status := w.status()
			require.Equal(w, before, status.Dumps)
			require.Equal(w, lost != "^$", strings.Contains(w.logged(), "no retention is given or recorded"))
			require.Equal(w, !strings.Contains(lost, "backup-"), status.Keep == 30*day, status.Keep)
			require.NotContains(w, w.logged(), "deleted")

			w.opts.Keep = 6 * day
			w.runOnce()
			require.Equal(w, 3, w.status().Dumps)
			require.Len(w, regexp.MustCompile("deleted expired files.* first=base-").FindAllString(w.logged(), -1), before-3)
			notes, _ := fs.Glob(w.disk.copy(), "backup-*") // the pattern is valid
			require.Len(w, notes, 3)
		})
	}
}

func TestOneClockDeletesNothing(t *testing.T) {
	for _, step := range [][2]time.Duration{{30 * day, 0}, {0, 30 * day}}[:cases(2)] {
		simulate(t, sim.Config{}, func(w *world) {
			w.opts.Range, w.opts.DumpEvery = watchedKeys, 4*time.Second
			s := w.start()
			early := w.awaitBase()
			w.awaitBase()
			w.awaitBase()
			w.stepClocks(step[0], step[1])
			w.awaitBase()
			w.awaitBase()
			w.requireExact(early)
			w.stepClocks(step[1], step[0])
			w.awaitBase()
			w.awaitBase()
			w.NoErr(s.stop())
			w.requireError(early, ErrGap)
		})
	}
}
