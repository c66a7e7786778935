package explore

import (
	"bytes"
	"fmt"
	"reflect"
	"strings"

	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/ports"
)

// command copies, describes and executes the requests of one command type.
type command interface {
	// clone copies the request's struct and slices, which the sender may reuse. Keys and values are immutable.
	clone(req ports.Request) ports.Request
	// describeRequest and describeReply return transcript text. describeReply requires a reply without a region error.
	describeRequest(req ports.Request) string
	describeReply(reply ports.Reply) string
	// execute returns the reply to a request that passed the region checks. reject returns a reply with a region error.
	execute(at execEnv, req ports.Request) ports.Reply
	reject(f *ports.RegionFault) ports.Reply
}

// execEnv is the store state on which a request is executed.
type execEnv struct {
	data   *mvcc.Engine
	extent mvcc.Extent
	header *ports.Header
	// maxTS is the store's max_ts.
	maxTS ports.Timestamp
	// keep selects whether pessimistic locks are persisted or kept in memory.
	keep mvcc.Keep
}

// commandFuncs implements command for request type Q and reply type A.
type commandFuncs[Q, A any] struct {
	// copyLists replaces a request's slices with copies. It is nil if the request has none.
	copyLists   func(q *Q)
	requestText func(q *Q) string
	replyText   func(r *A) string
	run         func(at execEnv, q *Q, r *A)
}

func (c commandFuncs[Q, A]) clone(req ports.Request) ports.Request {
	q := *any(req).(*Q)
	if c.copyLists != nil {
		c.copyLists(&q)
	}
	return any(&q).(ports.Request)
}

func (c commandFuncs[Q, A]) describeRequest(req ports.Request) string {
	return c.requestText(any(req).(*Q))
}
func (c commandFuncs[Q, A]) describeReply(reply ports.Reply) string {
	return c.replyText(any(reply).(*A))
}

func (c commandFuncs[Q, A]) execute(at execEnv, req ports.Request) ports.Reply {
	r := new(A)
	c.run(at, any(req).(*Q), r)
	return any(r).(ports.Reply)
}

func (c commandFuncs[Q, A]) reject(f *ports.RegionFault) ports.Reply {
	r := new(A)
	reflect.ValueOf(r).Elem().FieldByName("ReplyHeader").Set(reflect.ValueOf(ports.ReplyHeader{Fault: f}))
	return any(r).(ports.Reply)
}

// commandOf returns the command of a verb. It panics if no program sends the verb.
func commandOf(verb ports.Verb) command {
	switch verb {
	case ports.VerbGet:
		return commandFuncs[ports.GetRequest, ports.GetReply]{
			requestText: func(q *ports.GetRequest) string { return fmt.Sprintf("get %s at %s", q.Key, tsName(q.TS)) },
			replyText:   foundValue,
			run: func(at execEnv, q *ports.GetRequest, r *ports.GetReply) {
				at.data.Get(q.Key, snapshot(at.header, q.TS, q.NeedCommitTS), r)
			},
		}
	case ports.VerbBatchGet:
		return commandFuncs[ports.BatchGetRequest, ports.BatchGetReply]{
			copyLists:   func(q *ports.BatchGetRequest) { q.Keys = cloneKeys(q.Keys) },
			requestText: func(q *ports.BatchGetRequest) string { return "batch get " + keyList(q.Keys) + " at " + tsName(q.TS) },
			replyText:   func(r *ports.BatchGetReply) string { return foundPairs(r.Pairs) },
			run: func(at execEnv, q *ports.BatchGetRequest, r *ports.BatchGetReply) {
				at.data.BatchGet(q.Keys, snapshot(at.header, q.TS, q.NeedCommitTS), r)
			},
		}
	case ports.VerbScan:
		return commandFuncs[ports.ScanRequest, ports.ScanReply]{
			copyLists: func(q *ports.ScanRequest) {
				q.Range = ports.KeyRange{Start: bytes.Clone(q.Range.Start), End: bytes.Clone(q.Range.End)}
			},
			requestText: describeScan,
			replyText:   func(r *ports.ScanReply) string { return foundPairs(r.Pairs) },
			run: func(at execEnv, q *ports.ScanRequest, r *ports.ScanReply) {
				at.data.Scan(q, at.extent, snapshot(at.header, q.TS, false), r)
			},
		}
	case ports.VerbPrewrite:
		return commandFuncs[ports.PrewriteRequest, ports.PrewriteReply]{
			copyLists:   func(q *ports.PrewriteRequest) { q.Mutations = append([]ports.Mutation(nil), q.Mutations...) },
			requestText: describePrewrite,
			replyText:   describePrewritten,
			run: func(at execEnv, q *ports.PrewriteRequest, r *ports.PrewriteReply) {
				at.data.PrewriteOn(mvcc.StoreState{MaxTS: at.maxTS, Retry: at.header.IsRetry}, q, r)
			},
		}
	case ports.VerbFlush:
		return commandFuncs[ports.FlushRequest, ports.FlushReply]{
			copyLists: func(q *ports.FlushRequest) { q.Mutations = append([]ports.Mutation(nil), q.Mutations...) },
			requestText: func(q *ports.FlushRequest) string {
				return fmt.Sprintf("flush %s of %s, generation %d", mutationKeys(q.Mutations), tsName(q.StartTS), q.Generation)
			},
			replyText: func(r *ports.FlushReply) string { return firstError(r.Errors) },
			run:       func(at execEnv, q *ports.FlushRequest, r *ports.FlushReply) { at.data.Flush(q, r) },
		}
	case ports.VerbCommit:
		return commandFuncs[ports.CommitRequest, ports.CommitReply]{
			copyLists: func(q *ports.CommitRequest) { q.Keys = cloneKeys(q.Keys) },
			requestText: func(q *ports.CommitRequest) string {
				return fmt.Sprintf("commit %s of %s at %s", keyList(q.Keys), tsName(q.StartTS), tsName(q.CommitTS))
			},
			replyText: func(r *ports.CommitReply) string { return errorText(r.Err) },
			run:       func(at execEnv, q *ports.CommitRequest, r *ports.CommitReply) { at.data.Commit(q, r) },
		}
	default:
		return lockCommandOf(verb)
	}
}

