package main

import (
	"bufio"
	"compress/gzip"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app/dump"
)

// oddRows are rows as scan --json prints them, with every kind of escape.
const oddRows = `{"key":"\u0000\"\\\b\f\n\r\t","value":"<ü>\u007f\u2028😀\udb40\udc01"}
{"key":"a","value_hex":"ff00"}
{"key_hex":"ff","value":"1"}
`

func TestDumpHasTheRowsOfScanAndLoadsElsewhere(t *testing.T) {
	t.Parallel()
	from, to := cli{t: t, pd: cluster(t, sim.Config{})}, cli{t: t, pd: cluster(t, sim.Config{})}
	from.expectWithInput(oddRows, "loaded 3 keys\n", "load")
	from.expect(oddRows, "scan", "--json")
	status, text, stderr := call(t, "dump", "--pd", from.pd)
	require.Zero(t, status, stderr)
	require.Regexp(t, `^tikvx: dumped 3 keys at timestamp \d+ \(`, stderr)
	require.Contains(t, text, "}\n"+oddRows+"{")

	path := filepath.Join(t.TempDir(), "backup.gz")
	status, _, stderr = call(t, "dump", "--pd", from.pd, "--prefix", "a", "-o", path)
	require.Zero(t, status, stderr)
	packed, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, "\x1f\x8b", string(packed[:2]))
	to.expect("dry run: 1 key; format and sizes are valid; count and checksum match; the range is empty\n",
		"load", path, "--dry-run")
	to.expect(`{"raw":false,"dry_run":false,"keys":1,"written":1,"existing":0,"expired":0,"duplicates":0,"splits":0}`+"\n",
		"load", path, "--atomic", "--json")
	to.expectWithInput(text, "loaded 2 keys; 1 already present\n", "load", "-")
	to.expect(oddRows, "scan", "--json")

	to.expect("", "put", "a", "other")
	status, _, stderr = call(t, "load", path, "--pd", to.pd)
	require.Equal(t, statusUsage, status)
	require.Regexp(t, `backup.gz: the range is not empty: .*; 0 keys were written; add --overwrite `, stderr)
	require.Contains(t, stderr, `the existing key that blocks the load is "a"`)
	to.expect("loaded 1 key\n", "load", path, "--overwrite")

	status, _, stderr = callWith(t, text[:strings.LastIndex(text, "{")], "load", "--pd", to.pd)
	require.Equal(t, statusUsage, status)
	require.Contains(t, stderr, "load standard input: the dump is incomplete")

	status, _, stderr = call(t, "dump", "--pd", from.pd, "--at", "2100-01-01T00:00:00Z", "-o", path)
	require.NotZero(t, status)
	require.Contains(t, stderr, path+" is unchanged")
	to.expect("loaded 0 keys; 1 already present\n", "load", path)
}

func TestEmptyValuesNeedAFlagExceptInADump(t *testing.T) {
	t.Parallel()
	from, to := cli{t: t, pd: cluster(t, sim.Config{})}, cli{t: t, pd: cluster(t, sim.Config{})}
	const row = `{"key":"b","value":""}`
	for _, args := range [][]string{{"put", "a", ""}, {"load"}} {
		status, _, stderr := callWith(t, row, append(args, "--pd", from.pd)...)
		require.Equal(t, statusUsage, status)
		require.Contains(t, stderr, "empty; --allow-empty allows")
		status, _, stderr = callWith(t, row, append(args, "--pd", from.pd, "--allow-empty")...)
		require.Zero(t, status, stderr)
	}
	_, text, _ := call(t, "dump", "--pd", from.pd)
	to.expectWithInput(text, "loaded 2 keys\n", "load")
	to.expectWithInput(strings.Replace(text, `"a"`, `"c"`, 1), "loaded 1 key; 1 already present\n", "load", "--edited")
	to.expect("", "get", "c")
}

