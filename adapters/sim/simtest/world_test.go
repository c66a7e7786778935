package simtest

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

func TestMain(m *testing.M) {
	const pkg = "github.com/tikvx/tikvx/adapters/sim/simtest."
	goleak.VerifyTestMain(m, goleak.IgnoreAnyFunction(pkg+"waitForEver"), goleak.IgnoreAnyFunction(pkg+"secondLeak"))
}

func write(ctx context.Context, db *app.Client, key string) error {
	return db.Update(ctx, func(_ context.Context, tx *app.Txn) error { return tx.Put([]byte(key), []byte("v")) })
}

// Each kind of failure is reported with the expected message.
func TestEachFailureKindIsReported(t *testing.T) {
	for name, c := range map[string]struct {
		test       Test
		kind, text string
	}{
		"a check":   {func(w *World, _ *app.Client) { w.Errorf("%d is odd", 3) }, "check", "3 is odd"},
		"no error":  {func(w *World, _ *app.Client) { w.NoErr(errors.New("e")) }, "check", "e"},
		"testify":   {func(w *World, _ *app.Client) { require.Equal(w, 1, 2) }, "check", "Not equal: expected: 1 actual : 2"},
		"giving up": {func(w *World, _ *app.Client) { w.FailNow() }, "check", "the test called FailNow"},
		"a bad script": {func(w *World, _ *app.Client) {
			w.Script("explode")
		}, "check", `sim: script: line 1: unknown action "explode"`},
		"a panic": {func(*World, *app.Client) { panic("ouch") }, "panic", "ouch"},
		"a task's panic": {func(w *World, _ *app.Client) {
			w.Go("t", func(context.Context) error { panic("ouch") })
		}, "panic", "t: ouch"},
		"a task's error": {func(w *World, _ *app.Client) {
			w.Go("t", func(context.Context) error { return errors.New("e") })
		}, "error", "t: e"},
		"a task that waits": {func(w *World, _ *app.Client) {
			w.Go("t", func(ctx context.Context) error { <-ctx.Done(); return nil })
			w.Wait()
		}, "stuck", "t has not ended 1m0s after the cluster was healed"},
		"a task that sleeps": {func(w *World, db *app.Client) {
			w.Go("t", func(ctx context.Context) error {
				for {
					time.Sleep(time.Second)
					_ = write(ctx, db, "k")
				}
			})
		}, "stuck", "t has not ended 1m0s after the cluster was healed"},
		"an endless process": {func(w *World, _ *app.Client) {
			w.Process("p", func(ctx context.Context, _ *app.Client) error { <-ctx.Done(); return nil })
		}, "stuck", "p has not ended 1m0s after the cluster was healed; a Process must return: end an endless worker"},
		"a test that waits": {func(w *World, _ *app.Client) { <-w.Context().Done() },
			"stuck", "the test has not ended after 6h0m0s"},
		"a task that calls Wait": {func(w *World, _ *app.Client) {
			w.Go("t", func(context.Context) error { w.Wait(); return nil })
		}, "check", "Wait was called by a task: only the test function may call it"},
		"a client's panic": {func(w *World, db *app.Client) {
			_ = db.Update(w.Context(), func(context.Context, *app.Txn) error { panic("inside") })
		}, "panic", "inside"},
	} {
		t.Run(name, func(t *testing.T) {
			r := Try(t, sim.Config{}, 1, c.test)
			require.True(t, r.Failed())
			require.Equal(t, c.kind, r.Failures[0].Kind)
			require.Equal(t, c.text, firstLines(r.Failures[0].Text, len(c.text)))
			require.Equal(t, r.Hash, Try(t, sim.Config{}, 1, c.test).Hash)
		})
	}
}

func firstLines(text string, n int) string {
	flat := []byte(text[:min(n, len(text))])
	for i, c := range flat {
		if c == '\n' {
			flat[i] = ' '
		}
	}
	return string(flat)
}

// A task that cannot be stopped is reported with its name and the line at which it blocks.
func TestStuckTaskIsReported(t *testing.T) {
	r := Try(t, sim.Config{}, 1, func(w *World, _ *app.Client) {
		w.Go("t", func(context.Context) error { return waitForEver() })
		w.Wait()
	})
	require.Len(t, r.Failures, 3)
	require.Equal(t, "stuck: t cannot be ended: it waits neither for the cluster nor for its context",
		r.Failures[1].String())
	require.Contains(t, r.Failures[2].Text, "a goroutine still waits here (select (no cases)) after the test has ended")
}

// A goroutine that the application leaks is reported with the line at which it blocks and the line of its go statement.
func TestLeakedGoroutineIsReported(t *testing.T) {
	var started string
	r := Try(t, sim.Config{}, 1, func(*World, *app.Client) {
		for range 3 {
			started = here(1)
			go func() { _ = waitForEver() }()
		}
	})
	require.Len(t, r.Failures, 1)
	trace := strings.Split(r.Failures[0].Trace, "\n")
	require.Equal(t, waiting, filepath.Base(trace[0]))
	require.Equal(t, started, filepath.Base(trace[len(trace)-1]))
}

