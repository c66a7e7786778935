package simtest

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
)

// writeInTask writes from a task.
func writeInTask(w *World, db *app.Client) {
	w.Go("t", func(ctx context.Context) error {
		for i := range 10 {
			_ = write(ctx, db, fmt.Sprint(i))
		}
		return nil
	})
	w.Wait()
}

// runToEnd runs a test and returns its errors and its log.
func runToEnd(t *testing.T, cfg sim.Config, s settings, test Test) (failed, logged string) {
	t.Helper()
	out := &fakeReporter{}
	newTestSession(t, out, cfg, s, "none", test).run()
	return out.String(), out.logged.String()
}

// A test whose faults could not happen fails with the reason.
func TestMissingFaultsAreExplained(t *testing.T) {
	for name, c := range map[string]struct {
		cfg  sim.Config
		test Test
		want string
	}{
		"go statements": {sim.Config{Faults: sim.AllFaults}, func(w *World, db *app.Client) {
			w.Do(func(world *sim.World) { world.Split([]byte("5")) })
			var tasks sync.WaitGroup
			for i := range 3 {
				tasks.Go(func() { _ = write(w.Context(), db, fmt.Sprint(i)) })
			}
			tasks.Wait()
		}, "no fault could happen: faults begin with the first World.Go, and the test has called none " +
			"(go statements do not count)"},
		"work after Wait": {sim.Config{Faults: sim.AllFaults}, func(w *World, db *app.Client) {
			w.Go("t", func(context.Context) error { time.Sleep(time.Second); return nil })
			w.Wait()
			w.NoErr(write(w.Context(), db, "k"))
		}, "no fault could happen: no store got a request between the first World.Go and the end of World.Wait"},
		"a task that leaves its work to others": {sim.Config{Faults: sim.AllFaults}, func(w *World, db *app.Client) {
			done := make(chan bool)
			w.Go("t", func(ctx context.Context) error {
				go func() { defer close(done); _ = write(ctx, db, "k") }()
				return nil
			})
			w.Wait()
			<-done
		}, "no fault could happen: no store got a request between the first World.Go and the end of World.Wait"},
		"too short for a crash": {sim.Config{Faults: sim.FaultsOf(sim.FaultCrash), Disturbance: time.Hour}, writeInTask,
			"no fault could happen: the tasks ended before the first opportunity for a fault"},
	} {
		t.Run(name, func(t *testing.T) {
			failed, _ := runToEnd(t, c.cfg, settings{seeds: shortSeeds}, c.test)
			require.Equal(t, c.want, failed)
		})
	}
}

func TestTestsThatExerciseWhatTheyNamePass(t *testing.T) {
	for name, c := range map[string]struct {
		cfg  sim.Config
		test Test
	}{
		"no faults":     {sim.Config{}, writeInTask},
		"tasks":         {sim.Config{Faults: sim.AllFaults}, writeInTask},
		"rare faults":   {sim.Config{Faults: sim.FaultsOf(sim.FaultReset)}, writeInTask},
		"region faults": {sim.Config{Faults: sim.FaultsOf(sim.FaultSplit), Disturbance: time.Millisecond}, writeInTask},
		"a crash by the test": {sim.Config{}, func(w *World, db *app.Client) {
			w.Do(func(world *sim.World) { world.Crash(1) })
			w.NoErr(write(w.Context(), db, "k"))
		}},
		"a script": {sim.Config{Faults: sim.AllFaults}, func(w *World, db *app.Client) {
			w.Script("busy verb=Prewrite")
			w.NoErr(write(w.Context(), db, "k"))
		}},
	} {
		t.Run(name, func(t *testing.T) {
			failed, _ := runToEnd(t, c.cfg, settings{seeds: shortSeeds}, c.test)
			require.Empty(t, failed)
		})
	}
}

// Tasks that start after Wait are exposed to no faults, unless the test injects some.
func TestTasksAfterWait(t *testing.T) {
	var at string
	rounds := func(between func(*sim.World)) Test {
		return func(w *World, db *app.Client) {
			writeInTask(w, db)
			w.Do(between)
			at = here(1)
			w.Go("late", func(ctx context.Context) error { return write(ctx, db, "k") })
			w.Wait()
		}
	}
	failed, _ := runToEnd(t, sim.Config{Faults: sim.AllFaults}, settings{seeds: 20}, rounds(func(*sim.World) {}))
	require.Equal(t, at+": no fault could affect this task: World.Wait had stopped all faults; "+
		"test each round in a run of its own", failed)
	failed, _ = runToEnd(t, sim.Config{Faults: sim.AllFaults}, settings{seeds: shortSeeds},
		rounds(func(world *sim.World) { world.Crash(1) }))
	require.Empty(t, failed)
	failed, _ = runToEnd(t, sim.Config{Faults: sim.AllFaults}, settings{seeds: shortSeeds},
		func(w *World, db *app.Client) {
			w.Go("parent", func(ctx context.Context) error {
				for i := range 10 { // the task continues after the faults have stopped
					time.Sleep(time.Second)
					w.Go(fmt.Sprint("child-", i), func(ctx context.Context) error { _ = write(ctx, db, "k"); return nil })
				}
				return nil
			})
			w.Wait()
		})
	require.Empty(t, failed)
}

