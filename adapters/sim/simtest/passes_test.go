package simtest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
)

// searchUpTo is a search whose deadline comes after about the given number of runs.
func searchUpTo(t *testing.T, runs int, cfg sim.Config, b sim.Bounds, test outcomeTest) searched {
	t.Helper()
	out, start := &fakeReporter{}, time.Unix(1, 0)
	s := newTestSession(t, out, cfg, settings{}, filepath.Join(t.TempDir(), "x.log"),
		func(w *World, db *app.Client) { test(w, db) })
	now := func() time.Time { return start.Add(time.Duration(s.sequences) * time.Millisecond) }
	s.pacing = newSearchClock(now, start.Add(time.Duration(runs)*time.Millisecond*10/9))
	s.exhaust(b)
	return searched{runs: s.sequences, failure: out.String(), report: out.logged.String()}
}

func TestEachPassHasItsTestAndItsRowInTheManual(t *testing.T) {
	page, err := os.ReadFile("../../../docs/internals/simulator.md")
	require.NoError(t, err)
	files, err := filepath.Glob("*_test.go")
	require.NoError(t, err)
	timeless, err := filepath.Glob("../../../tests/overlay/timeless*_test.go")
	require.NoError(t, err)
	var tests []byte
	for _, file := range append(files, timeless...) {
		text, err := os.ReadFile(file)
		require.NoError(t, err)
		tests = append(tests, text...)
	}
	replaces := true
	for _, rule := range passRules() {
		require.True(t, strings.Contains(string(tests), "\nfunc "+rule.test+"("), rule.test)
		require.True(t, strings.Contains(string(page), "\n| "+rule.name+" |"), rule.name)
		require.True(t, replaces || !rule.replaces, "%s must precede the rules that add a pass", rule.name)
		replaces = rule.replaces
	}
}

// besideManyChoices adds choices to a test, so that each pass has over 1,000 runs.
func besideManyChoices(bad string, test outcomeTest) outcomeTest {
	return func(w *World, db *app.Client) string {
		if test(w, db) == bad {
			w.Errorf("the outcome is reached")
		}
		for range 10 {
			w.Choose(2)
		}
		return ""
	}
}

func TestStaleFillDoesNotWaitForTheFirstPass(t *testing.T) {
	bounds := sim.Bounds{Thorough: true, Expiries: 1}
	found := searchUpTo(t, 1000, sim.Config{}, bounds, func(w *World, db *app.Client) string {
		key := []byte("k")
		grow := func(ctx context.Context, tx *app.Txn) error {
			v, _ := tx.Get(ctx, key)
			return tx.Put(key, []byte(string(v)+"x"))
		}
		w.NoErr(db.Update(w.Context(), grow))
		var cached []byte
		w.Go("reader", func(ctx context.Context) (err error) {
			cached, err = db.Get(ctx, key)
			return err
		})
		for range 2 {
			w.Go("writer", func(ctx context.Context) error {
				for range 2 {
					w.NoErr(db.Update(ctx, grow))
					cached = nil
				}
				return nil
			})
		}
		w.Wait()
		if v, _ := db.Get(w.Context(), key); cached != nil && string(cached) != string(v) {
			w.Errorf("the cache is stale")
		}
		return ""
	})
	require.Contains(t, found.failure, "the cache is stale")
	t.Logf("found by run %d", found.runs)
}

func TestExpiryWithinADeadlineDoesNotWaitForTheFirstPass(t *testing.T) {
	holder := func(ctx context.Context, w *World, db *app.Client) string {
		w.NoErr(db.Raw().Put(ctx, []byte("lock"), []byte("mine"), app.TTL(15*time.Second)))
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		seen := rawValue(ctx, db, "lock") + rawValue(ctx, db, "lock")
		return fmt.Sprint(seen, ctx.Err())
	}
	found := searchUpTo(t, 1000, rawCluster, oneExpiry, besideManyChoices("mine.<nil>", tasksOf(holder)))
	require.Contains(t, found.failure, "the outcome is reached")
	t.Logf("found by run %d", found.runs)
}

