//go:build unix

package main

import (
	"bufio"
	"io"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestNoticesAppearWhileTheCommandRuns(t *testing.T) {
	t.Parallel()
	cmd := exec.Command("sh", "-c", `echo first >>"$SIMTEST_NOTICES"; read -r go; echo last >>"$SIMTEST_NOTICES"`)
	proceed, err := cmd.StdinPipe()
	require.NoError(t, err)
	r, w := io.Pipe()
	finish := relayNotices(cmd, w)
	require.NoError(t, cmd.Start())
	lines := bufio.NewScanner(r)
	require.True(t, lines.Scan())
	require.Equal(t, "first", lines.Text())

	require.NoError(t, proceed.Close())
	require.NoError(t, cmd.Wait())
	go func() {
		finish()
		w.Close()
	}()
	require.True(t, lines.Scan())
	require.Equal(t, "last", lines.Text())
	require.False(t, lines.Scan())
}
