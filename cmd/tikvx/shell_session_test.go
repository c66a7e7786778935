//go:build unix

package main

import (
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
)

const idlePrompt, txnPrompt, failedPrompt = "tikvx> ", "tikvx (txn)> ", "tikvx (failed)> "

const pasteStart, pasteEnd = "\x1b[200~", "\x1b[201~"

// typist uses the shell on a pseudo-terminal.
type typist struct {
	*terminal
	// seen is the length of the output that has been matched.
	seen int
}

func startShell(t *testing.T, args ...string) *typist {
	t.Helper()
	s := &typist{terminal: onTerminal(t, append([]string{"shell"}, args...)...)}
	s.send("", idlePrompt)
	return s
}

// send presses keys, and waits until the terminal has shown each of the texts, in that order.
func (s *typist) send(keys string, texts ...string) {
	s.t.Helper()
	s.press(keys)
	for _, text := range texts {
		for ended := false; !strings.Contains(s.text()[s.seen:], text); {
			require.False(s.t, ended, "%q is not shown: %q", text, s.text()[s.seen:])
			select {
			case <-s.change:
			case <-s.done:
				ended = true
			}
		}
		s.seen += strings.Index(s.text()[s.seen:], text) + len(text)
	}
}

func (s *typist) leave(keys string, texts ...string) {
	s.t.Helper()
	s.send(keys, texts...)
	status, shown := s.end()
	require.Zero(s.t, status, shown)
}

func TestShellCommitsEachCommandUntilBegin(t *testing.T) {
	u := cli{t: t, pd: cluster(t, sim.Config{})}
	s := startShell(t, "--pd", u.pd)
	s.send("put a 1\r", "OK\n", idlePrompt)
	u.expect("1", "get", "a")
	s.send("commit\r", "no transaction is open", idlePrompt)
	s.send("begin\r", txnPrompt)
	s.send("put b 2\r", txnPrompt)
	s.send("get c\r", "key not found", txnPrompt)
	u.expect("a\t1\n", "scan")
	s.send("commit\r", "OK, committed", idlePrompt)
	s.send("count\r", "2\n", idlePrompt)

	s.send("begin\r", txnPrompt)
	s.send("expect a 1\r", txnPrompt)
	s.send("del b\r", txnPrompt)
	u.expect("", "put", "a", "3")
	s.send("commit\r", "nothing was written", "conflict", idlePrompt)

	s.send("begin\r", txnPrompt)
	s.send("delete-range --all\r", txnPrompt)
	s.leave("\x04", "rolled back")
	u.expect("a\t3\nb\t2\n", "scan")
}

func TestShellWritesNothingOfAPastedBlockWithAnError(t *testing.T) {
	u := cli{t: t, pd: cluster(t, sim.Config{})}
	s := startShell(t, "--pd", u.pd)
	for _, marks := range [][2]string{{pasteStart, pasteEnd}, {}} {
		for start, want := range map[string]string{
			"begin\rput a 1\rexpect a 2":                "expect failed",
			"begin\rput a 1\rputt b 2":                  "unknown command",
			"begin\rput a 1\rbegin":                     "already open",
			"begin\rput a 'x\ty'":                       "a pasted tab",
			"begin\rput a x\xffy":                       "not UTF-8",
			"begin\rput a " + strings.Repeat("x", 5000): "more than 4094 bytes",
			"begin now":                                 "usage: begin",
			"begin '":                                   "is missing",
			"delete-range --all\rbegin":                 "only yes confirms",
		} {
			block := marks[0] + start + "\rput z 1\r\ncommit\r" + marks[1]
			s.send(block, want, failedPrompt, "not run", failedPrompt, "rolled back", idlePrompt)
			s.send("count\r", "0\n", idlePrompt)
		}
		for _, start := range []string{"bgein", "\ufeffbegin", "tikvx> begin", "expect a 1", "expect a -h"} {
			block := marks[0] + start + "\rput z 1\r" + marks[1]
			s.send(block, "the pasted block has failed", failedPrompt, "not run", failedPrompt)
			s.send("commit\r", "after the error were not run", idlePrompt)
			s.send("count\r", "0\n", idlePrompt)
		}
	}
	s.send("bgein\r\n", "unknown command", idlePrompt)
	s.send("get a\rput -h\r", "key not found", idlePrompt, "--value-format", idlePrompt)
	s.send(pasteStart+"begin\nput a é\nput b 2\ncommit\n"+pasteEnd, "committed", idlePrompt)
	s.leave("exit\r")
	u.expect("a\té\nb\t2\n", "scan")
}

