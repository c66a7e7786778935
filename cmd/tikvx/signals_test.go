//go:build unix

package main

import (
	"bufio"
	"context"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
)

// deliverHangups gives child processes the default handling of SIGHUP, even if the tests run under nohup.
func deliverHangups(t *testing.T) {
	hangups := make(chan os.Signal, 1)
	signal.Notify(hangups, syscall.SIGHUP)
	t.Cleanup(func() { signal.Stop(hangups) })
}

// deliverInterrupts gives child processes the default handling of SIGINT, even if the tests run in the background.
func deliverInterrupts() {
	if signal.Ignored(os.Interrupt) {
		signal.Notify(make(chan os.Signal, 1), os.Interrupt) // it is not stopped, because parallel tests rely on it
	}
}

// bashScript returns a command that runs a bash script in its own process group. The script's $0 is tikvx.
func bashScript(t *testing.T, text string, args ...string) *exec.Cmd {
	child := process(t, args...)
	cmd := exec.CommandContext(t.Context(), "bash", append([]string{"-c", text}, child.Args...)...)
	cmd.Env = child.Env
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	return cmd
}

// pressCtrlC sends SIGINT to the process group of a script, as a terminal does, and returns how the script has ended.
func pressCtrlC(t *testing.T, cmd *exec.Cmd) string {
	require.NoError(t, syscall.Kill(-cmd.Process.Pid, syscall.SIGINT))
	_ = cmd.Wait() // the caller checks the state
	return cmd.ProcessState.String()
}

func TestCtrlCStopsAScriptAfterTheCleanup(t *testing.T) {
	t.Parallel()
	deliverInterrupts()
	c := twoRegions(t)
	stalled := stallSecondRegion(c)
	cmd := bashScript(t, `"$0" "$@" dump; "$0" "$@" del u/0001`, "--pd", c.PD())
	require.NoError(t, cmd.Start())
	<-stalled
	require.Equal(t, "signal: interrupt", pressCtrlC(t, cmd))
	u := cli{t: t, pd: c.PD()}
	u.expect("value", "get", "u/0001")
	u.expect("", "barriers", "--json")
}

// The value is larger than a pipe's buffer, so the signal arrives during the command's last write. The test reads on
// only once the command has caught the signal, which the kernel drops if the process exits first.
func TestCtrlCDuringTheLastWriteStopsAScript(t *testing.T) {
	t.Parallel()
	deliverInterrupts()
	u := cli{t: t, pd: cluster(t, sim.Config{})}
	value := strings.Repeat("v", 200<<10)
	u.expect("", "put", "old/1", value)
	for _, first := range []string{"get old/1", "scan --prefix old/"} {
		cmd := bashScript(t, `"$0" "$@" `+first+`; "$0" "$@" delete-range --prefix old/ --yes`, "--pd", u.pd)
		cmd.Env = append(cmd.Env, reportsInterruptVariable+"=1")
		out, err := cmd.StdoutPipe()
		require.NoError(t, err)
		notes, err := cmd.StderrPipe()
		require.NoError(t, err)
		require.NoError(t, cmd.Start())
		_, err = io.ReadFull(out, make([]byte, 4096))
		require.NoError(t, err)
		require.NoError(t, syscall.Kill(-cmd.Process.Pid, syscall.SIGINT))
		require.True(t, bufio.NewScanner(notes).Scan())
		_, err = io.Copy(io.Discard, out)
		require.NoError(t, err)
		require.EqualError(t, cmd.Wait(), "signal: interrupt", first)
		u.expect(value, "get", "old/1")
	}
}

func TestStatusAfterASignalThatFollowsTheWork(t *testing.T) {
	t.Parallel()
	u := cli{t: t, pd: clusterAfterGC(t, false)}
	u.expect("", "put", "k", "v")
	for _, line := range []string{"get k", "put k v", "dump", "shell", "gc --keep 10m --dry-run", "gc status", "help"} {
		for s, want := range map[os.Signal]int{os.Interrupt: 130, syscall.SIGHUP: 129, syscall.SIGTERM: statusOK} {
			ctx, cancel := context.WithCancelCause(t.Context())
			status := run(ctx, strings.Fields(line+" --pd "+u.pd), streams{
				in: strings.NewReader("get k\n"), out: io.Discard, stderr: io.Discard,
				stopSignals: func() { cancel(interruption{s}) },
			})
			require.Equal(t, want, status, "%s, %s", line, s)
		}
	}
}

func TestSignalThatIsCaughtAtTheEndIsNotLost(t *testing.T) {
	signals := make(chan os.Signal, 1)
	ctx, stop := cancelOnSignal(t.Context(), signals, func() { signals <- os.Interrupt })
	stop()
	require.Equal(t, interruption{os.Interrupt}, context.Cause(ctx))
}

