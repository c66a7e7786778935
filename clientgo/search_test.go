package clientgo_test

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"

	"github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/testutils"
	"github.com/tikv/client-go/v2/txnkv"
)

// searchTwoTxns searches two transactions, each of which gets its own key and the other's. An outcome has the result of
// each body, and whether its transaction has committed.
func searchTwoTxns(t *testing.T, reduce bool, body txnBody) (outcomes []string, runs int) {
	seen, keys := map[string]bool{}, [][]byte{[]byte("a"), []byte("b")}
	bounds := sim.Bounds{AllOrders: true, Reduce: reduce}
	simtest.Exhaust(t, sim.Config{}, bounds, func(w *simtest.World, _ *tikvx.Client) {
		runs++
		testutils.Simulate(w)
		c, err := txnkv.NewClient(nil)
		w.NoErr(err)
		var results [2]string
		for i, own := range keys {
			w.Go(string(own), func(ctx context.Context) error {
				tx, err := c.Begin()
				w.NoErr(err)
				result := body(w, tx, own, keys[1-i])
				results[i] = fmt.Sprint(result, "/", tx.Commit(ctx) == nil)
				return nil
			})
		}
		w.Wait()
		seen[results[0]+" "+results[1]] = true
	})
	return slices.Sorted(maps.Keys(seen)), runs
}

type txnBody func(w *simtest.World, tx *txnkv.KVTxn, own, other []byte) bool

func TestReduceKeepsTheOutcomesOfTransactions(t *testing.T) {
	for name, c := range map[string]struct {
		body     txnBody
		outcomes []string
		maxRuns  int
	}{
		"write skew": {func(w *simtest.World, tx *txnkv.KVTxn, own, other []byte) bool {
			_, err := tx.Get(w.Context(), other)
			return err != nil && tx.Set(own, own) == nil
		}, []string{"false/true true/true", "true/true false/true", "true/true true/true"}, 6},
		"conflict": {func(_ *simtest.World, tx *txnkv.KVTxn, own, _ []byte) bool {
			return tx.Set([]byte("k"), own) == nil
		}, []string{"true/false true/true", "true/true true/false", "true/true true/true"}, 6},
		"lock": {func(w *simtest.World, tx *txnkv.KVTxn, own, _ []byte) bool {
			if own[0] == 'b' {
				return tx.Set([]byte("k"), own) == nil
			}
			tx.SetPessimistic(true)
			return tx.LockKeysWithWaitTime(w.Context(), kv.LockNoWait, []byte("k")) == nil
		}, []string{"false/true true/true", "true/true true/false", "true/true true/true"}, 25},
	} {
		t.Run(name, func(t *testing.T) {
			whole, all := searchTwoTxns(t, false, c.body)
			reduced, runs := searchTwoTxns(t, true, c.body)
			t.Logf("%d runs, %d reduced", all, runs)
			require.Equal(t, c.outcomes, whole)
			require.Equal(t, c.outcomes, reduced)
			require.LessOrEqual(t, runs, c.maxRuns)
		})
	}
}

func TestReadingTheStartTimestampSwitchesReduceOff(t *testing.T) {
	for name, read := range map[string]func(*txnkv.KVTxn){
		"StartTS":  func(tx *txnkv.KVTxn) { tx.StartTS() },
		"String":   func(tx *txnkv.KVTxn) { _ = tx.String() },
		"callback": func(tx *txnkv.KVTxn) { tx.SetCommitCallback(func(string, error) {}) },
	} {
		body := func(_ *simtest.World, tx *txnkv.KVTxn, own, _ []byte) bool {
			read(tx)
			return tx.Set(own, own) == nil
		}
		_, all := searchTwoTxns(t, false, body)
		_, runs := searchTwoTxns(t, true, body)
		require.Equal(t, 1+all, runs, name)
	}
}
