package main

import (
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
)

// All requests are lost, so the number of regions that get a request is the concurrency limit of --parallel.
func TestParallelLimitsConcurrency(t *testing.T) {
	for verb, args := range map[string][]string{
		"DeleteRange":               {"delete-range", "--all-versions", "--yes"},
		"Scan":                      {"gc", "estimate"},
		"ScanLock":                  {"locks", "--resolve"},
		"PrepareFlashbackToVersion": {"flashback", "--yes", "--job", filepath.Join(t.TempDir(), "job.json")},
	} {
		t.Run(args[0], func(t *testing.T) {
			t.Parallel()
			var trace strings.Builder
			cfg := sim.Config{Splits: [][]byte{[]byte("k1"), []byte("k2"), []byte("k3"), []byte("k4")}, Trace: &trace}
			c := clusterWithFaults(t, cfg, "lose-request times=1000 verb="+verb)
			if args[0] == "flashback" {
				c.Do(func(w *sim.World) { args = append(args, "--at", fmt.Sprint(uint64(w.Reserve(1)))) })
			}
			args = append(args, "--prefix", "k", "--parallel", "2", "--timeout", "2s", "--pd", c.PD())
			status, _, stderr := call(t, args...)
			require.Contains(t, []int{statusUnreachable, statusUnknown}, status, stderr)
			regions := map[string]bool{}
			c.Do(func(*sim.World) {
				for _, region := range regexp.MustCompile(verb+` r\d+`).FindAllString(trace.String(), -1) {
					regions[region] = true
				}
			})
			require.Len(t, regions, 2)
		})
	}
}

func TestInvalidParallelIsRejected(t *testing.T) {
	for line, want := range map[string]string{
		"delete-range --all --parallel 2":                "--parallel needs --all-versions",
		"delete-range --all --all-versions --parallel 0": "not a number from 1 to 64",
		"locks --waits --parallel 2":                     "cannot be used with",
		"locks --resolve --parallel 65":                  "not a number from 1 to 64",
		"gc --keep 1m --parallel 65":                     "not a number from 1 to 64",
		"flashback --parallel many":                      "not a number from 1 to 64",
	} {
		status, _, stderr := call(t, strings.Fields(line)...)
		require.Equal(t, statusUsage, status, line)
		require.Contains(t, stderr, want, line)
	}
}
