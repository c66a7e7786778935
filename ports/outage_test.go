package ports_test

import (
	"reflect"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

// repliesWith returns a reply of each region-level command that contains only the given error message.
func repliesWith(text string) []ports.Reply {
	err := &ports.KeyError{Kind: ports.KeyAbort, Text: text}
	errs, pairs := []ports.KeyError{*err}, []ports.Pair{{Err: err}}
	return []ports.Reply{
		&ports.GetReply{Err: err}, &ports.BatchGetReply{Err: err, Pairs: pairs}, &ports.BatchGetReply{Pairs: pairs},
		&ports.ScanReply{Err: err}, &ports.BufferBatchGetReply{Err: err}, &ports.PrewriteReply{Errors: errs},
		&ports.PessimisticLockReply{Errors: errs}, &ports.PessimisticRollbackReply{Errors: errs},
		&ports.FlushReply{Errors: errs}, &ports.CommitReply{Err: err}, &ports.BatchRollbackReply{Err: err},
		&ports.CheckTxnStatusReply{Err: err}, &ports.CheckSecondaryLocksReply{Err: err},
		&ports.ResolveLockReply{Err: err}, &ports.TxnHeartBeatReply{Err: err}, &ports.ScanLockReply{Err: err},
		&ports.RawGetReply{Text: text}, &ports.RawWriteReply{Text: text}, &ports.RawCompareAndSwapReply{Text: text},
		&ports.RawGetKeyTTLReply{Text: text}, &ports.RawChecksumReply{Text: text}, &ports.RawBatchGetReply{Pairs: pairs},
		&ports.RawScanReply{Pairs: pairs}, &ports.RawBatchScanReply{Pairs: pairs}, &ports.RangeReply{Text: text},
		&ports.MvccGetByKeyReply{Text: text}, &ports.MvccGetByStartTSReply{Text: text},
		&ports.CoprocessorReply{Text: text},
	}
}

func TestOutageMessagesMapToRegionErrors(t *testing.T) {
	const noTimestamp = `"[src/storage/mod.rs:3472]: Fail to get ts: TSO batch is used up"`
	for _, c := range []struct {
		text              string
		kind              ports.FaultKind
		deadline, applied bool
	}{
		{"Error(Txn(Error(Engine(Error(Timeout(1s))))))", ports.FaultReadIndexNotReady, true, false},
		{"Error(Kv(Error(Timeout(1.49s))))", ports.FaultReadIndexNotReady, true, false},
		{"timeout after 996ms", ports.FaultReadIndexNotReady, true, false},
		{"Error(DeadlineExceeded)", ports.FaultServerIsBusy, true, false},
		{"Deadline is exceeded", ports.FaultServerIsBusy, true, false},
		{"Error(SchedTooBusy)", ports.FaultServerIsBusy, false, false},
		{"gc worker is too busy", ports.FaultServerIsBusy, false, false},
		{noTimestamp, ports.FaultMaxTimestampNotSynced, false, false},
		{
			`"[src/storage/txn/scheduler.rs:2390]: failed to key guard: Error(Other(` + noTimestamp + `))"`,
			ports.FaultMaxTimestampNotSynced, false, false,
		},
		{
			`Error(Kv(Error(Other("[src/server/raftkv/mod.rs:826]: oneshot canceled"))))`,
			ports.FaultReadIndexNotReady, false, false,
		},
		{"[src/server/service/kv.rs:1976]: oneshot canceled", ports.FaultUndeterminedResult, false, true},
		{`Error(Kv(Error(Undetermined("callback is dropped"))))`, ports.FaultUndeterminedResult, false, true},
		{`undetermined write result "callback is dropped"`, ports.FaultUndeterminedResult, false, true},
		{`unknown error "[src/storage/mod.rs:2484]: stale command"`, ports.FaultUndeterminedResult, false, true},
		{"storage is closed.", ports.FaultUndeterminedResult, false, true},
	} {
		for _, reply := range repliesWith(c.text) {
			f := ports.FaultOf(reply)
			require.Equal(t, &ports.RegionFault{Kind: c.kind, Text: c.text, Deadline: c.deadline}, f, "%T", reply)
			require.Equal(t, c.applied, f.MayBeApplied(), c.text)
		}
		require.Equal(t, c.applied, ports.RawTextMayBeApplied(c.text), c.text)
	}
}

func TestOtherMessagesAreNotRegionErrors(t *testing.T) {
	for _, text := range []string{
		"", "Error(KeyTooLarge { size: 9000, limit: 8192 })", "ttl is not enabled, but get put request with ttl",
		"Error(Txn(Error(Mvcc(Error(PessimisticLockNotFound { start_ts: TimeStamp(5), key: [84] })))))",
		"Error(Txn(Error(Mvcc(Error(Committed { start_ts: TimeStamp(5) })))))", "invalid cf name: Timeout(",
		"invalid cf name: stale command", "Error(Txn(Error(Codec(KeyLength))))",
	} {
		for _, reply := range repliesWith(text) {
			require.Nil(t, ports.FaultOf(reply), "%T %s", reply, text)
		}
	}
	require.Nil(t, ports.FaultOf(&ports.RawCoprocessorReply{Text: "timeout after 1s"}), "the plug-in has run")
	fault := &ports.RegionFault{Kind: ports.FaultNotLeader}
	require.Same(t, fault, ports.FaultOf(&ports.GetReply{Fault: fault}))
}

// The tests above see a new command only if repliesWith lists its reply.
func TestEveryReplyWithAnErrorTextIsTested(t *testing.T) {
	tested := map[reflect.Type]bool{}
	for _, reply := range repliesWith("") {
		tested[reflect.TypeOf(reply)] = true
	}
	for _, reply := range replies {
		switch reply.Verb() {
		case ports.VerbRawCoprocessor, ports.VerbSplitRegion: // the plug-in's own text; no text
		case ports.VerbOpaqueRead, ports.VerbOpaqueWrite: // the client does not read the message
		default:
			require.True(t, tested[reflect.TypeOf(reply)] || reply.Verb().StoreLevel(), "%T", reply)
		}
	}
}
