package main

import (
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
)

// Without --keyspace a range would span all keyspaces, so destructive commands need --all-keyspaces. The confirmation
// prompt names the scope.
func TestRangeAcrossKeyspacesNeedsFlag(t *testing.T) {
	u := cli{t: t, pd: cluster(t, sim.Config{API: sim.APIV2})}
	u.expect("keyspace  name  state\n1         shop  enabled\n", "keyspaces", "create", "shop")
	u.expect("", "put", "a", "kept", "--keyspace", "shop")
	at := time.Now().UTC().Format(time.RFC3339)
	since := fmt.Sprint(uint64(tikvx.TimestampAt(time.Now())))
	for name, args := range map[string][]string{
		"lock":    {"flashback", "--at", at, "--job", filepath.Join(t.TempDir(), "job.json")},
		"destroy": {"destroy-range", "--unused-since", since},
	} {
		order := append(args, "--prefix", "x", "--pd", u.pd)
		status, _, stderr := call(t, append(order, "--yes")...)
		require.Equal(t, 2, status, stderr)
		require.Contains(t, stderr, "select one with --keyspace, or all of them with --all-keyspaces")
		for where, flags := range map[string][]string{
			"all keyspaces of the cluster at " + u.pd:       {"--all-keyspaces"},
			"the keyspace shop of the cluster at " + u.pd:   {"--keyspace", "shop"},
			"--keyspace and --all-keyspaces cannot be used": {"--keyspace", "shop", "--all-keyspaces"},
		} {
			status, _, stderr = callWith(t, "no\n", append(order[:len(order):len(order)], flags...)...)
			require.Equal(t, 2, status, stderr)
			require.Contains(t, stderr, where, name)
		}
	}
	status, _, stderr := callWith(t, "yes\n", "delete-range", "--all", "--all-versions", "--pd", u.pd)
	require.NotZero(t, status)
	require.Contains(t, stderr, "from the first key to the last key in all keyspaces of the cluster at "+u.pd)
	u.expect("a\tkept\n", "scan", "--keyspace", "shop")
}

// An empty flag value, as from an unset shell variable, must not be treated as the flag's default.
func TestEmptyFlagsAreRejected(t *testing.T) {
	u := cli{t: t, pd: cluster(t, sim.Config{})}
	u.expect("", "put", "k", "v")
	for flag, args := range map[string][]string{
		"--keyspace":       {"delete-range", "--all", "--yes"},
		"--resource-group": {"del", "k"},
		"--record":         {"del", "k"},
		"--at":             {"barriers", "set", "backup", "--ttl", "1h"},
		"--unused-since":   {"destroy-range", "--all", "--yes"},
	} {
		status, _, stderr := call(t, append(args, flag, "", "--pd", u.pd)...)
		require.Equal(t, statusUsage, status, flag)
		require.Contains(t, stderr, flag+" is empty")
	}
	status, _, stderr := call(t, "flashback", "--job", "job.json", "--at", "", "--pd", u.pd)
	require.Equal(t, statusUsage, status)
	require.Contains(t, stderr, "--at is empty")
	u.expect("k\tv\n", "scan")
	u.expect("", "barriers")
}

// Like TiKV, the simulated stores name both API versions in their error, so the command can suggest --keyspace.
func TestRawKeysWithoutKeyspace(t *testing.T) {
	pd := cluster(t, sim.Config{API: sim.APIV2})
	status, _, stderr := call(t, "get", "k", "--raw", "--pd", pd)
	require.Equal(t, statusFailed, status)
	require.Contains(t, stderr,
		"the cluster has API version V2, the request is of version V1; name a keyspace with --keyspace")
}
