//go:build unix

package main

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app/record"
)

// Two processes use the same keys of a served cluster concurrently, each with its own record.
func TestAuditOfTwoProcessesPasses(t *testing.T) {
	path, folder := install(t), t.TempDir()
	pd := startServer(t, folder, path, "tikvx serve --listen 127.0.0.1:0")
	var processes sync.WaitGroup
	for _, name := range []string{"one", "two"} {
		processes.Go(func() {
			for i := range 3 {
				for _, line := range []string{"put k " + name + "-%d", "get k", "put own-" + name + " %d", "scan"} {
					line = fmt.Sprintf(strings.Replace(line+"%.0d", "%.0d", "%[2]s", 1), i, "")
					shell(t, folder, path, "tikvx "+line+" --pd "+pd+" --record "+name)
				}
			}
		})
	}
	processes.Wait()
	require.Regexp(t, `^audit: ok calls=\d\d anomalies=0\n$`, shell(t, folder, path, "tikvx audit one two"))
}

// recordCommands runs commands with --record and returns the record file.
func recordCommands(t *testing.T, lines ...string) (file string) {
	t.Helper()
	file = filepath.Join(t.TempDir(), "record")
	pd := cluster(t, sim.Config{})
	for _, line := range lines {
		status, _, stderr := call(t, append(strings.Fields(line), "--pd", pd, "--record", file)...)
		require.Zero(t, status, stderr)
	}
	return file
}

func TestAuditFindsAnomalies(t *testing.T) {
	file := recordCommands(t, "put k 1", "put k 2", "get k")
	status, out, stderr := call(t, "audit", file)
	require.Zero(t, status, stderr)
	require.Equal(t, "audit: ok calls=3 anomalies=0\n", out)

	text, err := os.ReadFile(file)
	require.NoError(t, err)
	hash := func(value string) string { return fmt.Sprintf("%016x", uint64(record.ValueOf([]byte(value)))) }
	read := regexp.MustCompile(`(?m)^r .*$`).FindString(string(text))
	old := strings.Replace(read, hash("2"), hash("1"), 1)
	require.NotEqual(t, read, old)
	require.NoError(t, os.WriteFile(file, []byte(strings.Replace(string(text), read, old, 1)), 0o600))
	status, out, stderr = call(t, "audit", file)
	require.Equal(t, 1, status)
	require.Empty(t, stderr)
	require.Regexp(t, `^old version on key 8254c329a92850f6: the read at \d+ \(\S+Z\) \(\S+, line \d+\) returned `+
		`what was committed at .* instead of what transaction .* committed at .*\naudit: failed calls=3 anomalies=1\n$`, out)
	status, out, _ = call(t, "audit", file, "--json")
	require.Equal(t, 1, status)
	require.Regexp(t, `^{"anomaly":"old version","key_hash":"8254c329a92850f6","text":".*"}\n`+
		`{"ok":false,"calls":3,"anomalies":1,"keys_left_out":0,"reads_not_judged":0,"calls_not_judged":0}\n$`, out)
}

func TestAuditRejectsInvalidInput(t *testing.T) {
	file := recordCommands(t, "put k 1")
	other := filepath.Join(t.TempDir(), "other")
	require.NoError(t, os.WriteFile(other, []byte("text\x1b[2J\n"), 0o600))
	empty := filepath.Join(t.TempDir(), "empty")
	require.NoError(t, os.WriteFile(empty, nil, 0o600))
	for _, c := range []struct {
		want string
		args []string
	}{
		{"usage: tikvx audit FILE...", nil},
		{"are the same file", []string{"-", "-"}},
		{"no such file", []string{"missing"}},
		{"are the same file", []string{file, file}},
		{"is not a file or pipe", []string{t.TempDir()}},
		{"no record of a client", []string{other}},
		{"the records contain no reads or writes to check", []string{empty}},
		{"no recorded key is in the sample", []string{file, "--share", "0.001"}},
		{"--share must be greater than 0", []string{file, "--share", "0"}},
		{"--share must be greater than 0", []string{file, "--share", "NaN"}},
	} {
		status, out, stderr := call(t, append([]string{"audit"}, c.args...)...)
		require.Equal(t, 2, status, c.want)
		require.Empty(t, out)
		require.Contains(t, stderr, c.want)
		require.Equal(t, 1, strings.Count(stderr, "\n"))
	}
	defaultCluster(t)
	status, _, stderr := call(t, "put", "k", "1", "--record", filepath.Join(t.TempDir(), "no", "folder"))
	require.Equal(t, 2, status)
	require.Contains(t, stderr, "--record: ")
}

