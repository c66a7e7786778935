package cli

// What an operator's script does with a cluster of "tikvx serve". Written against 16f36704.

import (
	"bufio"
	"bytes"
	"encoding/json"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// operator runs commands on one cluster, in a folder of its own.
type operator struct {
	t       *testing.T
	pd, dir string
	// input is the standard input of commands.
	input string
}

func newOperator(t *testing.T, serveFlags ...string) *operator {
	serve := exec.CommandContext(t.Context(), command, "serve", "--listen", "127.0.0.1:0", "--stores", "4")
	serve.Args = append(serve.Args, serveFlags...)
	out, err := serve.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, serve.Start())
	t.Cleanup(func() { _ = serve.Wait() }) // the end of the test's context has killed it
	pd, err := bufio.NewReader(out).ReadString('\n')
	require.NoError(t, err)
	require.Regexp(t, `^127\.0\.0\.1:[1-9]\d*\n$`, pd)
	return &operator{t: t, pd: strings.TrimSpace(pd), dir: t.TempDir()}
}

// run expects a status of a command line, and returns its standard output.
func (o *operator) run(status int, line string) string {
	o.t.Helper()
	if !strings.HasPrefix(line, "audit ") {
		line = "--pd " + o.pd + " --timeout 60s " + line
	}
	cmd := exec.Command(command, strings.Fields(line)...)
	var problems bytes.Buffer
	cmd.Dir, cmd.Stdin, cmd.Stderr = o.dir, strings.NewReader(o.input), &problems
	out, err := cmd.Output()
	require.Equal(o.t, status, cmd.ProcessState.ExitCode(), "tikvx %s: %v\n%s", line, err, &problems)
	return string(out)
}

// prints expects the status and the whole standard output of a command line.
func (o *operator) prints(status int, line, want string) {
	o.t.Helper()
	require.Equal(o.t, want, o.run(status, line), line)
}

// json runs a command line with --json, and expects members, in any order and among others. Each is a name, or a name,
// a colon and the value as JSON.
func (o *operator) json(line string, members ...string) string {
	o.t.Helper()
	out := o.run(0, line+" --json")
	for object := range strings.Lines(out) {
		require.True(o.t, json.Valid([]byte(object)), object)
	}
	for _, m := range members {
		name, value, valued := strings.Cut(m, ":")
		pattern := `"` + name + `":`
		if valued {
			pattern += regexp.QuoteMeta(value) + `[,}]`
		}
		require.Regexp(o.t, pattern, out, line)
	}
	return out
}

func (o *operator) lines(want int, out string) {
	o.t.Helper()
	require.Equal(o.t, want, strings.Count(out, "\n"), out)
}

func TestOperator(t *testing.T) {
	o := newOperator(t)
	o.json("ping", "ok:true", "cluster")
	o.json("stores", "cluster", "stores", "store:4", "address", `state:"up"`)
	o.values()
	o.lines(2, o.json("split user/2 user/3 --scatter"))
	o.lines(3, o.json("regions", "region", "version", "conf_ver", "leader", "stores", `start:"user/2"`, `end:"user/3"`))
	o.recovery()
	o.json("keyspaces", "keyspace:0", `name:"DEFAULT"`, `state:"enabled"`)

	o.run(0, "--record calls.txt put greeting hello")
	o.run(0, "--record calls.txt get greeting")
	o.prints(0, "audit calls.txt", "audit: ok calls=2 anomalies=0\n")

	o.prints(1, "get nobody", "")
	o.run(1, "versions nobody")
	for _, line := range []string{"get", "get user/1 --json --hex", "get --key-format hex xyz", "outcome nonsense"} {
		o.run(2, line)
	}
	o.run(5, "get user/1 --keyspace nobody")
}

// values checks that values are bytes.
func (o *operator) values() {
	o.prints(0, "put user/1 ada", "")
	require.NoError(o.t, os.WriteFile(filepath.Join(o.dir, "value.txt"), []byte("two\nlines\n"), 0o600))
	o.run(0, "put user/2 @value.txt")
	o.input = "bob\n"
	o.run(0, "put user/3 -")
	o.input = ""
	o.run(0, "put --key-format hex --value-format hex 757365722fff 00ff")
	o.prints(0, "get user/1", "ada")
	o.run(0, "get user/2 -o copy.txt")
	copied, err := os.ReadFile(filepath.Join(o.dir, "copy.txt"))
	require.NoError(o.t, err)
	require.Equal(o.t, "two\nlines\n", string(copied))
	o.prints(0, "get user/3 --hex", "626f620a\n")
	o.json("get user/1", `key:"user/1"`, `value:"ada"`)
	o.json(`get --key-format escaped user/\xff`, `key_hex:"757365722fff"`, `value_hex:"00ff"`)
	o.lines(4, o.json("scan --prefix user/ --all", `value:"two\nlines\n"`))
	o.prints(0, "scan --prefix user/ --after user/1 --limit 2 --keys-only", "user/2\nuser/3\n")
}

// recovery sets a barrier for a backup, deletes keys by mistake, and brings them back.
func (o *operator) recovery() {
	at := strings.TrimSuffix(o.run(0, "barriers set backup --ttl 24h"), "\n")
	require.Regexp(o.t, `^[1-9]\d+$`, at)
	o.json("barriers", `name:"backup"`, `ts:"`+at+`"`, "time", "ttl_seconds")
	o.json("gc status", "txn_safe_point", "gc_safe_point", "barriers", `name:"backup"`)
	o.json("gc --keep 10m --dry-run", "safe_point", "safe_point_time", "locks:0", "dry_run:true")
	o.run(0, "put user/1 eve")
	versions := o.json("versions user/1", "ts", "time", "txn", `value:"eve"`, `value:"ada"`)
	o.lines(2, versions)
	var newest struct{ Txn string }
	require.NoError(o.t, json.NewDecoder(strings.NewReader(versions)).Decode(&newest))
	o.json("outcome "+newest.Txn+"-757365722f31", `outcome:"committed"`, "commit_ts")
	o.prints(1, "outcome "+at+"-757365722f31", "aborted\n")
	o.prints(0, "get user/1 --at "+at, "ada")
	o.json("delete-range --prefix user/ --yes", "done:true", "keys:4")
	o.prints(0, "scan", "")
	o.json("flashback --prefix user/ --at "+at+" --job job.json --yes", "done:true")
	o.prints(0, "get user/1", "ada")
	o.run(0, "flashback --job job.json --end")
	o.run(0, "barriers delete backup --yes")
	require.NotContains(o.t, o.json("barriers"), `"backup"`)
	o.json("locks --resolve", "removed")
	o.prints(0, "locks --json", "")
	o.run(0, "external-timestamp set "+at)
	o.json("external-timestamp", `ts:"`+at+`"`)
}

func TestStatusOfAClusterThatDoesNotAnswer(t *testing.T) {
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer silent.Close()
	o := operator{t: t, pd: silent.Addr().String(), dir: t.TempDir()}
	o.run(3, "ping --timeout 300ms")
}
