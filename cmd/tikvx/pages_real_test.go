//go:build unix

// With the flag -clusters, TestCommandsOfPages runs on real clusters, beside other clients. The step "manual" of
// tests/cluster starts these and sets the flag. The rules of pages_test.go then change as follows:
//
//   - A block that is marked as not run is run too, unless its reason has the word "needs".
//   - A service, which is watch, backup run or gc, runs in the background from its line to the end of the page. The
//     next command follows after the other clients have worked for a while.
//   - The path /backups, the port of --metrics and the times that a backup command names are the test's own.
//   - The other clients are killed before a restore without --prefix, and start again after it. The manual demands that
//     the range's writers are stopped.
//   - Commands may write to standard error. The repository's own checks are left out.

package main

import (
	"bufio"
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

var realClusters = flag.String("clusters", "", "get real clusters from the step manual at this `address`")

var (
	servicePattern = regexp.MustCompile(`^tikvx (watch |backup run |gc --)`)
	oneShotPattern = regexp.MustCompile(`--once|--dry-run`)
	restorePattern = regexp.MustCompile(`^tikvx (.*load .*--replace|backup restore )`)
	metricsPattern = regexp.MustCompile(`--metrics[ =]\S+`)
	folderPattern  = regexp.MustCompile(`backup run (\S+)`)
	backupPattern  = regexp.MustCompile(`tikvx backup [^|\n]*`)
	momentPattern  = regexp.MustCompile(`(--at|--until|--since)[ =]('[^']*'|"[^"]*"|\S+)`)
)

// isService reports whether a line of a script runs until it is stopped.
func isService(line string) bool {
	return servicePattern.MatchString(line) && !oneShotPattern.MatchString(commentPattern.ReplaceAllString(line, ""))
}

// clusterNeeds returns what a block needs from a real cluster, in the words of the step "manual".
func clusterNeeds(text string) string {
	switch {
	case strings.Contains(text, "go run "):
		return "no-keyspaces" // the examples take plain addresses
	case strings.Contains(text, "tikvx keyspaces") || strings.Contains(text, "--keyspace "):
		return "keyspaces"
	}
	return "any"
}

// realCluster is a connection to the step "manual". The cluster runs until the connection is closed.
type realCluster struct {
	conn    net.Conn
	replies *bufio.Reader
}

// ask sends a request of one line, and returns the reply.
func (c realCluster) ask(t *testing.T, request string) string {
	_, err := fmt.Fprintln(c.conn, request)
	require.NoError(t, err)
	reply, err := c.replies.ReadString('\n')
	require.NoError(t, err, request)
	return strings.TrimSpace(reply)
}

// startReal starts a real cluster, and returns its endpoint.
func (r *pageRun) startReal(name clusterName) string {
	conn, err := new(net.Dialer).DialContext(r.t.Context(), "tcp", *realClusters)
	require.NoError(r.t, err)
	r.t.Cleanup(func() { require.NoError(r.t, conn.Close()) })
	c := realCluster{conn, bufio.NewReader(conn)}
	r.real = append(r.real, c)
	return c.ask(r.t, fmt.Sprint(name.needs, " ", r.raw))
}

// startService runs a service until the end of the page. It must not end earlier, and must then exit with status 0.
func (r *pageRun) startService(line string, kind clusterName) {
	line = strings.TrimRight(commentPattern.ReplaceAllString(line, ""), " &")
	line = metricsPattern.ReplaceAllString(line, "--metrics 127.0.0.1:0")
	cmd := r.command("exec "+line, kind)
	cmd.Env = slices.DeleteFunc(cmd.Env, func(v string) bool { return strings.HasPrefix(v, unattendedVariable) })
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	require.NoError(r.t, cmd.Start())
	exited := make(chan error, 1)
	go func() { exited <- cmd.Wait() }()
	r.t.Cleanup(func() {
		select {
		case err := <-exited:
			r.t.Errorf("%s has ended by itself: %v\n%s", line, err, &stderr)
		default:
			require.NoError(r.t, cmd.Process.Signal(syscall.SIGTERM))
			require.NoError(r.t, <-exited, "%s\n%s", line, &stderr)
			r.t.Logf("%s\n%s", line, &stderr)
		}
	})
	if m := folderPattern.FindStringSubmatch(line); m != nil {
		r.backup = m[1]
	}
	r.mustWait = true
}

// awaitWriters lets the other clients work beside the services that were just started.
func (r *pageRun) awaitWriters() {
	if r.mustWait {
		r.mustWait = false
		r.askAll("wait")
	}
}

func (r *pageRun) askAll(request string) {
	for _, c := range r.real {
		c.ask(r.t, request)
	}
}

// restoresOthersKeys reports whether a line may replace keys that the other clients write.
func restoresOthersKeys(line string) bool {
	return restorePattern.MatchString(line) && !strings.Contains(line, "--prefix")
}

// withoutWriters runs a line while the other clients are dead. Their locks stay.
func (r *pageRun) withoutWriters(line string, kind clusterName) string {
	r.awaitWriters()
	r.askAll("stop")
	defer r.askAll("start")
	return r.script(line+"\n", kind)
}

// withOwnFolder moves the backups of a script into the page's folder.
func (r *pageRun) withOwnFolder(script string) string {
	folder := filepath.Join(r.folder, "backups")
	require.NoError(r.t, os.MkdirAll(folder, 0o700))
	return strings.ReplaceAll(script, " /backups/", " "+folder+"/")
}

// withOwnMoments replaces the times in a script's backup commands with the first or last moment of the page's backup.
func (r *pageRun) withOwnMoments(script string) string {
	if r.backup == "" || !momentPattern.MatchString(script) {
		return script
	}
	out, err := shellCommand(r.t, r.folder, r.path, r.withOwnFolder("tikvx backup status "+r.backup+" --json")).Output()
	require.NoError(r.t, err, "%s", out)
	var status struct {
		Intervals []struct{ From, Through struct{ TS string } }
	}
	require.NoError(r.t, json.Unmarshal(out, &status))
	require.Len(r.t, status.Intervals, 1, "%s", out)
	return replaceMoments(script, status.Intervals[0].From.TS, status.Intervals[0].Through.TS)
}

func replaceMoments(script, first, last string) string {
	return backupPattern.ReplaceAllStringFunc(script, func(command string) string {
		return momentPattern.ReplaceAllStringFunc(command, func(flag string) string {
			name := momentPattern.FindStringSubmatch(flag)[1]
			if name == "--since" {
				return name + " " + first
			}
			return name + " " + last
		})
	})
}

func TestServicesAndMomentsOfPagesAreRecognized(t *testing.T) {
	require.True(t, isService("tikvx gc --keep 10m   # not --once"))
	require.False(t, isService("tikvx gc --keep 10m --dry-run"))
	require.Equal(t, "tikvx backup changes d --since 1 --until 9 | head\ntikvx scan --at 5m\n",
		replaceMoments("tikvx backup changes d --since 1h --until '05-04 12:00' | head\ntikvx scan --at 5m\n", "1", "9"))
}
