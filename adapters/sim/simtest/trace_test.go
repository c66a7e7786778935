package simtest

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
)

// here returns the position that is the given number of lines below its caller.
func here(down int) string {
	_, file, line, _ := runtime.Caller(1)
	return fmt.Sprintf("%s:%d", filepath.Base(file), line+down)
}

func TestAFailureNamesItsLine(t *testing.T) {
	var at string
	for name, test := range map[string]Test{
		"a check": func(w *World, _ *app.Client) {
			at = here(1)
			w.Errorf("odd")
		},
		"no error": func(w *World, _ *app.Client) {
			at = here(1)
			w.NoErr(errors.New("e"))
		},
		"testify": func(w *World, _ *app.Client) {
			at = here(1)
			require.Equal(w, 1, 2)
		},
		"a script": func(w *World, _ *app.Client) {
			at = here(1)
			w.Script("explode")
		},
		"a check in a task": func(w *World, _ *app.Client) {
			w.Go("t", func(context.Context) error {
				at = here(1)
				assert.True(w, false)
				return nil
			})
		},
		"a check in a transaction": func(w *World, db *app.Client) {
			w.NoErr(db.Update(w.Context(), func(context.Context, *app.Txn) error {
				at = here(1)
				w.NoErr(errors.New("e"))
				return nil
			}))
		},
		"a panic": func(*World, *app.Client) {
			at = here(1)
			panic("ouch")
		},
		"a panic in the simulator": func(w *World, _ *app.Client) {
			w.Do(func(world *sim.World) {
				at = here(1)
				world.Crash(9)
			})
		},
		"a task's panic": func(w *World, _ *app.Client) {
			w.Go("t", func(context.Context) error {
				var none *Transcript
				at = here(1)
				none.Seed++
				return nil
			})
		},
		"a task's error": func(w *World, _ *app.Client) {
			at = here(1)
			w.Go("t", func(context.Context) error { return errors.New("e") })
		},
		"a task that waits": func(w *World, _ *app.Client) {
			at = here(1)
			w.Go("t", func(ctx context.Context) error { <-ctx.Done(); return nil })
			w.Wait()
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := Try(t, sim.Config{}, 1, test)
			require.NotEmpty(t, r.Failures)
			out := &fakeReporter{}
			newTestSession(t, out, sim.Config{}, settings{replay: "x"}, "", test).report(r)
			require.Contains(t, out.String(), "\n  "+at+": "+r.Failures[0].Kind+": ")
		})
	}
}

// An invalid cluster configuration is reported without instructions to reproduce a run.
func TestInvalidConfigIsReportedWithoutReplay(t *testing.T) {
	out, file := &fakeReporter{}, filepath.Join(t.TempDir(), "x.log")
	newTestSession(t, out, sim.Config{Stores: -1}, settings{seeds: 5, shrink: 5}, file, nil).run()
	require.Equal(t, "sim: configuration: Stores is -1, but must be from 1 to 64", out.String())
	require.NoFileExists(t, file)
}

// mustBe stands for an application's own assertion function.
func mustBe(w *World, want, got int) { require.Equal(w, want, got) }

// A failed check's call stack is printed like testify's, without the frames that run the test.
func TestTheTraceIsKept(t *testing.T) {
	var at string
	r := Try(t, sim.Config{}, 1, func(w *World, _ *app.Client) {
		at = here(1)
		mustBe(w, 1, 2)
	})
	calls := strings.Split(r.Failures[0].Trace, "\n")
	require.Len(t, calls, 2, "%v", calls)
	require.Equal(t, at, filepath.Base(calls[1]))
	require.Contains(t, r.Failures[0].report(), "Error Trace: "+calls[0]+"\n                 "+calls[1]+"\n")
	require.NotContains(t, r.Failures[0].Text, "Trace")

	// The frames of the client that called the test's code are omitted.
	r = Try(t, sim.Config{}, 1, func(w *World, db *app.Client) {
		_ = db.Update(w.Context(), func(context.Context, *app.Txn) error {
			mustBe(w, 1, 2)
			return nil
		})
	})
	require.Equal(t, 3, strings.Count(r.Failures[0].Trace, "trace_test.go:"))
	require.Equal(t, 2, strings.Count(r.Failures[0].Trace, "\n"))

	// A testify message that was produced elsewhere keeps its original call stack.
	text, trace := splitTestifyOutput(
		"\n\tError Trace:\t/a/b_test.go:7\n\t            \t/a/c.go:9\n\tError:      \tNot equal:\n\t\t1\n")
	require.Equal(t, "Not equal:\n1", text)
	require.Equal(t, "/a/b_test.go:7\n/a/c.go:9", trace)
}

// A stack trace omits the standard library, but keeps the frames of a module without a host name.
func TestFramesOfAStack(t *testing.T) {
	stack := `time.Sleep(0x3b9aca00)
	/go/src/runtime/time.go:361 +0x145
visits.(*cache).refresh(0xc000012345, {0x1, 0x2})
	/home/ada/visits/cache.go:12 +0x18
github.com/ada/loop.Every(...)
	/home/ada/loop/loop.go:5
created by sync.(*WaitGroup).Go in goroutine 21
	/go/src/sync/waitgroup.go:239 +0x73
`
	require.Equal(t, "/home/ada/visits/cache.go:12\n/home/ada/loop/loop.go:5", framesOf(stack, "visits"))
	require.Equal(t, "/home/ada/loop/loop.go:5", framesOf(stack, "shop"))
	only := "time.Sleep(0x3b9aca00)\n\t/go/src/runtime/time.go:361 +0x145\n"
	require.Equal(t, "/go/src/runtime/time.go:361", framesOf(only, "visits"))
}
