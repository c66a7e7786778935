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

// TestForgottenKeyspace: a range without a keyspace would be one of the keys of all keyspaces. Questions say what is
// meant.
func TestForgottenKeyspace(t *testing.T) {
	u := user{t: t, pd: cluster(t, sim.Config{API: sim.APIV2})}
	u.sees("keyspace  name  state\n1         shop  enabled\n", "keyspaces", "create", "shop")
	u.sees("", "put", "a", "kept", "--keyspace", "shop")
	at := time.Now().UTC().Format(time.RFC3339)
	since := fmt.Sprint(uint64(tikvx.TimestampAt(time.Now())))
	for name, args := range map[string][]string{
		"lock":    {"flashback", "--at", at, "--job", filepath.Join(t.TempDir(), "job.json")},
		"destroy": {"destroy-range", "--unused-since", since},
	} {
		order := append(args, "--prefix", "x", "--pd", u.pd)
		status, _, problems := call(t, append(order, "--yes")...)
		require.Equal(t, 2, status, problems)
		require.Contains(t, problems, "--keyspace names one, --all-keyspaces means all of them")
		for where, flags := range map[string][]string{
			"all keyspaces of the cluster at " + u.pd:         {"--all-keyspaces"},
			"the keyspace shop of the cluster at " + u.pd:     {"--keyspace", "shop"},
			"--keyspace and --all-keyspaces exclude each oth": {"--keyspace", "shop", "--all-keyspaces"},
		} {
			status, _, problems = callWith(t, "no\n", append(order[:len(order):len(order)], flags...)...)
			require.Equal(t, 2, status, problems)
			require.Contains(t, problems, where, name)
		}
	}
	status, _, problems := callWith(t, "yes\n", "delete-range", "--all", "--all-versions", "--pd", u.pd)
	require.NotZero(t, status)
	require.Contains(t, problems, "from the first one to the last one in all keyspaces of the cluster at "+u.pd)
	u.sees("a\tkept\n", "scan", "--keyspace", "shop")
}

// TestEmptyFlags: an unset variable of a shell does not stand for another keyspace, time or quota, or for no record.
func TestEmptyFlags(t *testing.T) {
	u := user{t: t, pd: cluster(t, sim.Config{})}
	u.sees("", "put", "k", "v")
	for flag, args := range map[string][]string{
		"--keyspace":       {"delete-range", "--all", "--yes"},
		"--resource-group": {"del", "k"},
		"--record":         {"del", "k"},
		"--at":             {"barriers", "set", "backup", "--ttl", "1h"},
		"--unused-since":   {"destroy-range", "--all", "--yes"},
	} {
		status, _, problems := call(t, append(args, flag, "", "--pd", u.pd)...)
		require.Equal(t, statusUsage, status, flag)
		require.Contains(t, problems, flag+" is empty")
	}
	status, _, problems := call(t, "flashback", "--job", "job.json", "--at", "", "--pd", u.pd)
	require.Equal(t, statusUsage, status)
	require.Contains(t, problems, "--at is empty")
	u.sees("k\tv\n", "scan")
	u.sees("", "barriers")
}

// TestRawKeysWithoutKeyspace: the simulated stores name both versions of the API, as TiKV does, so that the error says
// what to do.
func TestRawKeysWithoutKeyspace(t *testing.T) {
	pd := cluster(t, sim.Config{API: sim.APIV2})
	status, _, problems := call(t, "get", "k", "--raw", "--pd", pd)
	require.Equal(t, statusFailed, status)
	require.Contains(t, problems,
		"the cluster has API version V2, the request is of version V1; name a keyspace with --keyspace")
}