// lockCommandOf is commandOf for the commands that resolve locks or extend their TTL.
func lockCommandOf(verb ports.Verb) command {
	switch verb {
	case ports.VerbBatchRollback:
		return commandFuncs[ports.BatchRollbackRequest, ports.BatchRollbackReply]{
			copyLists: func(q *ports.BatchRollbackRequest) { q.Keys = cloneKeys(q.Keys) },
			requestText: func(q *ports.BatchRollbackRequest) string {
				return fmt.Sprintf("rollback %s of %s", keyList(q.Keys), tsName(q.StartTS))
			},
			replyText: func(r *ports.BatchRollbackReply) string { return errorText(r.Err) },
			run: func(at execEnv, q *ports.BatchRollbackRequest, r *ports.BatchRollbackReply) {
				at.data.BatchRollback(q, r)
			},
		}
	case ports.VerbCheckTxnStatus:
		return commandFuncs[ports.CheckTxnStatusRequest, ports.CheckTxnStatusReply]{
			requestText: func(q *ports.CheckTxnStatusRequest) string {
				return fmt.Sprintf("status of %s on %s", tsName(q.LockTS), q.Primary)
			},
			replyText: describeStatus,
			run: func(at execEnv, q *ports.CheckTxnStatusRequest, r *ports.CheckTxnStatusReply) {
				at.data.CheckTxnStatus(q, r)
			},
		}
	case ports.VerbResolveLock:
		return commandFuncs[ports.ResolveLockRequest, ports.ResolveLockReply]{
			copyLists:   func(q *ports.ResolveLockRequest) { q.Keys = cloneKeys(q.Keys) },
			requestText: describeResolve,
			replyText:   func(r *ports.ResolveLockReply) string { return errorText(r.Err) },
			run: func(at execEnv, q *ports.ResolveLockRequest, r *ports.ResolveLockReply) {
				at.data.ResolveLock(q, at.extent, r)
			},
		}
	case ports.VerbTxnHeartBeat:
		return commandFuncs[ports.TxnHeartBeatRequest, ports.TxnHeartBeatReply]{
			requestText: func(q *ports.TxnHeartBeatRequest) string {
				return fmt.Sprintf("heartbeat of %s on %s", tsName(q.StartTS), q.Primary)
			},
			replyText: func(r *ports.TxnHeartBeatReply) string { return errorText(r.Err) },
			run:       func(at execEnv, q *ports.TxnHeartBeatRequest, r *ports.TxnHeartBeatReply) { at.data.TxnHeartBeat(q, r) },
		}
	default:
		return pessimisticCommandOf(verb)
	}
}

