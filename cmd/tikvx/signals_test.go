//go:build unix

package main

import (
	"bufio"
	"context"
	"os"
	"os/exec"
	"os/signal"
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
		service := process(t, "serve", "--listen", "127.0.0.1:0")
		cmd := exec.CommandContext(t.Context(), "sh", append([]string{"-c", setup + `; exec "$0" "$@"`}, service.Args...)...)
		cmd.Env = service.Env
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
