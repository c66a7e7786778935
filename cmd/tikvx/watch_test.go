package main

import (
	"bufio"
	"bytes"
	"context"
	"io"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
)

// watchLines runs "tikvx watch", interrupts it after n lines, and returns them with the flag that resumes the watch.
func watchLines(t *testing.T, n int, args ...string) (lines string, resume []string) {
	t.Helper()
	ctx, cancel := context.WithCancelCause(t.Context())
	defer cancel(nil)
	output, out := io.Pipe()
	var stderr bytes.Buffer
	status := make(chan int, 1)
	go func() {
		defer out.Close()
		status <- run(ctx, append([]string{"watch"}, args...), streams{out: out, stderr: &stderr})
	}()
	for scanner := bufio.NewScanner(output); scanner.Scan(); {
		lines += scanner.Text() + "\n"
		if n--; n == 0 {
			cancel(interruption{os.Interrupt})
		}
	}
	require.Zero(t, <-status, stderr.String())
	hint := regexp.MustCompile(`^tikvx: to resume after the last change, use (--\w+) (\d+)\n$`)
	require.Regexp(t, hint, stderr.String())
	return regexp.MustCompile(`\d{15,}`).ReplaceAllString(lines, "TS"), hint.FindStringSubmatch(stderr.String())[1:]
}

func TestWatchPrintsChangesAndResumes(t *testing.T) {
	t.Parallel()
	u := cli{t: t, pd: cluster(t, sim.Config{})}
	u.expect("", "put", "user/a\tb", "one\n")
	u.expect("", "put", "other", "unwatched")
	u.expect("", "del", "user/a\tb")
	lines, resume := watchLines(t, 2, "--pd", u.pd, "--prefix", "user/", "--from", "1m")
	require.Equal(t, "TS\tput\tuser/a\\tb\tone\\n\nTS\tdelete\tuser/a\\tb\n", lines)
	require.Equal(t, "--from", resume[0])

	u.expect("", "put", "user/c", "\xff")
	u.expect("", "put", "user/c", "two")
	u.expect("", "del", "user/c")
	lines, resume = watchLines(t, 3, "--pd", u.pd, "--from", "user/", "--to", "user0", "--json", "--since", resume[1])
	require.Equal(t, strings.ReplaceAll(`{…"op":"put","key":"user/c","value_hex":"ff"}
{…"op":"put","key":"user/c","value":"two","previous_hex":"ff"}
{…"op":"delete","key":"user/c","previous":"two"}
`, "…", `"commit_ts":"TS","start_ts":"TS",`), lines)
	require.Equal(t, "--since", resume[0])
}

func TestWatchNamesTheFlagForALargeCommit(t *testing.T) {
	t.Parallel()
	u := cli{t: t, pd: cluster(t, sim.Config{})}
	u.expectWithInput(strings.Repeat("v", 1<<20), "", "put", "large", "-")
	status, out, stderr := call(t, "watch", "--pd", u.pd, "--prefix", "large", "--since", "1m", "--buffer", "1")
	require.Equal(t, statusUsage, status)
	require.Empty(t, out)
	require.Regexp(t, `^tikvx: to resume .* --since \d+\ntikvx: .*need a larger --buffer`, stderr)
}

func TestWatchRejectsInvalidFlags(t *testing.T) {
	pd := " --pd " + cluster(t, sim.Config{})
	requireErrors(t, map[string]string{
		"watch --prefix a":                      `2 ^no cluster is named`,
		"watch --prefix a --to b":               `2 ^--prefix and --from or --to exclude each other`,
		"watch --prefix a --from b":             `2 ^--from: neither a timestamp nor a time`,
		"watch --prefix a --from 1m --since 1m": `2 ^with --prefix, --from and --since exclude each other`,
		"watch --prefix a --since=":             `2 ^--since is empty`,
		"watch --prefix a --buffer 0":           `2 ^--buffer must be positive`,
		"watch --from b --to a":                 `2 ^--from and --to: end before start`,
		"watch --prefix receipt/" + pd:          `2 "r"`,

		"watch --prefix a --since 2100-01-01T00:00:00Z" + pd: `2 PD`,
	})
}
