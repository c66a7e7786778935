package main

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
)

func TestAbortRollsBackLiveTransaction(t *testing.T) {
	u := cli{t: t, pd: cluster(t, sim.Config{})}
	db, err := tikvx.Open(t.Context(), []string{u.pd})
	require.NoError(t, err)
	defer db.Close(context.Background())
	tx, err := db.Begin(t.Context(), tikvx.Pessimistic())
	require.NoError(t, err)
	_, err = tx.Lock(t.Context(), [][]byte{[]byte("a"), []byte("b")})
	require.NoError(t, err)
	require.NoError(t, tx.Put([]byte("b"), []byte("v")))
	start := fmt.Sprint(uint64(tx.StartTS()))
	for _, args := range [][]string{{start, "c", "--yes"}, {"x", "b", "--yes"}, {start, "b"}} {
		status, _, stderr := call(t, append([]string{"locks", "abort", "--pd", u.pd}, args...)...)
		require.Equal(t, statusUsage, status, stderr)
	}
	u.expect("aborted\n", "locks", "abort", start, "b", "--yes")
	u.expect("", "locks") // the command removes the lock on b as well as the primary lock on a
	_, err = tx.Commit(t.Context())
	require.Equal(t, tikvx.Aborted, tikvx.OutcomeOf(err))
}