func TestHoldBeforeADeadlineDoesNotWaitForTheFirstPass(t *testing.T) {
	quick := func(ctx context.Context, _ *World, db *app.Client) string { return rawPutWithin(ctx, db, time.Second) }
	late := func(ctx context.Context, _ *World, db *app.Client) string {
		time.Sleep(10 * time.Second)
		return rawValue(ctx, db, "k")
	}
	found := searchUpTo(t, 1000, rawCluster, sim.Bounds{AllOrders: true}, besideManyChoices("+.", tasksOf(quick, late)))
	require.Contains(t, found.failure, "the outcome is reached")
	t.Logf("found by run %d", found.runs)
}

// reads returns a task that reads n raw keys.
func reads(n int) taskFunc {
	return func(ctx context.Context, _ *World, db *app.Client) string {
		for i := range n {
			rawValue(ctx, db, fmt.Sprint(i))
		}
		return ""
	}
}

// The pass that switches after calls has twice the steps of the first.
func TestEarlierPassGoesOnIfALaterOneHasTooManySteps(t *testing.T) {
	found := searchUpTo(t, 100, rawCluster, thoroughWhole, func(w *World, db *app.Client) string {
		if w.Choose(8) == 7 {
			w.Errorf("the outcome is reached")
			return ""
		}
		if w.mode.holdsCode {
			w.search.limits.add(limitSteps)
		}
		return ""
	})
	require.Contains(t, found.failure, "the outcome is reached")
	require.Equal(t, 8+1, found.runs)
}

func TestPassesRepeatNoRunAndKeepTheirOrder(t *testing.T) {
	var runs []string
	searchFor(t, rawCluster, thoroughWhole, func(w *World, _ *app.Client) string {
		runs = append(runs, fmt.Sprint(w.Choose(4), w.mode.holdsCode))
		return ""
	})
	require.Equal(t, []string{"0 false", "1 false", "2 false", "0 true", "3 false", "1 true", "2 true", "3 true"}, runs)
}

// The pass that switches after calls already holds code, so its timers do not replace it by a larger one.
func TestPassIgnoresTheTriggersOfARuleThatDoesNotApplyToIt(t *testing.T) {
	requireOutcomes(t, rawCluster, thoroughWhole, func(w *World, _ *app.Client) string {
		w.Choose(2)
		if w.mode.holdsCode {
			w.search.triggers |= onOwnTimer
		}
		return fmt.Sprint(w.mode.holdsCode, w.mode.omitsLongestJump)
	}, "false false", "true true")
}

func TestUnfinishedSearchNamesItsPasses(t *testing.T) {
	found := searchUpTo(t, 8, rawCluster, thoroughWhole, tasksOf(reads(2), reads(1)))
	require.Contains(t, found.failure,
		"\ncomplete passes: none\nunfinished passes: orders (6 runs), switches after calls (2 runs)\n")

	found = searchUpTo(t, 20, rawCluster, thoroughWhole, tasksOf(reads(2), reads(1)))
	require.Regexp(t, `\ncomplete passes: orders \(\d+ runs\)\nunfinished passes: switches after calls \(`, found.failure)
	require.NotContains(t, found.failure, "overtake")
}

// proposers returns two tasks that can outbid each other as often as they may try.
func proposers(attempts int) outcomeTest {
	proposer := func(name string) taskFunc {
		return func(ctx context.Context, w *World, db *app.Client) string {
			raw, key := db.Raw(app.Atomic()), []byte("ballot")
			for range attempts {
				seen, _ := raw.Get(ctx, key)
				mine := []byte(string(seen) + name)
				w.NoErr(raw.Put(ctx, key, mine))
				if swap, err := raw.CompareAndSwap(ctx, key, mine, mine); err != nil || swap.Swapped {
					break
				}
			}
			return ""
		}
	}
	return tasksOf(proposer("a"), proposer("b"))
}

