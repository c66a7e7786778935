package wire

import (
	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/tikvx/tikvx/ports"
)

// lockCodecs are the codecs of the commands that find and resolve other transactions' locks.
var lockCodecs = codecTable{
	ports.VerbCheckTxnStatus: {
		encodeRequest: requestTo(func(e *Encoder, c *kvrpcpb.Context, r *ports.CheckTxnStatusRequest) message {
			e.checkTxnStatus = kvrpcpb.CheckTxnStatusRequest{
				Context: c, PrimaryKey: r.Primary, LockTs: uint64(r.LockTS),
				CallerStartTs: uint64(r.CallerStartTS), CurrentTs: uint64(r.CurrentTS),
				RollbackIfNotExist: r.RollbackIfNotExist, ForceSyncCommit: r.ForceSyncCommit,
				ResolvingPessimisticLock: r.ResolvingPessimisticLock, VerifyIsPrimary: r.VerifyIsPrimary,
				IsTxnFile: r.IsTxnFile,
			}
			return &e.checkTxnStatus
		}),
		decodeRequest: requestFrom(func(m *kvrpcpb.CheckTxnStatusRequest) ports.Request {
			return &ports.CheckTxnStatusRequest{
				Primary: m.PrimaryKey, LockTS: ports.Timestamp(m.LockTs), CallerStartTS: ports.Timestamp(m.CallerStartTs),
				CurrentTS: ports.Timestamp(m.CurrentTs), RollbackIfNotExist: m.RollbackIfNotExist,
				ForceSyncCommit: m.ForceSyncCommit, ResolvingPessimisticLock: m.ResolvingPessimisticLock,
				VerifyIsPrimary: m.VerifyIsPrimary, IsTxnFile: m.IsTxnFile,
			}
		}),
		encodeReply: replyTo(func(fault *errorpb.Error, r *ports.CheckTxnStatusReply) message {
			m := &kvrpcpb.CheckTxnStatusResponse{
				RegionError: fault, Error: keyErrorPtrToProto(r.Err), LockTtl: r.TTL, CommitVersion: uint64(r.CommitTS),
				Action: kvrpcpb.Action(r.Action),
			}
			if r.Lock != nil {
				m.LockInfo = lockToProto(r.Lock)
			}
			return m
		}),
		decodeReply: (*Decoder).decodeCheckTxnStatus,
	},
	ports.VerbCheckSecondaryLocks: {
		encodeRequest: requestTo(func(_ *Encoder, c *kvrpcpb.Context, r *ports.CheckSecondaryLocksRequest) message {
			return &kvrpcpb.CheckSecondaryLocksRequest{Context: c, Keys: r.Keys, StartVersion: uint64(r.StartTS)}
		}),
		decodeRequest: requestFrom(func(m *kvrpcpb.CheckSecondaryLocksRequest) ports.Request {
			return &ports.CheckSecondaryLocksRequest{Keys: m.Keys, StartTS: ports.Timestamp(m.StartVersion)}
		}),
		encodeReply: replyTo(func(fault *errorpb.Error, r *ports.CheckSecondaryLocksReply) message {
			return &kvrpcpb.CheckSecondaryLocksResponse{
				RegionError: fault, Error: keyErrorPtrToProto(r.Err),
				Locks: locksToProto(r.Locks), CommitTs: uint64(r.CommitTS),
			}
		}),
		decodeReply: (*Decoder).decodeSecondaries,
	},
	ports.VerbResolveLock: {
		encodeRequest: requestTo(func(e *Encoder, c *kvrpcpb.Context, r *ports.ResolveLockRequest) message {
			m := &e.resolveLock
			m.Context, m.Keys, m.IsTxnFile = c, r.Keys, r.IsTxnFile
			m.StartVersion, m.CommitVersion, m.TxnInfos = uint64(r.StartTS), uint64(r.CommitTS), nil
			for _, t := range r.Txns {
				m.TxnInfos = append(m.TxnInfos, &kvrpcpb.TxnInfo{
					Txn: uint64(t.StartTS), Status: uint64(t.CommitTS), IsTxnFile: t.IsTxnFile,
				})
			}
			return m
		}),
		decodeRequest: requestFrom(func(m *kvrpcpb.ResolveLockRequest) ports.Request {
			r := &ports.ResolveLockRequest{
				StartTS: ports.Timestamp(m.StartVersion), CommitTS: ports.Timestamp(m.CommitVersion), Keys: m.Keys,
				IsTxnFile: m.IsTxnFile,
			}
			for _, t := range m.TxnInfos {
				r.Txns = append(r.Txns, ports.TxnInfo{
					StartTS: ports.Timestamp(t.GetTxn()), CommitTS: ports.Timestamp(t.GetStatus()), IsTxnFile: t.GetIsTxnFile(),
				})
			}
			return r
		}),
		encodeReply: replyTo(func(fault *errorpb.Error, r *ports.ResolveLockReply) message {
			return &kvrpcpb.ResolveLockResponse{RegionError: fault, Error: keyErrorPtrToProto(r.Err)}
		}),
		decodeReply: func(d *Decoder, body []byte) (ports.Reply, error) {
			r := &d.resolveLock
			*r = ports.ResolveLockReply{}
			return r, decodeTxn(body, &r.ReplyHeader, &r.Err, nil, varints{})
		},
	},
	ports.VerbScanLock: {
		encodeRequest: requestTo(func(_ *Encoder, c *kvrpcpb.Context, r *ports.ScanLockRequest) message {
			return &kvrpcpb.ScanLockRequest{
				Context: c, MaxVersion: uint64(r.MaxTS), StartKey: r.Range.Start, EndKey: r.Range.End, Limit: r.Limit,
			}
		}),
		decodeRequest: requestFrom(func(m *kvrpcpb.ScanLockRequest) ports.Request {
			return &ports.ScanLockRequest{
				Range: ports.KeyRange{Start: m.StartKey, End: m.EndKey}, MaxTS: ports.Timestamp(m.MaxVersion), Limit: m.Limit,
			}
		}),
		encodeReply: replyTo(func(fault *errorpb.Error, r *ports.ScanLockReply) message {
			return &kvrpcpb.ScanLockResponse{
				RegionError: fault, Error: keyErrorPtrToProto(r.Err), Locks: locksToProto(r.Locks),
			}
		}),
		decodeReply: (*Decoder).decodeScanLock,
	},
}

