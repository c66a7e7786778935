package main

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"
)

func TestEveryFlagKeepsOrReportsARepeatedValue(t *testing.T) {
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
			require.Empty(t, repeatedFlagWarnings(cmd, []string{first, first}), first)
			warnings := repeatedFlagWarnings(cmd, []string{first, second, first, second})
			require.Equal(t, parsed, flag.Value.String(), first)
			if parsed == "[1,2]" || cmd.Name() == "scan" && flag.Name == "after" {
				require.Empty(t, warnings, first)
			} else {
				require.Len(t, warnings, 1, first)
			}
		}
		for _, sub := range cmd.Commands() {
			visit(sub)
		}
	}
	visit(rootCommand(&target{}))
}

func TestRepeatedFlagChangesOnlyStandardError(t *testing.T) {
	defaultCluster(t)
	const warning = " is repeated with different values; only the last one is used\n"
	for line, want := range map[string]string{
		"--timeout 1m put k v --timeout 2m":                                           "tikvx: warning: --timeout" + warning,
		"--timeout 1m put k v --timeout 60s":                                          "",
		"put --timeout=1m -- k --timeout=2m":                                          "",
		"scan --prefix a --prefix b --after b":                                        "tikvx: warning: --prefix" + warning,
		"scan --prefix ä --key-format escaped --prefix \\xc3\\xa4 --after \\xc3\\xa4": "",
		"__complete put --timeout=1m --timeo":                                         "",
	} {
		status, _, stderr := call(t, strings.Fields(line)...)
		require.Zero(t, status, stderr)
		require.Contains(t, stderr, want, line)
		require.Equal(t, want != "", strings.Contains(stderr, warning), line)
	}
	script := "put a 1\nput b 2\nscan --prefix a\nscan --prefix b\nscan --prefix a --prefix b\ncommit\n"
	status, out, stderr := callWith(t, script, "shell")
	require.Zero(t, status, stderr)
	require.Equal(t, "a\t1\nb\t2\nb\t2\n", out)
	require.Contains(t, stderr, "warning: line 5: --prefix"+warning)
	require.Equal(t, 1, strings.Count(stderr, warning))
}