// A script line without effect fails the test, which names its position.
func TestScriptLinesThatStrikeNothing(t *testing.T) {
	var at string
	for script, want := range map[string]string{
		"busy verb=Get store=4": `"busy verb=Get store=4", can never match: there is no store 4, only 1 to 3`,
		"busy verb=RawPut":      `"busy verb=RawPut", has matched no request`,
		"merge":                 `"merge", has matched no request`, // the cluster has one region
		"busy client=nobody":    `"busy client=nobody", has matched no request`,
		"busy verb=Commit nth=9": `"busy verb=Commit nth=9", has affected none of the requests that it matched, ` +
			`at most 1 in a run`,
	} {
		test := func(w *World, db *app.Client) {
			at = here(1)
			w.Script("busy verb=Prewrite\n" + script)
			w.NoErr(write(w.Context(), db, "k"))
		}
		failed, logged := runToEnd(t, sim.Config{}, settings{seeds: shortSeeds}, test)
		want = at + ": script line 2, " + want
		require.Equal(t, want, failed)
		require.Contains(t, logged, "faults that happened: busy=5")
	}
	// An ineffective line is also reported if its script is passed directly to the cluster.
	failed, _ := runToEnd(t, sim.Config{}, settings{seeds: 1}, func(w *World, db *app.Client) {
		at = here(1)
		w.Do(func(world *sim.World) { w.NoErr(world.Script("crash store=9")) })
	})
	require.Equal(t, at+`: script line 1, "crash store=9", can never match: there is no store 9, only 1 to 3`, failed)
}

func TestScriptLineMustStrikeInEitherCommitMode(t *testing.T) {
	test := func(script string) Test {
		return func(w *World, db *app.Client) {
			w.Script(script)
			w.NoErr(write(w.Context(), db, "visits"))
		}
	}
	t.Run("one", func(t *testing.T) {
		RunBoth(t, sim.Config{}, test("lose-reply verb=Commit"))
		Check(t, sim.Config{}, test("lose-reply verb=Commit"))
	})
	t.Run("neither", func(t *testing.T) {
		out := outputOfFailure(t, func() { RunBoth(t, sim.Config{}, test("lose-reply verb=Prewrite key=visit")) })
		require.Regexp(t, `\.go:\d+: strict_test.go:\d+: script line 1, .*, has matched no request`, out)
	})
}

// With few seeds, a test fails only for findings that do not depend on the seed.
func TestFewSeedsReportOnlyCertainFindings(t *testing.T) {
	rare := func(w *World, db *app.Client) {
		if w.Seed() == 4 {
			w.NoErr(write(w.Context(), db, "k"))
		}
		w.Script("busy verb=Prewrite")
		if w.Seed() == 3 {
			w.NoErr(write(w.Context(), db, "k"))
		}
	}
	failed, logged := runToEnd(t, sim.Config{}, settings{seeds: 3}, rare)
	require.Empty(t, failed)
	require.Contains(t, logged, "has matched no request")
	failed, _ = runToEnd(t, sim.Config{}, settings{seeds: 5}, rare)
	require.Empty(t, failed, "one seed is enough")
	failed, _ = runToEnd(t, sim.Config{Seed: 4}, settings{seeds: 5}, rare)
	require.Contains(t, failed, "has matched no request")
	failed, _ = runToEnd(t, sim.Config{Seed: 4}, settings{seeds: 1}, func(w *World, _ *app.Client) {
		w.Script("busy store=7")
	})
	require.Contains(t, failed, "can never match")
}

// With -v, a passing test logs its runs and their faults.
func TestPassingTestLogsItsFaults(t *testing.T) {
	_, logged := runToEnd(t, sim.Config{Seed: 0x10, Faults: sim.AllFaults}, settings{seeds: 20}, writeInTask)
	require.Regexp(t, `^20 seeds from 0x10 passed; faults that happened: [a-z-]+=\d+ [-a-z0-9= ]+\nthe application met.*$`,
		strings.TrimSuffix(logged, noFailedCall))
	_, logged = runToEnd(t, messages, settings{only: true, seed: 7, seeds: 1}, writeInTask)
	require.Contains(t, logged, "seed 0x7 passed; faults that happened: ")

	file := filepath.Join(t.TempDir(), "x.log")
	require.NoError(t, (&Transcript{Seed: 7}).Write(file))
	out := &fakeReporter{}
	newTestSession(t, out, messages, settings{seeds: 3}, file, writeInTask).run()
	require.Contains(t, out.logged.String(), "3 seeds from 0x0 and the transcript "+filepath.ToSlash(file)+" passed; ")
	_, logged = runToEnd(t, messages, settings{replay: file}, writeInTask)
	require.Contains(t, logged, "the transcript "+file+" passed; ")
}

