//go:build unix

// The tests in this file run the commands of README.md, CONTRIBUTING.md and the pages in docs. "make docs" runs all
// pages; "make test" runs the README, and checks only the names of commands and flags in the others. To run one page:
//
//	go test ./cmd/tikvx -run TestCommandsOfPages -pages tutorial.md
//
// A comment on the line before a fenced block changes how the block is treated:
//
//	<!-- not run: needs a container engine -->   "make docs" lists the block with this reason
//	<!-- file: users.csv -->                     the block is saved under this name, for later commands
//
// The rules for authors of pages:
//
//   - A sh block that has a tikvx or "go run" command is one bash script, in which every command must succeed. Pipes,
//     variables and here-documents work. Lines that set up a clone (make, git, go, cd) are left out.
//   - Each page has its own scratch folder and its own empty clusters. Files and keys last until the end of the page,
//     variables until the end of the block.
//   - Each address, such as 127.0.0.1:2379 or new-pd:2379, stands for a cluster of "tikvx serve". It serves raw keys or
//     keyspaces if the first block that needs it uses them. All later blocks share it, as they do for a reader.
//   - A block of "tikvx watch" lines is run even if it is marked as not run, unless the reason has the word "needs".
//     Each watch gets --snapshot, and is stopped at its first change or at the end of its snapshot.
//   - TIKVX_PD names the cluster at 127.0.0.1:2379 only after the page has mentioned that variable.
//   - A "tikvx serve" line in a block replaces the cluster at its address, unless it has --faults.
//   - Prompts are confirmed, and "gc" is a dry run.
//   - A command in running text is run too, unless it is only a command's name or has a placeholder such as FILE.
//
// pages_module_test.go runs the Go files that the pages tell their reader to save. pages_real_test.go has the rules for
// a run on a real TiKV.

package main