func (d *Decoder) decodeCheckTxnStatus(body []byte) (ports.Reply, error) {
	var m kvrpcpb.CheckTxnStatusResponse
	d.checkTxnStatus = ports.CheckTxnStatusReply{}
	if !unmarshalNested(&m, nestedStatus, body) {
		return nil, malformed("transaction status reply")
	}
	r := &d.checkTxnStatus
	r.TTL, r.CommitTS = m.LockTtl, ports.Timestamp(m.CommitVersion)
	if m.Action < kvrpcpb.Action_NoAction || m.Action > kvrpcpb.Action_LockNotExistDoNothing {
		return nil, malformed("transaction status reply with an unknown action")
	}
	r.Action = ports.TxnAction(m.Action)
	r.Fault, r.Err = regionErrorOrNil(m.RegionError), keyErrorOrNil(m.Error)
	if m.LockInfo != nil {
		l := lockFromProto(m.LockInfo, 0)
		r.Lock = &l
	}
	return r, nil
}

func (d *Decoder) decodeSecondaries(body []byte) (ports.Reply, error) {
	var m kvrpcpb.CheckSecondaryLocksResponse
	d.secondaries = ports.CheckSecondaryLocksReply{}
	if !unmarshalNested(&m, nestedLocks, body) {
		return nil, malformed("secondary locks")
	}
	r := &d.secondaries
	r.CommitTS = ports.Timestamp(m.CommitTs)
	r.Fault, r.Err = regionErrorOrNil(m.RegionError), keyErrorOrNil(m.Error)
	for _, l := range m.Locks {
		r.Locks = append(r.Locks, lockFromProto(l, 0))
	}
	return r, nil
}

func (d *Decoder) decodeScanLock(body []byte) (ports.Reply, error) {
	var m kvrpcpb.ScanLockResponse
	d.scanLock = ports.ScanLockReply{}
	if !unmarshalNested(&m, nestedLocks, body) {
		return nil, malformed("locks")
	}
	r := &d.scanLock
	r.Fault, r.Err = regionErrorOrNil(m.RegionError), keyErrorOrNil(m.Error)
	for _, l := range m.Locks {
		r.Locks = append(r.Locks, lockFromProto(l, 0))
	}
	return r, nil
}
