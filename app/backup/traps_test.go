package backup

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// These tests cover the changes that TiKV's change feed does not deliver, and the sources that cannot be followed.

// watchedKeys is a range whose segments are exact.
var watchedKeys = app.KeyRange{End: []byte("r")}

// onceAt makes the next run call f before its first operation op on a file whose name has the prefix, after skipping
// some such operations.
func (w *world) onceAt(op, prefix string, skipped int, f func()) {
	var mu sync.Mutex
	w.before = func(o, name string) error {
		mu.Lock()
		isDue := o == op && strings.HasPrefix(name, prefix)
		if isDue {
			skipped--
			isDue = skipped == -1
		}
		mu.Unlock()
		if isDue {
			f()
		}
		return nil
	}
}

func (w *world) destroy(key string) {
	_, err := w.db.Admin().IgnoringBackups().DeleteRange(w.Context(), app.SingleKey([]byte(key)))
	w.NoErr(err)
}

func (w *world) awaitBase() ports.Timestamp {
	now := w.now()
	w.await(5*time.Minute, "base", func(p Progress) bool { return p.LastDump > now })
	return w.progress().LastDump
}

func (w *world) requireError(at ports.Timestamp, want error) {
	_, _, err := export(w.disk.copy(), ExportOptions{At: at})
	require.ErrorIs(w, err, want)
}

func (w *world) requireExport(opts ExportOptions, want data) {
	got, _, err := export(w.disk.copy(), opts)
	w.NoErr(err)
	require.Equal(w, want, got)
}

func TestNextDumpRevealsChangesThatTheFeedOmits(t *testing.T) {
	simulate(t, sim.Config{}, func(w *world) {
		w.opts.Range, w.opts.DumpEvery = watchedKeys, 10*time.Second
		w.write(data{"a": "1", "b": "1"})
		s := w.start()
		before := w.awaitBase()
		w.destroy("a")
		moment := w.catchUp()
		after := w.awaitBase()
		w.write(data{"c": "1"})
		w.NoErr(s.stop())
		require.EqualValues(w, 1, w.progress().Mismatches)

		files, marker := w.disk.copy(), markerAt(after).name()
		require.Contains(w, files, marker)
		for _, hasMarker := range []bool{true, false} {
			if !hasMarker {
				delete(files, marker)
				w.disk.restore(files)
			}
			w.requireError(moment, ErrMismatch)
			w.requireExport(ExportOptions{At: moment, AcceptMismatch: true}, data{"a": "1", "b": "1"})
			w.requireExport(ExportOptions{At: before}, data{"a": "1", "b": "1"})
			w.requireExport(ExportOptions{}, data{"b": "1", "c": "1"})
			status := w.status()
			require.Equal(w, []Interval{{before, before, false}, {before + 1, after - 1, true}, {after, status.Position, false}},
				status.Intervals)
		}
	})
}

func TestMismatchIsDurableBeforeItsDump(t *testing.T) {
	simulate(t, sim.Config{}, func(w *world) {
		w.opts.Range, w.opts.DumpEvery = watchedKeys, 10*time.Second
		w.write(data{"a": "1"})
		var s *service
		w.onceAt("rename", "base", 1, func() { s.kill() })
		s = w.start()
		w.catchUp()
		w.destroy("a")
		w.NoErr(s.wait())
		w.disk.restore(w.disk.afterPowerLoss())
		w.requireError(0, ErrMismatch)

		w.before, w.opts.DumpEvery = nil, time.Hour // the next run takes a base at once all the same
		s = w.start()
		w.awaitBase()
		w.NoErr(s.stop())
		w.requireExport(ExportOptions{}, data{})
	})
}

func TestKeysThatTheFeedLosesAreCompared(t *testing.T) {
	simulate(t, sim.Config{}, func(w *world) {
		w.opts.Every = 10 * time.Second
		w.write(data{"q": "1", "r": "1", "r1": "1", "r\xff": "1", "s": "1"})
		s := w.start()
		w.catchUp()
		w.catchUp()
		start := w.progress().Position
		inside := w.write(data{"q": "2", "r": deleted, "r1": "2", "r2": "2", "s": "2"})
		w.catchUp()
		require.Equal(w, start, w.requireExact(inside))
		w.requireExport(ExportOptions{}, data{"q": "2", "r1": "2", "r2": "2", "r\xff": "1", "s": "2"})

		// Both ends of this segment have the same pairs.
		start, inside = w.progress().Position, w.write(data{"r1": "3"})
		w.write(data{"r1": "2"})
		w.NoErr(s.stop())
		require.Equal(w, start, w.requireExact(inside))
	})
}

func TestEveryMomentOfAKeyspaceIsExact(t *testing.T) {
	simulate(t, sim.Config{API: sim.APIV2, Keyspaces: keyspaces}, func(w *world) {
		s := w.start()
		w.catchUp()
		moments := []ports.Timestamp{w.write(data{"r": "1"}), w.write(data{"r": "2"}), w.write(data{"r": deleted})}
		w.NoErr(s.stop())
		for _, at := range moments {
			require.Equal(w, at, w.requireExact(at))
			require.Equal(w, at-1, w.requireExact(at-1))
		}
	}, app.WithKeyspace("app"))
}

