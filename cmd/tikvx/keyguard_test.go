package main

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/ports/porttest"
)

func TestTupleWithoutItsFormatCausesOneWarning(t *testing.T) {
	u := cli{t: t, pd: cluster(t, sim.Config{})}
	u.expect("", "put", `("event", 1)`, "v", "--key-format", "tuple")
	for _, line := range []string{
		`put (1) v`, `get (1)`, `del ("event",1)`, `dump --prefix ("event")`, `scan --to (2)`, `count --from (1) --to (2)`,
		`split (1) (2)`, `delete-range --yes --prefix ("event")`, `delete-range --yes --from (1) --to (2)`,
		`scan --to (event,2)`, `delete-range --yes --prefix (event)`, `delete-range --yes --from (a) --to (b)`,
	} {
		for format, warnings := range map[string]int{"": 1, " --key-format bytes": 0} {
			status, _, stderr := call(t, strings.Fields(line+format+" --pd "+u.pd)...)
			require.Zero(t, status, stderr)
			require.Equal(t, warnings, strings.Count(stderr, "add --key-format tuple"), "%s: %s", line, stderr)
		}
	}
	u.expect("", "del", "(draft)")
	u.expect("1 keys deleted\n", "delete-range", "--yes", "--to", `("event", 2)`, "--key-format", "bytes")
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
			require.Regexp(t, "nothing was changed: .*--key-format tuple", stderr)
		}
	}
	status, _, stderr := callWith(t, `delete-range --to '("event", 2)'`+"\ncommit", "shell", "--pd", down)
	require.Equal(t, statusUsage, status, stderr)
	require.Regexp(t, "line 1: nothing was changed: .*remove the quotes", stderr)
}

func TestTupleWithoutItsFormatBeginsNoEmptyBackup(t *testing.T) {
	t.Parallel()
	f := newBackupFixture(t, sim.Config{})
	const prefix = `("shop")`
	f.expect("", "put", prefix, "v", "--key-format", "tuple")
	f.expectBackup(statusUsage, "no backup was begun: .*--key-format tuple", "run", "--prefix", prefix, "--pd", f.pd)
	f.expectBackup(statusUsage, "no backup was begun", "run", "--prefix", "(shop)", "--pd", f.pd)
	require.NoDirExists(t, f.dir)

	f.expect("", "put", prefix, "v", "--key-format", "bytes")
	_, stop := f.start("--prefix", prefix)
	stop()
	f.expect("", "del", prefix, "--key-format", "bytes")
	_, stop = f.start("--prefix", prefix, "--every", "10ms", "--base-every", "10ms") // an existing backup continues
	stop()
}