func TestErrorOfATruncatedOrEditedDumpNamesItsRemedy(t *testing.T) {
	t.Parallel()
	u := cli{t: t, pd: cluster(t, sim.Config{})}
	u.expect("", "put", "a", "1")
	_, whole, _ := call(t, "dump", "--pd", u.pd)
	edited := strings.Replace(whole, `"value":"1"`, `"value":"2"`, 1)
	for text, remedy := range map[string]string{
		whole[:len(whole)-10]: "copy the file again, or repeat the dump", edited: "on purpose, add --edited",
	} {
		status, _, stderr := callWith(t, text, "load", "--overwrite", "--pd", u.pd)
		require.Equal(t, statusUsage, status)
		require.Contains(t, stderr, remedy)
	}
	u.expectWithInput(edited, "loaded 1 key\n", "load", "--overwrite", "--edited")
}

func TestPipedDumpThatOtherBytesFollowIsNotCalledDamaged(t *testing.T) {
	t.Parallel()
	from := cli{t: t, pd: cluster(t, sim.Config{})}
	rows := "key,value\n"
	for key := 'a'; key <= 'z'; key++ {
		rows += string(key) + "," + strings.Repeat("v", 64<<10) + "\n"
	}
	from.expectWithInput(rows, "loaded 26 keys\n", "load")
	_, whole, _ := call(t, "dump", "--pd", from.pd)
	var packed strings.Builder
	zip := gzip.NewWriter(&packed)
	_, err := io.WriteString(zip, whole)
	require.NoError(t, errors.Join(err, zip.Close()))
	for name, input := range map[string]string{
		"a newline after gzip": packed.String() + "\n", "a second dump": packed.String() + packed.String(),
		"a line of a log": whole + "done\n", "padding": whole + "\x00\x00",
	} {
		to := cluster(t, sim.Config{})
		// With one writer, the first pairs are written before the end of the input is read.
		status, _, stderr := callWith(t, input, "load", "--parallel", "1", "--pd", to)
		require.Equal(t, statusUnknown, status, name)
		require.Contains(t, stderr, "remove the cause, and then load again", name)
		require.NotContains(t, stderr, "may be wrong", name)
		status, _, stderr = callWith(t, whole, "load", "--pd", to)
		require.Zero(t, status, stderr)
	}
}

func TestMaxPairAppliesToADumpOnlyIfGiven(t *testing.T) {
	t.Parallel()
	text := `{"tikvx_dump":1,"keys":"raw","from":"","to":"","timestamp":"1"}` + "\n" +
		`{"key":"a","value":"` + strings.Repeat("v", defaultMaxPairMiB<<20+1) + `"}` + "\n" + `{"tikvx_dump_end":true}`
	status, _, stderr := callWith(t, text, "load", "--verify", "--edited")
	require.Zero(t, status, stderr)
	status, _, stderr = callWith(t, text, "load", "--verify", "--edited", "--max-pair", "8")
	require.Equal(t, statusUsage, status)
	require.Contains(t, stderr, "--max-pair sets the limit")
}

func TestLoadReadsTheColumnsOfCSV(t *testing.T) {
	t.Parallel()
	u := cli{t: t, pd: cluster(t, sim.Config{RawKeys: true})}
	u.expectWithInput("Ada|1\n", "loaded 1 raw key\n",
		"load", "--raw", "--unordered", "--no-header", "--columns", "2,1", "--separator", "|")
	const repeated = "Key;Value\r\n2;old\r\n2;Grace"
	status, _, stderr := callWith(t, repeated, "load", "--raw", "--pd", u.pd)
	require.Equal(t, statusUsage, status, stderr)
	require.Regexp(t, "line 2: .* line 3 gives the same key another value; add --last-wins", stderr)
	u.expectWithInput(repeated, "loaded 1 raw key\n", "load", "--raw", "--last-wins")
	u.expect("1\tAda\n2\tGrace\n", "scan", "--raw")
}

