//go:build overlay

package overlay

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/table"
	"github.com/tikvx/tikvx/app/tuple"
	"github.com/tikvx/tikvx/ports"
)

var (
	thoroughSearch = sim.Bounds{Thorough: true, Reduce: true, Expiries: 1}
	reducedSearch  = sim.Bounds{AllOrders: true, Reduce: true}
)

// clockStart returns the time on PD's clock at the start of a run.
func clockStart() time.Time { return time.UnixMilli(simtest.Epoch) }

// searchedTest is a test that returns the outcome of its run.
type searchedTest func(w *simtest.World, db *app.Client) string

// withTimes makes a search start over with all times after its first run, without the help of the runtime.
func (test searchedTest) withTimes() searchedTest {
	return func(w *simtest.World, db *app.Client) string {
		w.Do(func(*sim.World) {})
		return test(w, db)
	}
}

// search returns the sorted outcomes of a search, and the number of its runs.
func (test searchedTest) search(t *testing.T, cfg sim.Config, b sim.Bounds) (outcomes []string, runs int) {
	t.Helper()
	seen := map[string]bool{}
	simtest.Exhaust(t, cfg, b, func(w *simtest.World, db *app.Client) {
		runs++
		seen[test(w, db)] = true
	})
	return slices.Sorted(maps.Keys(seen)), runs
}

// searchLog returns what the searches of f print with -v. It runs f in a child process, and returns "" there.
func searchLog(t *testing.T, f func()) string {
	const variable = "TIKVX_SEARCH_CHILD"
	if os.Getenv(variable) != "" {
		f()
		return ""
	}
	child := exec.Command(os.Args[0], "-test.v", "-test.run=^"+regexp.QuoteMeta(t.Name())+"$")
	child.Env = append(os.Environ(), variable+"=1")
	out, err := child.CombinedOutput()
	require.NoError(t, err, "%s", out)
	return string(out)
}

// errorClass returns the part of an error that does not depend on timestamps.
func errorClass(err error) string {
	var e *app.Error
	switch {
	case err == nil:
		return ""
	case errors.As(err, &e):
		return fmt.Sprintf("<%v, %v>", e.Code, e.Outcome)
	}
	return fmt.Sprintf("<%v>", err)
}

// valueOrClass describes the result of a read.
func valueOrClass(value []byte, err error) string {
	if errors.Is(err, app.ErrNotFound) {
		return "-"
	}
	return string(value) + errorClass(err)
}

func readX(ctx context.Context, db *app.Client) string { return valueOrClass(db.Get(ctx, []byte("x"))) }

func writeKey(ctx context.Context, db *app.Client, key, value string, opts ...app.TxnOption) error {
	put := func(_ context.Context, tx *app.Txn) error { return tx.Put([]byte(key), []byte(value)) }
	return db.Update(ctx, put, opts...)
}

// observer is a task that returns what it has seen.
type observer func(ctx context.Context, w *simtest.World, db *app.Client) string

func reader(ctx context.Context, _ *simtest.World, db *app.Client) string { return readX(ctx, db) }

// besideAWriter runs the observer beside a task that writes x.
func besideAWriter(task observer) searchedTest {
	return func(w *simtest.World, db *app.Client) (seen string) {
		w.Go("observer", func(ctx context.Context) error {
			seen = task(ctx, w, db)
			return nil
		})
		w.Go("writer", func(ctx context.Context) error {
			_ = writeKey(ctx, db, "x", "1")
			return nil
		})
		w.Wait()
		return seen
	}
}

// requireReached checks that a thorough search finds the outcome, and all others of a search with times.
func requireReached(t *testing.T, cfg sim.Config, outcome string, test searchedTest) {
	t.Helper()
	found, _ := test.search(t, cfg, thoroughSearch)
	require.Contains(t, found, outcome)
	want, _ := test.withTimes().search(t, cfg, thoroughSearch)
	require.Equal(t, want, found)
}

// retriedWrite writes y in an Update, and reports whether that was retried.
func retriedWrite(ctx context.Context, db *app.Client, opt app.TxnOption) string {
	attempts := 0
	_ = db.Update(ctx, func(_ context.Context, tx *app.Txn) error {
		attempts++
		return tx.Put([]byte("y"), []byte("1"))
	}, opt)
	return fmt.Sprint(attempts > 1)
}

