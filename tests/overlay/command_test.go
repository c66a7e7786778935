//go:build overlay

package overlay

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

const command = "go run github.com/tikvx/tikvx/cmd/simtest"

// userModule copies testdata/user to a module outside the repository. It returns a function that runs a line there.
func userModule(t *testing.T) func(line string) (string, error) {
	root, err := filepath.Abs("../..")
	require.NoError(t, err)
	dir := t.TempDir()
	require.NoError(t, os.CopyFS(dir, os.DirFS("testdata/user")))
	shell := func(line string) (string, error) {
		cmd := exec.Command("bash", "-ec", line)
		cmd.Dir = dir
		cmd.Env = append(cmd.Environ(), "TMPDIR="+t.TempDir(), "GOFLAGS=-vet=off -mod=mod")
		out, err := cmd.CombinedOutput()
		return string(out), err
	}
	out, err := shell(fmt.Sprintf("cp %q/go.{mod,sum} .; go mod edit -module example.com/shop -require %s@v0.0.0 "+
		"-replace %[2]s=%[1]q", root, "github.com/tikvx/tikvx"))
	require.NoError(t, err, out)
	return shell
}

func TestCommandInAUsersModule(t *testing.T) {
	shell := userModule(t)
	out, err := shell(command + " -cover -run Mutex ./...")
	require.NoError(t, err, out)
	require.Contains(t, out, "coverage: 100.0%")

	out, err = shell(command + " -tags a,b -run Jitter ./...")
	require.Error(t, err, out)
	require.NotContains(t, out, "not repeat")
	failure := regexp.MustCompile(`check: drew \d+`).FindString(out)
	require.NotEmpty(t, failure, out)
	replays := regexp.MustCompile(command+" '-tags=a,b' -run .*").FindAllString(out, -1)
	require.Len(t, replays, 2, out)
	for _, line := range replays {
		out, err = shell(line)
		require.Error(t, err, out)
		require.Contains(t, out, failure)
	}

	out, err = shell(command + " -run Leftover ./...")
	require.Error(t, err, out)
	require.Contains(t, out, "The seed does not decide:\n")

	out, err = shell(command + " -json -run GlobalChannel ./...")
	require.Error(t, err, out)
	require.Regexp(t, `(?s)synctest channel from outside bubble.*}\nsimtest: .*a global variable`, out)
}

// Without its build tags, the printed command could select no test, and pass.
func TestCommandOfPlainGoTestKeepsTheBuildTags(t *testing.T) {
	out, err := userModule(t)("go test -tags a,b -run Leftover ./...")
	require.Error(t, err, out)
	require.Contains(t, out, "go test '-tags=a,b' -run ")
}

// The command gets an empty cache, in which the test finds the overlay.
func TestProgramWithTheOverlayDoesNotStart(t *testing.T) {
	shell := userModule(t)
	out, err := shell(strings.Join([]string{
		`export GOCACHE=$(go env GOCACHE) GOPATH=$(go env GOPATH) GOENV=$(go env GOENV)`,
		`HOME=$PWD/.home XDG_CACHE_HOME= ` + command + ` -run none`,
		`go run -overlay "$(find .home -name '*overlay.json')" .`,
	}, "\n"))
	require.Error(t, err, out)
	require.Contains(t, out, "only for tests")
}

func TestCommandInAVendoredModule(t *testing.T) {
	out, err := userModule(t)(strings.Join([]string{
		`go mod edit -tool github.com/tikvx/tikvx/cmd/simtest`, // go get -tool would look for a published version
		`go mod tidy`,
		`go mod vendor`,
		`GOFLAGS=-vet=off go tool simtest -run Mutex ./...`,
	}, "\n"))
	require.NoError(t, err, out)
	require.Regexp(t, `ok\s+example.com/shop`, out)
}
