package main

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app/dump"
	"github.com/tikvx/tikvx/ports/porttest"
)

func TestTupleWithoutItsFormatIsRejected(t *testing.T) {
	u := cli{t: t, pd: cluster(t, sim.Config{})}
	u.expect("", "put", `("event", 1)`, "v", "--key-format", "tuple")
	for _, line := range []string{
		`put (1) v`, `get (1)`, `del ("event",1)`, `dump --prefix ("event")`, `scan --to (2)`, `count --from (1) --to (2)`,
		`split (1) (2)`, `delete-range --yes --prefix ("event")`, `delete-range --yes --from (1) --to (2)`,
		`scan --to (event,2)`, `delete-range --yes --prefix (event)`, `delete-range --yes --from (a) --to (b)`,
	} {
		status, out, stderr := call(t, strings.Fields(line+" --pd "+u.pd)...)
		require.Equal(t, statusUsage, status, "%s: %s", line, stderr)
		require.Contains(t, stderr, formatAdvice, line)
		require.Empty(t, out, line)

		status, _, stderr = call(t, strings.Fields(line+" --key-format bytes --pd "+u.pd)...)
		require.Zero(t, status, "%s: %s", line, stderr)
	}
	u.expect("1 keys deleted\n", "delete-range", "--yes", "--to", `("event", 2)`, "--key-format", "bytes")
}

func TestTextInParenthesesNeedsNoFormat(t *testing.T) {
	u := cli{t: t, pd: cluster(t, sim.Config{})}
	u.expect("", "put", "(555) 123", "v")
	u.expect("", "del", "(draft)")
	u.expect("(555) 123\tv\n", "scan", "--prefix", "(555) 1")
	u.expect("(555) 123\tv\n", "scan", "--prefix", "(")
}

func TestQuotedWordOfAScriptIsText(t *testing.T) {
	u := cli{t: t, pd: cluster(t, sim.Config{})}
	const script = `put ("a") tuple
		put '("a")' text
		get "(\"a\")"
		scan --from '(1)'
		delete-range --prefix '("a")'
		scan
		commit`
	u.expectWithInput(script, "text\n"+`("a")	tuple`+"\n", "shell")
}

func TestAdvisedBoundsAreNotTakenForTuples(t *testing.T) {
	const want = "--key-format hex --from 283129 --to 72"
	r := tikvx.KeyRange{Start: []byte("(1)"), End: []byte("r")}
	require.Equal(t, want, formatRangeFlags(keyFlags{}, r))
	require.Contains(t, formerStateAdvice(keyFlags{}, &dump.LoadReport{Range: r}, ""), want)
}

func TestTupleWithoutItsFormatChangesNoOtherKeys(t *testing.T) {
	down, dir := porttest.Refusing(t), t.TempDir()
	for _, bounds := range [][]string{
		{"--to", `("event", 2)`}, {"--from", "(1)"}, {"--from", "(1)", "--to", "z"}, {"--from", "!", "--to", "()"},
		{"--to", "(event, 2)"}, {"--from", " (event) "}, {"--to", "(“event”, 2)"},
		{"--to", `("event", 2`}, {"--to", "(event, 2"}, {"--to", `("event", 2),`}, {"--to", `'("event", 2)'`},
	} {
		for _, command := range [][]string{
			{"delete-range"}, {"delete-range", "--raw"}, {"delete-range", "--all-versions"}, {"destroy-range"},
			{"flashback", "--at", "1m", "--job", filepath.Join(dir, "job")}, {"load", "--replace"}, {"backup", "restore", dir},
		} {
			status, _, stderr := call(t, slices.Concat(command, bounds, []string{"--yes", "--pd", down})...)
			require.Equal(t, statusUsage, status, stderr)
			require.Regexp(t, "looks like a tuple; add --key-format tuple", stderr)
		}
	}
	status, _, stderr := callWith(t, `delete-range --to '("event", 2)'`+"\ncommit", "shell", "--pd", down)
	require.Equal(t, statusUsage, status, stderr)
	require.Regexp(t, "line 1: nothing was changed: .*remove the quotes", stderr)
}

func TestTupleWithoutItsFormatBeginsNoBackup(t *testing.T) {
	down, dir := porttest.Refusing(t), filepath.Join(t.TempDir(), "backup")
	for _, prefix := range []string{`("shop")`, "(shop)"} {
		status, _, stderr := call(t, "backup", "run", dir, "--prefix", prefix, "--pd", down)
		require.Equal(t, statusUsage, status, stderr)
		require.Contains(t, stderr, formatAdvice)
		require.NoDirExists(t, dir)
	}
}

func TestServeLoadsNoTuplesAsText(t *testing.T) {
	status, out, stderr := callWith(t, "key\tvalue\n(\"city\", 1)\tLisbon\n",
		"serve", "--listen", "127.0.0.1:0", "--load", "-")
	require.Equal(t, statusUsage, status, stderr)
	require.Contains(t, stderr, "look like tuples")
	require.Empty(t, out)
}
