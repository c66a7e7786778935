package ports

import "strings"

// TiKV reports some outages as an error message instead of a region error. The message is in KeyError.abort, in Rust's
// debug format, or in the error string of a raw command, in display format (tikv: src/storage/errors.rs:
// extract_region_error_from_error, extract_key_error). This file maps such messages to equivalent region errors. All
// other messages concern the request or the data, so a retry would fail in the same way.

// FaultOf returns the region error of a reply, or the region error that is equivalent to its error message. It returns
// nil if the region served the request or rejected it as invalid.
//
// If the store got no region snapshot within the request's MaxExecution, the result is [FaultReadIndexNotReady] with
// Deadline set. The peer was then waiting for a leader, a quorum or its log. A write takes its snapshot before it is
// proposed, so the attempt was not applied.
func FaultOf(reply Reply) *RegionFault {
	if f := reply.Region(); f != nil {
		return f
	}
	if text := errorText(reply); text != "" {
		return parseOutage(text)
	}
	return nil
}

// parseOutage returns the region error that is equivalent to an error message, or nil if there is none.
func parseOutage(text string) *RegionFault {
	f := &RegionFault{Text: text}
	switch cause := innermostError(text); {
	case isInvalidRequest(text): // these messages may quote the request
		return nil
	case hasAnyPrefix(cause, "Timeout(", "timeout after "):
		// components/tikv_kv/src/lib.rs: snapshot
		f.Kind, f.Deadline = FaultReadIndexNotReady, true
	case hasAnyPrefix(cause, "DeadlineExceeded", "Deadline is exceeded"):
		f.Kind, f.Deadline = FaultServerIsBusy, true
	case hasAnyPrefix(cause, "SchedTooBusy", "scheduler is too busy", "GcWorkerTooBusy", "gc worker is too busy"):
		f.Kind = FaultServerIsBusy
	case strings.Contains(cause, "]: Fail to get ts: "):
		// With API version 2 a raw write needs a timestamp, and the store could not get one from PD (src/storage/mod.rs:
		// get_causal_ts).
		f.Kind = FaultMaxTimestampNotSynced
	case strings.Contains(cause, "]: oneshot canceled") && strings.Contains(cause, "/raftkv/"):
		// The store is shutting down and has cancelled the wait for a snapshot (src/server/raftkv/mod.rs: async_snapshot).
		f.Kind = FaultReadIndexNotReady
	case strings.Contains(cause, "]: oneshot canceled"), afterProposal(cause),
		hasAnyPrefix(cause, "Closed", "storage is closed"):
		// The store has dropped the callback of a write that it may have proposed.
		f.Kind = FaultUndeterminedResult
	default:
		return nil
	}
	return f
}

// innermostError strips the wrappers from an error in Rust's debug format: "Error(Kv(Error(Timeout(1s))))" becomes
// "Timeout(1s))))".
func innermostError(text string) string {
	for hasAnyPrefix(text, "Error(", "Txn(", "Mvcc(", "Engine(", "Kv(") {
		_, text, _ = strings.Cut(text, "(")
	}
	return text
}

func hasAnyPrefix(text string, prefixes ...string) bool {
	for _, prefix := range prefixes {
		if strings.HasPrefix(text, prefix) {
			return true
		}
	}
	return false
}

// errorText returns the error message of a request that failed as a whole, or "" if there is none. The message in a
// RawCoprocessor reply is ignored, because it may come from the plug-in.
func errorText(reply Reply) string {
	switch r := reply.(type) {
	case *GetReply:
		return r.Err.text()
	case *BatchGetReply:
		return pairsText(r.Err, r.Pairs)
	case *ScanReply:
		return pairsText(r.Err, r.Pairs)
	case *BufferBatchGetReply:
		return pairsText(r.Err, r.Pairs)
	case *PrewriteReply:
		return singleErrorText(r.Errors)
	case *PessimisticLockReply:
		return singleErrorText(r.Errors)
	case *PessimisticRollbackReply:
		return singleErrorText(r.Errors)
	case *FlushReply:
		return singleErrorText(r.Errors)
	case *CommitReply:
		return r.Err.text()
	case *BatchRollbackReply:
		return r.Err.text()
	case *CheckTxnStatusReply:
		return r.Err.text()
	case *CheckSecondaryLocksReply:
		return r.Err.text()
	case *ResolveLockReply:
		return r.Err.text()
	case *TxnHeartBeatReply:
		return r.Err.text()
	case *ScanLockReply:
		return r.Err.text()
	case *CoprocessorReply:
		return r.Text
	}
	return rawErrorText(reply)
}

// rawErrorText is errorText for raw and administrative commands.
func rawErrorText(reply Reply) string {
	switch r := reply.(type) {
	case *RawGetReply:
		return r.Text
	case *RawWriteReply:
		return r.Text
	case *RawCompareAndSwapReply:
		return r.Text
	case *RawGetKeyTTLReply:
		return r.Text
	case *RawChecksumReply:
		return r.Text
	case *RawBatchGetReply:
		return pairsText(nil, r.Pairs)
	case *RawScanReply:
		return pairsText(nil, r.Pairs)
	case *RawBatchScanReply:
		return pairsText(nil, r.Pairs)
	case *RangeReply:
		return r.Text
	case *MvccGetByKeyReply:
		return r.Text
	case *MvccGetByStartTSReply:
		return r.Text
	}
	return ""
}

// text returns the message of an Abort or untyped key error. It returns "" for nil and for all other kinds.
func (e *KeyError) text() string {
	if e == nil || e.Kind != KeyAbort && e.Kind != KeyErrorOther {
		return ""
	}
	return e.Text
}

// singleErrorText returns the message of errs if it has exactly one error, as it does for a command that failed as a
// whole (extract_key_errors).
func singleErrorText(errs []KeyError) string {
	if len(errs) != 1 {
		return ""
	}
	return errs[0].text()
}

// pairsText returns the error message of a reply with pairs. TiKV puts the error into the reply, into its only pair, or
// into both (extract_kv_pairs).
func pairsText(err *KeyError, pairs []Pair) string {
	if err == nil && len(pairs) == 1 {
		err = pairs[0].Err
	}
	return err.text()
}