import (
	"bufio"
	"bytes"
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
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

var pagesToRun = flag.String("pages", "^README", "run the commands of the pages whose path matches this `regexp`")

// Every command of the pages works as written. Those of the README print the same output when they are repeated.
func TestCommandsOfPages(t *testing.T) {
	t.Parallel()
	selected, path := regexp.MustCompile(*pagesToRun), install(t)
	for _, p := range readPages(t) {
		if !selected.MatchString(p.name) {
			continue
		}
		t.Run(p.name, func(t *testing.T) {
			t.Parallel()
			r := pageRun{t: t, path: path, folder: t.TempDir(), clusters: map[clusterName]string{}}
			for _, b := range p.blocks {
				switch {
				case b.file != "":
					require.NoError(t, os.WriteFile(filepath.Join(r.folder, b.file), []byte(b.text), 0o600))
				case *realClusters == "" && watchesPattern.MatchString(b.text) && !strings.Contains(b.notRun, "needs"):
					r.watch(b)
				case b.runnable():
					runChecks(t, b)
					out := r.run(b)
					if p.name == "README.md" && !strings.Contains(b.text, "load ") { // a load needs an empty range
						require.Equal(t, out, r.run(b), b.text)
					}
				}
			}
			r.awaitWriters()
		})
	}
}

// The pages name only commands and flags that exist, also in blocks that are not run. A block that needs another
// program is marked as not run.
func TestCommandNamesOfPages(t *testing.T) {
	t.Parallel()
	found := 0
	for _, p := range readPages(t) {
		for _, b := range p.blocks {
			if b.language != "sh" {
				continue
			}
			if b.notRun == "" {
				require.NotRegexp(t, externalPattern, b.text, "%s: mark the block with <!-- not run: REASON -->", p.name)
			}
			for _, words := range b.commands() {
				require.NoError(t, checkNames(words), "%s: %s", p.name, b.text)
				found++
			}
		}
	}
	require.Greater(t, found, 5)
}

// runChecks runs the block's commands that check this repository. They need no cluster.
func runChecks(t *testing.T, b block) {
	for line := range strings.Lines(b.text) {
		if strings.HasPrefix(line, "go run ./tests/") && *realClusters == "" {
			shell(t, repository, "", line)
		}
	}
}

var (
	servePattern   = regexp.MustCompile(`^tikvx serve`)
	watchesPattern = regexp.MustCompile(`^(tikvx watch .*\n)+$`)
	listenPattern  = regexp.MustCompile(`--listen[ =](\S+)`)
	rawPattern     = regexp.MustCompile(`--raw\b|tikvx (\S+ \S+ )?raw `)
	addressPattern = regexp.MustCompile(`(?:(?:[\w.-]+|\[[\w:]+\]):\d*23[78]\d,?)+`)
	// endpointPattern matches the host that --pd, -pd or TIKVX_PD names.
	endpointPattern = regexp.MustCompile(`(?:-pd[ =]|TIKVX_PD=)['"]?(?:\w+://)?([^$'"\s][^:\s]*)`)
	// setupPattern matches the lines that are left out of a script. Those with "go run" are run separately.
	setupPattern = regexp.MustCompile(
		`^(\w+=\S+ )*(make|git|cd|mkdir \.\.|\.ci/|go ([^r]|run \./(visits|likes|tests/)))`)
	// externalPattern matches the programs that need a container engine, an installer or a network.
	externalPattern = regexp.MustCompile(`(?m)(^|[|;&(]) *(docker|podman|kubectl|tiup|curl|wget|ssh|sudo|pd-ctl) `)
	// messagePattern matches the scripts that may write to standard error: they report a summary or a failure.
	messagePattern = regexp.MustCompile(`\b(dump|load|if|until)\b|--limit|\|\|`)
	timePattern    = regexp.MustCompile(`\d+(\.\d+)? s\b|\d{4}-\d\d-\d\dT[\d:.]+Z|\b(\d+[hms])+\b|\b\d{18}\b`)
)

// pageRun runs the blocks of one page.
type pageRun struct {
	t *testing.T
	// path is the folder of the program tikvx, and folder the working directory.
	path, folder string
	// clusters has the endpoints of the clusters that were started.
	clusters map[clusterName]string
	// knowsPD is that of the current block, raw is set if that block uses raw keys, and keyspaces if it uses those.
	knowsPD, raw, keyspaces bool

	// real lists the real clusters. backup is the folder of the last backup service, as the page names it. mustWait is
	// set from the start of a service until the other clients have worked beside it.
	real     []realCluster
	backup   string
	mustWait bool
}

// clusterName identifies a cluster by its documented address and by what its blocks need.
type clusterName struct {
	address string
	// needs is the result of [clusterNeeds], or "" without real clusters.
	needs string
}

// at returns the name of the cluster of the same kind at an address.
func (n clusterName) at(address string) clusterName {
	n.address = address
	return n
}

// kindOf returns the kind of cluster that a block needs, without an address.
func kindOf(text string) clusterName {
	var kind clusterName
	if *realClusters != "" {
		kind.needs = clusterNeeds(text)
	}
	return kind
}

// run runs a block, and returns its standard output without times and timestamps.
func (r *pageRun) run(b block) string {
	var out, script string
	kind := kindOf(b.text)
	r.knowsPD = b.knowsPD
	r.raw = rawPattern.MatchString(b.text)
	r.keyspaces = clusterNeeds(b.text) == "keyspaces"
	for line := range strings.Lines(strings.ReplaceAll(b.text, "\\\n", " ")) {
		switch line = strings.TrimSuffix(line, "\n"); {
		case servePattern.MatchString(line) && !strings.HasSuffix(line, " --help"):
			out, script = out+r.script(script, kind), ""
			r.serve(line)
		case *realClusters != "" && isService(line):
			out, script = out+r.script(script, kind), ""
			r.startService(line, kind)
		case *realClusters != "" && restoresOthersKeys(line):
			out, script = out+r.script(script, kind)+r.withoutWriters(line, kind), ""
		case !setupPattern.MatchString(line):
			script += line + "\n"
		}
	}
	return timePattern.ReplaceAllString(out+r.script(script, kind), "")
}

// watch runs each line of a block of watches until it has printed a change or a complete snapshot.
func (r *pageRun) watch(b block) {
	r.knowsPD, r.raw, r.keyspaces = b.knowsPD, false, false
	for line := range strings.Lines(b.text) {
		cmd := r.command(strings.Replace(line, "tikvx watch", "exec tikvx watch --snapshot", 1), kindOf(line))
		var stderr bytes.Buffer
		cmd.Stderr = &stderr
		out, err := cmd.StdoutPipe()
		require.NoError(r.t, err)
		require.NoError(r.t, cmd.Start())
		stuck := time.AfterFunc(time.Minute, func() { _ = cmd.Process.Kill() })
		for lines, inSnapshot := bufio.NewScanner(out), true; inSnapshot && lines.Scan(); {
			inSnapshot = !strings.Contains(line, "--since") && !strings.Contains(lines.Text(), "complete")
		}
		stuck.Stop()
		_ = cmd.Process.Signal(syscall.SIGTERM) // Wait reports an earlier end
		_, _ = io.Copy(io.Discard, out)
		require.NoError(r.t, cmd.Wait(), "%s%s", line, &stderr)
	}
}

// serve runs a documented "serve" command on a free port.
func (r *pageRun) serve(line string) {
	name := kindOf(line).at(documentedEndpoint)
	if m := listenPattern.FindStringSubmatch(line); m != nil {
		name.address = m[1]
	}
	line = strings.TrimRight(commentPattern.ReplaceAllString(line, ""), " &")
	endpoint := startServer(r.t, r.folder, r.path, line+" --listen 127.0.0.1:0")
	if !strings.Contains(line, "--faults") {
		r.clusters[name] = endpoint
	}
}

// endpoint returns the endpoint of a cluster, which it starts at the first use.
func (r *pageRun) endpoint(name clusterName) string {
	switch {
	case r.clusters[name] != "":
	case *realClusters != "":
		r.clusters[name] = r.startReal(name)
	default:
		line := fmt.Sprint("tikvx serve --listen 127.0.0.1:0 --raw=", r.raw)
		if r.keyspaces {
			line += " --api v2"
		}
		r.clusters[name] = startServer(r.t, r.folder, r.path, line)
	}
	return r.clusters[name]
}

// script runs a script against the page's clusters, and returns its standard output.
func (r *pageRun) script(text string, kind clusterName) string {
	if strings.TrimSpace(text) == "" {
		return ""
	}
	r.awaitWriters()
	cmd := r.command(r.withOwnMoments(text), kind)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	require.NoError(r.t, err, "%s%s", text, &stderr)
	if *realClusters != "" {
		r.t.Logf("%s%s", text, &stderr)
	} else if !messagePattern.MatchString(text) {
		require.Empty(r.t, stderr.String(), text)
	}
	return string(out)
}

// command returns the command that runs a script with the test's own addresses and paths.
func (r *pageRun) command(text string, kind clusterName) *exec.Cmd {
	root, err := filepath.Abs(repository)
	require.NoError(r.t, err)
	script := addressPattern.ReplaceAllStringFunc(text, func(a string) string { return r.endpoint(kind.at(a)) })
	for _, host := range endpointPattern.FindAllStringSubmatch(script, -1) {
		require.Equal(r.t, "127.0.0.1", host[1], "an address needs the port 2379: %s", text)
	}
	script = strings.ReplaceAll(r.withOwnFolder(script), "go run ./", "go -C "+shellQuote(root)+" run ./")
	cmd := shellCommand(r.t, r.folder, r.path, "bash -e -o pipefail -c "+shellQuote(script))
	endpoint := ""
	if r.knowsPD {
		endpoint = r.endpoint(kind.at(documentedEndpoint))
	}
	cmd.Env = append(cmd.Env, endpointsVariable+"="+endpoint)
	return cmd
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
		"", "put", "get", "del", "scan", "count", "gc", "gc status", "barriers", "barriers set", "external-timestamp",
		"regions", "stores", "split", "locks", "leases", "delete-range", "keyspaces", "serve", "demo",
	} {
		cmd, _, err := rootCommand(&target{}).Find(strings.Fields(name))
		require.NoError(t, err)
		for line := range strings.Lines(cmd.Example) {
			if line = strings.TrimSpace(line); servePattern.MatchString(line) {
				continue // see TestServe
			}
			line, _, _ = strings.Cut(line, "   #")
			shell(t, folder, path, strings.ReplaceAll(line, documentedEndpoint, pd))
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
func startServer(t *testing.T, folder, path, line string) (endpoint string) {
	t.Helper()
	cmd := shellCommand(t, folder, path, line)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	t.Cleanup(func() {
		require.NoError(t, syscall.Kill(-cmd.Process.Pid, syscall.SIGINT))
		_ = cmd.Wait() // TestServe checks the status
		require.Regexp(t, `^(tikvx: .*load.*\n)*tikvx: simulated cluster with PD at .*\n$`, stderr.String(), line)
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
	cmd.Env = append(cmd.Env, unattendedVariable+"=1")
	return cmd
}
