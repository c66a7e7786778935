package proptest

import (
	"flag"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
)

// TestMain changes the defaults of rapid's flags: every run generates the same scripts, and a failure is printed as a
// script instead of being saved to a file.
func TestMain(m *testing.M) {
	for name, value := range map[string]string{"rapid.checks": "1000", "rapid.nofailfile": "true", "rapid.seed": "1"} {
		if err := flag.Set(name, value); err != nil {
			panic(err)
		}
	}
	os.Exit(m.Run())
}

var (
	// optimistic generates scripts of optimistic transactions.
	optimistic = scriptGenerator{calls: calls, txns: []string{"a", "a", "b", "c"}, faults: sim.OptimisticFaults}
	// locking generates scripts in which optimistic and pessimistic transactions lock keys.
	locking = scriptGenerator{
		calls: slices.Concat(calls, lockCalls, lockCalls), txns: []string{"a", "p1", "p1", "p2"},
		faults: sim.AllFaults,
	}
	// rawKeys generates scripts of calls on raw keys.
	rawKeys = scriptGenerator{calls: rawCalls, faults: sim.OptimisticFaults, raw: true}
)

// TestTransactions compares random sequences of transactional calls with a multi-version map.
func TestTransactions(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) { check(t, optimistic.script(t), nil) })
}

// TestLocks is like TestTransactions, but adds pessimistic transactions, and lock calls in optimistic transactions.
func TestLocks(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) { check(t, locking.script(t), nil) })
}

// TestRaw compares random sequences of calls on raw keys with the keys' possible states.
func TestRaw(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) { check(t, rawKeys.script(t), nil) })
}

// TestCheckerFindsWrongValue corrupts one returned value and expects the checker to report it.
func TestCheckerFindsWrongValue(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := rapid.SampledFrom([]*scriptGenerator{&optimistic, &locking, &rawKeys}).Draw(t, "kind").script(t)
		s.setup.faults = 0
		s.steps = slices.DeleteFunc(s.steps, func(s step) bool { return s.isOutage() })
		p, err := play(s, nil)
		require.NoError(t, err)
		var found []*app.KV
		for i := range p.results {
			if r := &p.results[i]; r.step.who != "all" && len(r.pairs) > 0 {
				found = append(found, &r.pairs[0])
			}
		}
		if len(found) > 0 {
			kv := rapid.SampledFrom(found).Draw(t, "wrong")
			kv.Value = slices.Concat(kv.Value, []byte("!"))
			require.NotEmpty(t, checkResults(s, p), "%s", s)
		}
	})
}

// TestScripts replays the scripts in testdata/scripts.
func TestScripts(t *testing.T) {
	files, err := filepath.Glob("testdata/scripts/*.txt")
	require.NoError(t, err)
	require.NotEmpty(t, files)
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) {
			text, err := os.ReadFile(file)
			require.NoError(t, err)
			s, err := parseScript(string(text))
			require.NoError(t, err)
			var trace io.Writer
			if testing.Verbose() {
				trace = t.Output()
			}
			check(t, s, trace)
		})
	}
}

func TestScriptTextRoundTrips(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		for _, d := range []*scriptGenerator{&locking, &rawKeys} {
			text := d.script(t).String()
			s, err := parseScript(text)
			require.NoError(t, err)
			require.Equal(t, text, s.String())
		}
	})
}

// check runs a script, and fails the test if a call returned a wrong result.
func check(t rapid.TB, s *script, trace io.Writer) {
	t.Helper()
	p, err := play(s, trace)
	if err != nil {
		t.Fatalf("%v in this script:\n%s", err, s)
	}
	if wrong := checkResults(s, p); len(wrong) > 0 {
		t.Fatalf("%s\nin this script:\n%s", strings.Join(wrong, "\n"), s)
	}
}
