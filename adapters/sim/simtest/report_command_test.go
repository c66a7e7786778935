package simtest

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
)

func TestArgumentsAreQuotedForEachSystem(t *testing.T) {
	for _, c := range []struct{ system, test, flag, want string }{
		{"linux", "T/fast", "-sim.seed=0x1", `-run '^T$/^fast$' '-sim.seed=0x1'`},
		{"linux", "T/‘a’", "-sim.seed=0x1", `-run '^T$/^\x{2018}a\x{2019}$' '-sim.seed=0x1'`},
		{"darwin", "T/a+b's", "-sim.replay=a(1).log", `-run '^T$/^a\+b\x{27}s$' '-sim.replay=a(1).log'`},
		{"windows", "T/fast", "-sim.seed=0x1", `-run "^T$/^fast$" "-sim.seed=0x1"`},
		{"windows", "T/$a`“%", "-sim.seed=0x1", `-run "^T$/^\x{24}a\x{60}\x{201c}\x{25}$" "-sim.seed=0x1"`},
	} {
		require.Equal(t, c.want, runArguments(c.system, c.test, c.flag))
	}
}

// runInShell runs this test binary in dir from a script of the system's shell, and returns the output.
func runInShell(t *testing.T, dir, arguments string) string {
	self, err := os.Executable()
	require.NoError(t, err)
	line := quoteArgument(runtime.GOOS, self) + " -test.run " + arguments + "\n"
	require.NoError(t, os.WriteFile(filepath.Join(dir, "again.bat"), []byte(line), 0o600))
	cmd := exec.Command("sh", "again.bat")
	if runtime.GOOS == "windows" {
		cmd = exec.Command("cmd", "/q", "/c", `.\again.bat`)
	}
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "TIKVX_FAILING_TEST=1", "TMPDIR="+dir, "TMP="+dir, seedsVariable+"=", firstVariable+"=")
	out, err := cmd.CombinedOutput()
	require.Error(t, err, "%s prints: %s", line, out)
	return string(out)
}

func TestPrintedCommandsRepeatTheFailure(t *testing.T) {
	names := []string{"retry (twice) & a+b", "a.b", "a,b", `user's "cart" \ $HOME %OS%! a|b>[c`, "/users/"}
	if os.Getenv("TIKVX_FAILING_TEST") != "" {
		for _, name := range names {
			t.Run(name, func(t *testing.T) { Run(t, sim.Config{}, func(w *World, _ *app.Client) { w.Errorf("a bug") }) })
		}
		return
	}
	dir := t.TempDir()
	report := runInShell(t, dir, t.Name())
	commands := regexp.MustCompile(` -run (.*)`).FindAllStringSubmatch(report, -1)
	require.Len(t, commands, 2*len(names), report)
	require.NotContains(t, report, "no picture")
	for _, command := range commands {
		out := runInShell(t, dir, command[1])
		require.Equal(t, 1, strings.Count(out, "the simulation failed"), "%s prints: %s", command[1], out)
	}
}

func TestCommandOfADivergenceRunsTheSeedTwice(t *testing.T) {
	out, runs := &fakeReporter{}, 0
	newTestSession(t, out, messages, settings{seeds: 1, check: true}, "", func(*World, *app.Client) {
		runs++
		time.Sleep(time.Duration(runs) * time.Second)
	}).run()
	require.Regexp(t, `(?m)^run it again: .*-sim\.seed=0x0. .-sim\.check.$`, out.String())
}

func TestCommandOfAStoredTranscriptReplaysIt(t *testing.T) {
	file := filepath.Join(t.TempDir(), "stored.log")
	for _, want := range []string{"-sim.seed=", "-sim.replay=" + filepath.ToSlash(file)} {
		out := &fakeReporter{}
		newTestSession(t, out, sim.Config{}, settings{seeds: 1}, file, func(w *World, _ *app.Client) {
			w.Errorf("a bug")
		}).run()
		require.Regexp(t, `run it again: .*`+regexp.QuoteMeta(want), out.String())
	}
}
