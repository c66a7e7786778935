package main

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
)

func TestLocksAndVersionsCommands(t *testing.T) {
	pd := cluster(t, sim.Config{})
	u := cli{t: t, pd: pd}
	u.expect("", "put", "k", "1")
	u.expect("", "put", "k", "2\n")
	u.expect("", "locks")
	db, err := tikvx.Open(t.Context(), []string{pd})
	require.NoError(t, err)
	tx, err := db.Begin(t.Context(), tikvx.Pessimistic())
	require.NoError(t, err)
	_, err = tx.Lock(t.Context(), [][]byte{[]byte("k"), []byte("l\x00")})
	require.NoError(t, err)

	status, out, stderr := call(t, "locks", "--pd", pd)
	require.Zero(t, status, stderr)
	require.Regexp(t, `^transaction +age +kind +key +primary key\n\d+ +\ds +pessimistic +k +k\n\d+ .* l\\x00 +k\n$`, out)
	u.expect("", "locks", "--older", "1h")
	u.expect("0 locks removed\n", "locks", "--resolve") // their client is alive
	u.expect("", "locks", "--waits")
	status, out, stderr = call(t, "locks", "--json", "--from", "l", "--pd", pd)
	require.Zero(t, status, stderr)
	require.Regexp(t, `^{"txn":"\d+","time":".*Z","kind":"pessimistic","key":"l\\u0000","primary":"k"}\n$`, out)

	_, err = tx.Lock(t.Context(), [][]byte{[]byte("s")}, tikvx.Shared())
	require.NoError(t, err)
	status, out, stderr = call(t, "locks", "--json", "--from", "s", "--pd", pd)
	require.Zero(t, status, stderr)
	require.Regexp(t, fmt.Sprintf(`^{"txn":"%d",.*"kind":"shared","key":"s","primary":"k"}\n$`, tx.StartTS()), out)

	status, out, stderr = call(t, "versions", "k", "--pd", pd)
	require.Zero(t, status, stderr)
	require.Regexp(t, `^committed +timestamp +transaction +change +value\n\S+Z +\d+ +\d+ +put +2\\n\n\S+Z .* 1\n$`, out)
	require.Regexp(t, `^tikvx: the key is locked by transaction \d+, which began at `, stderr)
	require.NoError(t, tx.Rollback(t.Context()))
	require.NoError(t, db.Close(t.Context()))
	u.expect("", "del", "k")
	status, out, stderr = call(t, "versions", "k", "--json", "--pd", pd)
	require.Zero(t, status, stderr)
	require.Regexp(t, `^{"ts":"\d+","time":"\S+Z","txn":"\d+","deleted":true}\n.*"value":"2\\n"}\n`, out)
	status, _, _ = call(t, "versions", "none", "--pd", pd)
	require.Equal(t, 1, status)
}

func TestWaitForLockPointsToLocksCommand(t *testing.T) {
	err := &tikvx.Error{Code: tikvx.ErrUnavailable, Op: "commit", Outcome: tikvx.Aborted}
	require.Contains(t, explain(err, "tikvx put"), "leader election")
	err.Awaited.Holder = 7
	require.Contains(t, explain(err, "tikvx put"), `waited for the lock of transaction 7 ("tikvx locks" shows`)
}
