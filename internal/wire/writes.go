package wire

import (
	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/tikvx/tikvx/ports"
)

// writeCodecs are the codecs of the commands with which a transaction locks, commits and rolls back its keys.
var writeCodecs = codecTable{
	ports.VerbPrewrite: {
		encodeRequest: requestTo((*Encoder).prewriteRequest),
		decodeRequest: requestFrom(prewriteFromProto),
		encodeReply: replyTo(func(fault *errorpb.Error, r *ports.PrewriteReply) message {
			return &kvrpcpb.PrewriteResponse{
				RegionError: fault, Errors: keyErrorsToProto(r.Errors), MinCommitTs: uint64(r.MinCommitTS),
				OnePcCommitTs: uint64(r.OnePCCommitTS),
			}
		}),
		decodeReply: func(d *Decoder, body []byte) (ports.Reply, error) {
			r := &d.prewrite
			*r = ports.PrewriteReply{}
			n := varints{{3, (*uint64)(&r.MinCommitTS)}, {4, (*uint64)(&r.OnePCCommitTS)}}
			return r, decodeTxn(body, &r.ReplyHeader, nil, &r.Errors, n)
		},
	},
	ports.VerbCommit: {
		encodeRequest: requestTo(func(e *Encoder, c *kvrpcpb.Context, r *ports.CommitRequest) message {
			m := &e.commit
			m.Context, m.Keys, m.PrimaryKey = c, r.Keys, r.Primary
			m.StartVersion, m.CommitVersion = uint64(r.StartTS), uint64(r.CommitTS)
			m.CommitRole = kvrpcpb.CommitRole_Secondary
			if r.IsPrimary {
				m.CommitRole = kvrpcpb.CommitRole_Primary
			}
			return m
		}),
		decodeRequest: requestFrom(func(m *kvrpcpb.CommitRequest) ports.Request {
			return &ports.CommitRequest{
				Keys: m.Keys, Primary: m.PrimaryKey, StartTS: ports.Timestamp(m.StartVersion),
				CommitTS: ports.Timestamp(m.CommitVersion), IsPrimary: m.CommitRole == kvrpcpb.CommitRole_Primary,
			}
		}),
		encodeReply: replyTo(func(fault *errorpb.Error, r *ports.CommitReply) message {
			return &kvrpcpb.CommitResponse{
				RegionError: fault, Error: keyErrorPtrToProto(r.Err), CommitVersion: uint64(r.CommitTS),
			}
		}),
		decodeReply: func(d *Decoder, body []byte) (ports.Reply, error) {
			r := &d.commit
			*r = ports.CommitReply{}
			return r, decodeTxn(body, &r.ReplyHeader, &r.Err, nil, varints{{3, (*uint64)(&r.CommitTS)}})
		},
	},
	ports.VerbBatchRollback: {
		encodeRequest: requestTo(func(e *Encoder, c *kvrpcpb.Context, r *ports.BatchRollbackRequest) message {
			m := &e.batchRollback
			m.Context, m.Keys, m.StartVersion = c, r.Keys, uint64(r.StartTS)
			return m
		}),
		decodeRequest: requestFrom(func(m *kvrpcpb.BatchRollbackRequest) ports.Request {
			return &ports.BatchRollbackRequest{Keys: m.Keys, StartTS: ports.Timestamp(m.StartVersion)}
		}),
		encodeReply: replyTo(func(fault *errorpb.Error, r *ports.BatchRollbackReply) message {
			return &kvrpcpb.BatchRollbackResponse{RegionError: fault, Error: keyErrorPtrToProto(r.Err)}
		}),
		decodeReply: func(d *Decoder, body []byte) (ports.Reply, error) {
			r := &d.batchRollback
			*r = ports.BatchRollbackReply{}
			return r, decodeTxn(body, &r.ReplyHeader, &r.Err, nil, varints{})
		},
	},
	ports.VerbTxnHeartBeat: {
		encodeRequest: requestTo(func(_ *Encoder, c *kvrpcpb.Context, r *ports.TxnHeartBeatRequest) message {
			return &kvrpcpb.TxnHeartBeatRequest{
				Context: c, PrimaryLock: r.Primary, StartVersion: uint64(r.StartTS), AdviseLockTtl: r.AdviseLockTTL,
				MinCommitTs: uint64(r.MinCommitTS),
			}
		}),
		decodeRequest: requestFrom(func(m *kvrpcpb.TxnHeartBeatRequest) ports.Request {
			return &ports.TxnHeartBeatRequest{
				Primary: m.PrimaryLock, StartTS: ports.Timestamp(m.StartVersion), AdviseLockTTL: m.AdviseLockTtl,
				MinCommitTS: ports.Timestamp(m.MinCommitTs),
			}
		}),
		encodeReply: replyTo(func(fault *errorpb.Error, r *ports.TxnHeartBeatReply) message {
			return &kvrpcpb.TxnHeartBeatResponse{RegionError: fault, Error: keyErrorPtrToProto(r.Err), LockTtl: r.TTL}
		}),
		decodeReply: func(d *Decoder, body []byte) (ports.Reply, error) {
			r := &d.heartBeat
			*r = ports.TxnHeartBeatReply{}
			return r, decodeTxn(body, &r.ReplyHeader, &r.Err, nil, varints{{3, &r.TTL}})
		},
	},
	ports.VerbPessimisticLock: {
		encodeRequest: requestTo((*Encoder).pessimisticLockRequest),
		decodeRequest: decodeLockRequest,
		encodeReply: replyTo(func(fault *errorpb.Error, r *ports.PessimisticLockReply) message {
			return withUpgradeErrors(&kvrpcpb.PessimisticLockResponse{
				RegionError: fault, Errors: keyErrorsToProto(r.Errors), Values: r.Values, NotFounds: r.NotFounds,
				Results: lockResultsToProto(r.Results),
			}, r.Errors)
		}),
		decodeReply: (*Decoder).decodePessimisticLock,
	},
	ports.VerbPessimisticRollback: {
		encodeRequest: requestTo(func(_ *Encoder, c *kvrpcpb.Context, r *ports.PessimisticRollbackRequest) message {
			return &kvrpcpb.PessimisticRollbackRequest{
				Context: c, Keys: r.Keys, StartVersion: uint64(r.StartTS), ForUpdateTs: uint64(r.ForUpdateTS),
			}
		}),
		decodeRequest: requestFrom(func(m *kvrpcpb.PessimisticRollbackRequest) ports.Request {
			return &ports.PessimisticRollbackRequest{
				Keys: m.Keys, StartTS: ports.Timestamp(m.StartVersion), ForUpdateTS: ports.Timestamp(m.ForUpdateTs),
			}
		}),
		encodeReply: replyTo(func(fault *errorpb.Error, r *ports.PessimisticRollbackReply) message {
			return &kvrpcpb.PessimisticRollbackResponse{RegionError: fault, Errors: keyErrorsToProto(r.Errors)}
		}),
		decodeReply: func(d *Decoder, body []byte) (ports.Reply, error) {
			r := &d.pessimistic
			*r = ports.PessimisticRollbackReply{}
			return r, decodeTxn(body, &r.ReplyHeader, nil, &r.Errors, varints{})
		},
	},
}

