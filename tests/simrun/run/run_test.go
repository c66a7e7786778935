package run

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/simrun/verdict"
)

const hashes = "testdata/hashes.txt"

// TestHashes compares a run of each scenario and workload with its recorded hash, and so detects any change in the
// behaviour of the client or the simulator. After an intended change, regenerate the file with UPDATE_HASHES=1 and give
// the reason in the commit.
func TestHashes(t *testing.T) {
	var got strings.Builder
	for _, name := range Names() {
		r := Run(name, 1, nil)
		require.Empty(t, r.Wrong, name)
		fmt.Fprintf(&got, "%s %d %016x\n", name, r.Events, r.Hash)
	}
	if os.Getenv("UPDATE_HASHES") == "1" {
		require.NoError(t, os.WriteFile(hashes, []byte(got.String()), 0o644))
	}
	want, err := os.ReadFile(hashes)
	require.NoError(t, err)
	require.Equal(t, string(want), got.String())
}

func TestRunsAreDeterministic(t *testing.T) {
	for _, name := range Selected(2, "") {
		require.Empty(t, Twice(name, 2), name)
	}
}

// A run is the same with and without its trace, and the trace is the same every time.
func TestTraceChangesNothing(t *testing.T) {
	var first, second bytes.Buffer
	a, b := Run("bank", 1, &first), Run("bank", 1, &second)
	require.Equal(t, Run("bank", 1, nil).Hash, a.Hash)
	require.Equal(t, a.Hash, b.Hash)
	require.NotZero(t, first.Len())
	require.Equal(t, first.String(), second.String())
}

func TestSweepsReportCoverage(t *testing.T) {
	sum := NewSweep()
	require.Len(t, sum.Marks.Missing(), NumMarks)
	for seed := range uint64(3) {
		sum.Add(new(Run("bank", seed, nil)))
	}
	require.NotEmpty(t, sum.Triples.Unreached())
	require.Contains(t, sum.Triples.String(), "txn.Commit/deciding Reply\n")
	require.Less(t, len(sum.Marks.Missing()), NumMarks)
	require.GreaterOrEqual(t, sum.Needed.Requests, sum.Needed.Txns)
	require.Contains(t, sum.Table(), "bank 3 runs: ")
}

// A scenario without a baseline would pass with any rate.
func TestEachScenarioHasABaseline(t *testing.T) {
	for _, name := range Names() {
		sum := NewSweep()
		for range 20 {
			sum.Add(&Report{Scenario: name, Subject: name, Lapses: []verdict.Lapse{{Cost: "new"}}})
		}
		require.Len(t, sum.Excess(), 1, name)
	}
}

// The settings are independent, except that GC needs transactions.
func TestEachWorkloadMeetsEachSetting(t *testing.T) {
	sum, all := NewSweep(), map[string]bool{}
	for seed := range uint64(5000) {
		trial := newTrial("workload", seed)
		startWorkload(trial, trial.pick(workloads...))
		sum.Add(new(trial.finish()))
		for _, setting := range trial.Settings {
			all[setting] = true
		}
	}
	for _, kind := range workloads {
		w := kind.create()
		for setting := range all {
			require.Equal(t, setting != "GC" || !w.RawKeys(), sum.met[w.Name()][setting] > 0, "%s: %s", w.Name(), setting)
		}
	}
}

// The bound counts from the timeout of the last request that a fault may have dropped. Taking longer than usual is only
// a lapse.
func TestOnlyTheGenerousBoundFailsARun(t *testing.T) {
	for _, c := range []struct {
		takes, dropped time.Duration
		lapses, wrong  int
	}{
		{time.Second, 0, 0, 0}, {9 * time.Second, 0, 1, 0}, {11 * time.Second, 0, 0, 1},
		{39 * time.Second, 30 * time.Second, 1, 0},
	} {
		trial := newTrial("bound", 1)
		w := trial.start(setup{})
		trial.observer.Submitted(&sim.Attempt{
			Client: w.Client("c"), Header: &ports.Header{}, Request: &ports.GetRequest{}, Deadline: w.Now().Add(c.dropped),
		})
		trial.endFaults()
		trial.do("the task", time.Second, func(task *sim.Task) { task.Sleep(c.takes) })
		r := trial.finish()
		require.Len(t, r.Lapses, c.lapses, "%+v", c)
		require.Len(t, r.Wrong, c.wrong, "%+v", c)
	}
}

// Faults explain timeouts, but not a workload's complaint about what it has read.
func TestFaultsExplainOnlySomeErrors(t *testing.T) {
	trial := newTrial("errors", 1)
	trial.start(setup{})
	require.True(t, trial.explains(fmt.Errorf("account 1: %w", app.ErrUnavailable)))
	require.False(t, trial.explains(fmt.Errorf("account 1: %w", app.ErrNotFound)))
	require.False(t, trial.explains(errors.New("a torn read")))
	require.Len(t, trial.finish().Wrong, 2)
}
