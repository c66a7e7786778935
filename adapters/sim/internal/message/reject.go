package message

import "github.com/tikvx/tikvx/ports"

// Refuse sets the error for a request that fails the API version checks. It returns false, and changes nothing, for a
// command that TiKV does not check. TiKV checks only raw commands and the commands that can start a transaction,
// because the other commands depend on the checked commands. A reply with a key error gets abort as its message, and a
// reply with an error string gets text (src/storage/errors.rs: ErrorInner).
func (b *Reply) Refuse(abort, text string) bool {
	err := ports.KeyError{Kind: ports.KeyAbort, Text: abort}
	switch r := b.Reply.(type) {
	case *ports.GetReply:
		r.Err = &err
	case *ports.BatchGetReply:
		r.Err = &err
	case *ports.ScanReply:
		r.Err = &err
	case *ports.BufferBatchGetReply:
		r.Err = &err
	case *ports.PrewriteReply:
		r.Errors = append(r.Errors, err)
	case *ports.PessimisticLockReply:
		r.Errors = append(r.Errors, err)
	case *ports.FlushReply:
		r.Errors = append(r.Errors, err)
	case *ports.RangeReply:
		if r.Of != ports.VerbDeleteRange { // TiKV does not check flashback commands (src/server/service/kv.rs)
			return false
		}
		r.Text = text
	default:
		return b.RefuseRaw(&err, text)
	}
	return true
}

// RefuseRaw is Refuse for raw commands.
func (b *Reply) RefuseRaw(abort *ports.KeyError, text string) bool {
	switch r := b.Reply.(type) {
	case *ports.RawBatchGetReply:
		r.Pairs = append(r.Pairs, ports.Pair{Err: abort})
	case *ports.RawScanReply:
		r.Pairs = append(r.Pairs, ports.Pair{Err: abort})
	case *ports.RawBatchScanReply:
		r.Pairs = append(r.Pairs, ports.Pair{Err: abort})
	case *ports.RawGetReply:
		r.Text = text
	case *ports.RawWriteReply:
		r.Text = text
	case *ports.RawCompareAndSwapReply:
		r.Text = text
	case *ports.RawGetKeyTTLReply:
		r.Text = text
	case *ports.RawCoprocessorReply:
		r.Text = text
	case *ports.RawChecksumReply:
		r.Text = text
	default:
		return false
	}
	return true
}

// Abort is like Refuse, but for an error that any command can get while it takes a region snapshot.
func (b *Reply) Abort(abort, text string) bool {
	err := ports.KeyError{Kind: ports.KeyAbort, Text: abort}
	switch r := b.Reply.(type) {
	case *ports.CommitReply:
		r.Err = &err
	case *ports.BatchRollbackReply:
		r.Err = &err
	case *ports.CheckTxnStatusReply:
		r.Err = &err
	case *ports.CheckSecondaryLocksReply:
		r.Err = &err
	case *ports.ResolveLockReply:
		r.Err = &err
	case *ports.TxnHeartBeatReply:
		r.Err = &err
	case *ports.ScanLockReply:
		r.Err = &err
	case *ports.PessimisticRollbackReply:
		r.Errors = append(r.Errors, err)
	case *ports.MvccGetByKeyReply:
		r.Text = text
	case *ports.MvccGetByStartTSReply:
		r.Text = text
	case *ports.RangeReply:
		r.Text = text
	default:
		return b.Refuse(abort, text)
	}
	return true
}
