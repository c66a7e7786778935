// Package cli uses the command-line tool as scripts do.
package cli

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/tests/compat/tool"
)

// command is the path of the command tikvx.
var command string

func TestMain(m *testing.M) { os.Exit(tool.Main(m, &command)) }

// run returns the status, the output and the messages of a command line.
func run(t *testing.T, args ...string) (status int, out, problems string) {
	t.Helper()
	cmd := exec.Command(command, args...)
	var o, p bytes.Buffer
	cmd.Stdout, cmd.Stderr = &o, &p
	err := cmd.Run()
	if exit := (*exec.ExitError)(nil); err != nil && !errors.As(err, &exit) {
		require.NoError(t, err)
	}
	return cmd.ProcessState.ExitCode(), o.String(), p.String()
}

func TestCommands(t *testing.T) {
	t.Setenv("TIKVX_PD", newOperator(t).pd)
	raw := " --raw --pd " + newOperator(t, "--raw").pd
	for _, line := range []string{
		"put k v", "put k v" + raw, "put k v --ttl 1h" + raw, "del k", "del k" + raw, "scan",
		"scan --prefix a --limit 5 --reverse --keys-only" + raw, "scan --from a --to b --timeout 20s",
	} {
		status, out, problems := run(t, strings.Fields(line)...)
		require.Zero(t, status, "%s: %s", line, problems)
		require.Empty(t, out, line)
	}
	for _, line := range []string{"get k", "get k" + raw} {
		status, out, problems := run(t, strings.Fields(line)...)
		require.Equal(t, 1, status, line)
		require.Empty(t, out, line)
		require.True(t, strings.HasPrefix(problems, "tikvx: key not found"), "%s: %s", line, problems)
	}
}

// Errors have a status and a line that begins with the name of the program. Its text may change.
func TestMistakes(t *testing.T) {
	t.Setenv("TIKVX_PD", newOperator(t).pd)
	for _, line := range []string{
		"get", "put k", "del", "scan k", "demo k", "fetch k", "get k --limit 1", "scan --limit 0", "scan --from b --to a",
		"scan --prefix a --to b", "put k v --ttl 1h", "demo --for 0s", "get k --timeout 1ns",
	} {
		status, out, problems := run(t, strings.Fields(line)...)
		require.NotZero(t, status, line)
		require.Empty(t, out, line)
		require.True(t, strings.HasPrefix(problems, "tikvx: "), "%s: %s", line, problems)
	}
}

func TestHelp(t *testing.T) {
	for line, words := range map[string]string{
		"--help":      "get put del scan demo --pd --timeout --ca --cert --key",
		"get --help":  "--raw",
		"put --help":  "--raw --ttl",
		"del --help":  "--raw",
		"scan --help": "--raw --prefix --from --to --limit --reverse --keys-only",
		"demo --help": "--for --seed",
	} {
		status, out, _ := run(t, strings.Fields(line)...)
		require.Zero(t, status, line)
		require.Subset(t, strings.Fields(out), strings.Fields(words), line)
	}
	_, out, _ := run(t, "scan", "--help")
	require.Contains(t, out, "(default 100)")
	require.Contains(t, out, "(default 10s)")
	_, out, _ = run(t, "demo", "--help")
	require.Contains(t, out, "(default 5s)")
	require.Contains(t, out, "(default 1)")
	_, out, _ = run(t)
	require.Regexp(t, `(?s)^Read and write a TiKV cluster\..* scan `, out)
	status, out, _ := run(t, "completion", "bash")
	require.Zero(t, status)
	require.NotEmpty(t, out)
}

// The demonstration ends with a line of names and numbers.
func TestDemo(t *testing.T) {
	status, out, problems := run(t, "demo", "--for", "1s", "--seed", "3")
	require.Zero(t, status, problems)
	require.True(t, strings.HasPrefix(out, "faults: "), out)
	last := `\ndemo: ok transfers=[1-9]\d* conflicts=\d+ unknown=\d+ lost=\d+ wrong=0 total=100000 expected=100000\n$`
	require.Regexp(t, last, out)
}