// The audit names a truncated record, and counts the calls that it cannot check.
func TestAuditReportsIncompleteRecords(t *testing.T) {
	file := recordCommands(t, "put k 1", "get k")
	text, err := os.ReadFile(file)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(file, text[:len(text)-5], 0o600))
	status, out, stderr := call(t, "audit", file)
	require.Zero(t, status)
	require.Equal(t, "audit: ok calls=2 anomalies=0\n", out)
	require.Contains(t, stderr, "ends before its client was closed")

	file = recordCommands(t, "put k 1 --raw", "get k --raw", "put t 1 --mix-kinds")
	_, out, stderr = call(t, "audit", file)
	require.Equal(t, "audit: ok calls=1 anomalies=0\n", out)
	require.Contains(t, stderr, " calls are not checked, because they used raw keys")
}

// recordedText returns a record with three calls.
func recordedText(t *testing.T) string {
	text, err := os.ReadFile(recordCommands(t, "put k 1", "put k 2", "get k"))
	require.NoError(t, err)
	return string(text)
}

func TestAuditReadsStandardInputAndPipes(t *testing.T) {
	text, temporary := recordedText(t), t.TempDir()
	pipe := filepath.Join(t.TempDir(), "pipe")
	require.NoError(t, syscall.Mkfifo(pipe, 0o600))
	t.Setenv("TMPDIR", temporary)
	var writer sync.WaitGroup
	writer.Go(func() { assert.NoError(t, os.WriteFile(pipe, []byte(text), 0o600)) })
	for _, args := range [][]string{{"audit", pipe}, {"audit", "-"}, {"audit"}} {
		status, out, stderr := callWith(t, "\ufeff"+strings.ReplaceAll(text, "\n", " \r\n"), args...)
		require.Zero(t, status, stderr)
		require.Equal(t, "audit: ok calls=3 anomalies=0\n", out)
	}
	writer.Wait()
	left, err := os.ReadDir(temporary)
	require.NoError(t, err)
	require.Empty(t, left)
}

// endlessLine is an input without a line ending, which counts the bytes that are read.
type endlessLine struct{ read int }

func (e *endlessLine) Read(p []byte) (int, error) {
	for i := range p {
		p[i] = 'x'
	}
	e.read += len(p)
	return len(p), nil
}

func TestAuditRefusesAnEndlessLine(t *testing.T) {
	var sources auditSources
	defer sources.close()
	var before, after runtime.MemStats
	in := new(endlessLine)
	runtime.ReadMemStats(&before)
	err := sources.open(t.Context(), &streams{in: in}, []string{"-"})
	runtime.ReadMemStats(&after)
	require.Equal(t, usageError("standard input, line 1: longer than 16 MiB, the limit for a pipe"), err)
	require.Less(t, in.read, maxPipedLine+1<<20)
	require.Less(t, int(after.TotalAlloc-before.TotalAlloc), maxPipedLine/4)
}

func TestAuditWithUnreadableLineIsNotOK(t *testing.T) {
	text := strings.Replace(recordedText(t), "\nr 0", "\nr 0 ", 1)
	status, out, stderr := callWith(t, text, "audit")
	require.Equal(t, 2, status)
	require.Equal(t, "audit: inconclusive calls=2 anomalies=0 unreadable=1\n", out)
	require.Equal(t, "tikvx: standard input, line 13 cannot be read: its kind or its numbers are damaged\n"+
		"tikvx: unreadable lines: 1; the audit is inconclusive, because they may hide anomalies (see tikvx audit --help)\n",
		stderr)

	status, out, stderr = callWith(t, text, "audit", "--json")
	require.Equal(t, 2, status)
	require.Regexp(t, `^{"ok":false,"calls":2,"anomalies":0,.*"unreadable_lines":1}\n$`, out)
	require.Contains(t, stderr, "line 13")
}

func TestAuditOfRecordInLog(t *testing.T) {
	log := "starting" + strings.ReplaceAll(recordedText(t), "\n", "\n12:00:01 app: ")
	status, out, stderr := callWith(t, log, "audit")
	require.Equal(t, 2, status)
	require.Empty(t, out)
	require.Contains(t, stderr, "add --log")

	status, out, stderr = callWith(t, log, "audit", "--log")
	require.Zero(t, status, stderr)
	require.Equal(t, "audit: ok calls=3 anomalies=0\n", out)
	require.Contains(t, stderr, "lines of the log are skipped")
}
