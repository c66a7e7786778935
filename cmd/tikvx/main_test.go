package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/serve"
	"github.com/tikvx/tikvx/ports/porttest"
	"github.com/tikvx/tikvx/tests/support/s3env"
)

// program is the executable name under which the test binary runs main instead of the tests; see [install].
const program = "tikvx"

func TestMain(m *testing.M) {
	if filepath.Base(os.Args[0]) == program {
		if os.Getenv(unattendedVariable) != "" {
			os.Args = append(os.Args[:1], unattended(os.Args[1:])...)
		}
		if os.Getenv(reportsInterruptVariable) != "" {
			reportInterrupt()
		}
		main()
	}
	// By default the race detector makes each child process sleep for a second at exit.
	if err := os.Setenv("GORACE", os.Getenv("GORACE")+" atexit_sleep_ms=0"); err != nil {
		panic(err)
	}
	for _, variable := range []string{endpointsVariable, caVariable, certVariable, keyVariable} {
		if err := os.Unsetenv(variable); err != nil {
			panic(err)
		}
	}
	// No server listens on port 0. A test with a bucket names its own.
	if err := s3env.Isolate("127.0.0.1:0"); err != nil {
		panic(err)
	}
	goleak.VerifyTestMain(m)
}

// reportsInterruptVariable makes a child process call reportInterrupt.
const reportsInterruptVariable = "TIKVX_TEST_REPORTS_INTERRUPT"

// reportInterrupt prints a line to standard error once the process has caught SIGINT.
func reportInterrupt() {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, os.Interrupt)
	go func() { fmt.Fprintln(os.Stderr, <-signals) }()
}

// unattendedVariable is the environment variable that makes the program apply [unattended] to its arguments.
const unattendedVariable = "TIKVX_TEST_UNATTENDED"

// unattended adds flags so that a documented command neither prompts for confirmation nor waits for GC rounds.
// TestGCIsInterrupted covers the latter.
func unattended(args []string) []string {
	cmd, _, err := rootCommand(&target{}).Find(args)
	switch {
	case err != nil || slices.Contains(args, "--"):
		return args
	case cmd.Flags().Lookup("yes") != nil:
		return append(args, "--yes")
	case cmd.Name() == "gc":
		if i := slices.Index(args, "--every"); i >= 0 {
			args = slices.Delete(args, i, i+2)
		}
		return append(args, "--dry-run")
	}
	return args
}

// call runs a command line in this process, and returns its exit status and output.
func call(t *testing.T, args ...string) (status int, out, stderr string) {
	t.Helper()
	return callWith(t, "", args...)
}

// callWith is like call, with the given standard input.
func callWith(t *testing.T, input string, args ...string) (status int, out, stderr string) {
	t.Helper()
	return cli{t: t}.call(input, args...)
}

// call is like [callWith], with the sleep of u.
func (u cli) call(input string, args ...string) (status int, out, stderr string) {
	var o, p bytes.Buffer
	status = run(u.t.Context(), args, streams{in: strings.NewReader(input), out: &o, stderr: &p, sleep: u.sleep})
	return status, o.String(), p.String()
}

// cluster serves a simulated cluster and returns its PD endpoint.
func cluster(t *testing.T, cfg sim.Config) string {
	t.Helper()
	return servedCluster(t, cfg).PD()
}

func servedCluster(t *testing.T, cfg sim.Config) *serve.Cluster {
	t.Helper()
	w, err := sim.New(cfg)
	require.NoError(t, err)
	c, err := serve.Start(w, serve.Config{})
	require.NoError(t, err)
	t.Cleanup(c.Close)
	return c
}

// steppedCLI returns commands that step PD's clock instead of waiting for it.
func steppedCLI(t *testing.T, c *serve.Cluster) cli {
	return cli{t: t, pd: c.PD(), sleep: func(_ context.Context, d time.Duration) error {
		c.Do(func(w *sim.World) { w.StepClock(d) })
		return nil
	}}
}

// defaultCluster serves a simulated cluster for the test's commands that have no --pd.
func defaultCluster(t *testing.T) {
	t.Helper()
	t.Setenv(endpointsVariable, cluster(t, sim.Config{}))
}

// cli runs commands against one cluster.
type cli struct {
	t         *testing.T
	pd        string
	extraArgs []string
	sleep     func(context.Context, time.Duration) error
}

