package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
)

// A created keyspace is listed, and its keys are invisible outside it.
func TestCreatedKeyspaceIsolatesKeys(t *testing.T) {
	pd := cluster(t, sim.Config{})
	status, out, stderr := call(t, "keyspaces", "create", "app", "--pd", pd)
	require.Zero(t, status, stderr)
	require.Equal(t, "keyspace  name  state\n1         app   enabled\n", out)
	status, out, stderr = call(t, "keyspaces", "--pd", pd)
	require.Zero(t, status, stderr)
	require.Equal(t, "keyspace  name     state\n0         DEFAULT  enabled\n1         app      enabled\n", out)
	status, out, stderr = call(t, "keyspaces", "--json", "--pd", pd)
	require.Zero(t, status, stderr)
	require.Equal(t, `{"keyspace":0,"name":"DEFAULT","state":"enabled"}`+"\n"+
		`{"keyspace":1,"name":"app","state":"enabled"}`+"\n", out)
	for _, typed := range []string{"", "a"} { // the shell filters the names by prefix
		_, out, _ = call(t, "__complete", "get", "k", "--pd", pd, "--keyspace", typed)
		require.Equal(t, "DEFAULT\napp\n:4\n", out)
	}
	_, out, _ = call(t, "__complete", "get", "k", "--keyspace", "")
	require.Equal(t, ":4\n", out, "no cluster is named")
	status, _, stderr = call(t, "keyspaces", "create", "app", "--pd", pd)
	require.NotZero(t, status)
	require.Contains(t, stderr, "there is a keyspace with the name")

	status, _, stderr = call(t, "put", "k", "v", "--keyspace", "app", "--pd", pd)
	require.Zero(t, status, stderr)
	status, out, stderr = call(t, "get", "k", "--keyspace", "app", "--pd", pd)
	require.Zero(t, status, stderr)
	require.Equal(t, "v", out)
	status, _, _ = call(t, "get", "k", "--pd", pd)
	require.NotZero(t, status)
	status, _, stderr = call(t, "get", "k", "--keyspace", "none", "--pd", pd)
	require.NotZero(t, status)
	require.Contains(t, stderr,
		`PD has no keyspace "none"; correct the name, or connect without a keyspace and use "tikvx keyspaces create"`)
	_, _, stderr = call(t, "keyspaces", "state", "none", "disabled", "--pd", pd)
	require.Contains(t, stderr, `no such keyspace; "tikvx keyspaces" lists the names`)
}

// A keyspace can be disabled and enabled again. Archiving is irreversible, and needs confirmation.
func TestKeyspaceStateTransitions(t *testing.T) {
	u := cli{t: t, pd: cluster(t, sim.Config{})}
	u.expect("keyspace  name  state\n1         app   enabled\n", "keyspaces", "create", "app")
	u.expect("", "keyspaces", "state", "app", "disabled")
	status, _, _ := call(t, "put", "k", "v", "--keyspace", "app", "--pd", u.pd)
	require.NotZero(t, status)
	u.expect(`{"name":"app","state":"enabled"}`+"\n", "keyspaces", "state", "app", "enabled", "--json")
	u.expect("", "put", "k", "v", "--keyspace", "app")
	u.expect("", "keyspaces", "state", "app", "disabled")
	status, _, stderr := callWith(t, "no\n", "keyspaces", "state", "app", "archived", "--pd", u.pd)
	require.Equal(t, 2, status)
	require.Contains(t, stderr, "this will take the keyspace app out of service permanently; type yes to continue")
	u.expect("", "keyspaces", "state", "app", "archived", "--yes")
	status, _, stderr = call(t, "keyspaces", "state", "app", "enabled", "--pd", u.pd)
	require.Equal(t, 5, status)
	require.Contains(t, stderr, "cannot go from its present state")
	for typed, want := range map[string]string{
		"": "DEFAULT\napp\n:4\n", "app": "enabled\ndisabled\narchived\ntombstone\n:4\n",
	} {
		args := append(append([]string{"__complete", "--pd", u.pd, "keyspaces", "state"}, strings.Fields(typed)...), "")
		_, out, _ := call(t, args...)
		require.Equal(t, want, out)
	}
}