func TestSleepingLoopIsNoLeak(t *testing.T) {
	for _, period := range []time.Duration{time.Second, 12 * time.Second, time.Hour} {
		for _, fails := range []bool{false, true} {
			r := Try(t, sim.Config{}, 1, func(w *World, db *app.Client) {
				ctx := w.Context()
				go func() {
					for ctx.Err() == nil {
						_ = write(ctx, db, "heartbeat")
						time.Sleep(period)
					}
				}()
				time.Sleep(100 * time.Millisecond)
				require.False(w, fails)
			})
			require.Equal(t, fails, r.Failed())
			require.NotContains(t, fmt.Sprint(r.Failures), "stuck")
		}
	}
}

// startSleepingLoop starts a goroutine that ends within ten seconds after the run.
func startSleepingLoop(w *World) {
	ctx := w.Context()
	go func() {
		for ctx.Err() == nil {
			time.Sleep(10 * time.Second)
		}
	}()
	time.Sleep(time.Millisecond) // lets the loop begin before the run can end
}

// The process gains and loses goroutines during each run.
func TestLeaksAreFoundBesideParallelTests(t *testing.T) {
	runs := 25
	if testing.Short() {
		runs = 3
	}
	for _, leaks := range []bool{false, true, false, true} {
		t.Run(fmt.Sprint("leaks=", leaks), func(t *testing.T) {
			t.Parallel()
			for seed := range uint64(runs) {
				exit := make(chan struct{})
				var outside sync.WaitGroup
				outside.Go(func() { <-exit })
				r := Try(t, sim.Config{}, seed, func(w *World, _ *app.Client) {
					close(exit)
					startSleepingLoop(w)
					if leaks {
						startWaiter()
					}
				})
				outside.Wait()
				require.Equal(t, leaks, r.Failed(), "%v", r.Failures)
			}
		})
	}
}

func TestTimeGoesOnOnlyWhileGoroutinesRemain(t *testing.T) {
	for want, start := range map[time.Duration]func(*World){
		0:               func(*World) {},
		time.Nanosecond: func(w *World) { go func() { <-w.Context().Done() }() },
		time.Microsecond: func(w *World) {
			w.AllowLeaks("waitForEver")
			go func() { _ = waitForEver() }()
		},
		time.Minute: func(*World) { go func() { <-time.Tick(time.Minute) }() },
	} {
		r := Try(t, sim.Config{}, 1, func(w *World, _ *app.Client) {
			start(w)
			time.AfterFunc(want*3/2+50*time.Millisecond, func() { t.Errorf("time went on long after %v", want) })
		})
		require.Empty(t, r.Failures)
	}
}

func TestAllowedLeaksFailNoRun(t *testing.T) {
	for functions, leaks := range map[string]int{"": 0, "other waitForEver": 0, "simtest.startWaiter": 1, "other": 2} {
		r := Try(t, sim.Config{}, 1, func(w *World, _ *app.Client) {
			w.AllowLeaks(strings.Fields(functions)...)
			startWaiter()
			go func() { _ = waitForEver() }()
		})
		require.Len(t, r.Failures, leaks, functions)
	}
}

//go:noinline
func startWaiter() { go func() { _ = waitForEver() }() }

var waiting = here(2)

func waitForEver() error { select {} }

// Time is virtual, so a task may sleep for hours. Faults start with the first task and stop when the cluster is healed.
func TestFaultsLastFromFirstTaskUntilHeal(t *testing.T) {
	began := time.Now()
	r := Try(t, sim.Config{Faults: sim.AllFaults}, 3, func(w *World, db *app.Client) {
		for i := range 50 {
			w.NoErr(write(w.Context(), db, fmt.Sprint(i)))
		}
		w.Do(func(world *sim.World) { require.Zero(w, world.Counts()) })
		start := time.Now()
		w.Go("sleeper", func(ctx context.Context) error { time.Sleep(4 * time.Second); return nil })
		w.Go("waiter", func(ctx context.Context) error {
			ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
			defer cancel()
			<-ctx.Done()
			return nil
		})
		w.Wait()
		require.Equal(w, 4*time.Second, time.Since(start))
		w.Do(func(world *sim.World) {
			require.NotZero(w, world.Counts())
			require.True(w, world.Healed())
		})
		require.EqualValues(w, 3, w.Seed())
		require.NoError(w, write(w.Context(), w.Client("other"), "k"))
	})
	require.Empty(t, r.Failures)
	require.Less(t, time.Since(began), 3*time.Second)
}

