package simtest

import (
	"context"
	"errors"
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

// searched is the result of a search.
type searched struct {
	outcomes        []string
	runs            int
	failure, report string
}

// searchFor searches a test, which returns its outcome. The transcript of a failed run must fail again.
func searchFor(t *testing.T, cfg sim.Config, b sim.Bounds, test func(*World, *app.Client) string) searched {
	t.Helper()
	set, out, file := map[string]bool{}, &fakeReporter{}, filepath.Join(t.TempDir(), "x.log")
	run := func(w *World, db *app.Client) { set[test(w, db)] = true }
	s := newTestSession(t, out, cfg, settings{shrink: 20}, file, run)
	s.exhaust(b)
	if tr, err := ReadTranscript(file); err == nil {
		require.True(t, Replay(t, cfg, tr, run).Failed(), tr)
	}
	return searched{slices.Sorted(maps.Keys(set)), s.sequences, out.String(), out.logged.String()}
}

// tasksOf returns a test that runs the functions as tasks. Its outcome is their results.
func tasksOf(tasks ...func(context.Context, *World, *app.Client) string) func(*World, *app.Client) string {
	return func(w *World, db *app.Client) (outcome string) {
		results := make([]string, len(tasks))
		for i, task := range tasks {
			w.Go(string(rune('a'+i)), func(ctx context.Context) error {
				results[i] = task(ctx, w, db)
				return nil
			})
		}
		w.Wait()
		for _, r := range results {
			outcome += r
		}
		return outcome
	}
}

// rawPutWithin puts a key that the client does not send again, and returns "+" or, after an error, "-".
func rawPutWithin(ctx context.Context, db *app.Client, d time.Duration) string {
	ctx, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	if db.Raw(app.Atomic()).Put(ctx, []byte("k"), []byte("v")) != nil {
		return "-"
	}
	return "+"
}

var (
	lostReplies = sim.Config{Faults: sim.FaultsOf(sim.FaultReplyLost)}
	oneLoss     = sim.Bounds{Sites: []sim.Site{sim.SiteReplyLost}, Depth: -1, Most: 1}
)

func TestReorderingWaitsForARunningCall(t *testing.T) {
	auditor := func(ctx context.Context, w *World, db *app.Client) (seen string) {
		w.NoErr(db.View(ctx, func(ctx context.Context, s *app.Snapshot) error {
			pairs, err := s.BatchGet(ctx, [][]byte{[]byte("x"), []byte("y")})
			for _, kv := range pairs {
				seen += string(kv.Key)
			}
			return err
		}))
		return seen
	}
	teller := func(ctx context.Context, w *World, db *app.Client) string {
		w.NoErr(errors.Join(write(ctx, db, "x"), write(ctx, db, "y")))
		return ""
	}
	got := searchFor(t, sim.Config{}, sim.Bounds{Reorderings: 1}, tasksOf(teller, auditor))
	require.Equal(t, []string{"", "x", "xy"}, got.outcomes)
}

func TestSearchOffersFaultsUntilTheTasksHaveEnded(t *testing.T) {
	twice := func(ctx context.Context, w *World, db *app.Client) string {
		results := rawPutWithin(ctx, db, 50*time.Second) + rawPutWithin(ctx, db, 50*time.Second)
		require.NotEqual(w, "--", results)
		return results
	}
	b := oneLoss
	b.Most = 2
	require.Contains(t, searchFor(t, lostReplies, b, tasksOf(twice)).failure, "faults until the end\nreply-lost 0=1 ")

	got := searchFor(t, lostReplies, b, func(w *World, db *app.Client) string {
		w.Go("a", func(ctx context.Context) error { twice(ctx, w, db); return nil })
		w.WaitFor(time.Second, Calm)
		return ""
	})
	require.Contains(t, got.report, "WaitFor ended the faults after 1s")

	for _, b.Most = range []int{0, 100} {
		require.Contains(t, searchFor(t, lostReplies, b, tasksOf(twice)).report, "faults ended after 5s")
	}
}

func TestOnlyTheTestsOwnFaultsEndAtTurmoil(t *testing.T) {
	got := searchFor(t, lostReplies, oneLoss, tasksOf(func(ctx context.Context, w *World, db *app.Client) string {
		w.Script("lose-request times=1000")
		w.Do(func(s *sim.World) { s.Crash(1); s.Crash(2) })
		time.Sleep(2 * Turmoil)
		w.Do(func(s *sim.World) { require.True(w, s.Healed()) })
		return rawPutWithin(ctx, db, time.Second)
	}))
	require.Equal(t, []string{"+", "-"}, got.outcomes)

	cfg := sim.Config{Faults: sim.FaultsOf(sim.FaultSilentPD)}
	b := sim.Bounds{AllOrders: true, Sites: []sim.Site{sim.SiteDisturb}, Depth: -1, Most: 1}
	got = searchFor(t, cfg, b, tasksOf(func(ctx context.Context, _ *World, db *app.Client) string {
		time.Sleep(Turmoil - 10*time.Millisecond)
		first := rawPutWithin(ctx, db, 100*time.Millisecond)
		return first + rawPutWithin(ctx, db, 100*time.Millisecond)
	}))
	require.Contains(t, got.outcomes, "--", "an outage lasts for 250 ms")
}

func TestSearchTriesEachClusterFaultInAShortProgram(t *testing.T) {
	b := sim.Bounds{Sites: []sim.Site{sim.SiteDisturb}, Depth: -1, Most: 1}
	cfg := sim.Config{Faults: sim.SiteDisturb.Faults(), RawKeys: true, Splits: [][]byte{[]byte("a")}}
	test := tasksOf(func(ctx context.Context, _ *World, db *app.Client) string {
		defer time.Sleep(20 * time.Millisecond) // merges take a while
		return rawPutWithin(ctx, db, 30*time.Second)
	})
	got := searchFor(t, cfg, b, test)
	require.Empty(t, got.failure)
	require.NotContains(t, got.report, "never happened")
	require.Equal(t, []string{"+", "-"}, got.outcomes)

	cfg.Faults, b.Most = sim.FaultsOf(sim.FaultCrash, sim.FaultLostLock), 0
	got = searchFor(t, cfg, b, test)
	require.Contains(t, got.report, "these allowed faults never happened: lost-lock")
	require.Contains(t, got.report, "first cluster fault at a request was its last")
}

func TestChoicesAreVariedOrNamed(t *testing.T) {
	pick := func(_ context.Context, w *World, _ *app.Client) string { return "xy"[w.Choose(2):] }
	early := func(w *World, db *app.Client) string { return pick(w.Context(), w, db) }
	require.Contains(t, searchFor(t, lostReplies, oneLoss, tasksOf(pick)).report, "World.Choose returned 0 in tasks")
	for _, test := range []func(*World, *app.Client) string{tasksOf(pick), early} {
		require.Equal(t, []string{"xy", "y"}, allOrders(t, test).outcomes)
	}
}

func TestEverySearchVariesTheSetUp(t *testing.T) {
	test := func(w *World, db *app.Client) string {
		variant := "xy"[w.Choose(2):]
		w.Go("a", func(ctx context.Context) error { return write(ctx, db, "a") })
		w.Process("b", func(ctx context.Context, db *app.Client) error { return write(ctx, db, "b") })
		return variant
	}
	for _, b := range []sim.Bounds{{Reorderings: 1}, {Kills: 1}, {Sites: []sim.Site{sim.SiteDelay}, Depth: 1}} {
		got := searchFor(t, sim.Config{}, b, test)
		require.Empty(t, got.failure)
		require.Equal(t, []string{"xy", "y"}, got.outcomes)
	}
}

func TestFailureBeforeAnImpossibleOrderCounts(t *testing.T) {
	for _, b := range []sim.Bounds{{Reorderings: 1}, {AllOrders: true}} {
		got := searchFor(t, sim.Config{}, b, func(w *World, db *app.Client) string {
			done := make(chan struct{})
			w.Go("worker", func(ctx context.Context) error {
				defer close(done)
				return write(ctx, db, "job")
			})
			w.Go("supervisor", func(context.Context) error {
				select {
				case <-done:
				case <-time.After(10 * time.Second):
					w.Errorf("the worker still runs")
				}
				<-done
				return nil
			})
			return ""
		})
		require.Contains(t, got.failure, "the worker still runs")
	}
}

func TestReportNamesWhatWasNotVaried(t *testing.T) {
	got := searchFor(t, lostReplies, oneLoss, func(w *World, db *app.Client) string {
		w.Go("idle", func(context.Context) error { return nil })
		w.Process("p", func(ctx context.Context, db *app.Client) error {
			done := make(chan error)
			go func() { done <- write(ctx, db, "k") }()
			return <-done
		})
		return ""
	})
	for _, text := range []string{
		"the order of tasks was not varied", "Kills is 0", "goroutines that World.Go has not started",
		"at the sites delay, execute", "commit mode: two-phase\n",
	} {
		require.Contains(t, got.report, text)
	}
}

func TestInvalidBoundsAreRefused(t *testing.T) {
	for text, b := range map[string]sim.Bounds{
		"Kills is -1": {Kills: -1}, "Reduce needs": {Reduce: true}, "site 200": {Sites: []sim.Site{200}},
	} {
		got := searchFor(t, sim.Config{}, b, tasksOf())
		require.Contains(t, got.failure, text)
		require.Zero(t, got.runs)
	}
}

func TestLongSearchLogsProgressAndFailsBeforeTheDeadline(t *testing.T) {
	out, now := &fakeReporter{}, time.Unix(1, 0)
	deadline := now.Add(time.Minute)
	s := newTestSession(t, out, sim.Config{}, settings{}, "", func(w *World, _ *app.Client) {
		w.Choose(1000)
		now = now.Add(time.Second)
	})
	s.pacing = newSearchClock(func() time.Time { return now }, deadline)
	s.exhaust(sim.Bounds{AllOrders: true})
	require.Contains(t, out.logged.String(), "searching: 20 runs in 20s, with at least 980 alternatives to try")
	require.Contains(t, out.String(), "the search is incomplete: the test's deadline is near, after 54 runs")
	require.NotContains(t, out.String(), "no bound limited")
	require.Contains(t, out.String(), "add -sim.workers=N")
	require.Equal(t, 1, strings.Count(out.logged.String(), "add -sim.workers=N"))
}

// An abandoned request keeps a store busy, which no state of Reduce shows.
func TestSearchWithCapacityIsNotReduced(t *testing.T) {
	within := func(d time.Duration) func(context.Context, *World, *app.Client) string {
		return func(ctx context.Context, _ *World, db *app.Client) string { return rawPutWithin(ctx, db, d) }
	}
	cfg := sim.Config{RawKeys: true, Writes: sim.Capacity{PerSecond: 10}}
	test := tasksOf(within(20*time.Millisecond), within(150*time.Millisecond))
	got := searchFor(t, cfg, sim.Bounds{AllOrders: true, Reduce: true}, test)
	require.Empty(t, got.failure)
	require.Equal(t, []string{"-+", "--"}, got.outcomes)
	require.Contains(t, got.report, "not reduced, because the test uses stores with a capacity")
	require.Contains(t, got.report, "queues that the calls of several tasks fill")
}

func TestSearchAppliesARawBatchPartlyAcrossRegions(t *testing.T) {
	cfg := sim.Config{Faults: sim.FaultsOf(sim.FaultCutOff), RawKeys: true, Splits: [][]byte{[]byte("b")}}
	b := sim.Bounds{Sites: []sim.Site{sim.SiteCutOff}, Depth: -1, Most: 1}
	got := searchFor(t, cfg, b, func(w *World, db *app.Client) string {
		keys := [][]byte{[]byte("a"), []byte("b")}
		w.Go("writer", func(ctx context.Context) error {
			_ = db.Raw().BatchPut(ctx, []app.KV{{Key: keys[0], Value: keys[0]}, {Key: keys[1], Value: keys[1]}})
			return nil
		})
		w.Wait()
		return rawValue(w.Context(), db, "a") + "," + rawValue(w.Context(), db, "b")
	})
	require.Empty(t, got.failure)
	require.Contains(t, got.outcomes, ".,b")
}
