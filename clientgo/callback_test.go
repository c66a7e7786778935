package clientgo_test

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"

	"github.com/tikv/client-go/v2/txnkv"
	"github.com/tikv/client-go/v2/txnkv/transaction"
)

func TestCommitCallbackGetsTheTimestampTheModeAndTheError(t *testing.T) {
	run(t, sim.Config{Splits: [][]byte{[]byte("m")}}, func(w *simtest.World, c *txnkv.Client) {
		commit := func(txn *txnkv.KVTxn, fast bool) (infos []transaction.TxnInfo) {
			var reported error
			txn.SetEnable1PC(fast)
			txn.SetCommitCallback(func(text string, err error) {
				var info transaction.TxnInfo
				w.NoErr(json.Unmarshal([]byte(text), &info))
				require.Equal(w, [2]uint64{txn.StartTS(), txn.CommitTS()}, [2]uint64{info.StartTS, info.CommitTS})
				infos, reported = append(infos, info), err
			})
			err := txn.Commit(w.Context())
			require.Equal(w, err, reported)
			require.Error(w, txn.Commit(w.Context()))
			return infos
		}
		loser := write(w, c, "a")
		require.Empty(w, commit(write(w, c), false))
		for i, mode := range []string{"2pc", "1pc", "async_commit"} {
			infos := commit(write(w, c, [][]string{{"a"}, {"b"}, {"c", "z"}}[i]...), mode != "2pc")
			require.Len(w, infos, 1)
			require.Greater(w, infos[0].CommitTS, infos[0].StartTS)
			require.Equal(w, mode, infos[0].TxnCommitMode)
			require.Equal(w, mode == "async_commit", infos[0].OnePCFallback)
		}
		require.Contains(w, commit(loser, false)[0].ErrMsg, "write conflict")
	}, app.FastCommits())
}
