package main

import (
	"bufio"
	"bytes"
	"context"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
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
	hint := regexp.MustCompile(`(?m)^tikvx: to resume after the last change, use (--\w+) (\d+)\n\z`)
	require.Regexp(t, hint, stderr.String())
	fromIsTime := slices.Contains(args, "--prefix") && slices.Contains(args, "--from")
	require.Equal(t, fromIsTime, strings.HasPrefix(stderr.String(), "tikvx: with --prefix, --from is read as the start"))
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

func TestWatchPrintsTheSnapshotOfOneKey(t *testing.T) {
	t.Parallel()
	u := cli{t: t, pd: cluster(t, sim.Config{FeedInterval: 10 * time.Millisecond})}
	u.expect("", "put", "limit", "1")
	u.expect("", "put", "limits", "unwatched")
	lines, resume := watchLines(t, 3, "--pd", u.pd, "limit", "--snapshot")
	require.Equal(t, "TS\treset\nTS\tput\tlimit\t1\nTS\tcomplete\n", lines)

	u.expect("", "del", "limit")
	lines, _ = watchLines(t, 1, "--pd", u.pd, "limit", "--snapshot", "--since", resume[1])
	require.Equal(t, "TS\tdelete\tlimit\n", lines)
	lines, _ = watchLines(t, 2, "--pd", u.pd, "limit", "--snapshot", "--json", "--since", "2025-01-01T00:00:00Z")
	require.Equal(t, `{"commit_ts":"TS","op":"reset"}`+"\n"+`{"commit_ts":"TS","op":"complete"}`+"\n", lines)
}

// goneReader is the standard output of a process whose reader has exited.
type goneReader struct{}

func (goneReader) Write([]byte) (int, error) { return 0, syscall.EPIPE }

func TestWatchPrintsItsPositionWhenItsReaderHasGone(t *testing.T) {
	t.Parallel()
	u := cli{t: t, pd: cluster(t, sim.Config{FeedInterval: 10 * time.Millisecond})}
	u.expect("", "put", "limit", "1")
	var stderr bytes.Buffer
	args := []string{"watch", "--pd", u.pd, "limit", "--since", "1m"}
	run(t.Context(), args, streams{out: goneReader{}, stderr: &stderr})
	require.Contains(t, stderr.String(), "to resume after the last change, use --since ")
}

func TestWatchSaysOnceWhatItWaitsFor(t *testing.T) {
	var stderr bytes.Buffer
	notes := stallNotes{to: &streams{stderr: &stderr}}
	for _, waiting := range []string{"", "PD", "PD"} {
		notes.OnWatchProgress(t.Context(), tikvx.WatchProgress{Lag: 16 * time.Second, Waiting: waiting})
	}
	require.Equal(t, "tikvx: warning: the watch is 16s behind, and waits for PD\n", stderr.String())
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
		"watch --prefix a --to b":               `2 ^--prefix cannot be used with --from or --to`,
		"watch --prefix a --from b":             `2 ^--from: not a valid time`,
		"watch --prefix a --from 1m --since 1m": `2 ^with --prefix, --from means the same as --since; give only one`,
		"watch --prefix a --since=":             `2 ^--since is empty`,
		"watch --prefix a --buffer 0":           `2 ^--buffer must be positive`,
		"watch --from b --to a":                 `2 ^--from and --to: end before start`,
		"watch --prefix receipt/" + pd:          `2 ^--prefix: .*"r"`,
		"watch --from a" + pd:                   `2 ^--from: .*"r"`,
		"watch receipt" + pd:                    `2 ^KEY: .*"r"`,
		"watch" + pd:                            `2 ^no KEY, --prefix, --from or --to limits the range: .*"r"`,
		"watch a b":                             `2 ^usage: tikvx watch \[KEY\]`,
		"watch a --from 1m":                     `2 ^KEY cannot be used with --prefix, --from or --to; .*--since`,

		"watch --prefix a --since 2100-01-01T00:00:00Z" + pd: `2 ^--since: PD`,
	})
}
