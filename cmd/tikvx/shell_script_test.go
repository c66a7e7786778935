package main

import (
	"context"
	"encoding/binary"
	"fmt"
	"strings"
	"sync"
	"testing"
	"unicode/utf16"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/adapters/sim/serve"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/ports/porttest"
)

const transferScript = "expect balance/ada 100\nput balance/ada 70\nput balance/bob 30\ncommit\n"

func TestScriptIsOneTransaction(t *testing.T) {
	u := cli{t: t, pd: cluster(t, sim.Config{})}
	u.expectWithInput("# accounts\nbegin\n\n  expect balance/ada --absent\nset balance/ada 100\ncommit\nexit", "", "shell")
	u.expectWithInput("put balance/ada 1\nget balance/ada\nrollback\n", "1\n", "shell")
	for script, want := range map[string]string{
		"put x 1\nexpect balance/ada 99\ncommit":       "line 2: expect failed: the key does not have the expected value",
		"put x 1\nexpect balance/ada --absent\ncommit": "line 2: expect failed: the key exists",
		"put x 1\n\nexpect y 1\ncommit":                "line 3: expect failed: the key does not exist",
		"put x 1\nget y\ncommit":                       "line 2: key not found",
	} {
		status, _, stderr := callWith(t, script, "shell", "--pd", u.pd)
		require.Equal(t, "tikvx: "+want+"\n", stderr)
		require.Equal(t, 1, status)
	}
	u.expect("balance/ada\t100\n", "scan")
	u.expectWithInput("\xEF\xBB\xBF"+strings.ReplaceAll(transferScript, "\n", "\r\n"), "", "shell")
	u.expectWithInput("get balance/ada --hex\nget balance/ada\nget balance/bob", "3730\n70\n30\n", "shell")
	u.expectWithInput("delete-range --prefix balance/\nput c 1\nscan\nrollback", "c\t1\n", "shell")
	u.expectWithInput("del balance/ada\nscan\ncommit", "balance/bob\t30\n", "shell")

	status, _, stderr := callWith(t, "put e ''\ncommit", "shell", "--pd", u.pd)
	require.Equal(t, statusUsage, status)
	require.Regexp(t, `line 1: .*--allow-empty`, stderr)
	u.expectWithInput("put e ''\nexpect e \"\"\ncommit", "", "shell", "--allow-empty")
}

// No part of a script that writes is a script that writes, so a cut sends nothing.
func TestTruncatedScriptIsRejected(t *testing.T) {
	down := porttest.Refusing(t)
	for n := strings.Index(transferScript, "put") + 1; n < len(transferScript)-1; n++ {
		status, _, stderr := callWith(t, transferScript[:n], "shell", "--pd", down)
		require.Equal(t, statusUsage, status, "%q: %s", transferScript[:n], stderr)
	}
	status, _, stderr := callWith(t, "begin\nexpect balance/ada 100\n", "shell", "--pd", down)
	require.Equal(t, statusUsage, status, "begin shows a cut before the first write: %s", stderr)
	status, _, stderr = callWith(t, transferScript, "shell", "--pd", down)
	require.Equal(t, statusUnreachable, status, stderr)
}