// expect runs a command and requires that it succeeds, prints want, and writes nothing to standard error.
func (u cli) expect(want string, args ...string) {
	u.t.Helper()
	u.expectWithInput("", want, args...)
}

// expectWithInput is like expect, with the given standard input.
func (u cli) expectWithInput(input, want string, args ...string) {
	u.t.Helper()
	args = append(append(args, "--pd", u.pd), u.extraArgs...)
	status, out, stderr := u.call(input, args...)
	require.Zero(u.t, status, stderr)
	require.Equal(u.t, want, out)
	require.Empty(u.t, stderr)
}

// Each error is printed as one line with a single "tikvx: " prefix and a hint, and has the documented exit status.
func TestErrorsAreOneLineWithHint(t *testing.T) {
	down := porttest.Refusing(t)
	requireErrors(t, map[string]string{
		"get":                                `2 ^usage: tikvx get KEY \[flags\] \(see tikvx get --help\)$`,
		"put k":                              `2 ^usage: tikvx put KEY VALUE \[flags\] \(see`,
		"put a hello world":                  `2 ^usage: tikvx put .*; if a value has spaces, put it in quotes`,
		"scan k":                             `2 ^usage: tikvx scan \[flags\]; select keys with --prefix, or with --from`,
		"delete-range a b":                   `2 ^usage: .*; select keys with --prefix, or with --from and --to \(see`,
		"leases k":                           `2 ^usage: .*; select keys with --prefix \(see`,
		"demo now":                           `2 ^usage: tikvx demo \[flags\] \(see`,
		"serve now":                          `2 ^usage: tikvx serve \[flags\] \(see`,
		"ping":                               `2 ^no cluster is named: give PD's address with --pd or in TIKVX_PD; `,
		"ping --pd " + down:                  `3 ^open: unavailable: .*refused.*\(is PD running there\?`,
		"zebra k":                            `2 ^unknown command "zebra" \(see tikvx --help\)$`,
		"gett k":                             `2 ^unknown command "gett"; did you mean get\?`,
		"get k --limit 1":                    `2 ^unknown flag: --limit \(see`,
		"put k -5":                           `2 ^unknown shorthand flag.*arguments that begin with - go after --, as in `,
		"scan --limit many":                  `2 ^invalid argument "many".*\(see`,
		"scan --sample 0":                    `2 ^--sample must be positive`,
		"scan --sample 2 --raw":              `2 ^--sample and --raw cannot be used together`,
		"scan --limit 0":                     `2 ^--limit must be positive; --all`,
		"scan --limit 5 --all":               `2 ^--limit and --all cannot be used together \(see`,
		"help zebra":                         `2 ^unknown command "zebra" \(see tikvx help --help\)$`,
		"help gett":                          `2 ^unknown command "gett"; did you mean get\?`,
		"completion csh":                     `2 ^unknown shell "csh"`,
		"completion bash twice":              `2 ^usage: tikvx completion bash`,
		"scan --prefix a --to b":             `2 ^--prefix cannot be used with --from or --to \(see`,
		"scan --hex --json":                  `2 ^--json and --hex cannot be used together \(see`,
		"put k v --ttl 1h":                   `2 ^--ttl needs --raw: transactional keys do not expire \(see`,
		"demo --for 0s":                      `2 ^--for must be positive \(see`,
		"serve --listen 2379":                `2 ^--listen "2379" is not host:port \(see`,
		"serve --listen :2379":               `2 ^--listen names no specific host`,
		"serve --stores 0":                   `2 ^--stores must be positive`,
		"get k --timeout -1s":                `2 ^--timeout is negative; use 0 for no limit`,
		"get k --pd=":                        `2 ^--pd is empty \(see`,
		"get k --pd " + down + ",":           `2 ^--pd has an empty endpoint \(see`,
		"get k --timeout 300ms --pd " + down: `3 ^open: unavailable: .*` + down + `.*\(is PD running there\?`,
		"gc --keep 1h --timeout 300ms --pd " + down: `3 ^open: unavailable: .*\(is PD running there\?`,
	})
	defaultCluster(t)
	requireErrors(t, map[string]string{
		"scan --from b --to a":        `2 ^--from and --to: end before start \(see`,
		"get --key-format hex 0x":     `2 ^KEY: empty \(see`,
		"put k --value-format hex 0x": `2 ^VALUE: empty; --allow-empty allows it \(see`,
		"get k --timeout 1ns":         `3 ^.*: unavailable: deadline passed`,
	})
}