// pessimisticCommandOf is commandOf for the commands of pessimistic transactions, and of async commits.
func pessimisticCommandOf(verb ports.Verb) command {
	switch verb {
	case ports.VerbPessimisticLock:
		return commandFuncs[ports.PessimisticLockRequest, ports.PessimisticLockReply]{
			copyLists: func(q *ports.PessimisticLockRequest) { q.Mutations = append([]ports.Mutation(nil), q.Mutations...) },
			requestText: func(q *ports.PessimisticLockRequest) string {
				return fmt.Sprintf("lock %s for %s at %s", mutationKeys(q.Mutations), tsName(q.StartTS), tsName(q.ForUpdateTS))
			},
			replyText: func(r *ports.PessimisticLockReply) string { return firstError(r.Errors) },
			run: func(at execEnv, q *ports.PessimisticLockRequest, r *ports.PessimisticLockReply) {
				at.data.PessimisticLockKept(at.keep, q, r)
			},
		}
	case ports.VerbPessimisticRollback:
		return commandFuncs[ports.PessimisticRollbackRequest, ports.PessimisticRollbackReply]{
			copyLists: func(q *ports.PessimisticRollbackRequest) { q.Keys = cloneKeys(q.Keys) },
			requestText: func(q *ports.PessimisticRollbackRequest) string {
				return fmt.Sprintf("unlock %s of %s", keyList(q.Keys), tsName(q.StartTS))
			},
			replyText: func(r *ports.PessimisticRollbackReply) string { return firstError(r.Errors) },
			run: func(at execEnv, q *ports.PessimisticRollbackRequest, r *ports.PessimisticRollbackReply) {
				at.data.PessimisticRollback(q, at.extent, r)
			},
		}
	case ports.VerbCheckSecondaryLocks:
		return commandFuncs[ports.CheckSecondaryLocksRequest, ports.CheckSecondaryLocksReply]{
			copyLists: func(q *ports.CheckSecondaryLocksRequest) { q.Keys = cloneKeys(q.Keys) },
			requestText: func(q *ports.CheckSecondaryLocksRequest) string {
				return fmt.Sprintf("locks of %s on %s", tsName(q.StartTS), keyList(q.Keys))
			},
			replyText: describeSecondaries,
			run: func(at execEnv, q *ports.CheckSecondaryLocksRequest, r *ports.CheckSecondaryLocksReply) {
				at.data.CheckSecondaryLocks(q, r)
			},
		}
	default:
		panic(fmt.Sprintf("explore: no program sends %s", verb.Command().Name))
	}
}

func cloneKeys(keys [][]byte) [][]byte {
	list := make([][]byte, len(keys))
	for i, k := range keys {
		list[i] = append([]byte(nil), k...)
	}
	return list
}

func foundValue(r *ports.GetReply) string {
	if r.Err == nil && !r.NotFound {
		return "found " + string(r.Value)
	}
	return errorText(r.Err)
}

func describeScan(q *ports.ScanRequest) string {
	direction := ""
	if q.Reverse {
		direction = " backwards"
	}
	return fmt.Sprintf("scan [%q, %q)%s at %s", q.Range.Start, q.Range.End, direction, tsName(q.TS))
}

func foundPairs(pairs []ports.Pair) string {
	var found []string
	for _, p := range pairs {
		if p.Err != nil {
			found = append(found, string(p.Key)+" "+errorText(p.Err))
		} else {
			found = append(found, string(p.Key)+"="+string(p.Value))
		}
	}
	return "found [" + strings.Join(found, ", ") + "]"
}

func describePrewrite(q *ports.PrewriteRequest) string {
	how := ""
	if q.TryOnePC {
		how = " in one phase"
	} else if q.UseAsyncCommit {
		how = " for an async commit"
	}
	return fmt.Sprintf("prewrite %s of %s%s", mutationKeys(q.Mutations), tsName(q.StartTS), how)
}

func describePrewritten(r *ports.PrewriteReply) string {
	if r.OnePCCommitTS != 0 {
		return "committed at " + tsName(r.OnePCCommitTS)
	}
	return firstError(r.Errors)
}

func describeSecondaries(r *ports.CheckSecondaryLocksReply) string {
	switch {
	case r.Err != nil:
		return errorText(r.Err)
	case r.CommitTS != 0:
		return "committed at " + tsName(r.CommitTS)
	}
	return fmt.Sprintf("%d locked", len(r.Locks))
}

// mutationKeys formats the keys of mutations.
func mutationKeys(list []ports.Mutation) string {
	keys := make([][]byte, len(list))
	for i := range list {
		keys[i] = list[i].Key
	}
	return keyList(keys)
}

// firstError describes the first of the errors of a reply, "ok" if there is none.
func firstError(errs []ports.KeyError) string {
	if len(errs) > 0 {
		return errorText(&errs[0])
	}
	return "ok"
}

func describeResolve(q *ports.ResolveLockRequest) string {
	if q.CommitTS == 0 {
		return fmt.Sprintf("resolve %s of %s as rolled back", keyList(q.Keys), tsName(q.StartTS))
	}
	return fmt.Sprintf("resolve %s of %s as committed at %s", keyList(q.Keys), tsName(q.StartTS), tsName(q.CommitTS))
}

func describeStatus(r *ports.CheckTxnStatusReply) string {
	switch {
	case r.Err != nil:
		return errorText(r.Err)
	case r.CommitTS != 0:
		return "committed at " + tsName(r.CommitTS)
	case r.Lock != nil:
		return "alive"
	}
	return "rolled back"
}
