//go:build unix

package main

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/creack/pty"
	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/ports/porttest"
)

// install links the test binary as "tikvx" in a new directory, and returns the directory.
func install(t *testing.T) (folder string) {
	t.Helper()
	self, err := os.Executable()
	require.NoError(t, err)
	folder = t.TempDir()
	require.NoError(t, os.Symlink(self, filepath.Join(folder, program)))
	return folder
}

// process returns a command that runs tikvx as a child process.
func process(t *testing.T, args ...string) *exec.Cmd {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), filepath.Join(install(t), program), args...)
	cmd.Env = append(os.Environ(), "GOCOVERDIR="+t.TempDir())
	return cmd
}

// A range command shows a progress bar of regions, but only on a terminal.
func TestProgressOfJobs(t *testing.T) {
	var splits [][]byte
	for i := range 99 {
		splits = append(splits, fmt.Appendf(nil, "%02d", i+1))
	}
	pd := cluster(t, sim.Config{Splits: splits})
	status, text := onTerminal(t, "locks", "--resolve", "--pd", pd).end()
	require.Zero(t, status, text)
	require.Regexp(t, `^\rremoving locks +0% \| +\| \(0/100\) .*\r.* 64% .*\(64/100\).*\r +\r0 locks removed\n$`, text)
	status, out, stderr := call(t, "locks", "--resolve", "--pd", pd)
	require.Zero(t, status, stderr)
	require.Equal(t, "0 locks removed\n", out)
	require.Empty(t, stderr)
}

// On a terminal, a GC round shows its current phase and how long it waits.
func TestProgressOfGC(t *testing.T) {
	s := onTerminal(t, "gc", "--keep", "10m", "--once", "--pd", clusterAfterGC(t, false))
	s.await("waiting for all clients: this takes 1m40s")
	s.press("\x03")
	status, shown := s.end()
	require.Equal(t, 130, status, shown)
}

// terminal is a pseudo-terminal on which a command runs.
type terminal struct {
	t    *testing.T
	cmd  *exec.Cmd
	keys *os.File

	mu     sync.Mutex
	output bytes.Buffer
	change chan struct{}
	done   chan struct{}
}

func onTerminal(t *testing.T, args ...string) *terminal {
	t.Helper()
	s := &terminal{t: t, cmd: process(t, args...), change: make(chan struct{}, 1), done: make(chan struct{})}
	keys, err := pty.Start(s.cmd)
	require.NoError(t, err)
	s.keys = keys
	go func() {
		defer close(s.done)
		_, _ = io.Copy(s, keys) // fails when the command exits
	}()
	return s
}

// Write records the terminal's output.
func (s *terminal) Write(b []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.output.Write(b)
	select {
	case s.change <- struct{}{}:
	default:
	}
	return len(b), nil
}

func (s *terminal) text() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return strings.ReplaceAll(s.output.String(), "\r\n", "\n")
}

// await blocks until the terminal's output contains text.
func (s *terminal) await(text string) {
	s.t.Helper()
	for !strings.Contains(s.text(), text) {
		select {
		case <-s.change:
		case <-s.done:
			s.t.Fatalf("%q is not shown: %q", text, s.text())
		}
	}
}

// press sends keystrokes to the terminal.
func (s *terminal) press(keys string) {
	s.t.Helper()
	_, err := s.keys.WriteString(keys)
	require.NoError(s.t, err)
}

// end waits for the command to exit, and returns the status that a shell would report, and the terminal's output.
func (s *terminal) end() (status int, shown string) {
	s.t.Helper()
	<-s.done
	_ = s.cmd.Wait() // the exit status is returned below
	require.NoError(s.t, s.keys.Close())
	if end := s.cmd.ProcessState.Sys().(syscall.WaitStatus); end.Signaled() {
		return statusOfSignal(end.Signal()), s.text()
	}
	return s.cmd.ProcessState.ExitCode(), s.text()
}

