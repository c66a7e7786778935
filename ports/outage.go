package ports

import "strings"

// TiKV reports some outages without a region error, as a text in place of the result: in KeyError.abort, which has the
// debug form of the error, or in the error string of a raw command, which has its readable form (tikv:
// src/storage/errors.rs: extract_region_error_from_error, extract_key_error). This file maps such texts to the region
// errors with the same meaning. All other texts are about the request or the data, and a retry would get them again.

// FaultOf returns the region error of a reply, or the one that its error text stands for; nil if the region has served
// or rejected the request.
//
// A store that got no snapshot of the region within the request's MaxExecution is [FaultReadIndexNotReady] with
// Deadline set: its peer has waited for a leader, a quorum or its log. The snapshot precedes the proposal of a write,
// so that the attempt is not applied.
func FaultOf(reply Reply) *RegionFault {
	if f := reply.Region(); f != nil {
		return f
	}
	if text := errorText(reply); text != "" {
		return outage(text)
	}
	return nil
}

// outage returns the region error that an error text stands for, nil if there is none.
func outage(text string) *RegionFault {
	f := &RegionFault{Text: text}
	switch cause := innermost(text); {
	case isInvalidRequest(text): // these may quote the request
		return nil
	case hasAnyPrefix(cause, "Timeout(", "timeout after "):
		// components/tikv_kv/src/lib.rs: snapshot
		f.Kind, f.Deadline = FaultReadIndexNotReady, true
	case hasAnyPrefix(cause, "DeadlineExceeded", "Deadline is exceeded"):
		f.Kind, f.Deadline = FaultServerIsBusy, true
	case hasAnyPrefix(cause, "SchedTooBusy", "scheduler is too busy", "GcWorkerTooBusy", "gc worker is too busy"):
		f.Kind = FaultServerIsBusy
	case strings.Contains(cause, "]: Fail to get ts: "):
		// With API version 2 a raw write needs a timestamp first, and the store has got none from PD
		// (src/storage/mod.rs: get_causal_ts).
		f.Kind = FaultMaxTimestampNotSynced
	case strings.Contains(cause, "]: oneshot canceled") && strings.Contains(cause, "/raftkv/"):
		// The store shuts down, and has dropped the wait for a snapshot (src/server/raftkv/mod.rs: async_snapshot).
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

// innermost removes the layers from the debug form of an error: "Error(Kv(Error(Timeout(1s))))" becomes
// "Timeout(1s))))".
func innermost(text string) string {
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

// errorText returns the text with which a region has answered a request as a whole, "" if there is none. The text of a
// coprocessor plug-in is the plug-in's own, and is left out.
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
		return onlyText(r.Errors)
	case *PessimisticLockReply:
		return onlyText(r.Errors)
	case *PessimisticRollbackReply:
		return onlyText(r.Errors)
	case *FlushReply:
		return onlyText(r.Errors)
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
	}
	return rawErrorText(reply)
}

// rawErrorText is errorText for raw commands, and for those of administration.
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

// text returns the text of an error that has nothing else, "" for nil and for all others.
func (e *KeyError) text() string {
	if e == nil || e.Kind != KeyAbort && e.Kind != KeyErrorOther {
		return ""
	}
	return e.Text
}

// onlyText returns the text of the only error. A command that fails as a whole has one (extract_key_errors).
func onlyText(errs []KeyError) string {
	if len(errs) != 1 {
		return ""
	}
	return errs[0].text()
}

// pairsText returns the text of a reply with pairs: TiKV puts it into the reply, into the only pair, or into both
// (extract_kv_pairs).
func pairsText(err *KeyError, pairs []Pair) string {
	if err == nil && len(pairs) == 1 {
		err = pairs[0].Err
	}
	return err.text()
}