func TestAdminCommandsRejectInvalidFlags(t *testing.T) {
	requireErrors(t, map[string]string{
		"gc":                                      `2 ^--keep is missing: say .* example 10m \(see tikvx gc --help\)$`,
		"gc now --keep 1h":                        `2 ^usage: tikvx gc --keep TIME \[flags\] \(see`,
		"gc --keep 10":                            `2 ^invalid argument "10"`,
		"gc --keep -1h":                           `2 ^--keep must be positive`,
		"gc --keep 1h --every 0":                  `2 ^--every must be positive`,
		"gc --keep 1h --every 1m --once":          `2 ^--every cannot be used with --once or --dry-run`,
		"gc --keep 1h":                            `2 ^no cluster is named`,
		"gc status":                               `2 ^no cluster is named`,
		"stores":                                  `2 ^no cluster is named`,
		"regions --from b --to a":                 `2 ^--from and --to: end before start \(see`,
		"regions --prefix a --to b":               `2 ^--prefix cannot be used with --from or --to \(see`,
		"barriers set b":                          `2 ^--ttl is missing: .*24h, or 0 for no expiry \(see`,
		"barriers set b --ttl -1h":                `2 ^--ttl is negative`,
		"barriers set b --ttl 1h --at noon":       `2 ^--at: not a valid time; give a date and time \(2026`,
		"keyspaces state app gone":                `2 ^STATE "gone" must be one of enabled, disabled, archived, tombstone`,
		"delete-range":                            `2 ^no range is named: select keys with --prefix`,
		"delete-range --all --raw --all-versions": `2 ^--raw and --all-versions cannot be used together`,
		"external-timestamp set":                  `2 ^usage: tikvx external-timestamp set TIME`,
		"raw checksum":                            `2 ^no cluster is named`,
		"raw sums":                                `2 ^unknown command "sums"`,
		"raw scan-ranges a b c":                   `2 ^usage: tikvx raw scan-ranges START END`,
		"raw scan-ranges a b --limit -1":          `2 ^--limit is negative`,
		"raw scan-ranges 61 b --key-format hex":   `2 ^argument 2: `,
		"raw coprocessor sum a b":                 `2 ^usage: .*; select keys with .*, put it in quotes \(see`,
		"raw coprocessor sum":                     `2 ^usage: tikvx raw coprocessor PLUGIN DATA`,
	})
}

func requireErrors(t *testing.T, cases map[string]string) {
	t.Helper()
	for line, want := range cases {
		t.Run(line, func(t *testing.T) {
			status, out, stderr := call(t, strings.Fields(line)...)
			require.Empty(t, out)
			text, named := strings.CutPrefix(stderr, "tikvx: ")
			require.True(t, named, stderr)
			wanted, pattern, _ := strings.Cut(want, " ")
			require.Equal(t, wanted, fmt.Sprint(status), stderr)
			require.Regexp(t, pattern, strings.TrimSuffix(text, "\n"))
			require.Equal(t, 1, strings.Count(stderr, "\n"), stderr)
			require.NotContains(t, text, "tikvx: ")
		})
	}
}

func TestHintsMatchErrors(t *testing.T) {
	explained := func(err error) string { return explain(err, "tikvx get") }
	unknown := &tikvx.Error{Code: tikvx.ErrUnavailable, Op: "put", Outcome: tikvx.Unknown}
	require.Contains(t, explained(unknown), "put: unavailable; outcome unknown (the write may have happened")
	large := &tikvx.Error{
		Code: tikvx.ErrTooLarge, Op: "put", Outcome: tikvx.Aborted, Argument: "transaction", Size: 7, Limit: 5,
	}
	require.Equal(t, "put: too large (transaction): 7 bytes, limit 5; split the transaction", explained(large))
	late := &tikvx.Error{Code: tikvx.ErrUnavailable, Op: "get", Outcome: tikvx.Aborted}
	require.Contains(t, explained(late), "(are all stores up?")
	lock := &tikvx.Error{Code: tikvx.ErrUnsupported, Op: "get", Outcome: tikvx.Aborted}
	require.Contains(t, explained(lock), "(another program left a lock")
	old := &tikvx.Error{Code: tikvx.ErrUnsupported, Op: "get", Text: "the server is too old for this"}
	require.NotContains(t, explained(old), "lock")
	internal := &tikvx.Error{Code: tikvx.ErrInternal, Op: "get", Outcome: tikvx.Aborted}
	require.Equal(t, "get: internal error", explained(internal))
	require.Equal(t, "audit: get: internal error", explained(fmt.Errorf("audit: %w", internal)))
	require.Equal(t, "open: context canceled (interrupted)", explained(fmt.Errorf("open: %w", context.Canceled)))
}