func TestBuildNeedsTimesOnlyInATask(t *testing.T) {
	ids, names := tuple.Of1[string](tuple.New("id")), tuple.Of1[string](tuple.New("name"))
	people := table.New(tuple.Space(ids), ids.Key, table.Unique(tuple.Space(names), names.Key))
	for name, inTask := range map[string]bool{"setup": false, "task": true} {
		t.Run(name, func(t *testing.T) {
			log := searchLog(t, func() {
				simtest.Exhaust(t, sim.Config{}, thoroughSearch, func(w *simtest.World, db *app.Client) {
					build := func(ctx context.Context) error { return people.Build(ctx, db, table.BuildOptions{}) }
					w.NoErr(build(w.Context()))
					if inTask {
						w.Go("builder", func(ctx context.Context) error { _ = build(ctx); return nil })
					}
					besideAWriter(reader)(w, db)
				})
			})
			if log != "" {
				require.NotContains(t, log, "the test uses a clock or a timer")
			}
			if log != "" && inTask { // a search without Reduce has all times
				require.Contains(t, log, "the search starts over without Reduce")
			}
		})
	}
}

// Each test can notice a pause, and in another way.
func TestSearchStartsOverAtEachUseOfTime(t *testing.T) {
	for name, task := range map[string]observer{
		"time.Since": func(ctx context.Context, _ *simtest.World, db *app.Client) string {
			began := time.Now()
			readX(ctx, db)
			return fmt.Sprint(time.Since(began) > time.Minute)
		},
		"World.Clock": func(ctx context.Context, w *simtest.World, db *app.Client) string {
			now := w.Clock("m")
			began := now()
			readX(ctx, db)
			return fmt.Sprint(now().Sub(began) > time.Minute)
		},
		"between the reads of a snapshot": func(ctx context.Context, w *simtest.World, db *app.Client) (late string) {
			w.NoErr(db.View(ctx, func(ctx context.Context, s *app.Snapshot) error {
				_, _ = s.Get(ctx, []byte("x"))
				began := time.Now()
				_, _ = s.Get(ctx, []byte("y"))
				late = fmt.Sprint(time.Since(began) > time.Minute)
				return nil
			}))
			return late
		},
		"in a rare branch": func(ctx context.Context, _ *simtest.World, db *app.Client) string {
			if readX(ctx, db)+readX(ctx, db) != "-1" {
				return ""
			}
			began := time.Now()
			readX(ctx, db)
			return fmt.Sprint(time.Since(began) > time.Minute)
		},
		"a timer": func(ctx context.Context, _ *simtest.World, db *app.Client) string {
			timer := time.NewTimer(time.Minute)
			readX(ctx, db)
			select {
			case <-timer.C:
				return "true"
			default:
				return "false"
			}
		},
		"a deadline of no call": func(ctx context.Context, _ *simtest.World, db *app.Client) string {
			short, cancel := context.WithTimeout(ctx, time.Minute)
			defer cancel()
			readX(ctx, db)
			return fmt.Sprint(short.Err() != nil)
		},
		"a goroutine that sleeps": func(ctx context.Context, _ *simtest.World, db *app.Client) string {
			woken := make(chan bool, 1)
			go func() {
				time.Sleep(time.Minute)
				woken <- true
			}()
			readX(ctx, db)
			return fmt.Sprint(len(woken) > 0)
		},
	} {
		t.Run(name, func(t *testing.T) { requireReached(t, sim.Config{}, "true", besideAWriter(task)) })
	}
}

func TestSearchStartsOverAtAClockInTheFinalChecks(t *testing.T) {
	requireReached(t, sim.Config{}, "true", func(w *simtest.World, db *app.Client) string {
		besideAWriter(reader)(w, db)
		return fmt.Sprint(time.Now().Hour() > 0)
	})
}

func TestSearchStartsOverAtATTL(t *testing.T) {
	requireReached(t, sim.Config{RawKeys: true}, "-", func(w *simtest.World, db *app.Client) (seen string) {
		w.Go("t", func(ctx context.Context) error {
			_, err := db.Raw(app.Atomic()).PutIfAbsent(ctx, []byte("x"), []byte("1"), app.TTL(time.Minute))
			seen = valueOrClass(db.Raw().Get(ctx, []byte("x")))
			return err
		})
		w.Wait()
		return seen
	})
}

