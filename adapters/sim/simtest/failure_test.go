package simtest

import (
	"context"
	"os"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
)

// outputOfFailure runs the calling test in a process of its own, where it calls fail, and returns the output.
func outputOfFailure(t *testing.T, fail func()) string {
	if os.Getenv("TIKVX_FAILING_TEST") != "" {
		fail()
		t.SkipNow() // the first process makes the checks
	}
	self, err := os.Executable()
	require.NoError(t, err)
	cmd := exec.Command(self, "-test.v", "-test.timeout=50s", "-test.run=^"+strings.ReplaceAll(t.Name(), "/", "$/^")+"$")
	cmd.Dir = t.TempDir()
	cmd.Env = append(os.Environ(), "TIKVX_FAILING_TEST=1", "TMPDIR="+cmd.Dir, "GODEBUG=", seedsVariable+"=",
		firstVariable+"=")
	out, err := cmd.CombinedOutput()
	require.Error(t, err, "%s", out)
	return string(out)
}

// inSeed2 returns a test whose task calls f if the seed is 2.
func inSeed2(f func(*World)) Test {
	return func(w *World, db *app.Client) {
		w.Go("ada", func(ctx context.Context) error {
			if w.Seed() == 2 {
				f(w)
			}
			_ = write(ctx, db, "k")
			return nil
		})
	}
}

func TestFailureOfTNamesTheSeed(t *testing.T) {
	for name, fail := range map[string]func(*testing.T){
		"error": func(t *testing.T) { Check(t, sim.Config{}, inSeed2(func(*World) { t.Error("wrong") })) },
		"fatal": func(t *testing.T) { RunBoth(t, sim.Config{}, inSeed2(func(*World) { require.Zero(t, 1) })) },
		"transcript": func(t *testing.T) {
			require.NoError(t, (&Transcript{Seed: 2}).Write(transcriptsOf(t).first()))
			Run(t, sim.Config{Seed: 7}, inSeed2(func(*World) { t.Error("wrong") }))
		},
		"earlier": func(t *testing.T) {
			t.Error("no seed is to blame for this")
			Run(t, sim.Config{}, inSeed2(func(w *World) { w.Errorf("wrong") }))
		},
	} {
		t.Run(name, func(t *testing.T) {
			out := outputOfFailure(t, func() { fail(t) })
			require.Contains(t, out, "the simulation failed with seed 0x2\n")
			flag := `-sim.seed=0x2`
			if name == "transcript" {
				flag = `-sim.replay=\S+/transcript\.log`
			}
			require.Regexp(t, `run it again: .*`+flag+`["']\n`, out)
			require.Equal(t, 1, strings.Count(out, "the simulation failed"), out)
			require.NotRegexp(t, "passed|panic", out)
		})
	}
}

func TestPanicOfAGoroutineNamesTheSeed(t *testing.T) {
	for name, start := range map[string]func(*World){
		"go": func(*World) { go func() { panic("ouch") }() },
		"timer": func(w *World) {
			time.AfterFunc(time.Microsecond, func() {
				w.Logf("the timer fires")
				panic("ouch")
			})
		},
	} {
		t.Run(name, func(t *testing.T) {
			out := outputOfFailure(t, func() { Check(t, sim.Config{}, inSeed2(start)) })
			require.Contains(t, out, "panic: ouch")
			require.Regexp(t, `goroutine .*-sim.seed=0x2.*`+t.Name()+`/two-phase`, out)
		})
	}
}

func TestLabelsAreRemovedFromStacks(t *testing.T) {
	const header, frames = "goroutine 7 [sleep, synctest bubble 1", ":\nf({0x1})\n"
	for _, end := range []string{`]`, `] {task: "a] {b}"}`} {
		require.Equal(t, header+"]"+frames, withoutLabels(header+end+frames))
	}
}

func TestWaitForAPackageVariableIsNamed(t *testing.T) {
	outside, waits := make(chan struct{}), make(chan string, 1)
	at := here(3)
	test := func(*World, *app.Client) {
		waits <- bubble()
		<-outside
	}
	var run sync.WaitGroup
	run.Go(func() { Try(t, sim.Config{}, 0, test) })
	defer run.Wait()
	defer close(outside)
	name := <-waits
	for { // a watchdog this impatient can expire before the wait begins
		early := make(chan struct{})
		d := watchWith(10*time.Millisecond, test, func(time.Duration, string) { close(early) })
		d.bubble.Store(&name)
		select {
		case <-early:
		case f := <-d.deadlock:
			require.Contains(t, f.report(), at+": stuck: a goroutine waits here for a channel")
			return
		}
	}
}

// The test has a process of its own, because the warning needs all other goroutines to be idle.
func TestOutsideWaitMayEndAfterTheWarning(t *testing.T) {
	out := outputOfFailure(t, func() {
		ready := make(chan struct{})
		test := func(*World, *app.Client) { <-ready }
		alive := watchWith(hangTimeout/10, test, func(_ time.Duration, stacks string) { panic(stacks) })
		defer alive.stop()
		results := make(chan *Result, 1)
		go func() { results <- runInBubble(t, sim.Config{}, plan{}, alive, test) }()
		r := awaitResult(signalOnLog{t, ready}, 0, alive, results)
		alive.goRuntime().End()
		t.Errorf("the run has %d failures, test failed: %t", len(r.Failures)+len(alive.deadlock), t.Failed())
	})
	require.Contains(t, out, "the run fails if this wait lasts")
	require.Contains(t, out, "the run has 0 failures, test failed: false")
}

// signalOnLog closes a channel when the test logs.
type signalOnLog struct {
	testing.TB
	logged chan struct{}
}

func (s signalOnLog) Log(args ...any) {
	s.TB.Log(args...)
	close(s.logged)
}

func TestBusyLeakDoesNotGetItsHour(t *testing.T) {
	var alive watchdog
	var rounds atomic.Int64
	r := runInBubble(t, sim.Config{}, plan{}, &alive, func(*World, *app.Client) {
		var tick func()
		tick = func() {
			rounds.Add(1)
			alive.checks.Add(1) // as if each round took that much real time
			time.AfterFunc(time.Second, tick)
		}
		tick()
		startWaiter()
	})
	alive.goRuntime().End()
	require.Len(t, r.Failures, 1)
	require.True(t, r.slowExit)
	require.Less(t, rounds.Load(), int64(60))
}

func TestOutsideWaitIsStuckOnlyIfNothingCanEndIt(t *testing.T) {
	var d watchdog
	name := ", synctest bubble 1"
	d.bubble.Store(&name)
	for _, wait := range []string{"chan send", "chan receive", "select", "sync.WaitGroup.Wait"} {
		for other, stuck := range map[string]bool{
			"select (durable)" + name: true, "sync.Mutex.Lock" + name: true, "chan receive": true,
			"runnable" + name: false, "runnable": false, "sleep": false, "IO wait": false,
		} {
			waiter, idle := d.outsideWaiter("goroutine 8 [" + other + "]:\ng()\n\ngoroutine 7 [" + wait + name + "]:\nf()")
			require.Equal(t, stuck, waiter == "f()" && idle, "%s beside %s", wait, other)
		}
	}
}