func TestScriptIsCheckedBeforeItRuns(t *testing.T) {
	down := porttest.Refusing(t)
	for line, want := range map[string]string{
		"gett k":                            `unknown command "gett"; did you mean get\? \(see help\)`,
		"put k":                             `usage: put KEY VALUE \[flags\] \(see put --help\)`,
		"put k -5":                          `unknown shorthand flag.*as in put -- -1`,
		"put k 'v":                          `word 3: the closing ' is missing`,
		`put k \q`:                          `word 3: invalid escape`,
		`put k {"limit":20}`:                `word 3: its quotes may be data.* '\{"limit":20\}'`,
		`put k [1,{"a": 2}]`:                `word 3: its quotes may be data`,
		`put ['a'] v`:                       `word 2: its quotes may be data`,
		`scan --prefix={"a`:                 `word 2: its quotes may be data`,
		"put k (1)":                         `VALUE: only keys can be tuples`,
		"put (k) v":                         `word 2: element 1 of the tuple`,
		"put (1)x v":                        `word 2: text follows the tuple`,
		"put --key-format tuple '(1)' v":    `KEY: in the shell, write a tuple without quotes`,
		"expect k -h":                       `not run: -h and --help are flags`,
		"del --help":                        `not run: -h and --help are flags`,
		"put '' v":                          `KEY: empty`,
		"put k v --raw":                     `--raw does not work in the shell`,
		"put k v --allow-empty":             `--allow-empty does not work in the shell`,
		"get k -o file":                     `--output does not work in the shell`,
		"get k --keyspace a":                `--keyspace does not work in the shell`,
		"get k --at 5m":                     `--at does not work in a transaction`,
		"get k --timeout -1s":               `--timeout is negative`,
		"delete-range --all --all-versions": `--all-versions does not work in a transaction`,
		"delete-range --prefix ''":          `no range is named`,
		"count":                             `count does not work in a transaction`,
		"watch k":                           `watch does not work in a transaction`,
		"put a hello world":                 `usage: put KEY VALUE \[flags\]; if a value has spaces, put it in quotes`,
		"expect a hello world":              `usage: expect .*, put it in quotes`,
		"expect k v --absent":               `usage: expect`,
		"begin":                             `a script is one transaction: begin`,
		"exit":                              `a script is one transaction: no command may follow exit`,
		"rollback":                          `a script is one transaction: no command may follow rollback`,
	} {
		status, out, stderr := callWith(t, "put a 1\n"+line+"\ncommit\n", "shell", "--pd", down)
		require.Regexp(t, `^tikvx: line [23]: `+want, stderr)
		require.Equal(t, statusUsage, status, line)
		require.Empty(t, out)
	}
}

func TestWordsWithTwoReadingsAreRejected(t *testing.T) {
	down := porttest.Refusing(t)
	for want, words := range map[string][]string{
		"looks like a Windows path": {
			`C:\temp\new`, `"C:\temp\new"`, `c:\temp\x64`, `"dir=D:\a\b"`, `".\new folder"`, `%TEMP%\new`, `"\\nas\backup"`,
			`C:\x64\bin`, `"C:\x86\tools"`, `"C:\a.txt"`,
		},
		"may be an escape or data":       {`CORP\tom`, `a\tb`, `logs\2024`, `build\x64\release`},
		"invalid escape":                 {`C:\Users`},
		"its quotes may be data":         {`name="ada"`, `name='ada'`, `{user1}:"first name"`, `user'1'`, `5"`},
		"text follows the closing quote": {`"a"'b'`, `'{"name":"O'Brien"}'`, `'a'"b"'c'`, `'a\'"'"'b'`},
	} {
		for _, word := range words {
			for _, line := range []string{"put k " + word, "del " + word, "scan --prefix=" + word} {
				status, _, stderr := callWith(t, line+"\ncommit", "shell", "--pd", down)
				require.Equal(t, statusUsage, status, "%s: %s", line, stderr)
				require.Contains(t, stderr, want, line)
			}
		}
	}
	_, _, stderr := callWith(t, `get ("dir", "C:\temp")`, "shell", "--pd", down)
	require.Contains(t, stderr, "looks like a Windows path")
}

func TestEscapeInSingleQuotesIsRejected(t *testing.T) {
	down := porttest.Refusing(t)
	for word, spellings := range map[string]string{
		`'a\\b'`:                `"\\\\" to keep it as it is, or "\\" to decode it`,
		`'["a \"big\" sale"'`:   `"\\\"" to keep it as it is, or "\"" to decode it`,
		`'it\'s\n'`:             `"\\n" to keep it as it is, or "\n" to decode it`,
		`--value-format='\x00'`: `"\\x00" to keep it as it is, or "\x00" to decode it`,
		`'CORP\ada\Users'`:      `"\\a" to keep it as it is`,
		`'CORP\Users'`:          `\\ for each backslash`,
	} {
		status, _, stderr := callWith(t, "put k "+word+"\ncommit", "shell", "--pd", down)
		require.Equal(t, statusUsage, status, stderr)
		require.Regexp(t, `^tikvx: line 1: word 3: .*single quotes.* in double quotes`, stderr)
		require.Contains(t, stderr, spellings)
	}
}

