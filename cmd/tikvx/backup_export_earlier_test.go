package main

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
)

func TestBackupOfAllKeysNamesTheFlagsOfAnExactRestore(t *testing.T) {
	t.Parallel()
	f := newBackupFixture(t, sim.Config{})
	f.expect("", "put", "user/1", "ada")
	_, stop := f.start("--all", "--every", "1h")
	f.expect("", "put", "order/1", "paid")
	good := f.now()
	f.expect("", "put", "user/1", "bug")
	stop()
	advice := func(first, second string) string {
		return `begin with "r".*\n.* with --at ` + good + " " + first + ", and again with --at " + good + " " + second + "\n"
	}
	require.NotContains(t, f.expectBackup(0, advice("--to r", "--from s"), "export", "--at", good), "order/1")
	f.expectBackup(0, advice("--to r", "--from s"), "restore", "--at", good, "--dry-run", "--pd", f.pd)
	f.expectBackup(0, advice("--from 'a b' --to r", "--key-format hex --from 73 --to 7401"),
		"export", "--at", good, "--from", "a b", "--to", "t\x01")
	f.expectBackup(0, good+" --to 72\n", "export", "--at", good, "--key-format", "hex", "--to", "73")
	f.expectBackup(0, "^tikvx: the backup did not record every commit.*\ntikvx: exported",
		"export", "--at", good, "--prefix", "room/")
	for _, part := range []string{"--to=r", "--from=s"} {
		f.expectBackup(0, "at timestamp "+good, "restore", "--at", good, part, "--yes", "--pd", f.pd)
	}
	f.expect("order/1\tpaid\nuser/1\tada\n", "scan")
}
