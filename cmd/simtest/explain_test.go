//go:build unix

package main

import (
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/stretchr/testify/require"
)

const channelCrash = "fatal error: send on synctest channel from outside bubble\n"

func stream(t *testing.T) *os.File {
	f, err := os.Create(filepath.Join(t.TempDir(), "stream"))
	require.NoError(t, err)
	t.Cleanup(func() { f.Close() })
	return f
}

func contents(t *testing.T, f *os.File) string {
	text, err := os.ReadFile(f.Name())
	require.NoError(t, err)
	return string(text)
}

func TestOnlyACrashOfABubbleIsExplained(t *testing.T) {
	for _, c := range []struct {
		output    string
		status    int
		explained bool
	}{
		{channelCrash, 1, true},
		{`{"Action":"output","Output":"fatal error: reset of synctest timer from outside bubble\n"}`, 1, true},
		{"fatal error: sync: WaitGroup.Add called from multiple synctest bubbles\n", 1, true},
		{"goroutine 7 [running, synctest bubble 1]:\n", 2, false},
		{channelCrash, 0, false},
	} {
		stdout, stderr := stream(t), stream(t)
		cmd := exec.Command("sh", "-c", `printf %s "$0"; echo warning >&2; exit $1`, c.output, strconv.Itoa(c.status))
		status, err := executeAndExplain(cmd, stdout, stderr)
		require.NoError(t, err)
		require.Equal(t, c.status, status)
		require.Equal(t, c.output, contents(t, stdout))
		want := "warning\n"
		if c.explained {
			want += bubbleExplanation + "\n"
		}
		require.Equal(t, want, contents(t, stderr), c.output)
	}
}

func TestCrashIsFoundAcrossWrites(t *testing.T) {
	var d crashDetector
	_, err := io.Copy(&d, iotest.OneByteReader(strings.NewReader(channelCrash+channelCrash[:40])))
	require.NoError(t, err)
	require.True(t, d.seen)
}

func TestStreamsToOneFileKeepTheirOrder(t *testing.T) {
	both := stream(t)
	cmd := exec.Command("sh", "-c", "for i in 1 2 3 4 5 6 7 8; do echo out; echo err >&2; done")
	_, err := executeAndExplain(cmd, both, both)
	require.NoError(t, err)
	require.Equal(t, strings.Repeat("out\nerr\n", 8), contents(t, both))
}

func TestRelayEmptiesAPipeThatStaysOpen(t *testing.T) {
	r, w, err := os.Pipe()
	require.NoError(t, err)
	defer w.Close()
	_, err = w.WriteString("FAIL\n")
	require.NoError(t, err)
	require.NoError(t, r.SetReadDeadline(time.Now()), "the relay has fallen behind")
	out, to := io.Pipe()
	defer relay(to, r)() // only after the read, because it would replace the deadline of the relay's last read
	text := make([]byte, 16)
	n, err := out.Read(text)
	require.NoError(t, err)
	require.Equal(t, "FAIL\n", string(text[:n]))
}