func TestPastedBlockThatLacksItsBeginWritesNothing(t *testing.T) {
	u := cli{t: t, pd: cluster(t, sim.Config{})}
	s := startShell(t, "--pd", u.pd)
	for _, marks := range [][2]string{{pasteStart, pasteEnd}, {}} {
		for _, block := range []string{
			"put a 1\rrollback\r", "put a 1\rrollback", "# trial\n\tput a 1\n\tROLLBACK;\n", "put a 1\r\ncommit\r\n",
			"bgein\rput a 1\rcommit\r", "begin\rput a 1\rcommit\rput b 2\rrollback\r",
		} {
			s.send(marks[0]+block+marks[1], "no line of the pasted block was run", idlePrompt)
			u.expect("", "scan")
		}
		s.send("begin\r", txnPrompt)
		s.send(marks[0]+"put a 1\rcommit\rput b 2\rcommit\r"+marks[1], "no line of the pasted block", failedPrompt)
		s.send("commit\r", "rolled back", idlePrompt)
		s.send("begin\r", txnPrompt)
		s.send(marks[0]+"\tput a 1\r \t\tput b 2\r\tcommit\r"+marks[1], "OK, committed", idlePrompt)
		u.expect("2 keys deleted\n", "delete-range", "--all", "--yes")
	}
	s.leave("quit\r")
}

func TestShellShowsWhatItWorksOn(t *testing.T) {
	u := cli{t: t, pd: cluster(t, sim.Config{})}
	u.expect("", "put", "用户", `"a"`)
	s := startShell(t, "--pd", u.pd, "--read-only")
	require.Contains(t, s.text(), " at "+u.pd+", read-only\n")
	s.send("delete-range --all --all-versions --yes\r", "does not work with --read-only", idlePrompt)
	s.send("get 用户甲乙\x7f\x7f\r", "get 用户\n", `"\"a\""`, idlePrompt)
	s.send("expect 用户 b\r", `the expected value; found "\"a\""`, idlePrompt)
	s.send("expect 用户 --absent\r", `exists; found "\"a\""`, idlePrompt)
	s.leave("quit\r")
}

func TestCtrlCEndsOnlyTheLineOrCommand(t *testing.T) {
	pd, held, release := holdPrewrites(t, 1)
	s := startShell(t, "--pd", pd, "--timeout", "0")
	s.send("put lost 1\r")
	<-held
	s.send("\x03", `check with "tikvx outcome `, idlePrompt)
	s.send("put a 1\x03", idlePrompt)
	s.send("put b 2\r", idlePrompt)
	s.send("delete-range --all\r", "type yes", "> ")
	s.send("\x03", "nothing was changed", idlePrompt)
	for range 2 { // the second signal does not end the process either
		s.send(pasteStart+"watch b --snapshot\rput c 3\r"+pasteEnd, "\tput\tb\t2\n", "complete")
		s.send("\x03", "to resume", idlePrompt)
	}
	s.send("watch b --timeout 1ms\r", idlePrompt)
	s.send("scan --keys-only\r", "\n", "b\n", idlePrompt)
	s.send("delete-range --all\r", "type yes", "> ")
	s.send("yes\r", "1 keys deleted", idlePrompt)
	release() // the client would wait for it when it is closed

	s.send("begin\r", txnPrompt)
	s.send("put d\x03", txnPrompt)
	require.NoError(t, s.cmd.Process.Signal(syscall.SIGTERM))
	s.send("", "rolled back")
	status, shown := s.end()
	require.Equal(t, 143, status, shown)
}

func TestShellCompletesAndRecallsLines(t *testing.T) {
	s := startShell(t, "--pd", cluster(t, sim.Config{}))
	require.Contains(t, s.text(), "connected to cluster")
	s.send("pu\t", "put ")
	s.send("k value\r", idlePrompt)
	s.send("de\t", "del")
	s.send("\t", "del  delete-range")
	s.send("\x03", "\n", idlePrompt)
	s.send("get k --he\t", "--hex", "\n")
	s.send("x\r", "76616c7565\n", idlePrompt)
	s.send("scan --r\t", "--reverse ")
	s.send("\r", "k\tvalue\n", idlePrompt)
	s.send("\x1b[A\x1b[A\r", "76616c7565\n", idlePrompt)
	s.leave("\x04")
}

func TestShellEndsAtHangup(t *testing.T) {
	deliverHangups(t)
	s := startShell(t, "--pd", cluster(t, sim.Config{}))
	s.send("begin\r", txnPrompt)
	require.NoError(t, s.cmd.Process.Signal(syscall.SIGHUP))
	s.send("", "rolled back")
	status, shown := s.end()
	require.Equal(t, 129, status, shown)
}

func TestShellNeedsKeyspaceToDeleteARange(t *testing.T) {
	s := startShell(t, "--pd", cluster(t, sim.Config{API: sim.APIV2}))
	s.send("delete-range --prefix tmp/\r", "--keyspace when you start", idlePrompt)
	s.send("begin\r", txnPrompt)
	s.send("delete-range --prefix tmp/\r", "--keyspace when you start", "(failed)> ")
	s.leave("\x04")
}