// On a terminal, control characters in keys and values are escaped. The escaped form is accepted as input.
func TestTerminalShowsEscapes(t *testing.T) {
	const evil = "\x1b]0;title\a\x1b[31mred\u009b2J\xff\\"
	const shown = `\x1b]0;title\a\x1b[31mred\u009b2J\xff\\`
	u := cli{t: t, pd: cluster(t, sim.Config{})}
	u.expect("", "put", evil, evil+"\n\tnext")
	for _, c := range []struct {
		status int
		want   string
		args   []string
	}{
		{0, shown + "\n\tnext\n", []string{"get", evil}},
		{0, shown + "\n\tnext\n", []string{"get", "--key-format", "escaped", shown}},
		{0, shown + "\t" + shown + `\n\tnext` + "\n", []string{"scan"}},
		{0, shown + "\n", []string{"scan", "--keys-only"}},
		{0, evil + "\n\tnext", []string{"get", evil, "-o", "-"}},
		{1, "tikvx: key not found\n", []string{"get", "other"}},
		{2, `tikvx: unknown command "` + `\x1b[31m` + `" (see tikvx --help)` + "\n", []string{"\x1b[31m"}},
	} {
		status, text := onTerminal(t, append(c.args, "--pd", u.pd)...).end()
		require.Equal(t, c.want, text)
		require.Equal(t, c.status, status)
	}
}

// A value can be typed on a terminal. Ctrl-D ends the value, and Ctrl-C interrupts the command.
func TestTypedValue(t *testing.T) {
	u := cli{t: t, pd: cluster(t, sim.Config{})}
	s := onTerminal(t, "put", "k", "-", "--pd", u.pd)
	s.await("type the value")
	s.press("hello\n\x04")
	status, shown := s.end()
	require.Zero(t, status, shown)
	u.expect("hello\n", "get", "k", "-o", "-")

	s = onTerminal(t, "put", "k", "-", "--pd", u.pd)
	s.await("type the value")
	s.press("\x03")
	status, shown = s.end()
	require.Equal(t, 130, status)
	require.Contains(t, shown, "(interrupted)")
}

// The demo draws a progress bar on a terminal, and clears it before it prints the result.
func TestTerminalShowsProgress(t *testing.T) {
	s := onTerminal(t, "demo", "--for", "300ms", "--pd", porttest.Refusing(t))
	s.await("transfers, ")
	status, shown := s.end()
	require.Zero(t, status, shown)
	require.Contains(t, shown, "tikvx: --pd ignored: the demo always runs on its own simulated cluster\n")
	require.Contains(t, shown, "\ndemo: ok ")
}

// requireCurrentTime checks that PD's timestamps match real time.
func requireCurrentTime(t *testing.T, pd string) {
	db, err := tikvx.Open(t.Context(), []string{pd})
	require.NoError(t, err)
	now, err := db.Timestamp(t.Context())
	require.NoError(t, err)
	require.WithinDuration(t, time.Now(), now.Time(), 10*time.Second)
	require.NoError(t, db.Close(t.Context()))
}