func TestErrorsMapToExitStatuses(t *testing.T) {
	failure := func(c tikvx.Code, o tikvx.Outcome) error {
		return fmt.Errorf("put: %w", &tikvx.Error{Code: c, Op: "put", Outcome: o})
	}
	for _, c := range []struct {
		want int
		err  error
	}{
		{1, tikvx.ErrNotFound},
		{2, usageError("wrong")},
		{2, failure(tikvx.ErrMisuse, tikvx.NotApplied)},
		{2, failure(tikvx.ErrTooLarge, tikvx.NotApplied)},
		{3, failure(tikvx.ErrUnavailable, tikvx.NotApplied)},
		{4, failure(tikvx.ErrUnavailable, tikvx.Unknown)},
		{4, failure(tikvx.ErrTooOld, tikvx.Unknown)},
		{5, failure(tikvx.ErrRejected, tikvx.NotApplied)},
		{5, errors.New("disk full")},
	} {
		require.Equal(t, c.want, statusOf(c.err), "%v", c.err)
	}
	require.Equal(t, 130, statusOfSignal(os.Interrupt))
	require.Equal(t, 143, statusOfSignal(syscall.SIGTERM))
}

// Control characters from the command line are escaped in messages, so that they cannot affect a terminal.
func TestMessagesAreOneLineOfText(t *testing.T) {
	status, out, stderr := call(t, "\x1b]0;title\a\nnext")
	require.Equal(t, 2, status)
	require.Empty(t, out)
	require.NotContains(t, stderr, "\x1b")
	_, _, stderr = call(t, "get", "--\x1b[31m\u202e")
	require.Equal(t, `tikvx: unknown flag: --\x1b[31m\u202e (see tikvx get --help)`+"\n", stderr)
	require.Equal(t, "one; two", oneLine("one\n\n\ttwo\n"))
}

func TestHelpListsCommandsInGroups(t *testing.T) {
	status, out, stderr := call(t, "--help")
	require.Zero(t, status, stderr)
	require.Regexp(t, `\nKeys:\n(  .*\n)*  get `, out)
	require.Regexp(t, `\nAdditional Commands:\n  completion .*\n  help .*\n\n`, out, "every other command has a group")
}

func TestVersion(t *testing.T) {
	status, out, stderr := call(t, "--version")
	require.Zero(t, status, stderr)
	require.Regexp(t, `^tikvx \S+ go\S+ \w+/\w+\n$`, out)
}

// Shell completion offers file names only for the flags that take a file.
func TestOnlyFileFlagsCompleteFiles(t *testing.T) {
	const byDefault, noFiles = ":0\n", ":4\n"
	for line, want := range map[string]string{
		"get |": noFiles, "put k |": noFiles, "scan --prefix |": noFiles, "--pd |": noFiles,
		"get --output |": byDefault, "get --ca |": byDefault,
		"put k --value-format |": "bytes\ntext\nhex\nescaped\n" + noFiles,
	} {
		var args []string
		for word := range strings.FieldsSeq("__complete " + line) {
			args = append(args, strings.Trim(word, "|"))
		}
		status, out, _ := call(t, args...)
		require.Zero(t, status, line)
		require.Equal(t, want, out, line)
	}
}

// A command that waits for its standard input can be interrupted.
func TestInterruptedInput(t *testing.T) {
	input, typing := io.Pipe()
	ctx, cancel := context.WithCancelCause(t.Context())
	timer := time.AfterFunc(time.Millisecond, func() { cancel(interruption{os.Interrupt}) })
	defer timer.Stop()
	var out, stderr bytes.Buffer
	require.Equal(t, 130, run(ctx, []string{"put", "k", "-"}, streams{in: input, out: &out, stderr: &stderr}))
	require.Equal(t, "tikvx: context canceled (interrupted)\n", stderr.String())
	require.NoError(t, typing.Close())
}