func TestEndlessSearchShowsItsLongestRun(t *testing.T) {
	b := oneExpiry
	b.Reorderings = 1
	found := searchUpTo(t, 400, rawCluster, b, proposers(1e6))
	require.Regexp(t, `the longest run so far has \d+ steps, and begins with:\n  [ab]: raw get at passes_test.go:\d+\n`,
		found.failure)
	require.Contains(t, found.failure, "the tasks may overtake each other for ever; if so, limit their attempts\n"+
		"otherwise raise -timeout, or make fewer runs: if the test uses no clock, run it with "+overlayCommand+
		"; use fewer tasks, calls or choices")
	require.Contains(t, found.failure, "Reorderings is ignored")
	require.Empty(t, searchUpTo(t, 400, rawCluster, b, proposers(1)).failure)
}

// Retries after conflicts and a restart make the runs longer, but not without end.
func TestTransfersAreNotSaidToOvertakeForEver(t *testing.T) {
	transfer := func(ctx context.Context, tx *app.Txn) error {
		from, _ := tx.Get(ctx, []byte("from"))
		return errors.Join(tx.Put([]byte("from"), []byte(string(from)+"-")), tx.Put([]byte("to"), []byte("+")))
	}
	bounds := sim.Bounds{AllOrders: true, Reduce: true, Kills: 1}
	found := searchUpTo(t, 100, sim.Config{}, bounds, func(w *World, _ *app.Client) string {
		for _, name := range []string{"a", "b", "c"} {
			w.Process(name, func(ctx context.Context, db *app.Client) error { return db.Update(ctx, transfer) })
		}
		return ""
	})
	require.Contains(t, found.failure, "\nraise -timeout, or make fewer runs: ")
	require.NotContains(t, found.failure, "overtake")
}

// tests/overlay follows this advice.
func TestLongPausesWithoutAClockAreAdvisedToUseAllOrders(t *testing.T) {
	const advice = "set AllOrders, and neither Thorough nor Expiries"
	adviceIn := func(m mode) string {
		s := session{mode: m,
			bounds: &oneExpiry}
		return s.adviceOnRuns()
	}
	require.Contains(t, adviceIn(mode{thorough: true, timeless: true}), advice)
	require.NotContains(t, adviceIn(mode{thorough: true, timeless: true, omitsLongestJump: true}), advice)
	require.NotContains(t, adviceIn(mode{thorough: true}), advice)
}

func TestTaskThatStartsOverAfterAnExpiryIsAdvisedToSetExpiries(t *testing.T) {
	test := tasksOf(func(ctx context.Context, _ *World, db *app.Client) string {
		for rawPutWithin(ctx, db, time.Second) == "-" {
			rawValue(ctx, db, fmt.Sprint(time.Now().Unix())) // a new request, so the task does not count as polling
		}
		return ""
	})
	require.Contains(t, searchUpTo(t, 100, rawCluster, thoroughReduced, test).failure,
		"if they start over after an expiry, set Bounds.Expiries")
	require.Empty(t, searchUpTo(t, 100, rawCluster, oneExpiry, test).failure)
}