// Only a write to the process's own standard error raises SIGPIPE, so a child process prints the notes.
func TestNotesOfALoadOutliveTheirReader(t *testing.T) {
	const childVariable = "TIKVX_TEST_NO_READER"
	t.Parallel()
	if os.Getenv(childVariable) != "" {
		s := &streams{stderr: os.Stderr}
		ticks := make(chan time.Time)
		log := &progressLog{stopped: make(chan struct{})}
		log.set("writing")
		log.printer.Go(func() { log.print(s, ticks) })
		ticks <- time.Time{}
		log.stop()
		slog.New(noteHandler{streams: s}).Warn("writing may be much slower")
		return
	}
	r, w, err := os.Pipe()
	require.NoError(t, err)
	defer w.Close()
	require.NoError(t, r.Close())
	self, err := os.Executable()
	require.NoError(t, err)
	child := exec.CommandContext(t.Context(), self, "-test.run=^"+t.Name()+"$")
	child.Env, child.Stderr = append(os.Environ(), childVariable+"=1"), w
	require.NoError(t, child.Run())
}

// A script starts its background commands with SIGINT ignored.
func TestCommandThatCannotDieOfSIGINTExitsWith130(t *testing.T) {
	t.Parallel()
	deliverInterrupts()
	require.True(t, canDieOfInterrupt(2))
	require.False(t, canDieOfInterrupt(1))
	c := twoRegions(t)
	stalled := stallSecondRegion(c)
	cmd := bashScript(t, `trap '' INT; exec "$0" "$@"`, "dump", "--pd", c.PD())
	require.NoError(t, cmd.Start())
	<-stalled
	require.Equal(t, "exit status 130", pressCtrlC(t, cmd))
}

func TestScriptContinuesAfterCtrlCHasEndedAService(t *testing.T) {
	t.Parallel()
	deliverInterrupts()
	cmd := bashScript(t, `"$0" "$@" && exit 7`, "serve", "--listen", "127.0.0.1:0")
	out, err := cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	require.True(t, bufio.NewScanner(out).Scan())
	require.Equal(t, "exit status 7", pressCtrlC(t, cmd))
}

func TestSecondSignalCountsOnlyAfterAWindow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for s, want := range map[os.Signal]time.Duration{
			os.Interrupt: 200 * time.Millisecond, syscall.SIGTERM: time.Second, syscall.SIGHUP: time.Second,
		} {
			signals, stopped, start := make(chan os.Signal), make(chan time.Duration), time.Now()
			ctx, cancel := cancelOnSignal(t.Context(), signals, func() { stopped <- time.Since(start) })
			signals <- s
			require.Equal(t, want, <-stopped, s)
			require.Equal(t, interruption{s}, context.Cause(ctx))
			cancel()
		}
	})
}

// GNU timeout sends its signal to its child, and then to its process group.
func TestRepeatedSignalDoesNotEndTheCleanup(t *testing.T) {
	t.Parallel()
	deliverHangups(t)
	signalDumpTwice(t, syscall.SIGTERM)
	signalDumpTwice(t, syscall.SIGHUP)
}

// signalDumpTwice sends the second signal while the dump removes its GC barrier.
func signalDumpTwice(t *testing.T, s os.Signal) {
	c := twoRegions(t)
	stalled := stallSecondRegion(c)
	dump := process(t, "dump", "--pd", c.PD())
	require.NoError(t, dump.Start())
	<-stalled
	var again sync.Once
	c.Do(func(w *sim.World) {
		w.InterceptPD(func(x *sim.PDExchange) {
			if x.Admin == nil {
				return
			}
			again.Do(func() { _ = dump.Process.Signal(s) })
			x.Delay(200 * time.Millisecond)
		})
	})
	require.NoError(t, dump.Process.Signal(s))
	require.Error(t, dump.Wait())
	again.Do(func() { t.Error("the second signal was not sent") })
	require.Equal(t, statusOfSignal(s), dump.ProcessState.ExitCode())
	cli{t: t, pd: c.PD()}.expect("", "barriers", "--json")
}

func TestHangupEndsAServiceUnlessItIsIgnored(t *testing.T) {
	t.Parallel()
	deliverHangups(t)
	for setup, want := range map[string]int{":": 129, "trap '' HUP": statusOK} {
		cmd := bashScript(t, setup+`; exec "$0" "$@"`, "serve", "--listen", "127.0.0.1:0")
		out, err := cmd.StdoutPipe()
		require.NoError(t, err)
		require.NoError(t, cmd.Start())
		endpoint := bufio.NewScanner(out)
		require.True(t, endpoint.Scan())
		require.NoError(t, cmd.Process.Signal(syscall.SIGHUP))
		if want == statusOK {
			cli{t: t, pd: endpoint.Text()}.expect("", "put", "k", "v")
			require.NoError(t, cmd.Process.Signal(syscall.SIGTERM))
		}
		_ = cmd.Wait() // the status is checked below
		require.Equal(t, want, cmd.ProcessState.ExitCode(), setup)
	}
}
