package backup

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/ports"
)

// copyTrial is a backup whose process is killed, and whose store fails, stalls, loses replies and expires objects.
type copyTrial struct {
	*world
	store *memStore
	// states has the store's content after each change.
	states []map[string]memObject
}

// At every instant the copy is a valid, shorter backup, and no job destroys or hides what another has uploaded. The
// first job's host is lost at a random moment. The second job has the same store, a new folder and an empty cluster.
func TestCopyIsAShorterBackupAndSurvivesItsHost(t *testing.T) {
	for seed := range cmp.Or(*flagSeeds, cases(12)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			store, expires := newMemStore(uint64(seed)), seed%4 == 0
			var lost Progress
			var last data
			simulate(t, sim.Config{}, func(w *world) {
				trial := newCopyTrial(w, store, seed)
				trial.run(true, expires).kill()
				trial.checkStates(expires)
				lost = w.progress()
				var err error
				last, err = w.snapshot(w.Context(), lost.CopyPosition)
				w.NoErr(err)
			})
			before := store.content()
			simulate(t, sim.Config{}, func(w *world) {
				time.Sleep(sized(time.Hour, 5*time.Minute))
				trial := newCopyTrial(w, store, seed)
				w.NoErr(trial.run(false, false).stop())
				trial.checkStates(false)
				require.Equal(w, w.progress().Position, w.progress().CopyPosition, "the last segment is not copied")
				require.Regexp(w, "the backup of another job.*"+lost.Job, w.logged())
				for _, state := range trial.states {
					require.Equal(w, before, objectsOf(state, lost.Job))
				}
				copies := openCopies(w, store.content())
				require.Len(w, copies, 2)
				got, _, err := export(copies[lost.Job], ExportOptions{At: lost.CopyPosition})
				w.NoErr(err)
				require.Equal(w, last, got)
				require.NotEmpty(w, got)
			})
		})
	}
}

func newCopyTrial(w *world, store *memStore, seed int) *copyTrial {
	trial := &copyTrial{world: w, store: store}
	w.opts.Range.End = []byte("r")
	w.opts.Every, w.opts.DumpEvery, w.opts.Keep = 2*time.Second, 7*time.Second, 15*time.Second
	w.opts.Copy = &CopyOptions{Store: store, Name: "memory", Keep: time.Duration(seed%3) * 10 * time.Second}
	if seed%5 < 3 {
		w.opts.Copy.Encrypt, w.opts.Copy.Recipients = scramble, []string{"key"}
	}
	store.onChange = func(state map[string]memObject) { trial.states = append(trial.states, state) }
	return trial
}

// run disturbs the backup, and returns its service once the copy has caught up. If expires is set, the store has a
// lifecycle rule.
func (w *copyTrial) run(writes, expires bool) *service {
	s := w.start()
	w.awaitCopy()
	for step := range sized(14, 4) {
		if writes {
			w.write(data{"kept": "1", fmt.Sprint("k", w.store.choose(4)): fmt.Sprint(step), fmt.Sprint("k", step%5): deleted})
		}
		w.store.set(func() { w.store.failures = []int{0, 0, 30, 100}[w.store.random.IntN(4)] })
		if w.store.choose(3) == 0 {
			s.kill()
			_ = s.wait() // its error is that of the kill
			s = w.start()
		}
		if expires {
			w.expire()
		}
		time.Sleep(time.Duration(w.store.choose(7000)) * time.Millisecond)
		w.catchUp() // the store never holds the folder back
	}
	w.store.set(func() { w.store.failures = 0 })
	w.awaitCopy()
	return s
}

// expire deletes, in any order, some of the objects that a lifecycle rule of the recommended length may delete: those
// before a base that is neither the newest nor within Keep of the copy's end.
func (w *copyTrial) expire() {
	job := w.subfolder()
	c := openCopies(w, w.store.content())[job]
	files, limit := c.objects.catalog(), ports.Timestamp(0)
	for _, base := range files.bases[:len(files.bases)-1] {
		if base.through <= shift(files.newest().through, -w.opts.Keep) {
			limit = base.through
		}
	}
	all := slices.Concat(files.inOrder(), files.notes)
	w.store.set(func() {
		for _, i := range w.store.random.Perm(len(all))[:len(all)/3] {
			if all[i].after < limit {
				delete(w.store.objects, c.objects[all[i]][0].Name)
				w.store.onChange(maps.Clone(w.store.objects))
			}
		}
	})
}

// awaitCopy waits until the copy has passed the present, which it returns.
func (w *world) awaitCopy() ports.Timestamp {
	now := w.now()
	w.await(10*time.Minute, "advance of the copy", func(p Progress) bool { return p.CopyPosition >= now })
	return now
}

// checkStates checks each state that the job's copy has had.
func (w *copyTrial) checkStates(expires bool) {
	w.store.set(func() { w.store.onChange = nil })
	job := w.subfolder()
	var previous Status
	for i, state := range w.states {
		c := openCopies(w, objectsOf(state, job))[job]
		if c == nil {
			continue
		}
		s, err := Inspect(context.Background(), c, InspectOptions{})
		w.NoErr(err)
		names := strings.Join(slices.Sorted(maps.Keys(state)), "\n")
		require.Empty(w, s.Damaged, names)
		require.GreaterOrEqual(w, s.Position, previous.Position, names)
		require.GreaterOrEqual(w, s.Dumps, min(previous.Dumps, 2), names)
		w.checkRetention(previous, s, expires)
		previous = s
		if s.Position == 0 || i%8 != 0 && i != len(w.states)-1 {
			continue
		}
		if len(s.Gaps) == 0 || s.Gaps[len(s.Gaps)-1].Before <= shift(s.Position, -w.opts.Keep) {
			_, ts, err := export(c, ExportOptions{})
			w.NoErr(err)
			require.Equal(w, s.Position, ts)
		}
		interval := s.Intervals[w.store.choose(len(s.Intervals))]
		at := interval.From + (interval.Through-interval.From)/4*ports.Timestamp(w.store.choose(5))
		got, ts, err := export(c, ExportOptions{At: at})
		w.NoErr(err)
		require.Equal(w, at, ts)
		want, err := w.snapshot(w.Context(), at)
		w.NoErr(err)
		require.Equal(w, want, got)
	}
	require.GreaterOrEqual(w, previous.Position, w.progress().CopyPosition, "the progress overstates the copy")
}

// checkRetention requires that a change of the store has lost no moment that is younger than the retention.
func (w *copyTrial) checkRetention(before, after Status, expires bool) {
	var horizon ports.Timestamp
	if keep := w.opts.Copy.Keep; keep != 0 {
		horizon = shift(after.Position, -keep)
	}
	if expires {
		horizon = max(horizon, shift(after.Position, -w.opts.Keep))
	}
	for _, old := range before.Intervals {
		covers := func(i Interval) bool { return i.From <= max(old.From, horizon) && old.Through <= i.Through }
		require.True(w, old.Through < horizon || slices.ContainsFunc(after.Intervals, covers), "%v is lost", old)
	}
}
