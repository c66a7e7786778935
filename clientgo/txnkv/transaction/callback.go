package transaction

import (
	"context"
	"encoding/json"

	"github.com/tikvx/tikvx"

	"github.com/tikv/client-go/v2/oracle"
	"github.com/tikv/client-go/v2/util"
)

// TxnInfo describes a commit to the function of [KVTxn.SetCommitCallback].
type TxnInfo struct {
	TxnScope string `json:"txn_scope"`
	StartTS  uint64 `json:"start_ts"`
	// CommitTS is 0 after an error.
	CommitTS uint64 `json:"commit_ts"`
	// TxnCommitMode is "1pc", "async_commit" or "2pc". It is also "2pc" after an error, and if the mode is unknown.
	TxnCommitMode string `json:"txn_commit_mode"`
	// AsyncCommitFallback is set if async commit was enabled, and the commit had two phases. OnePCFallback is set if
	// one-phase commit was enabled, and the commit had another mode.
	AsyncCommitFallback bool   `json:"async_commit_fallback"`
	OnePCFallback       bool   `json:"one_pc_fallback"`
	ErrMsg              string `json:"error,omitempty"`
	// Pipelined and FlushWaitMs are always zero, since this module has no pipelined transactions.
	Pipelined   bool  `json:"pipelined,omitempty"`
	FlushWaitMs int64 `json:"flush_wait_ms,omitempty"`
}

// SetCommitCallback sets a function that [KVTxn.Commit] calls before it returns, with a [TxnInfo] as JSON and with its
// error. As in client-go, it is not called for a transaction without writes and locks, nor if the commit's context has
// the session ID 0.
func (t *KVTxn) SetCommitCallback(f func(info string, err error)) { set(t, &t.onCommit, f) }

// notify calls the commit's callback, if there is one. The callback may call the transaction.
func (t *KVTxn) notify(ctx context.Context, final commitSettings, commit tikvx.Commit, err error) {
	if final.onCommit == nil || t.IsReadOnly() || ctx.Value(util.SessionID) == uint64(0) {
		return
	}
	info := TxnInfo{
		TxnScope: oracle.GlobalTxnScope, StartTS: t.StartTS(), CommitTS: uint64(commit.TS), TxnCommitMode: "2pc",
	}
	switch commit.Mode {
	case tikvx.OnePhase:
		info.TxnCommitMode = "1pc"
	case tikvx.AsyncCommit:
		info.TxnCommitMode, info.OnePCFallback = "async_commit", final.onePhase
	case tikvx.TwoPhase:
		info.AsyncCommitFallback, info.OnePCFallback = final.async, final.onePhase
	case tikvx.NothingToCommit, tikvx.ModeUnknown:
	}
	if err != nil {
		info.ErrMsg = err.Error()
	}
	text, _ := json.Marshal(info) // numbers and strings always have an encoding
	final.onCommit(string(text), err)
}
