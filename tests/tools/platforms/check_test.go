package main

import (
	"os"
	"os/exec"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestPlatformErrorsAreFound runs the checker on a package with known errors.
func TestPlatformErrorsAreFound(t *testing.T) {
	wrong, err := checkAll([]string{"linux/amd64", "linux/386", "linux/arm", "windows/amd64"}, "./testdata/faults")
	require.NoError(t, err)
	require.Len(t, wrong, 3)
	require.Regexp(t, `faults\.go:7:\d+: .*overflows.* \(linux/386 linux/arm\)$`, wrong[0])
	require.Regexp(t, `faults_test\.go:7:\d+: .*overflows.* \(linux/386 linux/arm\)$`, wrong[1])
	require.Regexp(t, `faults\.go:10:\d+: undefined: syscall\.SIGSTOP \(windows/amd64\)$`, wrong[2])
}

func TestUnknownPlatformIsRejected(t *testing.T) {
	for _, platform := range []string{"linux", "linux/none"} {
		_, err := checkAll([]string{platform}, "./testdata/faults")
		require.EqualError(t, err, platform+": a platform is GOOS/GOARCH")
	}
}

// Only the nightly run executes the script, so the gate would not otherwise notice that a package has moved.
func TestScriptNamesPackagesThatExist(t *testing.T) {
	script, err := os.ReadFile("run")
	require.NoError(t, err)
	patterns := regexp.MustCompile(`fused_in (\./[^)]*)\)`).FindSubmatch(script)
	require.NotNil(t, patterns)
	list := exec.Command("bash", "-c", "go list -find "+string(patterns[1])+" >/dev/null")
	list.Dir = "../../.."
	complaints, err := list.CombinedOutput()
	require.NoError(t, err, "%s", complaints)
	require.NotContains(t, string(complaints), "matched no packages")
}