func TestEachAdviceMakesFewerRuns(t *testing.T) {
	puts := func(ctx context.Context, _ *World, db *app.Client) string {
		return rawPutWithin(ctx, db, time.Second) + rawPutWithin(ctx, db, time.Second)
	}
	process := func(w *World, _ *app.Client) string {
		w.Process("p", func(ctx context.Context, db *app.Client) error { return write(ctx, db, "k") })
		return ""
	}
	stamps := func(ctx context.Context, w *World, db *app.Client) string {
		_, err := db.Timestamp(ctx)
		return reads(1)(ctx, w, db) + fmt.Sprint(err)
	}
	const reduce, reorder, fewer = "set Reduce, if the tasks share only the cluster",
		"set Reorderings to 1, and neither AllOrders nor Reduce", "vary fewer decisions, with Depth or Sites"
	follow := map[string]func(*sim.Bounds){
		reduce:                 func(b *sim.Bounds) { b.Reduce = true },
		reorder:                func(b *sim.Bounds) { b.Reorderings, b.AllOrders, b.Reduce = 1, false, false },
		fewer:                  func(b *sim.Bounds) { b.Depth = 1 },
		"set Reorderings to 1": func(b *sim.Bounds) { b.Reorderings = 1 },
		"set Expiries to 1":    func(b *sim.Bounds) { b.Expiries = 1 },
		"set Most to 1":        func(b *sim.Bounds) { b.Most = 1 },
		"lower Kills":          func(b *sim.Bounds) { b.Kills-- },
	}
	wrap := "if the test uses no clock, run it with " + overlayCommand // tests/overlay follows this advice
	twoLosses, allOrders := oneLoss, sim.Bounds{AllOrders: true}
	twoLosses.Most = 2
	readers := tasksOf(reads(2), reads(1))
	unused := sim.Bounds{Thorough: true, Reduce: true, Most: 2, Expiries: 1}
	for name, c := range map[string]struct {
		cfg    sim.Config
		bounds sim.Bounds
		test   outcomeTest
		advice []string
	}{
		"orders":        {rawCluster, allOrders, tasksOf(reads(3), reads(4)), []string{reduce, reorder}},
		"timestamps":    {rawCluster, allOrders, tasksOf(stamps, reads(6)), []string{reorder}},
		"reorderings":   {rawCluster, sim.Bounds{Reorderings: 2}, readers, []string{"set Reorderings to 1"}},
		"a reordering":  {rawCluster, sim.Bounds{Reorderings: 1}, readers, nil},
		"expiries":      {rawCluster, thoroughReduced, tasksOf(puts), []string{"set Expiries to 1"}},
		"an expiry":     {rawCluster, oneExpiry, tasksOf(puts), nil},
		"losses":        {lostReplies, twoLosses, tasksOf(puts, puts), []string{"set Most to 1", fewer}},
		"a loss":        {lostReplies, oneLoss, tasksOf(puts), []string{fewer}},
		"a kill":        {sim.Config{}, sim.Bounds{Kills: 2}, process, []string{"lower Kills"}},
		"unused bounds": {rawCluster, unused, tasksOf(reads(3)), []string{wrap}},
	} {
		t.Run(name, func(t *testing.T) {
			whole := searchFor(t, c.cfg, c.bounds, c.test)
			require.Empty(t, whole.failure)
			cut := searchUpTo(t, whole.runs-1, c.cfg, c.bounds, c.test)
			_, advice, _ := strings.Cut(cut.failure, "make fewer runs: ")
			require.Equal(t, append(c.advice, "use fewer tasks, calls or choices"), strings.Split(advice, "; "))
			for _, text := range c.advice {
				if text == wrap {
					continue
				}
				b := c.bounds
				follow[text](&b)
				followed := searchFor(t, c.cfg, b, c.test)
				require.Empty(t, followed.failure, text)
				require.Less(t, followed.runs, whole.runs, text)
			}
		})
	}
}

func TestStuckTaskNamesItsLastCall(t *testing.T) {
	var line int
	nextLine := func() {
		_, _, line, _ = runtime.Caller(1)
		line++
	}
	for name, task := range map[string]func(context.Context, *app.Client){
		"a single call": func(ctx context.Context, db *app.Client) {
			rawValue(ctx, db, "k")
			nextLine()
			_, _ = db.Get(ctx, []byte("k"))
		},
		"an Update ends after its reads": func(ctx context.Context, db *app.Client) {
			nextLine()
			_ = db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
				_, err := tx.Get(ctx, []byte("k"))
				return err
			})
		},
	} {
		t.Run(name, func(t *testing.T) {
			test := func(w *World, db *app.Client) string {
				w.Go("t", func(ctx context.Context) error {
					task(ctx, db)
					<-ctx.Done()
					return nil
				})
				return ""
			}
			r := Try(t, sim.Config{}, 1, func(w *World, db *app.Client) { test(w, db) })
			want := "stuck: t has not ended 1m0s after the cluster was healed; its last call was at passes_test.go:" +
				fmt.Sprint(line)
			require.Equal(t, want, r.Transcript.Failure.String())
			require.Contains(t, searchFor(t, sim.Config{}, oneExpiry, test).failure, want)
		})
	}
}