func TestSearchThatWouldTestNothingFails(t *testing.T) {
	lost, kills := []sim.Site{sim.SiteRequestLost}, sim.Config{Faults: sim.FaultsOf(sim.FaultKill)}
	process := func(w *World, _ *app.Client) string {
		w.Process("p", func(ctx context.Context, db *app.Client) error {
			_, _ = db.Timestamp(ctx) // restarts a search with Reduce
			_ = write(ctx, db, "k")
			return nil
		})
		return ""
	}
	for name, c := range map[string]struct {
		cfg    sim.Config
		bounds sim.Bounds
		want   string
	}{
		"faults":         {messages, sim.Bounds{Sites: lost, Depth: 5, Most: 1}, ""},
		"only delays":    {sim.Config{}, sim.Bounds{Sites: []sim.Site{sim.SiteDelay}, Depth: 1}, ""},
		"allowed kills":  {kills, sim.Bounds{Kills: 1}, ""},
		"kills as sites": {sim.Config{}, sim.Bounds{Kills: 1, Sites: []sim.Site{sim.SiteKill}}, ""},

		"no depth":      {messages, sim.Bounds{AllOrders: true, Sites: lost, Most: 1}, "simtest: Bounds.Depth is 0"},
		"only a class":  {messages, sim.Bounds{AllOrders: true, Kills: 1}, "simtest: Bounds.Depth is 0"},
		"another fault": {lostReplies, sim.Bounds{Sites: lost, Depth: 5}, "simtest: Bounds.Sites has no site"},
		"only a site":   {sim.Config{}, sim.Bounds{Kills: 1, Sites: lost, Depth: 5}, "add their classes: request-lost"},
		"one of two sites": {lostReplies, sim.Bounds{Sites: []sim.Site{sim.SiteReplyLost, sim.SiteCutOff}, Depth: 5},
			"add their classes: cut-off"},
		"zero bounds": {sim.Config{}, sim.Bounds{}, "simtest: Bounds.AllOrders"},

		"one task":     {sim.Config{}, onlyOrders, "no task could be reordered"},
		"an idle site": {sim.Config{}, sim.Bounds{Sites: []sim.Site{sim.SiteMerge}, Depth: -1}, "has varied nothing"},
		"too shallow":  {messages, sim.Bounds{Sites: []sim.Site{sim.SiteOracleDelay, lost[0]}, Depth: 1}, "Bounds exclude"},
	} {
		t.Run(name, func(t *testing.T) {
			got := searchFor(t, c.cfg, c.bounds, process)
			require.Contains(t, got.failure, c.want)
			require.Equal(t, c.want == "", got.failure == "", got.failure)
			require.Equal(t, strings.HasPrefix(got.failure, "simtest: Bounds."), got.runs == 0, "it fails at once")
		})
	}
}

func TestSearchWhoseRunsDoNotRepeatFails(t *testing.T) {
	for name, c := range map[string]struct {
		cfg    sim.Config
		bounds sim.Bounds
	}{
		"reorderings": {bounds: sim.Bounds{Reorderings: 1}},
		"kills":       {bounds: sim.Bounds{Kills: 1}},
		"faults":      {lostReplies, oneLoss},
	} {
		t.Run(name, func(t *testing.T) {
			cached := false
			test := func(w *World, db *app.Client) string {
				w.Go("other", func(ctx context.Context) error { return write(ctx, db, "other") })
				w.Process("p", func(ctx context.Context, db *app.Client) error {
					if cached {
						return nil
					}
					return write(ctx, db, "k")
				})
				w.Wait()
				cached = true
				return ""
			}
			require.Contains(t, searchFor(t, c.cfg, c.bounds, test).failure, "incomplete: its runs do not repeat")
			resets := func(w *World, db *app.Client) string {
				cached = false
				return test(w, db)
			}
			require.Empty(t, searchFor(t, c.cfg, c.bounds, resets).failure)
		})
	}
}

func TestSearchThatMissesOrdersFails(t *testing.T) {
	search := func(tasks ...taskFunc) searched { return searchFor(t, rawCluster, onlyOrders, tasksOf(tasks...)) }
	reads := func(n int) taskFunc {
		return func(ctx context.Context, _ *World, db *app.Client) string {
			for i := range n {
				rawValue(ctx, db, fmt.Sprint(i))
			}
			return ""
		}
	}
	require.Empty(t, search(reads(2), reads(1)).failure, "independent tasks")
	long := search(reads(maxDecisions+1), reads(1))
	require.Contains(t, long.failure, "incomplete: a run has more than 1000 steps")

	runs := 0
	drifts := func(_ context.Context, w *World, _ *app.Client) string {
		runs++
		return fmt.Sprint(w.Choose(1 + min(runs, 2)))
	}
	require.Contains(t, search(drifts).failure, "incomplete: its runs do not repeat")
}