func (e *Encoder) prewriteRequest(c *kvrpcpb.Context, r *ports.PrewriteRequest) message {
	p := &e.prewrite
	p.Context, p.Mutations, p.PrimaryLock = c, e.fillMutations(r.Mutations), r.Primary
	p.SkipConstraintCheck, p.ForUpdateTs = r.SkipConstraintCheck, uint64(r.ForUpdateTS)
	p.UseAsyncCommit, p.Secondaries, p.TryOnePc = r.UseAsyncCommit, r.Secondaries, r.TryOnePC
	p.MaxCommitTs, p.AssertionLevel = uint64(r.MaxCommitTS), kvrpcpb.AssertionLevel(r.AssertionLevel)
	e.actions = e.actions[:0]
	for _, a := range r.Actions {
		e.actions = append(e.actions, kvrpcpb.PrewriteRequest_PessimisticAction(a))
	}
	p.PessimisticActions, p.ForUpdateTsConstraints = e.actions, nil
	for _, x := range r.Constraints {
		p.ForUpdateTsConstraints = append(p.ForUpdateTsConstraints, &kvrpcpb.PrewriteRequest_ForUpdateTSConstraint{
			Index: x.Index, ExpectedForUpdateTs: uint64(x.ForUpdateTS),
		})
	}
	p.StartVersion, p.LockTtl, p.TxnSize, p.MinCommitTs = uint64(r.StartTS), r.TTL, r.TxnSize, uint64(r.MinCommitTS)
	return p
}