// No test uses a clock, but each can notice a pause.
func TestSearchWithoutTimesPausesWhereThatMatters(t *testing.T) {
	for name, task := range map[string]observer{
		"CommitWithin in Update": func(ctx context.Context, _ *simtest.World, db *app.Client) string {
			return retriedWrite(ctx, db, app.CommitWithin(10*time.Second))
		},
		"CommitWithin below a long default timeout": func(ctx context.Context, w *simtest.World, _ *app.Client) string {
			return retriedWrite(ctx, w.Client("patient", app.WithDefaultTimeout(2*time.Minute)), app.CommitWithin(time.Minute))
		},
		"CommitWithin beyond the default timeout": func(ctx context.Context, w *simtest.World, db *app.Client) string {
			tx, err := db.Begin(ctx, app.CommitWithin(time.Minute))
			w.NoErr(err)
			w.NoErr(tx.Put([]byte("y"), []byte("1")))
			_, err = tx.Commit(ctx)
			return fmt.Sprint(err != nil)
		},
		"CommitWithin below a long deadline": func(ctx context.Context, _ *simtest.World, db *app.Client) string {
			ctx, cancel := context.WithTimeout(ctx, 2*time.Hour)
			defer cancel()
			return retriedWrite(ctx, db, app.CommitWithin(time.Minute))
		},
		"CommitWithin": func(ctx context.Context, w *simtest.World, db *app.Client) string {
			tx, err := db.Begin(ctx, app.CommitWithin(10*time.Second))
			w.NoErr(err)
			w.NoErr(tx.Put([]byte("y"), []byte("1")))
			_, err = tx.Commit(ctx)
			return fmt.Sprint(err != nil)
		},
		"the mode of a commit": func(ctx context.Context, w *simtest.World, _ *app.Client) string {
			tx, err := w.Client("fast", app.FastCommits()).Begin(ctx)
			w.NoErr(err)
			w.NoErr(tx.Put([]byte("y"), []byte("1")))
			commit, err := tx.Commit(ctx)
			return fmt.Sprint(err == nil && commit.Mode == app.TwoPhase)
		},
		"a sleep in Update": func(ctx context.Context, _ *simtest.World, db *app.Client) string {
			err := db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
				_, _ = tx.Get(ctx, []byte("x"))
				time.Sleep(6 * time.Second)
				return tx.Put([]byte("y"), []byte("1"))
			})
			return fmt.Sprint(err != nil)
		},
		"two commit timestamps": func(ctx context.Context, w *simtest.World, db *app.Client) string {
			var first, second app.Commit
			w.NoErr(writeKey(ctx, db, "y", "1", app.ReportCommit(&first)))
			w.NoErr(writeKey(ctx, db, "y", "2", app.ReportCommit(&second)))
			return fmt.Sprint(second.TS.Time().Sub(first.TS.Time()) > time.Minute)
		},
	} {
		t.Run(name, func(t *testing.T) { requireReached(t, sim.Config{}, "true", besideAWriter(task)) })
	}
	t.Run("timestamps around the tasks", func(t *testing.T) {
		requireReached(t, sim.Config{}, "true", func(w *simtest.World, db *app.Client) string {
			s, err := db.Snapshot(w.Context())
			w.NoErr(err)
			before := s.TS()
			besideAWriter(reader)(w, db)
			after, err := db.Timestamp(w.Context())
			w.NoErr(err)
			return fmt.Sprint(after.Time().Sub(before.Time()) > time.Minute)
		})
	})
}

func TestSearchMovesTheOnlyTimestampPastAFixedDate(t *testing.T) {
	timeOfBid := func(ctx context.Context, w *simtest.World, db *app.Client) string {
		tx, err := db.Begin(ctx)
		w.NoErr(err)
		w.NoErr(tx.Put([]byte("bid"), []byte("5")))
		bid, err := tx.Commit(ctx)
		w.NoErr(err)
		return fmt.Sprint(bid.TS.Time().Sub(clockStart()).Round(5 * time.Second))
	}
	t.Run("by the longest pause", func(t *testing.T) {
		requireReached(t, sim.Config{}, "1h0m0s", besideAWriter(timeOfBid))
	})
	t.Run("by a shorter pause in an earlier transaction", func(t *testing.T) {
		requireReached(t, sim.Config{}, "35s", func(w *simtest.World, db *app.Client) (at string) {
			w.Go("bidder", func(ctx context.Context) error {
				readX(ctx, db)
				w.NoErr(writeKey(ctx, db, "y", "1")) // a pause in an Update ends before its default timeout
				readX(ctx, db)
				readX(ctx, db)
				if w.Choose(2) == 1 { // a search does not try this again after a state that it has seen
					at = timeOfBid(ctx, w, db)
				}
				return nil
			})
			w.Wait()
			return at
		})
	})
	t.Run("CommitAfter", func(t *testing.T) {
		opening := app.CommitAfter(ports.TimestampAt(clockStart().Add(10 * time.Minute)))
		bid := func(ctx context.Context, _ *simtest.World, db *app.Client) string {
			return fmt.Sprint(writeKey(ctx, db, "bid", "5", opening) == nil)
		}
		requireReached(t, sim.Config{}, "true", besideAWriter(bid))
	})
}

func TestSearchNamesTheLineThatUsesTheClock(t *testing.T) {
	_, _, line, _ := runtime.Caller(0)
	limit := func(ctx context.Context) (context.Context, func()) { return context.WithTimeout(ctx, time.Minute) }
	log := searchLog(t, func() {
		besideAWriter(func(ctx context.Context, _ *simtest.World, db *app.Client) string {
			ctx, cancel := limit(ctx)
			defer cancel()
			return readX(ctx, db)
		}).search(t, sim.Config{}, thoroughSearch)
	})
	if log != "" {
		require.Contains(t, log, fmt.Sprintf("the test uses a clock or a timer, at timeless_test.go:%d\n", line+1))
		require.NotContains(t, log, "without times")
	}
}
