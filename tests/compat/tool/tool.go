// Package tool builds the command tikvx for the tests that run it.
package tool

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// Main builds the command, stores its path, runs the tests of a package, and returns their exit status.
func Main(m *testing.M, path *string) int {
	os.Unsetenv("TIKVX_PD") // the tests use no clusters but their own
	dir, err := os.MkdirTemp("", "tikvx")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(dir)
	*path = filepath.Join(dir, "tikvx")
	build := exec.Command("go", "build", "-o", *path, "./cmd/tikvx")
	build.Dir = "../../.."
	if out, err := build.CombinedOutput(); err != nil {
		fmt.Fprintf(os.Stderr, "%v\n%s", err, out)
		return 1
	}
	return m.Run()
}