func TestUnambiguousQuotesKeepTheirMeaning(t *testing.T) {
	u := cli{t: t, pd: cluster(t, sim.Config{})}
	for word, want := range map[string]string{
		`'it\'s'`: "it's", `'{"n":1}'`: `{"n":1}`, `"C:\\temp"`: `C:\temp`, `"a\tb"`: "a\tb", `a\x09b`: "a\tb",
		`'it'"'"'s'`: "it's", `''"'"'a b'"'"''`: "'a b'", `'{"a":"\\'"'"'\n"}'`: `{"a":"\\'\n"}`,
		`O'Brien's`: "O'Brien's", `dogs'`: "dogs'", `\x00\n`: "\x00\n", `C:\\temp`: `C:\temp`, `"Q:\n A"`: "Q:\n A",
		`"Plan B:\nfoo"`: "Plan B:\nfoo", `"cd ..\nls"`: "cd ..\nls", `u:\x86\x00`: "u:\x86\x00",
		`"Done.\nNext"`: "Done.\nNext", `C:\temp --value-format escaped`: "C:\temp",
		`'C:\temp\new'`: `C:\temp\new`, `'\\nas\My Files'`: `\\nas\My Files`,
		`'{"a":"\n\u00e9\"\\","b":"O\'Brien"}'`: `{"a":"\n\u00e9\"\\","b":"O'Brien"}`,
		`"'a\tb'"`:                              "'a\tb'", `"{\"dir\":\"C:\\\\temp\"}"`: `{"dir":"C:\\temp"}`,
	} {
		u.expectWithInput("put 'k' "+word+"\ncommit", "", "shell")
		u.expect(want, "get", "k")
	}
}

// A script is read as its author has typed it, or is rejected before anything is written.
func TestScriptsAsWindowsSavesThem(t *testing.T) {
	const script = "# Grüße\nput a 'zwölf €'\n\nput (\"b\", 1) \"😀\\r\\n\" \nput c ü\nscan\nrollback\n"
	const want = "(\"b\", 1)\t😀\\r\\n\na\tzwölf €\nc\tü\n"
	inUTF16 := func(order binary.AppendByteOrder) func(string) string {
		return func(text string) string {
			var saved []byte
			for _, unit := range utf16.Encode([]rune("\ufeff" + text)) {
				saved = order.AppendUint16(saved, unit)
			}
			return string(saved)
		}
	}
	u := cli{t: t, pd: cluster(t, sim.Config{})}
	utf16LE := inUTF16(binary.LittleEndian)
	for _, encode := range []func(string) string{
		strings.Clone, func(text string) string { return "\ufeff" + text }, utf16LE, inUTF16(binary.BigEndian),
	} {
		for _, newline := range []string{"\n", "\r\n", "\r"} {
			text := strings.ReplaceAll(script, "\n", newline)
			u.expectWithInput(encode(text), want, "shell")
			u.expectWithInput(encode(strings.TrimSuffix(text, newline)), want, "shell")
		}
	}
	for name, saved := range map[string]string{
		"Windows-1252":       "put a zw\xf6lf\r\ncommit\r\n",
		"Windows-1252, BOM":  "\ufeffput a zw\xf6lf\r\ncommit\r\n",
		"a lone surrogate":   utf16LE("put a ") + "\x3d\xd8" + utf16LE("\r\ncommit\r\n")[2:],
		"UTF-16 after UTF-8": "put a 1\r\n" + utf16LE("commit\r\n")[2:],
		"doubled CR":         "put a 1\r\r\ncommit\r\r\n",
	} {
		status, _, stderr := callWith(t, saved, "shell", "--pd", u.pd)
		require.Equal(t, statusUsage, status, "%s: %s", name, stderr)
	}
	u.expect("", "scan")
}

