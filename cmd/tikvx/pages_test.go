//go:build unix

package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
)

const (
	repository = "../.."
	// documentedEndpoint is the PD address in the documentation. The tests replace it with a free port.
	documentedEndpoint = "127.0.0.1:2379"
)

// Every command in README and docs works as written, and prints the same output when it is repeated. The commands use
// the cluster of the first "serve" command.
func TestCommandsOfPages(t *testing.T) {
	t.Parallel()
	commands, _, _ := documentedExamples(t)
	path, pd, first := install(t), "", map[string]string{}
	for range 2 {
		folder := t.TempDir() // the working directory of the tikvx commands
		for _, line := range commands {
			if servePattern.MatchString(line) {
				served := startServer(t, path, line+" --listen 127.0.0.1:0")
				if pd == "" {
					pd = served
				}
				continue
			}
			if line == "go run ." || strings.HasPrefix(line, checkCommandPrefix) {
				continue // covered by the tests below
			}
			run, in := nonInteractive(line), folder
			if args, is := strings.CutPrefix(run, "go run ./cmd/tikvx "); is {
				run = "tikvx " + args // use the test binary, to avoid a build
			} else if strings.HasPrefix(run, "go ") {
				in = repository
			}
			out := timePattern.ReplaceAllString(shell(t, in, path, strings.ReplaceAll(run, documentedEndpoint, pd)), "")
			if _, repeated := first[line]; !repeated {
				first[line] = out
			}
			require.Equal(t, first[line], out, line)
		}
	}
}

// The documented commands that check this repository work without a cluster.
func TestChecksOfPages(t *testing.T) {
	t.Parallel()
	commands, _, _ := documentedExamples(t)
	for _, line := range commands {
		if strings.HasPrefix(line, checkCommandPrefix) {
			shell(t, repository, "", line)
		}
	}
}

// The README's program counts its runs, and its test passes. Both are built once, in an overlay package of this module.
// A separate module, as in tests/compat, would compile this whole module again.
func TestProgramOfReadme(t *testing.T) {
	t.Parallel()
	_, program, test := documentedExamples(t)
	root, err := filepath.Abs(repository)
	require.NoError(t, err)
	folder, files := t.TempDir(), map[string]string{}
	for name, text := range map[string]string{
		"main.go": strings.ReplaceAll(program, documentedEndpoint, cluster(t, sim.Config{})), "main_test.go": test,
		"run_test.go": "package main\n\nimport \"testing\"\n\nfunc TestRun(*testing.T) { main() }\n",
	} {
		files[filepath.Join(root, "visits", name)] = filepath.Join(folder, name)
		require.NoError(t, os.WriteFile(filepath.Join(folder, name), []byte(text), 0o600))
	}
	overlay, err := json.Marshal(map[string]any{"Replace": files})
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(filepath.Join(folder, "overlay.json"), overlay, 0o600))
	overlaid := filepath.Join(folder, "overlay.json")
	shell(t, repository, "", "go test -vet=off -c -o "+folder+" -overlay "+overlaid+" ./visits")
	for round := range 2 {
		out := shell(t, folder, "", "./visits.test -test.run ^TestRun$")
		require.Equal(t, fmt.Sprintf("visits: %d\nPASS\n", round+1), out)
	}
	require.Equal(t, "PASS\n", shell(t, folder, "", "./visits.test -test.short -test.skip ^TestRun$"))
}

// checkCommandPrefix is the prefix of the documented commands that check this repository.
const checkCommandPrefix = "go run ./tests/"

var (
	servePattern  = regexp.MustCompile(`^(tikvx|go run \./cmd/tikvx) serve`)
	gcPattern     = regexp.MustCompile(` gc --keep \S+$`)
	promptPattern = regexp.MustCompile(` (delete|delete-range) `)
	timePattern   = regexp.MustCompile(`\d+(\.\d+)? s\b|\d{4}-\d\d-\d\dT[\d:]+Z|\b(\d+[hms])+\b|\b\d{18}\b`)
)

// nonInteractive adds flags so that a command neither prompts for confirmation nor runs GC until it is interrupted.
// TestGCIsInterrupted covers the latter.
func nonInteractive(line string) string {
	if promptPattern.MatchString(line) {
		line += " --yes"
	}
	if gcPattern.MatchString(line) {
		line += " --dry-run"
	}
	return line
}