func TestCommitBeyondTheWatchBufferIsCompared(t *testing.T) {
	simulate(t, sim.Config{}, func(w *world) {
		w.opts.Range, w.watchBuffer = watchedKeys, 1<<10
		s := w.start()
		w.catchUp()
		moments := []ports.Timestamp{
			w.write(data{"a": "1"}), w.write(data{"a": deleted, "b": strings.Repeat("v", 2<<10)}), w.write(data{"c": "1"}),
		}
		w.catchUp()
		w.NoErr(s.stop())
		for _, at := range moments {
			require.Equal(w, at, w.requireExact(at))
		}
		require.Contains(w, w.logged(), "exceeds the watch's buffer")
	})
}

func TestStopSavesTheCommitsAfterOneBeyondTheWatchBuffer(t *testing.T) {
	simulate(t, sim.Config{}, func(w *world) {
		w.opts.Range, w.watchBuffer = watchedKeys, 1<<10
		s := w.start()
		w.catchUp()
		w.write(data{"b": strings.Repeat("v", 2<<10)})
		last := w.write(data{"c": "1"})
		w.NoErr(s.stop())
		require.GreaterOrEqual(w, w.requireExact(0), last)
		require.NotContains(w, w.logged(), "before it had caught up")
	})
}

func TestStopJustAfterTheFirstBaseSavesALastSegment(t *testing.T) {
	for _, delay := range []time.Duration{0, time.Millisecond} {
		simulate(t, sim.Config{}, func(w *world) {
			s := w.newService()
			w.opts.OnProgress = func(p Progress) {
				if p.Position != 0 {
					time.AfterFunc(delay, s.terminate)
				}
			}
			w.launch(s)
			w.NoErr(s.wait())
			require.NotContains(w, w.logged(), "before it had caught up")
		})
	}
}

func (w *world) gcState() app.GCState {
	state, err := w.db.Admin().GCState(w.Context())
	w.NoErr(err)
	return state
}

func TestBarrierFollowsTheDurablePositionAndExpires(t *testing.T) {
	simulate(t, sim.Config{GCLife: 6 * time.Second}, func(w *world) {
		w.opts.Range, w.opts.MaxLag = watchedKeys, 3*time.Minute
		w.write(data{"a": "1", "b": "1"})
		s := w.start()
		w.catchUp()
		w.disk.setFull(true)
		w.write(data{"a": deleted})
		time.Sleep(130 * time.Second)
		require.Equal(w, w.progress().Position, w.gcState().TxnSafePoint)
		require.Equal(w, 2, strings.Count(w.logged(), "is not advancing"))
		require.Regexp(w, "is not advancing.*no space left", w.logged())

		// A restart does not extend the barrier.
		s.kill()
		w.NoErr(s.wait())
		s = w.start()
		time.Sleep(time.Minute)
		last := w.progress().Position
		require.Greater(w, w.gcState().TxnSafePoint, last)

		w.disk.setFull(false)
		w.catchUp()
		w.NoErr(s.stop())
		require.EqualValues(w, 1, w.progress().Gaps)
		w.requireExport(ExportOptions{At: last}, data{"a": "1", "b": "1"})
		w.requireError(last+1, ErrGap)
		w.requireExport(ExportOptions{At: w.progress().Position}, data{"b": "1"})
	})
}

type discardEvents struct{}

func (discardEvents) Post(ports.Event) {}

// collect acts like client-go's collector on PD 8.5, which ignores barriers and publishes no txn safe point.
func (w *world) collect(safePoint ports.Timestamp) {
	w.Do(func(c *sim.World) {
		request := &ports.AdminRequest{Kind: ports.AdminUpdateGCSafePoint, TS: safePoint}
		c.Client("client-go").AdministerServiceGC(request, ports.Never, ports.Tok{}, discardEvents{})
	})
	time.Sleep(10 * time.Millisecond)
	w.Do((*sim.World).Compact)
}

func TestCollectorThatIgnoresBarriersLosesNoDelete(t *testing.T) {
	for _, test := range []struct {
		key     string
		isAlive bool
	}{{"a", false}, {"r", false}, {"r", true}} {
		simulate(t, sim.Config{NoGCStates: true}, func(w *world) {
			w.opts.Range, w.opts.Every = app.PrefixRange([]byte(test.key)), 10*time.Second
			w.write(data{test.key: "1"})
			s := w.start()
			w.catchUp()
			w.catchUp()
			if !test.isAlive {
				w.NoErr(s.stop())
			}
			w.write(data{test.key: deleted})
			w.collect(w.now())
			if !test.isAlive {
				s = w.start()
			}
			w.catchUp()
			w.catchUp()
			w.NoErr(s.stop())
			w.requireExact(w.progress().Position)
			require.EqualValues(w, 1, w.progress().Gaps)
			require.Equal(w, 1, strings.Count(w.logged(), "ignores barriers"))
		})
	}
}

