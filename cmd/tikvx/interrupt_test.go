//go:build unix

package main

import (
	"context"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
)

func TestInterruptEndsWriteToStalledReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, w := io.Pipe()
		defer r.Close()
		interrupted := make(chan struct{})
		time.AfterFunc(time.Hour, func() { close(interrupted) })
		out := pipeWriter{interrupted: interrupted, w: w}
		start := time.Now()
		for range 2 {
			_, err := out.Write([]byte("row"))
			require.ErrorIs(t, err, context.Canceled)
			require.Equal(t, time.Hour+pipeGrace, time.Since(start))
		}
	})
}

func TestInterruptedCommandStillWritesToWorkingReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, w := io.Pipe()
		interrupted := make(chan struct{})
		close(interrupted)
		time.AfterFunc(pipeGrace/2, func() { _, _ = r.Read(make([]byte, 3)) })
		n, err := (&pipeWriter{interrupted: interrupted, w: w}).Write([]byte("row"))
		require.NoError(t, err)
		require.Equal(t, 3, n)
	})
}

func TestOutputToNamedPipeFailsWhenReaderExits(t *testing.T) {
	path := filepath.Join(t.TempDir(), "pipe")
	require.NoError(t, exec.CommandContext(t.Context(), "mkfifo", path).Run())
	reader, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	require.NoError(t, err)
	file, err := new(target).createOutput(path)
	require.NoError(t, err)
	require.IsType(t, &pipeWriter{}, file.Writer)
	require.NoError(t, reader.Close())
	_, err = file.Write([]byte("row"))
	require.ErrorIs(t, file.finish(err), syscall.EPIPE)
}

func TestDumpRemovesItsBarrierWhenReaderExits(t *testing.T) {
	pd := cluster(t, sim.Config{})
	r, w, err := os.Pipe()
	require.NoError(t, err)
	defer w.Close()
	require.NoError(t, r.Close())
	cmd := process(t, "dump", "--pd", pd)
	cmd.Stdout = w
	require.Error(t, cmd.Run())
	require.Equal(t, statusFailed, cmd.ProcessState.ExitCode())
	cli{t: t, pd: pd}.expect("", "barriers", "--json")
}