// "serve" prints its endpoint, serves until it gets a signal, and exits with status 0.
func TestServe(t *testing.T) {
	serving, _, err := rootCommand(&target{}).Find([]string{"serve"})
	require.NoError(t, err)
	require.Equal(t, "127.0.0.1:2379", serving.Flag("listen").DefValue, "only this machine can connect")
	status, _, wrong := call(t, "serve", "--api", "v3")
	require.Equal(t, 2, status)
	require.Contains(t, wrong, `--api "v3" must be v1, v1ttl or v2`)
	for _, flags := range [][]string{nil, {"--raw", "--api", "v1", "--stores", "1"}, {"--faults", "--seed", "3"}} {
		cmd := process(t, append([]string{"serve", "--listen", "127.0.0.1:0"}, flags...)...)
		var stderr bytes.Buffer
		cmd.Stderr = &stderr
		out, err := cmd.StdoutPipe()
		require.NoError(t, err)
		require.NoError(t, cmd.Start())
		endpoint := make([]byte, 64)
		n, err := out.Read(endpoint)
		require.NoError(t, err)
		pd := strings.TrimSuffix(string(endpoint[:n]), "\n")
		require.Regexp(t, `^127\.0\.0\.1:\d+$`, pd)

		u := cli{t: t, pd: pd}
		if len(flags) > 0 && flags[0] == "--raw" {
			u.extraArgs = []string{"--raw"}
			status, _, refused := call(t, "put", "k", "v", "--raw", "--ttl", "1h", "--pd", pd)
			require.Equal(t, 5, status)
			require.Contains(t, refused, "ttl is not enabled")
		}
		u.expect("", "put", "k", "v")
		u.expect("v", "get", "k")
		requireCurrentTime(t, pd)
		status, _, taken := call(t, "serve", "--listen", pd)
		require.Equal(t, 5, status)
		require.Equal(t, "tikvx: "+pd+" is in use by another program; use --listen 127.0.0.1:0 to pick a free port\n", taken)
		_, port, _ := strings.Cut(pd, ":")
		_, _, taken = call(t, "serve", "--listen", pd, "--stores", "1", "--store-ports", port)
		require.Contains(t, taken, "use --listen 127.0.0.1:0")
		_, _, taken = call(t, "serve", "--listen", "127.0.0.1:0", "--stores", "1", "--store-ports", port)
		require.Contains(t, taken, "give other --store-ports")
		_, _, taken = call(t, "serve", "--listen", "127.0.0.1:0", "--stores", "1", "--control", pd)
		require.Contains(t, taken, "give --control another port")

		require.NoError(t, cmd.Process.Signal(syscall.SIGTERM))
		rest, err := io.ReadAll(out)
		require.NoError(t, err)
		require.Empty(t, rest)
		require.NoError(t, cmd.Wait())
		want := "tikvx: simulated cluster with PD at " + pd + "; its data is lost when you stop it (Ctrl-C)\n"
		require.Equal(t, want, stderr.String())
	}
}

// The GC service and its client shut down cleanly on SIGINT.
func TestGCIsInterrupted(t *testing.T) {
	cmd := process(t, "gc", "--keep", "2h", "--pd", clusterAfterGC(t, false))
	stderr, err := cmd.StderrPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	message := make([]byte, 256)
	n, err := stderr.Read(message)
	require.NoError(t, err)
	require.Contains(t, string(message[:n]), "until this process is interrupted (Ctrl-C)\n")
	require.NoError(t, cmd.Process.Signal(os.Interrupt))
	rest, err := io.ReadAll(stderr)
	require.NoError(t, err)
	require.Empty(t, string(rest))
	require.NoError(t, cmd.Wait())
}

func TestOnlyATerminalLimitsAScan(t *testing.T) {
	t.Parallel()
	u := cli{t: t, pd: cluster(t, sim.Config{})}
	var all, script strings.Builder
	for i := range 101 {
		fmt.Fprintf(&all, "%03d\n", i)
		fmt.Fprintf(&script, "put %03d v\n", i)
	}
	u.expectWithInput(script.String()+"commit", "", "shell")
	file := filepath.Join(t.TempDir(), "keys")
	status, shown := onTerminal(t, "scan", "--keys-only", "-o", file, "--pd", u.pd).end()
	require.Zero(t, status, shown)
	saved, err := os.ReadFile(file)
	require.NoError(t, err)
	require.Equal(t, all.String(), string(saved))
	status, shown = onTerminal(t, "scan", "--keys-only", "--pd", u.pd).end()
	require.Zero(t, status)
	require.Regexp(t, `099\s+tikvx: there are more keys; to resume, add --after 099;`, shown)
}

// A terminal gets records as columns, with unprintable characters escaped, and only the first of many.
func TestTerminalShowsRecordsAsColumns(t *testing.T) {
	t.Parallel()
	o := newOperator(t, sim.Config{})
	all := []person{{ID: "A", Name: "\x1b[2J\t", City: strings.Repeat("x", 70), Tags: []string{"\x1b"}}}
	for i := range terminalRecords {
		all = append(all, person{ID: fmt.Sprint("z", i)})
	}
	require.NoError(t, store(o, people, all...))
	status, text := onTerminal(t, "table", "query", "people", "--pd", o.pd).end()
	require.Zero(t, status, text)
	require.Regexp(t, `^ID +Email +Name +City +Year +Tags\nA +\\x1b\[2J\\t +x{59}… +\["\\u001b"\]\n`+
		`a +a@x +Ada +Oslo +1990 +\["admin"\]\n(.*\n){98}tikvx: more records follow`, text)
}