func TestWordsOfShell(t *testing.T) {
	defaultCluster(t)
	for script, want := range map[string]string{
		`put 'a b' "c \"d\"\n"`:            `a b	c "d"\n`,
		`put "ab cd"	\\x41\x00`:            `ab cd	\\x41\x00`,
		`put -- -k -5`:                     `-k	-5`,
		`put - @file`:                      `-	@file`,
		`put a#b -`:                        `a#b	-`,
		`put ("a b", 7) "(1)"`:             `("a b", 7)	(1)`,
		`put --key-format bytes '("a")' v`: `"(\"a\")"	v`,
		`put {a} '{"n":20}'`:               `{a}	{"n":20}`,
		`put [1] {\"n\":20}`:               `[1]	{"n":20}`,
		`put & v`:                          `&	v`,
		`put --key-format tuple ("a") v`:   `("a")	v`,
		`put --key-format tuple "(1)" v`:   `"(1)"	v`,
		`put "-h" '(1)'`:                   `-h	(1)`,
		`put --key-format hex "00 ff" v`:   `\x00\xff	v`,
		`put --key-format escaped \\n v`:   `\\n	v`,
		`put k --value-format=escaped \\n`: `k	\\n`,
		`put k --value-format "hex" 41`:    `k	A`,
		`put ("a\x00") 1` + "\n" + `put ("a") 2` + "\n" + `delete-range --prefix=("a")`: `("a\x00")	1`,
	} {
		status, out, stderr := callWith(t, script+"\nscan\nrollback", "shell")
		require.Zero(t, status, stderr)
		require.Equal(t, want+"\n", out, script)
		require.Empty(t, stderr)
	}
	_, out, stderr := callWith(t, "put (1,2) a\nput (2) b\nscan --limit 1\nhelp\nhelp scan\nrollback", "shell")
	require.Contains(t, stderr, "add --after (1, 2);")
	require.Regexp(t, `(?s)expect KEY.*--keys-only`, out)
	require.NotContains(t, out, "--raw")
}

func TestShellWarnsOfOutputWithTwoMeanings(t *testing.T) {
	defaultCluster(t)
	for line, want := range map[string]struct{ out, warning string }{
		`put "--json" '-5'`: {`--json	-5`, "a printed key or value has quotes"},
		`put k '"a"'`:       {`k	"a"`, "a printed key or value has quotes"},
	} {
		status, out, stderr := callWith(t, "begin\n"+line+"\nscan\nscan\nrollback", "shell")
		require.Zero(t, status, stderr)
		require.Equal(t, strings.Repeat(want.out+"\n", 2), out)
		require.Equal(t, 1, strings.Count(stderr, "warning: "+want.warning), stderr)
	}
}

