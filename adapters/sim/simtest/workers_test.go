package simtest

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
)

// subjectVariable selects the test that TestWorkersSubject is. addressVariable has the address of the outer test.
const subjectVariable, addressVariable = "TIKVX_TEST_SUBJECT", "TIKVX_TEST_ADDRESS"

// TestWorkersSubject is a user's test. The other tests of this file run it in a process of its own.
func TestWorkersSubject(t *testing.T) { subjects[cmp.Or(os.Getenv(subjectVariable), "seeds")](t) }

var subjects = map[string]func(*testing.T){
	"search":        func(t *testing.T) { searchAppenders(t, "") },
	"failed search": func(t *testing.T) { searchAppenders(t, "cba") },
	"seeds": func(t *testing.T) {
		Check(t, sim.Config{}, func(w *World, db *app.Client) {
			w.Sometimes("a late seed", w.Seed()%5 == 4)
			w.Go("writer", func(ctx context.Context) error { _ = write(ctx, db, "k"); return nil })
		})
	},
	"failed seeds": func(t *testing.T) {
		Run(t, sim.Config{}, func(w *World, _ *app.Client) { require.Less(w, w.Seed(), uint64(3)) })
	},
	"failed testing.T": func(t *testing.T) {
		Run(t, sim.Config{}, func(w *World, _ *app.Client) {
			if w.Seed() >= 3 {
				t.Error("wrong")
			}
		})
	},
	"subtests": func(t *testing.T) {
		for _, name := range []string{"a b", "a b", "x/(y|[z", "", "é\x01\\$"} {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				requireShared(t)
				requireShared(t)
			})
		}
	},
	"differs": func(t *testing.T) {
		Run(t, sim.Config{}, func(w *World, db *app.Client) {
			if workerOf != "" {
				w.NoErr(write(w.Context(), db, "k"))
			}
		})
	},
	"fails":  inWorker(func(w *World) { w.Errorf("only here") }),
	"exits":  inWorker(func(*World) { os.Exit(3) }),
	"panics": inWorker(func(*World) { go panic("in a goroutine"); select {} }),
	"renamed": func(t *testing.T) {
		t.Run(fmt.Sprint(os.Getpid()), func(t *testing.T) { Run(t, sim.Config{}, func(*World, *app.Client) {}) })
	},
	"deadlocks": func(t *testing.T) {
		Run(t, sim.Config{}, func(w *World, _ *app.Client) {
			if w.Seed() == 9 {
				var mu sync.Mutex
				for range 2 {
					mu.Lock()
				}
			}
		})
	},
	"collects": func(t *testing.T) {
		seen := false
		Run(t, sim.Config{}, func(*World, *app.Client) { seen = workerOf != "" })
		require.False(t, seen, "after the runs")
	},
	"spins": func(t *testing.T) {
		var outer net.Conn
		if workerOf != "" {
			var err error
			outer, err = net.Dial("tcp", os.Getenv(addressVariable))
			require.NoError(t, err)
		}
		inWorker(func(*World) {
			for _, _ = outer.Write([]byte{1}); ; runtime.KeepAlive(outer) {
				runtime.Gosched()
			}
		})(t)
	},
}

// searchAppenders searches three tasks that append their names to a key. The given final value fails the test.
func searchAppenders(t *testing.T, wrong string) {
	Exhaust(t, rawCluster, sim.Bounds{AllOrders: true, Reduce: true}, func(w *World, db *app.Client) {
		variant := w.Choose(4)
		for _, name := range []string{"a", "b", "c"} {
			w.Go(name, func(ctx context.Context) error {
				return db.Raw().Put(ctx, []byte("k"), []byte(rawValue(ctx, db, "k")+name))
			})
		}
		w.Wait()
		value := rawValue(w.Context(), db, "k")
		w.Sometimes("reversed", strings.HasSuffix(value, "cba") && variant == 3)
		if wrong != "" && strings.HasSuffix(value, wrong) && variant == 3 {
			w.Errorf("the value is %s", value)
		}
	})
}

// requireShared requires that workers make some of the runs. They print an incomplete line in each.
func requireShared(t *testing.T) {
	runs := 0
	Run(t, sim.Config{}, func(*World, *app.Client) {
		runs++
		fmt.Print("text")
	})
	if workerOf == "" {
		require.LessOrEqual(t, runs, 3, "the first seed, and one run of each worker")
	}
}

// inWorker returns a test whose runs call f only in a worker.
func inWorker(f func(*World)) func(*testing.T) {
	return func(t *testing.T) {
		Run(t, sim.Config{}, func(w *World, _ *app.Client) {
			if workerOf != "" {
				fmt.Println("last words")
				f(w)
			}
		})
	}
}

// subjectCommand returns the command that runs a subject in a new folder, with two workers unless args say otherwise.
func subjectCommand(t *testing.T, subject string, args ...string) *exec.Cmd {
	self, err := os.Executable()
	require.NoError(t, err)
	usual := []string{"-test.run=^TestWorkersSubject$", "-test.v", "-sim.workers=2", "-sim.seeds=10", "-sim.first=0"}
	cmd := exec.Command(self, append(usual, args...)...)
	cmd.Dir = t.TempDir()
	cmd.Env = append(os.Environ(), subjectVariable+"="+subject, "TMPDIR="+cmd.Dir, "TMP="+cmd.Dir,
		"GORACE=atexit_sleep_ms=0")
	return cmd
}

