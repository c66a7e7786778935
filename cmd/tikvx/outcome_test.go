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

// scripted serves a simulated cluster with a script of faults.
func scripted(t *testing.T, cfg sim.Config, script string) *serve.Cluster {
	t.Helper()
	w, err := sim.New(cfg)
	require.NoError(t, err)
	require.NoError(t, w.Script(script))
	c, err := serve.Start(w, serve.Config{})
	require.NoError(t, err)
	t.Cleanup(c.Close)
	return c
}

// The command that the message of a write names tells its outcome.
func TestOutcomeOfLostWrite(t *testing.T) {
	c := scripted(t, sim.Config{}, "lose-reply verb=Prewrite times=1000")
	status, _, problems := call(t, "put", "k", "v", "--timeout", "1s", "--pd", c.PD())
	require.Equal(t, statusUnknown, status, problems)
	named := regexp.MustCompile(`ask with "tikvx outcome (\d+-6b)"`).FindStringSubmatch(problems)
	require.NotNil(t, named, problems)
	user{t: t, pd: c.PD()}.sees("committed\n", "outcome", named[1])
}

func TestUnknownRawWriteNamesNoTransaction(t *testing.T) {
	c := scripted(t, sim.Config{RawKeys: true}, "lose-reply verb=RawPut times=1000")
	status, _, problems := call(t, "put", "--raw", "k", "v", "--timeout", "1s", "--pd", c.PD())
	require.Equal(t, statusUnknown, status, problems)
	require.Contains(t, problems, "(the write may have happened: read before you try again)")
}

// Each outcome has its status. The keyspace is that of the ID.
func TestOutcomeCommand(t *testing.T) {
	pd, ctx := cluster(t, sim.Config{}), t.Context()
	status, _, problems := call(t, "keyspaces", "create", "shop", "--pd", pd)
	require.Equal(t, statusOK, status, problems)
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
	ask := func(wantStatus int, wantOut, wantProblems string, id tikvx.TxnID, flags ...string) {
		t.Helper()
		status, out, problems := call(t, append([]string{"outcome", id.String(), "--pd", pd}, flags...)...)
		require.Equal(t, wantStatus, status, problems)
		require.Equal(t, wantOut, out)
		require.Regexp(t, wantProblems, problems)
	}

	tx, id := begin("a")
	ask(statusUnknown, "unknown\n", `\(ask again, with a longer --timeout\)`, id, "--timeout", "1s")
	commit, err := tx.Commit(ctx)
	require.NoError(t, err, "the question has left the transaction alive")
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
	ask(statusUsage, "", "no transaction begins at it", future)
	id.Keyspace = "blog"
	ask(statusFailed, "", "blog", id)
}

func TestOutcomeMistakes(t *testing.T) {
	for id, want := range map[string]string{
		"7": "ID is not a timestamp", "7-xy": "ID is not a timestamp", "7-6b": "no cluster is named",
	} {
		status, out, problems := call(t, "outcome", id)
		require.Equal(t, statusUsage, status, problems)
		require.Empty(t, out)
		require.Contains(t, problems, want)
	}
}

func TestOutcomeBelowSafePoint(t *testing.T) {
	w, err := sim.New(sim.Config{GCLife: time.Minute})
	require.NoError(t, err)
	w.Run(w.Now()+ports.Instant(time.Hour), func() bool { return false })
	c, err := serve.Start(w, serve.Config{})
	require.NoError(t, err)
	t.Cleanup(c.Close)
	status, out, problems := call(t, "outcome", "7-6b", "--pd", c.PD())
	require.Equal(t, statusUnknown, status, problems)
	require.Equal(t, "unknown\n", out)
	require.Contains(t, problems, "only the data can tell")
}
