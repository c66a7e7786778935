package mvcc

import (
	"bytes"
	"math"
	"slices"

	"github.com/tikvx/tikvx/ports"
)

// Flush calls [Engine.FlushFrom] for a request without a transaction source.
func (e *Engine) Flush(req *ports.FlushRequest, reply *ports.FlushReply) { e.FlushFrom(0, req, reply) }

// FlushFrom locks the keys of one batch of a pipelined transaction (txn/commands/flush.rs). Keys that other
// transactions have locked are reported as errors, but the remaining keys are still locked. After any other error
// nothing is written. A key that was flushed in the same or a later generation is left unchanged.
func (e *Engine) FlushFrom(txnSource uint64, req *ports.FlushRequest, reply *ports.FlushReply) {
	if req.Generation == 0 {
		reply.Errors = append(reply.Errors, *abort("generation should be greater than 0 for Flush requests"))
		return
	}
	if err := keyTooLarge(req.Mutations); err != nil {
		reply.Errors = append(reply.Errors, *err)
		return
	}
	p := prewrite{
		batch: e.begin(), arena: &e.arena, generation: req.Generation, state: StoreState{TxnSource: txnSource},
		// The transaction's size is not known yet. The maximum TxnSize keeps other clients from resolving key by key. The
		// request's min_commit_ts is ignored.
		req: &ports.PrewriteRequest{
			Mutations: req.Mutations, Primary: req.Primary, StartTS: req.StartTS, TTL: req.TTL, TxnSize: math.MaxUint64,
			MinCommitTS: req.StartTS + 1, AssertionLevel: req.AssertionLevel,
		},
	}
	for i := range req.Mutations {
		if p.fatalErr = e.checkInRegion(req.Mutations[i].Key); p.fatalErr != nil {
			break
		}
		at := e.entry(req.Mutations[i].Key)
		if l := txnLock(at, req.StartTS); l != nil && !l.pessimistic() && l.generation >= req.Generation {
			continue // prewrite.rs: check_lock: GenerationOutOfOrder
		}
		if p.prewriteMutation(at, i) {
			break
		}
	}
	switch {
	case p.fatalErr != nil:
		reply.Errors = append(reply.Errors, *p.fatalErr)
	case p.committed:
	case p.assertionErr != nil:
		reply.Errors = append(reply.Errors, *p.assertionErr)
	default:
		reply.Errors = p.lockErrs
		e.apply(p.batch)
	}
}

// BufferBatchGet reads a transaction's own flushed writes, in key order. It ignores other locks and all committed
// versions. A deleted key is returned with an empty value (src/storage/mod.rs: buffer_batch_get).
//
// TiKV crashes if this command reads a kind of lock that a flush never writes. The engine ignores such locks.
func (e *Engine) BufferBatchGet(req *ports.BufferBatchGetRequest, reply *ports.BufferBatchGetReply) {
	keys := slices.Clone(req.Keys)
	slices.SortFunc(keys, bytes.Compare)
	for _, key := range slices.CompactFunc(keys, bytes.Equal) {
		if err := e.checkInRegion(key); err != nil {
			reply.Pairs = append(reply.Pairs, ports.Pair{Err: err})
			continue
		}
		l := e.Lock(key)
		if l == nil || l.StartTS != req.StartTS {
			continue
		}
		switch l.Kind {
		case ports.KindPut:
			reply.Pairs = append(reply.Pairs, ports.Pair{Key: key, Value: l.Value})
		case ports.KindDelete:
			reply.Pairs = append(reply.Pairs, ports.Pair{Key: key, Value: []byte{}})
		default:
		}
	}
}