// documentedExamples returns the commands in the documentation, in order, from both shell blocks and running text. It
// also returns the first Go program and the first Go test.
func documentedExamples(t *testing.T) (commands []string, program, test string) {
	pages, err := filepath.Glob(repository + "/docs/*.md")
	require.NoError(t, err)
	more, err := filepath.Glob(repository + "/docs/*/*.md")
	require.NoError(t, err)
	inLine, inText := regexp.MustCompile(`^(?:\$ )?((?:go run|tikvx) [-a-z.].*?)(?: +#.*)?$`),
		regexp.MustCompile("`((?:go run|tikvx) [-a-z.][^`]*)`")
	for _, page := range slices.Concat([]string{repository + "/README.md"}, pages, more) {
		text, err := os.ReadFile(page)
		require.NoError(t, err)
		for i, part := range strings.Split("\n"+string(text), "\n```") {
			language, block, _ := strings.Cut(part, "\n")
			switch {
			case i%2 == 0:
				for _, m := range inText.FindAllStringSubmatch(part, -1) {
					commands = append(commands, m[1])
				}
			case language == "go" && strings.HasPrefix(block, "package main"):
				if program == "" {
					program = block
				} else if test == "" {
					test = block
				}
			case language != "go":
				for line := range strings.Lines(block) {
					if m := inLine.FindStringSubmatch(strings.TrimSpace(line)); m != nil {
						commands = append(commands, m[1])
					}
				}
			}
		}
	}
	require.Greater(t, len(commands), 5)
	require.NotEmpty(t, program)
	require.Contains(t, test, "func Test")
	return commands, program, test
}

// The examples in the help texts work when they are run in order.
func TestExamplesOfHelp(t *testing.T) {
	pd, path, folder := cluster(t, sim.Config{Epoch: time.Now().UnixMilli()}), install(t), t.TempDir()
	t.Setenv(endpointsVariable, pd)
	require.NoError(t, os.WriteFile(filepath.Join(folder, "photo.jpg"), []byte{0xFF, 0xD8}, 0o600))
	require.NoError(t, os.WriteFile(filepath.Join(folder, "keys.txt"), []byte("a\nb\n"), 0o600))
	cli{t: t, pd: pd}.expect("", "put", "user\x00", "ada")
	examples := 0
	for _, name := range []string{
		"", "put", "get", "del", "scan", "gc", "gc status", "barriers", "barriers set", "external-timestamp", "keyspaces",
		"regions", "stores", "split", "locks", "delete-range", "serve", "demo",
	} {
		cmd, _, err := rootCommand(&target{}).Find(strings.Fields(name))
		require.NoError(t, err)
		for line := range strings.Lines(cmd.Example) {
			if line = strings.TrimSpace(line); servePattern.MatchString(line) {
				continue // see TestServe
			}
			line, _, _ = strings.Cut(line, "   #")
			shell(t, folder, path, strings.ReplaceAll(nonInteractive(line), documentedEndpoint, pd))
			examples++
		}
	}
	require.Greater(t, examples, 9)
	copied, err := os.ReadFile(filepath.Join(folder, "copy.jpg"))
	require.NoError(t, err)
	require.Equal(t, []byte{0xFF, 0xD8}, copied)
}

// shell runs a shell command and returns its standard output. The command must succeed and write nothing to standard
// error.
func shell(t *testing.T, folder, path, line string) string {
	t.Helper()
	cmd := shellCommand(t, folder, path, line)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	require.NoError(t, err, "%s: %s", line, &stderr)
	require.Empty(t, stderr.String(), line)
	return string(out)
}

// startServer runs a "serve" command and returns the endpoint that it prints. At the end of the test it sends SIGINT to
// the process group, as a terminal does.
func startServer(t *testing.T, path, line string) (endpoint string) {
	t.Helper()
	cmd := shellCommand(t, repository, path, line)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	t.Cleanup(func() {
		require.NoError(t, syscall.Kill(-cmd.Process.Pid, syscall.SIGINT))
		_ = cmd.Wait() // "go run" fails if its program is interrupted; TestServe checks the status
		require.Regexp(t, `^tikvx: simulated cluster with PD at .*\n$`, stderr.String(), line)
	})
	endpoint, err = bufio.NewReader(out).ReadString('\n')
	require.NoError(t, err, line)
	require.Regexp(t, `^127\.0\.0\.1:\d+\n$`, endpoint, line)
	return strings.TrimSuffix(endpoint, "\n")
}

// shellCommand returns a command that runs line in folder, with path prepended to PATH.
func shellCommand(t *testing.T, folder, path, line string) *exec.Cmd {
	cmd := exec.CommandContext(context.WithoutCancel(t.Context()), "sh", "-c", "exec "+line)
	cmd.Dir = folder
	cmd.Env = append(os.Environ(), "PATH="+path+string(os.PathListSeparator)+os.Getenv("PATH"), "GOCOVERDIR="+t.TempDir())
	return cmd
}