func TestLoadNamesTheFlagThatDecides(t *testing.T) {
	t.Parallel()
	u := cli{t: t, pd: cluster(t, sim.Config{})}
	const file = "Export\nkey\tvalue\na\t\"two\\nlines\"\n"
	status, _, stderr := callWith(t, file, "load", "--verify")
	require.Equal(t, statusUsage, status, stderr)
	require.Regexp(t, `line 3: the input is ambiguous: .* --dialect `, stderr)
	status, _, stderr = callWith(t, file, "load", "--dialect", "postgresql", "--pd", u.pd)
	require.Zero(t, status, stderr)
	require.Empty(t, stderr)
	u.expect("\"two\nlines\"", "get", "a")

	status, _, stderr = call(t, "dump", "-o", filepath.Join(t.TempDir(), "x.CSV.gz"), "--pd", u.pd)
	require.Zero(t, status, stderr)
	require.Contains(t, stderr, "x.CSV.gz will contain JSON Lines, not CSV")
}

func TestServeStartsWithData(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "rows")
	require.NoError(t, os.WriteFile(path, []byte(`{"key":"k","value":"v","expires":"2200-01-01T00:00:00Z"}`), 0o600))
	ctx, cancel := context.WithCancel(t.Context())
	endpoint, out := io.Pipe()
	ended := make(chan int)
	go func() {
		status := run(ctx, []string{"serve", "--listen", "127.0.0.1:0", "--api", "v2", "--raw", "--load", path},
			streams{out: out, stderr: io.Discard})
		_ = out.Close()
		ended <- status
	}()
	defer func() {
		cancel()
		require.Zero(t, <-ended)
	}()
	pd, err := bufio.NewReader(endpoint).ReadString('\n')
	require.NoError(t, err)
	status, text, stderr := call(t, "dump", "--raw", "--ttls", "--keyspace", "DEFAULT", "--pd", pd)
	require.Zero(t, status, stderr)
	require.Equal(t, "tikvx: dumped 1 raw key; a raw dump is not a snapshot\n", stderr)
	require.Regexp(t, `"key":"k","value":"v","expires":"(2199|2200)-`, text)
}

func TestInterruptEndsLoadThatWaitsForInput(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	in, producer := io.Pipe()
	defer producer.Close()
	input, err := (&target{in: in}).openLoadInput(ctx, "-")
	require.NoError(t, err)
	defer input.close()
	cancel()
	_, err = io.ReadAll(input.r)
	require.ErrorIs(t, err, context.Canceled)
}

func TestDumpAndLoadRejectInvalidFlags(t *testing.T) {
	requireErrors(t, map[string]string{
		"dump":                 `2 ^no cluster is named`,
		"dump backup":          `2 ^usage: tikvx dump .*; name the output file with -o FILE`,
		"dump --ttls":          `2 ^--ttls needs --raw`,
		"dump --output=":       `2 ^--output is empty`,
		"load":                 `2 ^no cluster is named`,
		"load a b":             `2 ^usage: tikvx load \[FILE\]`,
		"load missing":         `2 ^open missing: `,
		"load .":               `2 ^\. is a directory`,
		"load --raw --atomic":  `2 ^--atomic needs transactional keys`,
		"load --columns id":    `2 ^--columns needs two columns`,
		"load --separator ab":  `2 ^--separator needs one character`,
		"load --skip -1":       `2 ^--skip is negative`,
		"load --dialect excel": `2 ^--dialect must be csv, postgresql, mysql or none`,
		"load --parallel 0":    `2 ^--parallel must be a number from 1 to 256`,
		"load --max-pair 1000": `2 ^--max-pair must be a number from 1 to 256`,
		"serve --load=":        `2 ^--load is empty`,
	})
}

