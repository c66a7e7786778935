package simtest

import (
	"context"
	"go/version"
	"os"
	"os/exec"
	"runtime"
	"strings"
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
	cmd.Env = append(os.Environ(), "TIKVX_FAILING_TEST=1", "TMPDIR="+cmd.Dir, "GODEBUG=", seedsVariable+"=")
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
			require.NoError(t, (&Transcript{Seed: 2}).Write(transcriptFile(t)))
			Run(t, sim.Config{Seed: 7}, inSeed2(func(*World) { t.Error("wrong") }))
		},
		"earlier": func(t *testing.T) {
			t.Error("no seed is to blame for this")
			Run(t, sim.Config{}, inSeed2(func(w *World) { w.Errorf("wrong") }))
		},
	} {
		t.Run(name, func(t *testing.T) {
			out := outputOfFailure(t, func() { fail(t) })
			require.Contains(t, out, "-sim.seed=0x2\n")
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
			if version.Compare(runtime.Version(), "go1.26") >= 0 {
				require.Regexp(t, `goroutine .*-sim.seed=0x2.*`+t.Name()+`/two-phase`, out)
			}
		})
	}
}

func TestLabelsAreRemovedFromStacks(t *testing.T) {
	const header, frames = "goroutine 7 [sleep, synctest bubble 1", ":\nf({0x1})\n"
	for _, end := range []string{`]`, ` labels:{"task": "a] {b}"}]`, `] {task: "a]"}`} {
		require.Equal(t, header+"]"+frames, withoutLabels(header+end+frames))
	}
}

func TestWaitForAPackageVariableIsNamed(t *testing.T) {
	lock := make(chan struct{}, 1)
	at := here(5)
	out := outputOfFailure(t, func() {
		Run(t, sim.Config{}, func(w *World, db *app.Client) {
			for range 2 {
				w.Go("ada", func(ctx context.Context) error {
					lock <- struct{}{}
					defer func() { <-lock }()
					return write(ctx, db, "k")
				})
			}
		})
	})
	require.Contains(t, out, at+": stuck: a goroutine waits here for a channel")
	require.NotContains(t, out, "panic")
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
