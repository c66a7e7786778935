package main

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/serve"
	"github.com/tikvx/tikvx/ports"
)

func TestRawDumpSavesTTLsWhereTheStoresHaveThem(t *testing.T) {
	t.Parallel()
	dumped := func(pd string, flags ...string) string {
		status, text, stderr := call(t, append([]string{"dump", "--raw", "--pd", pd}, flags...)...)
		require.Zero(t, status, stderr)
		return text
	}
	with := cli{t: t, pd: cluster(t, sim.Config{API: sim.APIV1TTL, RawKeys: true})}
	with.expect("", "put", "--raw", "session/1", "ada", "--ttl", "1h")
	require.Contains(t, dumped(with.pd), `"expires"`)
	require.Contains(t, dumped(with.pd, "--ttls"), `"expires"`)
	require.NotContains(t, dumped(with.pd, "--ttls=false"), `"expires"`)

	without := cli{t: t, pd: cluster(t, sim.Config{API: sim.APIV1, RawKeys: true})}
	without.expect("", "put", "--raw", "session/1", "ada")
	require.Contains(t, dumped(without.pd), `"value":"ada"}`)
}

func TestDumpThatLeavesAKeyOutFailsAndKeepsItsFile(t *testing.T) {
	t.Parallel()
	w, err := sim.New(sim.Config{})
	require.NoError(t, err)
	emptyKey, start := []byte{}, w.Reserve(1) // only other clients can write this key
	w.Engine().Prewrite(&ports.PrewriteRequest{
		Mutations: []ports.Mutation{{Key: emptyKey, Value: []byte("v")}}, Primary: emptyKey, StartTS: start,
	}, &ports.PrewriteReply{})
	commit := &ports.CommitRequest{Keys: [][]byte{emptyKey}, StartTS: start, CommitTS: w.Reserve(1)}
	w.Engine().Commit(commit, &ports.CommitReply{})
	c, err := serve.Start(w, serve.Config{})
	require.NoError(t, err)
	defer c.Close()
	cli{t: t, pd: c.PD()}.expect("", "put", "a", "1")

	path := filepath.Join(t.TempDir(), "all.jsonl")
	status, _, stderr := call(t, "dump", "-o", path, "--pd", c.PD())
	require.Equal(t, 5, status, stderr)
	require.Regexp(t, `(?s)was left out .*dumped 1 key.*was written, but lacks 1 key`, stderr)
	status, _, stderr = call(t, "load", path, "--verify")
	require.Zero(t, status, stderr)
	status, _, stderr = call(t, "dump", "--prefix", "a", "--pd", c.PD())
	require.Zero(t, status, stderr)
}
