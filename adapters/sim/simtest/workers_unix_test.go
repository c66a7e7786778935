//go:build unix

package simtest

import (
	"os"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

func init() {
	subjects["freezes"] = func(t *testing.T) {
		silentBeats = 3
		inWorker(func(*World) { _ = syscall.Kill(os.Getpid(), syscall.SIGSTOP) })(t)
	}
}

func TestWorkerWithoutHeartbeatsFailsTheTest(t *testing.T) {
	output, _ := runSubject(t, "freezes")
	require.Regexp(t, "(?s)a worker has ended.*it has stopped responding.*--- FAIL", output)
}
