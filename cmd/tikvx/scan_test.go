package main

import (
	"bytes"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
)

// A scan that stops at its limit prints shell-quoted flags that resume it. Following them returns every key once.
func TestScanResumesAfterLimit(t *testing.T) {
	u := cli{t: t, pd: cluster(t, sim.Config{})}
	keys := []string{"(250)", "(draft)", "a", "b\n5", "b 1", `b'2`, "b3", `b\4`, "b~", "b\xff6", "c"}
	for _, k := range keys {
		u.expect("", "put", k, "v", "--key-format", "bytes")
	}
	limits := []int{1, 2, 3, 100}
	if testing.Short() {
		limits = []int{2}
	}
	for _, c := range []struct {
		args string
		want []string
	}{
		{"", keys}, {"--prefix b", keys[3:10]}, {"--from b --to c", keys[3:10]}, {"--reverse", reversed(keys)},
		{"--prefix b --reverse", reversed(keys[3:10])}, {"--key-format hex --from 62", keys[3:]},
		{"--key-format escaped --to c", keys[:10]},
	} {
		for _, limit := range limits {
			require.Equal(t, c.want, scanAllPages(t, u.pd, c.args, limit), "%s, %d a time", c.args, limit)
		}
	}
}

var resumeHint = regexp.MustCompile(`^tikvx: there are more keys; to resume, add (.*); to print all keys, use --all\n$`)

// scanAllPages repeats a scan with the resume flags that each run prints, and returns all keys.
func scanAllPages(t *testing.T, pd, flags string, limit int) []string {
	var seen []string
	args := append([]string{"scan"}, strings.Fields(flags)...)
	for {
		status, out, stderr := call(t, append(args, "--hex", "--keys-only", "--pd", pd, "--limit", fmt.Sprint(limit))...)
		require.Zero(t, status, stderr)
		for line := range strings.FieldsSeq(out) {
			key, err := parseHex([]byte(line))
			require.NoError(t, err)
			seen = append(seen, string(key))
		}
		if stderr == "" {
			return seen
		}
		m := resumeHint.FindStringSubmatch(stderr)
		require.NotNil(t, m, stderr)
		args = append(args, shellWords(m[1])...)
	}
}

// shellWords splits a command line of plain words and words in single quotes.
func shellWords(line string) []string {
	var words []string
	word := regexp.MustCompile(`(?:[^ '\\]|'[^']*'|\\')+`)
	part := regexp.MustCompile(`'([^']*)'|\\(')`)
	for _, w := range word.FindAllString(line, -1) {
		words = append(words, part.ReplaceAllString(w, "$1$2"))
	}
	return words
}

func reversed(keys []string) []string {
	var r []string
	for i := range keys {
		r = append(r, keys[len(keys)-1-i])
	}
	return r
}

// Only a terminal has a default limit.
func TestScanEverything(t *testing.T) {
	u := cli{t: t, pd: cluster(t, sim.Config{})}
	db, err := tikvx.Open(t.Context(), []string{u.pd})
	require.NoError(t, err)
	defer func() { require.NoError(t, db.Close(t.Context())) }()
	tx, err := db.Begin(t.Context())
	require.NoError(t, err)
	var all strings.Builder
	for i := range 101 {
		key := fmt.Sprintf("%03d", i)
		require.NoError(t, tx.Put([]byte(key), []byte("v")))
		all.WriteString(key + "\n")
	}
	_, err = tx.Commit(t.Context())
	require.NoError(t, err)
	u.expect(all.String(), "scan", "--all", "--keys-only")
	u.expect(all.String(), "scan", "--keys-only")
	u.expectWithInput("scan --keys-only", all.String(), "shell")
	u.expect("100\n", "scan", "--keys-only", "--after", "099")
	u.expect("", "scan", "--after", "100")
	u.expect("", "scan", "--prefix", "0", "--after", "100")
	u.expect("", "scan", "--prefix", "0", "--after", "000", "--reverse")
	u.expect("000\n", "scan", "--to", "001", "--after", "9", "--reverse", "--keys-only")
}

// An output error is reported once. No resume flags are printed, because it is unknown which keys were written.
func TestOutputErrorIsReportedOnce(t *testing.T) {
	u := cli{t: t, pd: cluster(t, sim.Config{})}
	for _, size := range []int{1, 1 << 20} { // smaller and larger than the output buffer
		u.expectWithInput(strings.Repeat("v", size), "", "put", "k", "-")
		for _, command := range []string{"scan", "get k", "get k --json", "ping", "--version"} {
			var stderr bytes.Buffer
			args := append(strings.Fields(command), "--pd", u.pd)
			require.Equal(t, 5, run(t.Context(), args, streams{out: fullDisk{}, stderr: &stderr}), command)
			require.Equal(t, "tikvx: disk full\n", stderr.String(), command)
		}
	}
}

// fullDisk is a writer that always fails.
type fullDisk struct{}

func (fullDisk) Write([]byte) (int, error) { return 0, errors.New("disk full") }
