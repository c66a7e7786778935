//go:build overlay

package overlay

import (
	"context"
	"flag"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
)

var (
	drawnPrograms = flag.Uint64("drawn", 10, "the number of programs that TestDrawnSearches draws")
	firstDrawn    = flag.Uint64("first-drawn", 0, "the seed of the first of these programs")
)

// test runs the program. Its outcome is all that the tasks have seen, and the final data.
func (p drawnProgram) test(w *simtest.World, db *app.Client) string {
	var opts []app.ClientOption
	if p.fast {
		opts = append(opts, app.FastCommits())
		db = w.Client("fast", opts...)
	}
	if p.cfg.RawKeys {
		w.NoErr(db.Raw(app.Atomic()).Put(w.Context(), []byte("x"), []byte("0")))
	} else {
		w.NoErr(writeKey(w.Context(), db, "x", "0"))
	}
	seen := make([]string, len(p.tasks))
	for i, task := range p.tasks {
		name := fmt.Sprint("task-", i)
		main := func(ctx context.Context, db *app.Client) error {
			run := task.run
			if seen[i] != "" && p.recovery.run != nil {
				run = p.recovery.run
			}
			seen[i] += "^"
			result := run(ctx, caller{w: w, db: db, raw: p.cfg.RawKeys, marks: &seen[i]})
			seen[i] += result
			return nil
		}
		switch {
		case p.bounds.Kills > 0 && i == 0:
			w.Process(name, func(ctx context.Context, db *app.Client) error {
				if p.fast {
					db = w.Client(name+"-fast", opts...)
				}
				return main(ctx, db)
			})
		case p.ownClients:
			own := w.Client(name, opts...)
			w.Go(name, func(ctx context.Context) error { return main(ctx, own) })
		default:
			w.Go(name, func(ctx context.Context) error { return main(ctx, db) })
		}
	}
	w.Wait()
	if p.final.run != nil {
		seen = append(seen, p.final.run(w.Context(), caller{w: w, db: db}))
	}
	if p.cfg.RawKeys {
		return fmt.Sprint(seen, scanned(db.Raw().Scan(w.Context())))
	}
	s, err := db.Snapshot(w.Context())
	w.NoErr(err)
	return fmt.Sprint(seen, scanned(s.Scan(w.Context())))
}

func TestDrawnSearchesFindTheSameOutcomesWithoutTimes(t *testing.T) {
	compareDrawn(t, *drawnPrograms, drawProgram)
}

// The first programs have one observer each, so the test fails if the search misses any way to notice locks.
func TestDrawnSearchesFindTheSameOutcomesWithoutAKillsLocks(t *testing.T) {
	programs := max(*drawnPrograms/10, uint64(len(lockObservers())))
	if testing.Short() {
		programs = 1
	}
	compareDrawn(t, programs, drawKillProgram)
}

// The first programs have one loop each, so the test fails if the search misses any way to count rounds.
func TestDrawnSearchesFindTheSameOutcomesOfAKillInALoop(t *testing.T) {
	programs := max(*drawnPrograms/10, uint64(len(countedLoops())))
	if testing.Short() {
		programs = 2
	}
	compareDrawn(t, programs, drawLoopProgram)
}

// compareDrawn checks that programs have the same outcomes as in a search with times, which also keeps all locks.
func compareDrawn(t *testing.T, programs uint64, draw func(seed uint64) drawnProgram) {
	var with, without, outcomes int
	for seed := *firstDrawn; seed < *firstDrawn+programs; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			p := draw(seed)
			found, runs := searchedTest(p.test).search(t, p.cfg, p.bounds)
			want, timedRuns := searchedTest(p.test).withTimes().search(t, p.cfg, p.bounds)
			t.Logf("%d outcomes, in %d runs without times and %d with them: %v", len(want), runs, timedRuns, p)
			require.Equal(t, want, found)
			with, without, outcomes = with+timedRuns, without+runs, outcomes+len(want)
		})
	}
	t.Logf("%d programs have %d outcomes; %d runs with times, and %d without", programs, outcomes, with, without)
}