// runSubject returns a subject's output without what differs between processes, and the transcripts that it has saved.
func runSubject(t *testing.T, subject string, args ...string) (output, transcripts string) {
	cmd := subjectCommand(t, subject, args...)
	out, err := cmd.CombinedOutput()
	varying := regexp.MustCompile(`\(\d+\.\d+s\)|picture: .*|coverage: .*|.*searching: .*\n`)
	output = varying.ReplaceAllString(string(out), "")
	require.Equal(t, strings.Contains(output, "--- FAIL"), err != nil, output)
	files, _ := filepath.Glob(filepath.Join(cmd.Dir, "testdata", "sim", "*.log"))
	for _, file := range files {
		text, err := os.ReadFile(file)
		require.NoError(t, err)
		transcripts += string(text)
	}
	return output, transcripts
}

func TestSearchIsTheSameWithAnyNumberOfWorkers(t *testing.T) {
	cases := map[string]string{"failed search": `the value is \S*cba(?s:.*)run \d{3} of the exhaustive search`}
	if !testing.Short() {
		cases["search"] = `\d{3} sequences of decisions passed(?s:.*)\nPASS`
	}
	for subject, want := range cases {
		output, transcripts := runSubject(t, subject)
		require.Regexp(t, want, output)
		require.NotContains(t, output, "without workers")
		require.Equal(t, subject == "failed search", transcripts != "")
		others := []string{"-sim.workers=3"}
		if !testing.Short() { // with a trace, this process makes all runs of the same batches
			others = append(others, "-sim.trace=trace")
		}
		for _, arg := range others {
			otherOutput, otherTranscripts := runSubject(t, subject, arg)
			require.Equal(t, output, otherOutput, arg)
			require.Equal(t, transcripts, otherTranscripts, arg)
		}
	}
}

func TestSeedsAreTheSameWithAndWithoutWorkers(t *testing.T) {
	for subject, want := range map[string]string{
		"seeds": "10 seeds from 0x0 passed", "failed seeds": "failed with seed 0x3", "failed testing.T": "with seed 0x3",
	} {
		output, transcripts := runSubject(t, subject, "-sim.workers=3")
		require.Contains(t, output, want)
		require.Equal(t, subject == "failed seeds", transcripts != "")
		alone, transcriptsAlone := runSubject(t, subject, "-sim.workers=0")
		require.Equal(t, alone, output)
		require.Equal(t, transcriptsAlone, transcripts)
	}
}

func TestWorkersFindTheirCallInAnySubtest(t *testing.T) {
	args := []string{"-test.count=2", "--", "argument"}
	if testing.Short() {
		args = args[1:]
	}
	output, _ := runSubject(t, "subtests", args...)
	require.NotContains(t, output, "FAIL")
	require.Contains(t, output, "10 seeds from 0x0 passed")
}

func TestWorkerThatFailsOrDiesFailsTheTest(t *testing.T) {
	cases := map[string]string{
		"fails":    "seed 0x1 has failed in a worker, but not in the test's own process.*only here.*last words",
		"exits":    "a worker has ended.*exit status 3.*last words",
		"panics":   "a worker has ended.*last words.*panic: in a goroutine",
		"renamed":  "under the same name.*exit status 0",
		"collects": "the test has failed in a worker.*omit the flag.*after the runs",
	}
	if !testing.Short() { // the watchdog takes seconds, but must not take its whole minute
		cases["deadlocks"] = "stopped with seed 0x9.*waits here for a mutex"
	}
	for subject, want := range cases {
		output, transcripts := runSubject(t, subject, "-test.timeout=50s")
		require.Regexp(t, "(?s)"+want+".*--- FAIL", output)
		require.Empty(t, transcripts)
	}
}

func TestRunsThatDifferInWorkersAreMadeWithoutThem(t *testing.T) {
	output, _ := runSubject(t, "differs")
	require.Regexp(t, "(?s)goes on without workers.*10 seeds from 0x0 passed.*\nPASS", output)
}

// spinningWorkers starts a subject whose workers spin in a run. Each has a connection to the listener until it ends.
func spinningWorkers(t *testing.T, args ...string) (*exec.Cmd, net.Listener, *strings.Builder) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { _ = listener.Close() })
	parent, output := subjectCommand(t, "spins", args...), new(strings.Builder)
	parent.Env = append(parent.Env, addressVariable+"="+listener.Addr().String())
	parent.Stdout, parent.Stderr = output, output
	require.NoError(t, parent.Start())
	return parent, listener, output
}

func TestNoWorkerOutlivesItsParent(t *testing.T) {
	signals := []os.Signal{os.Kill}
	if runtime.GOOS != "windows" && !signal.Ignored(os.Interrupt) {
		signals = append(signals, os.Interrupt)
	}
	for _, sig := range signals {
		parent, listener, _ := spinningWorkers(t)
		var workers []net.Conn
		for range 2 {
			conn, err := listener.Accept()
			require.NoError(t, err)
			defer conn.Close()
			_, err = conn.Read(make([]byte, 1))
			require.NoError(t, err)
			workers = append(workers, conn)
		}
		require.NoError(t, parent.Process.Signal(sig))
		require.Error(t, parent.Wait())
		for _, conn := range workers {
			n, _ := io.Copy(io.Discard, conn) // until the worker has ended
			require.Zero(t, n)
		}
	}
}

func TestWorkersThatHangEndAtTheTimeout(t *testing.T) {
	parent, listener, output := spinningWorkers(t, "-test.timeout=500ms")
	ended := make(chan error, 1)
	go func() {
		ended <- parent.Wait()
		_ = listener.Close()
	}()
	for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
		_, _ = io.Copy(io.Discard, conn) // until the worker has ended
		require.NoError(t, conn.Close())
	}
	require.Error(t, <-ended)
	require.Contains(t, output.String(), "test timed out")
}
