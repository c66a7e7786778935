package simtest

import (
	"context"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
)

// orders returns the orders in which the calls of tasks finish, within a bound on the reorderings. Each task is a
// letter. It makes the given number of calls, and starts 20 ms after the previous task.
func orders(t *testing.T, reorderings int, calls ...int) (seen []string, out *fakeReporter) {
	set, out := map[string]bool{}, &fakeReporter{}
	newTestSession(t, out, sim.Config{}, settings{}, "", func(w *World, db *app.Client) {
		order, began := "", time.Now()
		for i, n := range calls {
			w.Go(string(rune('a'+i)), func(ctx context.Context) error {
				delay := time.Duration(i) * 20 * time.Millisecond
				time.Sleep(delay)
				require.Equal(w, delay, time.Since(began), "a timer fires neither early nor late")
				for range n {
					_, err := db.Timestamp(ctx)
					w.NoErr(err)
					order += string(rune('a' + i))
				}
				return nil
			})
		}
		w.Wait()
		set[order] = true
	}).exhaust(sim.Bounds{Reorderings: reorderings})
	return slices.Sorted(maps.Keys(set)), out
}

func TestReorderingHoldsATaskUntilAnotherHasFinishedItsNextCall(t *testing.T) {
	seen, out := orders(t, 1, 2, 1)
	require.Empty(t, out.String())
	require.Equal(t, []string{"aab", "aba", "baa"}, seen)

	seen, _ = orders(t, 1, 1, 3)
	require.Equal(t, []string{"abbb", "babb"}, seen)
	seen, out = orders(t, 9, 1, 3)
	require.Equal(t, []string{"abbb", "babb", "bbab", "bbba"}, seen)
	require.NotContains(t, out.logged.String(), "Reorderings is")
}

func TestTasksNeverWaitForEachOtherInACycle(t *testing.T) {
	seen, out := orders(t, 3, 1, 1, 1)
	require.Empty(t, out.String())
	require.Equal(t, []string{"abc", "acb", "bac", "bca", "cab", "cba"}, seen)
	require.NotContains(t, out.logged.String(), "ignored")
}

func TestHeldTaskContinuesWhenTheOtherEnds(t *testing.T) {
	seen, out := orders(t, 1, 1, 0)
	require.Empty(t, out.String())
	require.Equal(t, []string{"a"}, seen)
	require.Contains(t, out.logged.String(), "runs by number of faults, delays and reorderings: 1 with 0, 1 with 1\n")
	require.NotContains(t, out.logged.String(), "ignored")
}

func TestOrderIsVariedOnlyOnRequest(t *testing.T) {
	seen, out := orders(t, 0, 2, 1)
	require.Empty(t, seen)
	require.Contains(t, out.String(), "the search would make one run")
	_, out = orders(t, 1, 2, 1)
	require.Contains(t, out.logged.String(), "Depth is 0, so no fault and no delay was varied")

	_, out = orders(t, 1, 2)
	require.Contains(t, out.String(), "no task could be reordered")
	_, out = orders(t, -1, 2)
	require.Contains(t, out.String(), "Bounds.Reorderings is -1")
}

func TestImpossibleOrderIsIgnoredAndCounted(t *testing.T) {
	for _, waits := range []bool{true, false} {
		out := &fakeReporter{}
		newTestSession(t, out, sim.Config{}, settings{}, "", func(w *World, db *app.Client) {
			written := make(chan struct{})
			w.Go("writer", func(ctx context.Context) error {
				defer close(written)
				ctx, cancel := context.WithTimeout(ctx, time.Second)
				defer cancel()
				return write(ctx, db, "k")
			})
			w.Go("follower", func(context.Context) error { <-written; return nil })
			if !waits {
				<-written
			}
		}).exhaust(sim.Bounds{Reorderings: 1})
		require.Empty(t, out.String())
		require.Contains(t, out.logged.String(), "; 1 run ignored")
	}
}

func TestReorderedFailureIsWrittenAndReplayed(t *testing.T) {
	overtaken := func(w *World, db *app.Client) {
		first := ""
		for i, name := range []string{"early", "late"} {
			w.Go(name, func(ctx context.Context) error {
				time.Sleep(time.Duration(i) * time.Second)
				err := write(ctx, db, name)
				if first == "" {
					first = name
				}
				return err
			})
		}
		w.Wait()
		require.Equal(w, "early", first)
	}
	file, out := filepath.Join(t.TempDir(), "x.log"), &fakeReporter{}
	bounds := sim.Bounds{Reorderings: 2, Sites: []sim.Site{sim.SiteReplyLost}, Depth: 5}
	newTestSession(t, out, messages, settings{check: true, shrink: 10}, file, overtaken).exhaust(bounds)
	require.NotContains(t, out.String(), "diverged")
	tr, err := ReadTranscript(file)
	require.NoError(t, err)
	require.Equal(t, "seed 0x0\norder varied\nreorder 0=1\n", tr.String())
	r := Replay(t, messages, tr, overtaken)
	require.True(t, r.Failed())
	require.Contains(t, strings.Join(r.Transcript.Story, "\n"), "## early continues: late has finished its update")
}
