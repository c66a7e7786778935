package main

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
)

func TestEveryFlagKeepsOrRejectsARepeatedValue(t *testing.T) {
	values := map[string][2]string{"bool": {"false", "true"}, "duration": {"1s", "2s"}}
	var visit func(*cobra.Command)
	visit = func(cmd *cobra.Command) {
		for _, flag := range flagsOf(cmd.LocalFlags().VisitAll) {
			pair, isSpecial := values[flag.Value.Type()]
			if !isSpecial {
				pair = [2]string{"1", "2"}
			}
			first, second := "--"+flag.Name+"="+pair[0], "--"+flag.Name+"="+pair[1]
			require.NoError(t, cmd.ParseFlags([]string{first, second}))
			parsed := flag.Value.String()
			require.NoError(t, checkRepeatedFlags(cmd, []string{first, first}), first)
			err := checkRepeatedFlags(cmd, []string{first, second})
			require.Equal(t, parsed, flag.Value.String(), first)
			resumes := cmd.Name() == "scan" && flag.Name == "after"
			if parsed == "[1,2]" || resumes || slices.Contains(overridableFlags, flag.Name) {
				require.NoError(t, err, first)
			} else {
				require.Error(t, err, first)
			}
		}
		for _, sub := range cmd.Commands() {
			visit(sub)
		}
	}
	visit(rootCommand(&target{}))
}

func TestRepeatedFlagIsRejected(t *testing.T) {
	defaultCluster(t)
	t.Chdir(t.TempDir())
	requireErrors(t, map[string]string{
		"dump --prefix user/ --prefix order/":  `2 ^--prefix is repeated with different values; give it once`,
		"dump -o a --output b":                 `2 ^--output is repeated`,
		"scan --prefix a --prefix b --after b": `2 ^--prefix is repeated`,
		"--keyspace a del k --keyspace b":      `2 ^--keyspace is repeated`,
	})
	files, err := os.ReadDir(".")
	require.NoError(t, err)
	require.Empty(t, files)

	status, out, stderr := callWith(t, "put a 1\nscan --prefix a\nscan --prefix a --prefix b\ncommit\n", "shell")
	require.Equal(t, statusUsage, status)
	require.Empty(t, out)
	require.Contains(t, stderr, "line 3: --prefix is repeated")
}

func TestHarmlessRepetitionsAreAccepted(t *testing.T) {
	u := cli{t: t, pd: cluster(t, sim.Config{})}
	for _, line := range []string{
		"--timeout 1m put k v --timeout 2m", "scan --prefix a --prefix a --limit 1 --limit 2",
		`scan --prefix ä --key-format escaped --prefix \xc3\xa4 --after \xc3\xa4`,
	} {
		u.expect("", strings.Fields(line)...)
	}
	u.expectWithInput("put a 1\nput b 2\nscan --prefix a\nscan --prefix b\ncommit\n", "a\t1\nb\t2\n", "shell")
	for _, line := range []string{"put --pd " + u.pd + " --raw=false -- k --raw", "__complete scan --to a --to b --pre"} {
		status, _, stderr := call(t, strings.Fields(line)...)
		require.Zero(t, status, stderr)
	}
}
