//go:build overlay

package overlay

import (
	"context"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/adapters/sim/view"
)

// chargeWithRetries runs a bank that logs each charge, and a buyer whose retries can charge twice.
func chargeWithRetries(w *simtest.World) {
	charges := make(chan struct{}, 100)
	w.Host("bank", serveHTTP(func(http.ResponseWriter, *http.Request) {
		charges <- struct{}{}
		log.Print("charge number ", len(charges))
	}))
	w.Go("buyer", func(context.Context) error {
		for !succeeds(time.Second, "http://bank/charge?order=7") {
			time.Sleep(time.Second)
		}
		return nil
	})
	w.Wait()
	log.Print("the test counts ", len(charges))
	if len(charges) > 1 {
		w.Errorf("the buyer has paid twice")
	}
}

func TestTraceHasRequestsAndLogsWithTheirTimes(t *testing.T) {
	test := testOf(func(w *simtest.World) {
		chargeWithRetries(w)
		w.Host("cron", func(ctx context.Context) error {
			time.Sleep(4500 * time.Millisecond)
			fmt.Print("t=first\nsecond\n")
			return idle(ctx)
		})
		time.Sleep(10 * time.Second)
	})
	var trace strings.Builder
	r := simtest.Try(t, sim.Config{Trace: &trace}, 0, test)
	require.Empty(t, r.Failures)
	require.Regexp(t, `(?s)simtest → bank: POST /charge\?order=7\n.* bank logs: [^\n]* charge number 1\n`+
		`.* bank → simtest: 200 OK \(POST /charge\?order=7\)\n`+
		`.*t=5.50\d*s +cron logs: t=first\nt=5.50\d*s +cron logs: second\n`, trace.String())
	require.NotContains(t, r.Transcript.String(), "charge")
}

func TestTracingDoesNotChangeARun(t *testing.T) {
	for seed := range uint64(5) {
		traced := allFaults
		traced.Trace = new(strings.Builder)
		for _, test := range []simtest.Test{testOf(chargeWithRetries), testOf(services)} {
			require.Equal(t, simtest.Try(t, allFaults, seed, test).Hash, simtest.Try(t, traced, seed, test).Hash, seed)
		}
	}
}

// childVariable is set in a process that a test has started to read its output.
const childVariable = "OVERLAY_TEST_CHILD"

// outputOfChild runs the calling test in a new process in dir, and returns its output.
func outputOfChild(t *testing.T, dir string, flags ...string) string {
	self, err := os.Executable()
	require.NoError(t, err)
	cmd := exec.Command(self, append([]string{"-test.run=^" + t.Name() + "$"}, flags...)...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), childVariable+"=1", "TMPDIR="+dir)
	out, _ := cmd.CombinedOutput() // the test may be meant to fail
	return string(out)
}

func TestReportShowsRequestsAndLogsOnce(t *testing.T) {
	if os.Getenv(childVariable) != "" {
		simtest.Run(t, onlyCuts, testOf(chargeWithRetries))
		return
	}
	dir, file := t.TempDir(), filepath.Join("testdata", "sim", t.Name()+".log")
	first := outputOfChild(t, dir, "-sim.seeds=100")
	seed := regexp.MustCompile(`-sim.seed=\w+`).FindString(first)
	require.NotEmpty(t, seed, first)
	for _, flag := range []string{seed, "-sim.replay=" + file} {
		out := outputOfChild(t, dir, flag)
		require.Regexp(t, `(?s)requests and logs around the faults.* simtest → bank: POST /charge.* !! cut-off: `+
			`.* bank logs: [^\n]* charge number 2\n.* simtest logs: [^\n]* the test counts \d\n`+
			`.* ## FAILED check: the buyer has paid twice`, out)
		for _, line := range []string{"charge number 2", `the test counts \d`} {
			require.Len(t, regexp.MustCompile(`(?m)^2000/.* `+line+`$`).FindAllString(out, -1), 1, out)
		}
	}
	transcript, err := os.ReadFile(filepath.Join(dir, file))
	require.NoError(t, err)
	require.NotContains(t, string(transcript), "charge")
}

func TestTraceOnStandardOutputIsNoLogOfAHost(t *testing.T) {
	if os.Getenv(childVariable) != "" {
		simtest.Try(t, sim.Config{Trace: os.Stdout}, 0, testOf(chargeWithRetries))
		return
	}
	out := outputOfChild(t, t.TempDir())
	require.Equal(t, 1, strings.Count(out, "bank logs:"), out)
}

func TestLogOfTheTestingPackageIsNoLogOfAMachine(t *testing.T) {
	if os.Getenv(childVariable) != "" {
		simtest.Try(t, sim.Config{Trace: t.Output()}, 0, testOf(func(w *simtest.World) {
			w.Host("idle", idle)
			t.Log("a remark")
		}))
		return
	}
	out := outputOfChild(t, t.TempDir(), "-test.v", "-test.timeout=1m")
	require.Contains(t, out, "--- PASS")
	require.Equal(t, 1, strings.Count(out, "a remark"), out)
}

// printingRecorder prints the log lines among a run's events.
type printingRecorder struct{ io.Writer }

func (printingRecorder) Record(e view.Event) {
	if strings.Contains(e.Text, " logs: ") {
		fmt.Println(e.Text)
	}
}

func TestOutputOfARecorderIsNoLogOfAMachine(t *testing.T) {
	if os.Getenv(childVariable) != "" {
		simtest.Try(t, sim.Config{Trace: printingRecorder{io.Discard}}, 0, testOf(chargeWithRetries))
		return
	}
	out := outputOfChild(t, t.TempDir())
	require.Equal(t, 1, strings.Count(out, "bank logs:"), out)
}
