package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
)

// --at reads an old version at a GC barrier's timestamp, and "gc estimate" counts that version as garbage.
func TestAtReadsOldVersions(t *testing.T) {
	u := cli{t: t, pd: cluster(t, sim.Config{})}
	u.expect("", "put", "k", "old")
	_, out, _ := call(t, "barriers", "set", "backup", "--ttl", "1h", "--pd", u.pd)
	at := strings.TrimSpace(out)
	u.expect("", "put", "k", "new")
	u.expect("old", "get", "k", "--at", at)
	u.expect("k\told\n", "scan", "--at", at)
	u.expect("about 1 old versions with 4 bytes, estimated from 1 of 1 keys\n", "gc", "estimate", "--keep", "0")
	u.expect(`{"keys":1,"sampled":1,"versions":0,"bytes":0}`+"\n", "gc", "estimate", "--json")

	for _, args := range [][]string{
		{"get", "k", "--at", at, "--raw"}, {"scan", "--at", ""}, {"get", "k", "--at", "2200-01-01T00:00:00Z"},
		{"delete-range", "--from", "a", "--to", "", "--yes"}, {"delete-range", "--from", "", "--to", "z", "--yes"},
		{"flashback", "--all", "--at", at, "--yes", "--job", t.TempDir() + "/missing/job"},
	} {
		status, _, stderr := call(t, append(args, "--pd", u.pd)...)
		require.Equal(t, statusUsage, status, "%v: %s", args, stderr)
	}
	u.expect("new", "get", "k")
	_, out, _ = call(t, "barriers", "--pd", u.pd)
	require.NotContains(t, out, "flashback")
}
