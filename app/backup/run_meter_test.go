package backup

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/ports"
)

const (
	stallWarning = "the backup is not advancing"
	dumpProgress = `level=INFO msg="reading a full snapshot" keys=`
	// slowRegions is the number of regions of simulateSlowSource.
	slowRegions = 20
)

// simulateSlowSource runs a test on a source with one key in each region. After slowDown, a base reads a region in ten
// seconds.
func simulateSlowSource(t *testing.T, test func(w *world, slowDown func())) {
	t.Helper()
	var cfg sim.Config
	pairs := data{}
	for i := range slowRegions {
		k := fmt.Sprintf("a%02d", i)
		cfg.Splits, pairs[k] = append(cfg.Splits, []byte(k)), "1"
	}
	simulate(t, cfg, func(w *world) {
		w.opts.Range, w.opts.Parallel, w.opts.Every = watchedKeys, 1, 10*time.Second
		w.write(pairs)
		test(w, func() {
			w.Intercept(ports.VerbScan, func(x *sim.Exchange) {
				if !x.Request.(*ports.ScanRequest).KeyOnly {
					x.Delay(10 * time.Second)
				}
			})
		})
	})
}

func (w *world) countLogged(text string) int { return strings.Count(w.logged(), text) }

func TestSlowBaseLogsItsProgress(t *testing.T) {
	for name, prepare := range map[string]func(*world){
		"first":        func(*world) {},
		"later":        func(w *world) { w.runOnce(); w.opts.DumpEvery = time.Second },
		"after a gap":  func(w *world) { w.runOnce(); w.deleteBarrier(); w.destroy("a00") },
		"verification": func(w *world) { w.runOnce(); w.deleteBarrier() },
	} {
		t.Run(name, func(t *testing.T) {
			simulateSlowSource(t, func(w *world, slowDown func()) {
				prepare(w)
				slowDown()
				s, now := w.start(), w.now()
				w.await(10*time.Minute, "end", func(p Progress) bool {
					return p.LastDump > now || name == "verification" && p.Position > now || name == "first" && p.Dumps > 0
				})
				w.NoErr(s.stop())
				require.GreaterOrEqual(w, w.countLogged(dumpProgress), 3)
				require.LessOrEqual(w, w.countLogged(dumpProgress), int(w.now().Time().Sub(now.Time())/time.Minute))
				require.Zero(w, w.countLogged(stallWarning))
			})
		})
	}
}

func TestQuickBaseLogsNoProgress(t *testing.T) {
	simulateSlowSource(t, func(w *world, _ func()) {
		w.runOnce()
		w.runUntilBase()
		require.NotContains(w, w.logged(), "reading")
	})
}

func TestStuckFirstBaseWarnsEachMinute(t *testing.T) {
	for name, hasStores := range map[string]bool{"the stores go down": false, "each attempt fails at its end": true} {
		t.Run(name, func(t *testing.T) {
			simulateSlowSource(t, func(w *world, slowDown func()) {
				w.opts.Range.End = []byte("a08")
				slowDown()
				w.before = func(op, name string) error {
					if op == "rename" && strings.HasPrefix(name, "base") {
						return errIO
					}
					return nil
				}
				s := w.start()
				time.Sleep(35 * time.Second)
				w.Do(func(c *sim.World) {
					for _, store := range c.Stores() {
						if !hasStores {
							c.Crash(store.ID)
						}
					}
				})
				w.await(3*time.Minute, "warning", func(Progress) bool { return w.countLogged(stallWarning) > 0 })
				time.Sleep(210 * time.Second)
				require.Equal(w, 4, w.countLogged(stallWarning))
				require.Regexp(w, stallWarning+".*before the first base.*error=", w.logged())
				w.NoErr(s.stop())
			})
		})
	}
}

func TestLaterBaseDoesNotHideAStall(t *testing.T) {
	simulateSlowSource(t, func(w *world, slowDown func()) {
		w.runOnce()
		slowDown()
		var isFailing atomic.Bool
		w.opts.DumpEvery, w.before = time.Second, func(op, name string) error {
			if op == "create" && strings.HasPrefix(name, "base") {
				isFailing.Store(true)
			}
			if op == "create" && strings.HasPrefix(name, "changes") && isFailing.Load() {
				return errIO
			}
			return nil
		}
		s := w.start()
		time.Sleep(170 * time.Second)
		require.Equal(w, 2, w.countLogged(dumpProgress))
		require.Equal(w, 2, w.countLogged(stallWarning))
		w.NoErr(s.stop())
	})
}

func TestSlowComparisonOfTheFilesLogsItsProgress(t *testing.T) {
	simulate(t, sim.Config{}, func(w *world) {
		w.opts.Range = watchedKeys
		s := w.start()
		for i := range 10 {
			w.write(data{"a": fmt.Sprint(i)})
			w.catchUp()
		}
		w.NoErr(s.stop())
		w.deleteBarrier()
		s, now := w.newService(), w.now()
		s.beforeOpen = func(name string) {
			if strings.HasPrefix(name, "changes") && strings.Contains(w.logged(), "has vanished") {
				time.Sleep(15 * time.Second)
			}
		}
		w.launch(s)
		w.await(10*time.Minute, "advance", func(p Progress) bool { return p.Position > now })
		w.NoErr(s.stop())
		require.Regexp(w, `INFO msg="reading the backup's files for a comparison" bytes=\d+`, w.logged())
		require.Zero(w, w.countLogged(stallWarning))
	})
}