// A key or value that the shell has printed, given back as a word, is the same bytes, or gets a message.
func TestPrintedWordsAreReadBackOrGetAMessage(t *testing.T) {
	db, _, err := embed.Open(sim.Config{})
	require.NoError(t, err)
	ctx := t.Context()
	defer func() { require.NoError(t, db.Close(ctx)) }()
	pieces := rapid.SliceOfN(rapid.OneOf(rapid.StringN(1, 2, -1), rapid.SampledFrom([]string{
		`"a"`, " ", `"`, "'", "{", "[", "(", "(1)", `\`, "-", "--", " --literal", "--to=", "#", "\t", "\xff", "\x02a\x00",
	})), 1, 4)
	rapid.Check(t, func(t *rapid.T) {
		var out, messages strings.Builder
		s := &interpreter{printsToTerminal: rapid.Bool().Draw(t, "terminal")}
		s.t = &target{out: &out, stderr: &messages, shell: s}
		pair := [][]byte{[]byte("k"), []byte("v")}
		pair[rapid.IntRange(0, 1).Draw(t, "column")] = []byte(strings.Join(pieces.Draw(t, "data"), ""))
		tx, err := db.Begin(ctx)
		require.NoError(t, err)
		defer func() { require.NoError(t, tx.Rollback(ctx)) }()
		require.NoError(t, tx.Put(pair[0], pair[1]))
		scan, err := s.parse("scan", true)
		require.NoError(t, err)
		require.NoError(t, scan.job.inTxn(ctx, tx))
		require.NoError(t, tx.Delete(pair[0]))

		put, err := s.parse("put "+strings.TrimSuffix(out.String(), "\n"), true)
		if err != nil || messages.Len() > 0 {
			return
		}
		require.NoError(t, put.job.inTxn(ctx, tx))
		value, err := tx.Get(ctx, pair[0])
		require.NoError(t, err)
		require.Equal(t, pair[1], value)
	})
}

func TestReadOnlyScriptCannotWrite(t *testing.T) {
	down := porttest.Refusing(t)
	for _, line := range []string{"put k v", "set k v", "del k", "delete-range --all"} {
		status, _, stderr := callWith(t, line+"\ncommit", "shell", "--read-only", "--pd", down)
		require.Equal(t, statusUsage, status)
		require.Regexp(t, "line 1: .* does not work with --read-only", stderr)
	}
}

// holdPrewrites holds the first n prewrites of a cluster. held is closed when all have arrived.
func holdPrewrites(t *testing.T, n int) (pd string, held <-chan struct{}, release func()) {
	w, err := sim.New(sim.Config{})
	require.NoError(t, err)
	var exchanges []*sim.Exchange
	all := make(chan struct{})
	w.Intercept(ports.VerbPrewrite, func(x *sim.Exchange) {
		if len(exchanges) < n {
			x.Hold()
			if exchanges = append(exchanges, x); len(exchanges) == n {
				close(all)
			}
		}
	})
	c, err := serve.Start(w, serve.Config{})
	require.NoError(t, err)
	t.Cleanup(c.Close)
	return c.PD(), all, func() {
		c.Do(func(*sim.World) {
			for _, x := range exchanges {
				x.Release()
			}
		})
	}
}

// Both scripts have passed their expect before either commits.
func TestOneOfTwoRacingScriptsCommits(t *testing.T) {
	pd, held, release := holdPrewrites(t, 2)
	var statuses [2]int
	var outs [2]string
	var scripts sync.WaitGroup
	for i := range statuses {
		scripts.Go(func() {
			script := fmt.Sprintf("scan\nexpect owner --absent\nput owner %d\nget owner\ncommit", i)
			statuses[i], outs[i], _ = callWith(t, script, "shell", "--pd", pd, "--timeout", "1m")
		})
	}
	<-held
	release()
	scripts.Wait()
	require.ElementsMatch(t, []int{0, 1}, statuses[:])
	winner := statuses[0]
	require.Equal(t, fmt.Sprintln(winner), outs[winner])
	require.Equal(t, fmt.Sprintf("owner\t%d\n", winner), outs[1-winner], "only the last attempt prints")
	cli{t: t, pd: pd}.expect(fmt.Sprint(winner), "get", "owner")
}

func TestExpectProtectsAKeyThatIsOnlyRead(t *testing.T) {
	pd, held, release := holdPrewrites(t, 1)
	done := make(chan int)
	go func() {
		status, _, _ := callWith(t, "expect closed --absent\nput order 1\ncommit", "shell", "--pd", pd, "--timeout", "1m")
		done <- status
	}()
	<-held
	u := cli{t: t, pd: pd}
	u.expect("", "put", "closed", "yes")
	release()
	require.Equal(t, 1, <-done)
	u.expect("closed\tyes\n", "scan")
}

func TestScriptNamesItsUnknownOutcome(t *testing.T) {
	pd, held, _ := holdPrewrites(t, 1)
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		<-held
		cancel()
	}()
	var out strings.Builder
	s := streams{in: strings.NewReader("put k v\ncommit"), out: &out, stderr: &out}
	require.Equal(t, statusUnknown, run(ctx, []string{"shell", "--pd", pd}, s))
	require.Regexp(t, `^tikvx: line 2: .*check with "tikvx outcome \d+-6b"`, out.String())
}

func TestCommentAfterACommandIsExplained(t *testing.T) {
	for line, isComment := range map[string]bool{
		"put a 1 # note": true, "put a 1\t#note": true, "put a 1 # don't": true, "put a 1 # -x": true,
		"begin # note": true, "scan # note": true, "del a # note": true, "expect a 1 # (old)": true,
		"put a 1 '# note'": false, "put a 'b # c' d#": false,
	} {
		status, _, stderr := callWith(t, line+"\ncommit\n", "shell")
		require.Equal(t, statusUsage, status, line)
		require.Equal(t, isComment, strings.Contains(stderr, "# begins a comment only"), stderr)
	}
	u := cli{t: t, pd: cluster(t, sim.Config{})}
	u.expectWithInput("put # #fff\nput a #\nscan\ncommit\n", "#\t#fff\na\t#\n", "shell")
}