func prewriteFromProto(m *kvrpcpb.PrewriteRequest) ports.Request {
	r := &ports.PrewriteRequest{
		Primary: m.PrimaryLock, StartTS: ports.Timestamp(m.StartVersion), TTL: m.LockTtl, TxnSize: m.TxnSize,
		MinCommitTS: ports.Timestamp(m.MinCommitTs), Mutations: mutationsFromProto(m.Mutations),
		SkipConstraintCheck: m.SkipConstraintCheck, ForUpdateTS: ports.Timestamp(m.ForUpdateTs),
		UseAsyncCommit: m.UseAsyncCommit, Secondaries: m.Secondaries, TryOnePC: m.TryOnePc,
		MaxCommitTS: ports.Timestamp(m.MaxCommitTs), AssertionLevel: ports.AssertionLevel(m.AssertionLevel),
	}
	for _, a := range m.PessimisticActions {
		r.Actions = append(r.Actions, ports.PessimisticAction(a))
	}
	for _, x := range m.ForUpdateTsConstraints {
		r.Constraints = append(r.Constraints, ports.ForUpdateTSConstraint{
			Index: x.GetIndex(), ForUpdateTS: ports.Timestamp(x.GetExpectedForUpdateTs()),
		})
	}
	return r
}

func (e *Encoder) pessimisticLockRequest(c *kvrpcpb.Context, r *ports.PessimisticLockRequest) message {
	m := &kvrpcpb.PessimisticLockRequest{
		Context: c, Mutations: e.fillMutations(r.Mutations), PrimaryLock: r.Primary, StartVersion: uint64(r.StartTS),
		LockTtl: r.TTL, ForUpdateTs: uint64(r.ForUpdateTS), IsFirstLock: r.IsFirstLock, WaitTimeout: r.WaitTimeout,
		ReturnValues: r.ReturnValues, MinCommitTs: uint64(r.MinCommitTS), CheckExistence: r.CheckExistence,
		LockOnlyIfExists: r.LockOnlyIfExists,
	}
	if r.ForceLock {
		m.WakeUpMode = kvrpcpb.PessimisticLockWakeUpMode_WakeUpModeForceLock
	}
	if r.Upgrade {
		return withUpgrade(m)
	}
	return m
}

func pessimisticLockFromProto(m *kvrpcpb.PessimisticLockRequest) *ports.PessimisticLockRequest {
	return &ports.PessimisticLockRequest{
		Mutations: mutationsFromProto(m.Mutations), Primary: m.PrimaryLock, StartTS: ports.Timestamp(m.StartVersion),
		TTL: m.LockTtl, ForUpdateTS: ports.Timestamp(m.ForUpdateTs), IsFirstLock: m.IsFirstLock,
		WaitTimeout: m.WaitTimeout, ReturnValues: m.ReturnValues, MinCommitTS: ports.Timestamp(m.MinCommitTs),
		CheckExistence: m.CheckExistence, LockOnlyIfExists: m.LockOnlyIfExists,
		ForceLock: m.WakeUpMode == kvrpcpb.PessimisticLockWakeUpMode_WakeUpModeForceLock,
	}
}

func (d *Decoder) decodePessimisticLock(body []byte) (ports.Reply, error) {
	var m kvrpcpb.PessimisticLockResponse
	d.lock = ports.PessimisticLockReply{}
	if !unmarshalNested(&m, nestedLocked, body) {
		return nil, malformed("pessimistic lock")
	}
	r := &d.lock
	r.Fault = regionErrorOrNil(m.RegionError)
	for _, e := range m.Errors {
		r.Errors = append(r.Errors, keyErrorFromProto(e))
	}
	readUpgradeErrors(r.Errors, body)
	r.Values, r.NotFounds = m.Values, m.NotFounds
	for _, x := range m.Results {
		r.Results = append(r.Results, ports.LockResult{
			Kind: ports.LockResultKind(x.GetType()), Value: x.GetValue(), Existence: x.GetExistence(),
			ConflictTS: ports.Timestamp(x.GetLockedWithConflictTs()), SkipResolvingLock: x.GetSkipResolvingLock(),
		})
	}
	return r, nil
}

func lockResultsToProto(list []ports.LockResult) []*kvrpcpb.PessimisticLockKeyResult {
	var results []*kvrpcpb.PessimisticLockKeyResult
	for i := range list {
		x := &list[i]
		results = append(results, &kvrpcpb.PessimisticLockKeyResult{
			Type: kvrpcpb.PessimisticLockKeyResultType(x.Kind), Value: x.Value, Existence: x.Existence,
			LockedWithConflictTs: uint64(x.ConflictTS), SkipResolvingLock: x.SkipResolvingLock,
		})
	}
	return results
}