func TestRecurringGapsDoNotFillTheDisk(t *testing.T) {
	simulate(t, sim.Config{NoGCStates: true}, func(w *world) {
		w.opts.Range, w.opts.DumpEvery = watchedKeys, time.Minute
		end := time.Now().Add(5 * time.Minute)
		w.before = func(op, name string) error {
			if op == "rename" && strings.HasPrefix(name, "base") && time.Now().Before(end) && w.progress().Dumps < 20 {
				w.collect(w.now())
			}
			return nil
		}
		s := w.start()
		time.Sleep(time.Until(end))
		require.EqualValues(w, 10, w.progress().Dumps) // at 0, 0, 2, 6, 14, 30 and 62 s, and then each minute
		w.await(2*time.Minute, "segment", func(p Progress) bool { return p.Segments > 0 })
		w.NoErr(s.stop())
	})
}

func (w *world) deleteBarrier() {
	w.NoErr(w.db.Admin().DeleteBarrier(w.Context(), w.progress().Barrier))
}

// replaceSource leaves a cluster with the same ID, other data and no barrier.
func (w *world) replaceSource() {
	w.Do((*sim.World).DeleteAll)
	w.deleteBarrier()
	w.write(data{"new": "1"})
}

func TestReplacedSourceLeavesAGap(t *testing.T) {
	restart := func(w *world, s *service, meanwhile func()) *service {
		w.NoErr(s.stop())
		meanwhile()
		return w.start()
	}
	for name, replace := range map[string]func(*world, *service) *service{
		"running": func(w *world, s *service) *service { w.replaceSource(); return s },
		"stopped": func(w *world, s *service) *service { return restart(w, s, w.replaceSource) },
		"replaced meanwhile": func(w *world, s *service) *service {
			return restart(w, s, func() {
				w.opts.DumpEvery = time.Second
				w.onceAt("create", "base", 0, w.replaceSource)
			})
		},
		"while the position is older than MaxLag": func(w *world, s *service) *service {
			return restart(w, s, func() {
				for range 5 {
					w.write(data{"old": "1"})
				}
				time.Sleep(2 * w.opts.MaxLag)
				w.segmentSize = 1
				w.onceAt("create", "changes", 2, w.replaceSource)
			})
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, sim.Config{}, func(w *world) {
				w.opts.Range, w.opts.MaxLag = watchedKeys, 20*time.Second
				w.write(data{"old": "1"})
				s := w.start()
				w.catchUp()
				s = replace(w, s)
				w.await(time.Minute, "gap", func(p Progress) bool { return p.Gaps > 0 })
				w.catchUp()
				w.NoErr(s.stop())
				intervals := w.status().Intervals
				require.Len(w, intervals, 2)
				require.False(w, intervals[0].Mismatch)
				w.requireExport(ExportOptions{At: intervals[0].Through}, data{"old": "1"})
				w.requireExport(ExportOptions{At: intervals[1].Through}, data{"new": "1"})
				w.requireError(0, ErrGap)
			})
		})
	}
}

func TestSourceThatIsReplacedDuringTheFirstDumpIsReadAgain(t *testing.T) {
	simulate(t, sim.Config{}, func(w *world) {
		w.write(data{"old": "1"})
		w.onceAt("create", "base", 0, w.replaceSource)
		s := w.start()
		w.catchUp()
		w.NoErr(s.stop())
		w.requireExport(ExportOptions{At: w.status().Intervals[0].From}, data{"new": "1"})
	})
}

func TestVanishedBarrierOfTheSameSourceLeavesNoGap(t *testing.T) {
	simulate(t, sim.Config{}, func(w *world) {
		s := w.start()
		w.catchUp()
		w.write(data{"a": "1"})
		w.deleteBarrier()
		w.catchUp()
		w.NoErr(s.stop())
		require.Contains(w, w.logged(), "has vanished")
		w.requireExact(0)
		name := w.progress().Barrier
		require.True(w, slices.ContainsFunc(w.gcState().Barriers, func(b app.Barrier) bool { return b.Name == name }))
	})
}

func TestLastGoodMomentOutlastsKeepAfterAGap(t *testing.T) {
	simulate(t, sim.Config{}, func(w *world) {
		w.opts.DumpEvery, w.opts.Keep = 5*time.Second, 20*time.Second
		w.write(data{"old": "1"})
		s := w.start()
		w.catchUp()
		w.NoErr(s.stop())
		last := w.progress().Position
		time.Sleep(2 * w.opts.Keep)
		w.replaceSource()
		s = w.start()
		for i := range 2 {
			w.awaitBase()
			w.write(data{"new": fmt.Sprint(i)})
			w.requireExport(ExportOptions{At: last}, data{"old": "1"})
		}
		time.Sleep(w.opts.Keep)
		w.awaitBase()
		w.NoErr(s.stop())
		w.requireError(last, ErrGap)
		w.requireExact(0)
	})
}
