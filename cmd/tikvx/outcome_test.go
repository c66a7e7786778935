package main

import (
	"context"
	"fmt"
	"regexp"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/serve"
	"github.com/tikvx/tikvx/ports"
)

// clusterWithFaults serves a simulated cluster with a fault injection script.
func clusterWithFaults(t *testing.T, cfg sim.Config, script string) *serve.Cluster {
	t.Helper()
	w, err := sim.New(cfg)
	require.NoError(t, err)
	require.NoError(t, w.Script(script))
	c, err := serve.Start(w, serve.Config{})
	require.NoError(t, err)
	t.Cleanup(c.Close)
	return c
}

// The error of a write with an unknown outcome names an "outcome" command, which resolves the outcome.
func TestOutcomeResolvesLostWrite(t *testing.T) {
	c := clusterWithFaults(t, sim.Config{}, "lose-reply verb=Prewrite times=1000")
	status, _, stderr := call(t, "put", "k", "v", "--timeout", "1s", "--pd", c.PD())
	require.Equal(t, statusUnknown, status, stderr)
	named := regexp.MustCompile(`check with "tikvx outcome (\d+-6b)"`).FindStringSubmatch(stderr)
	require.NotNil(t, named, stderr)
	cli{t: t, pd: c.PD()}.expect("committed\n", "outcome", named[1])
}

func TestUnknownRawWriteNamesNoTransaction(t *testing.T) {
	c := clusterWithFaults(t, sim.Config{RawKeys: true}, "lose-reply verb=RawPut times=1000")
	status, _, stderr := call(t, "put", "--raw", "k", "v", "--timeout", "1s", "--pd", c.PD())
	require.Equal(t, statusUnknown, status, stderr)
	require.Contains(t, stderr, "(the write may have happened: read the data before you try again)")
}

// Each outcome has its own exit status. The command takes the keyspace from the transaction ID.
func TestOutcomeCommand(t *testing.T) {
	pd, ctx := cluster(t, sim.Config{}), t.Context()
	status, _, stderr := call(t, "keyspaces", "create", "shop", "--pd", pd)
	require.Equal(t, statusOK, status, stderr)
	db, err := tikvx.Open(ctx, []string{pd}, tikvx.WithKeyspace("shop"))
	require.NoError(t, err)
	defer db.Close(context.Background())
	begin := func(key string) (*tikvx.Txn, tikvx.TxnID) {
		tx, err := db.Begin(ctx, tikvx.Pessimistic())
		require.NoError(t, err)
		_, err = tx.Lock(ctx, [][]byte{[]byte(key)})
		require.NoError(t, err)
		require.NoError(t, tx.Put([]byte(key), []byte("v")))
		id, err := tx.ID()
		require.NoError(t, err)
		return tx, id
	}
	ask := func(wantStatus int, wantOut, wantStderr string, id tikvx.TxnID, flags ...string) {
		t.Helper()
		status, out, stderr := call(t, append([]string{"outcome", id.String(), "--pd", pd}, flags...)...)
		require.Equal(t, wantStatus, status, stderr)
		require.Equal(t, wantOut, out)
		require.Regexp(t, wantStderr, stderr)
	}

	tx, id := begin("a")
	ask(statusUnknown, "unknown\n", `\(run the command again with a longer --timeout\)`, id, "--timeout", "1s")
	commit, err := tx.Commit(ctx)
	require.NoError(t, err, "the query has not aborted the transaction")
	ask(statusOK, "committed\n", "^$", id, "--keyspace", "shop")
	ask(statusOK, fmt.Sprintf(`{"outcome":"committed","commit_ts":"%d"}`+"\n", commit.TS), "^$", id, "--json")
	ask(statusUsage, "", "--keyspace is not the keyspace", id, "--keyspace", "blog")

	tx, id = begin("b")
	require.NoError(t, tx.Rollback(ctx))
	ask(statusAborted, "aborted\n", "^$", id)
	ask(statusAborted, `{"outcome":"aborted"}`+"\n", "^$", id, "--json")

	future := id
	future.StartTS = tikvx.TimestampAt(id.StartTS.Time().Add(time.Hour))
	ask(statusUsage, "", "the transaction has not begun", future)
	future.StartTS = tikvx.MaxTimestamp
	ask(statusUsage, "", "zero or too large", future)
	id.Keyspace = "blog"
	ask(statusFailed, "", "blog", id)
}

func TestOutcomeRejectsInvalidArguments(t *testing.T) {
	for id, want := range map[string]string{
		"7": "ID is not a timestamp", "7-xy": "ID is not a timestamp", "7-6b": "no cluster is named",
	} {
		status, out, stderr := call(t, "outcome", id)
		require.Equal(t, statusUsage, status, stderr)
		require.Empty(t, out)
		require.Contains(t, stderr, want)
	}
}

func TestOutcomeBelowSafePointIsUnknown(t *testing.T) {
	w, err := sim.New(sim.Config{GCLife: time.Minute})
	require.NoError(t, err)
	w.Run(w.Now()+ports.Instant(time.Hour), func() bool { return false })
	c, err := serve.Start(w, serve.Config{})
	require.NoError(t, err)
	t.Cleanup(c.Close)
	status, out, stderr := call(t, "outcome", "7-6b", "--pd", c.PD())
	require.Equal(t, statusUnknown, status, stderr)
	require.Equal(t, "unknown\n", out)
	require.Contains(t, stderr, "check the data itself")
}