// Runs are deterministic even if tasks wake each other, or contexts expire while the cluster is unresponsive.
func TestTasksThatMeetRepeat(t *testing.T) {
	test := func(w *World, db *app.Client) {
		numbers := make(chan int)
		var mu sync.Mutex
		w.Go("sender", func(ctx context.Context) error {
			defer close(numbers)
			for i := range w.Choose(8) + 8 {
				numbers <- i
				_ = write(ctx, db, fmt.Sprint("sent", i))
			}
			return nil
		})
		for i := range 3 {
			w.Go(fmt.Sprint("receiver", i), func(ctx context.Context) error {
				for n := range numbers {
					ctx, cancel := context.WithTimeout(ctx, 3*time.Millisecond)
					_ = write(ctx, db, fmt.Sprint("received", n))
					cancel()
					mu.Lock()
					runtime.Gosched()
					mu.Unlock()
				}
				return nil
			})
		}
	}
	for seed := range uint64(10) {
		one := Try(t, sim.Config{Faults: sim.AllFaults}, seed, test)
		require.Empty(t, one.Failures)
		require.Equal(t, one.Hash, Try(t, sim.Config{Faults: sim.AllFaults}, seed, test).Hash)
	}
}

// A goroutine that was not started with Go may use the client. The run is reproducible if no other goroutine arrives at
// the same instant.
func TestStrayGoroutineMayUseClient(t *testing.T) {
	test := func(w *World, db *app.Client) {
		w.Go("t", func(ctx context.Context) error {
			err := make(chan error)
			go func() { err <- write(ctx, db, "k") }()
			return <-err
		})
	}
	one := Try(t, sim.Config{}, 1, test)
	require.Empty(t, one.Failures)
	require.Equal(t, one.Hash, Try(t, sim.Config{}, 1, test).Hash)
}

func TestChooseVariesTheSetUp(t *testing.T) {
	var setUp, inTask int
	test := func(w *World, _ *app.Client) {
		setUp = w.Choose(4)
		w.Go("t", func(context.Context) error { inTask = w.Choose(4); return nil })
	}
	seen := map[int]bool{}
	for seed := range uint64(defaultSeeds) {
		transcript := Try(t, sim.Config{}, seed, test).Transcript
		seen[setUp] = true
		want := [2]int{setUp, inTask}
		Replay(t, sim.Config{}, transcript, test)
		require.Equal(t, want, [2]int{setUp, inTask})
	}
	require.Len(t, seen, 4)

	stored, err := ParseTranscript("seed 0x1\nworkload 0=3\n")
	require.NoError(t, err)
	Replay(t, sim.Config{}, stored, test)
	require.Equal(t, [2]int{0, 3}, [2]int{setUp, inTask}, "the set-up does not shift the tasks' choices")

	bounds := sim.Bounds{Sites: []sim.Site{sim.SiteWorkload}, Depth: -1}
	got := searchFor(t, sim.Config{}, bounds, func(w *World, _ *app.Client) string { return fmt.Sprint(w.Choose(2)) })
	require.Equal(t, []string{"0", "1"}, got.outcomes)
}

func TestPDsClockAgreesWithTheTests(t *testing.T) {
	r := Try(t, sim.Config{}, 1, func(w *World, db *app.Client) {
		for range 3 {
			now, err := db.Timestamp(w.Context())
			w.NoErr(err)
			require.WithinDuration(w, time.Now(), now.Time(), time.Millisecond)
			time.Sleep(time.Hour)
		}
		w.NoErr(write(w.Context(), db, "k"))
		time.Sleep(time.Minute)
		v, err := db.SnapshotAt(ports.TimestampAt(time.Now())).Get(w.Context(), []byte("k"))
		w.NoErr(err)
		require.Equal(w, "v", string(v))
	})
	require.Empty(t, r.Failures)
}

// The world's clock lags while a task sleeps. The task's next call must not be measured from that earlier time.
func TestCostOfACallExcludesTheSleepBeforeIt(t *testing.T) {
	r := Try(t, sim.Config{}, 1, func(w *World, db *app.Client) {
		var cost app.Cost
		raw := db.Raw(app.ReportCost(&cost))
		time.Sleep(777 * time.Millisecond)
		began := time.Now()
		w.NoErr(raw.Put(w.Context(), []byte("k"), []byte("v")))
		require.Equal(w, time.Since(began), cost.Elapsed)
	})
	require.Empty(t, r.Failures)
}

// A mutex that is held across a call stops the run. After its timeout, the watchdog reports all stacks and the time
// without progress.
func TestWatchdogReportsHang(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		type report struct {
			still  time.Duration
			stacks string
		}
		barked := make(chan report)
		d := watchWith(time.Minute, nil, func(still time.Duration, stacks string) { barked <- report{still, stacks} })
		time.Sleep(4 * time.Second)
		d.progress.Add(1)
		r := <-barked
		require.Contains(t, r.stacks, "TestWatchdog")
		require.Contains(t, r.stacks, unknownHangText)
		require.GreaterOrEqual(t, r.still, time.Minute)
		require.Less(t, time.Since(began), 75*time.Second)
		d.stop()
		d = watchWith(time.Hour, nil, nil)
		d.stop()
	})
}