func TestVerifyUsesNoCluster(t *testing.T) {
	t.Parallel()
	u := cli{t: t, pd: cluster(t, sim.Config{})}
	u.expect("", "put", "a", "1")
	_, text, _ := call(t, "dump", "--pd", u.pd)
	status, out, stderr := callWith(t, text, "load", "--verify")
	require.Zero(t, status, stderr)
	require.Equal(t, "verified: 1 key; format and sizes are valid; count and checksum match\n", out)
	require.Equal(t, "tikvx: standard input covers the keys from the first key to the last key\n", stderr)
	status, _, stderr = callWith(t, strings.Replace(text, `"1"}`, `"2"}`, 1), "load", "--verify")
	require.Equal(t, statusUsage, status)
	require.Contains(t, stderr, "the checksum does not match")
	status, out, stderr = callWith(t, "key,value\na,2\nb,3", "load", "--verify", "--pd", u.pd)
	require.Zero(t, status, stderr)
	require.Equal(t, "verified: 2 keys; format and sizes are valid\n", out)
	u.expect("a\t1\n", "scan")
}

func TestLoadErrorsNameFlags(t *testing.T) {
	t.Parallel()
	for flag, want := range map[string]string{
		"--unordered":   "--unordered without --raw: the input has transactional keys",
		"--separator=x": "--separator: must be a tab",
		"--columns=0,1": "--columns: each column must be",
	} {
		status, _, stderr := callWith(t, "key,value\na,1", "load", "--verify", flag)
		require.Equal(t, statusUsage, status)
		require.Contains(t, stderr, "tikvx: "+want)
	}
	status, _, stderr := callWith(t, "id,name\na,1", "serve", "--listen", "127.0.0.1:0", "--load", "-")
	require.Equal(t, statusUsage, status)
	require.Regexp(t, `--columns .*\(see tikvx load --help`, stderr)
}

func TestForgottenRawFlagLosesNothing(t *testing.T) {
	t.Parallel()
	u := cli{t: t, pd: cluster(t, sim.Config{RawKeys: true})}
	u.expect("", "put", "--raw", "a", "1")
	path := existingBackup(t)
	status, _, stderr := call(t, "dump", "--pd", u.pd, "-o", path)
	require.Equal(t, statusUsage, status)
	require.Contains(t, stderr, "the cluster has raw keys, and no transactional keys were found; add --raw")
	content, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, "old", string(content))

	v2 := cli{t: t, pd: cluster(t, sim.Config{API: sim.APIV2})}
	v2.expect("", "put", "--raw", "--keyspace", "DEFAULT", "a", "1")
	status, _, stderr = call(t, "dump", "--pd", v2.pd, "--keyspace", "DEFAULT", "-o", path)
	require.Equal(t, statusUsage, status)
	require.Regexp(t, `backup is unchanged(.|\n)*the keyspace has raw keys.*add --raw`, stderr)

	status, out, stderr := call(t, "count", "--pd", u.pd)
	require.Zero(t, status)
	require.Equal(t, "0\n", out)
	require.Contains(t, stderr, "add --raw")

	status, _, stderr = callWith(t, "key,value\na,2", "load", "--overwrite", "--pd", u.pd)
	require.Equal(t, statusUsage, status)
	require.Contains(t, stderr, "0 keys were written; use another cluster")

	_, _, stderr = call(t, "count", "--pd", cluster(t, sim.Config{RawKeys: true, API: sim.APIV1TTL}))
	require.Contains(t, stderr, "only raw keys, which need --raw")
}

func TestLoadProgressCountsOnlyFinishedKeys(t *testing.T) {
	r := dump.LoadReport{Read: 100, Written: 20, Existing: 4, Expired: 1, Deleted: 7}
	for phase, want := range map[dump.Phase]int64{dump.Verifying: 100, dump.Writing: 25, dump.Deleting: 7} {
		r.Phase = phase
		require.Equal(t, want, finishedKeys(&r, false), phase)
	}
	r.Phase = dump.Writing
	require.Equal(t, r.Read, finishedKeys(&r, true))
}
