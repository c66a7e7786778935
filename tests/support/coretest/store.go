package coretest

import (
	"bytes"
	"slices"

	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// Deliver passes a request to its region and returns the reply. If the region has changed, the reply is EpochNotMatch,
// with or without the regions. It fails the test if a key or a range of the request lies outside the region.
func (c *Cluster) Deliver(e *sm.Effect) ports.Reply {
	i := slices.IndexFunc(c.Regions, func(r ports.Region) bool { return r.RegionVersion == e.Header.Region })
	if i < 0 {
		f := ports.RegionFault{Kind: ports.FaultEpochNotMatch}
		if !c.Flip("without regions") {
			f.Regions = slices.Clone(c.Regions)
		}
		return RegionError(f).Reply
	}
	region := c.Regions[i].Range
	if !c.inRegion(region, e.Request) {
		c.T.Fatalf("%+v is outside its region %q", e.Request, region)
	}
	if c.Serve != nil {
		return c.Serve(region, e)
	}
	return c.Execute(region, e)
}

// inRegion reports whether a region contains all keys and ranges of a request. Only a forward scan of a snapshot may be
// unbounded in a region that has an end (TiKV: src/storage/txn/store.rs: verify_range).
func (c *Cluster) inRegion(region ports.KeyRange, req ports.Request) bool {
	keys, codec := ports.KeysOf(req), c.Env.Codec
	scan, isScan := req.(*ports.ScanRequest)
	return keys.All(func(k []byte) bool { return region.Contains(codec.RegionKey(nil, k)) }) &&
		ports.RangesOf(req).All(func(r ports.KeyRange) bool {
			r = ports.KeyRange{Start: codec.RegionKey(nil, r.Start), End: codec.RegionBound(nil, r.End)}
			if len(r.End) == 0 && isScan && !scan.Reverse {
				r.End = region.End
			}
			return Covers(region, r)
		})
}

// Covers reports whether the range whole contains the range part.
func Covers(whole, part ports.KeyRange) bool {
	return bytes.Compare(whole.Start, part.Start) <= 0 &&
		(len(whole.End) == 0 || len(part.End) > 0 && bytes.Compare(part.End, whole.End) <= 0)
}

// Execute executes a request on the data of a region.
func (c *Cluster) Execute(region ports.KeyRange, e *sm.Effect) ports.Reply {
	data, raw, reply := c.Data, c.Data.Raw(0), ports.NewReply(e.Request.Verb())
	x := mvcc.Extent{Start: region.Start, End: region.End}
	if c.Env.Codec.Mode == key.Raw && !e.Request.Verb().Raw() { // the engine compares transactional keys in encoded form
		var txn key.Codec
		x = mvcc.Extent{Start: txn.RegionBound(nil, x.Start), End: txn.RegionBound(nil, x.End)}
	}
	snapshot := func(ts ports.Timestamp, commitTS bool) *mvcc.Snapshot {
		h := e.Header
		return &mvcc.Snapshot{TS: ts, Resolved: h.ResolvedLocks, Committed: h.CommittedLocks, CommitTS: commitTS}
	}
	switch q := e.Request.(type) {
	case *ports.GetRequest:
		data.Get(q.Key, snapshot(q.TS, q.NeedCommitTS), reply.(*ports.GetReply))
	case *ports.BatchGetRequest:
		data.BatchGet(q.Keys, snapshot(q.TS, q.NeedCommitTS), reply.(*ports.BatchGetReply))
	case *ports.ScanRequest:
		data.Scan(q, x, snapshot(q.TS, false), reply.(*ports.ScanReply))
	case *ports.PrewriteRequest:
		data.PrewriteOn(mvcc.StoreState{MaxTS: c.MaxTS, Retry: e.Header.IsRetry}, q, reply.(*ports.PrewriteReply))
	case *ports.CommitRequest:
		data.Commit(q, reply.(*ports.CommitReply))
	case *ports.BatchRollbackRequest:
		data.BatchRollback(q, reply.(*ports.BatchRollbackReply))
	case *ports.TxnHeartBeatRequest:
		data.TxnHeartBeat(q, reply.(*ports.TxnHeartBeatReply))
	case *ports.CheckTxnStatusRequest:
		data.CheckTxnStatus(q, reply.(*ports.CheckTxnStatusReply))
	case *ports.ResolveLockRequest:
		data.ResolveLock(q, x, reply.(*ports.ResolveLockReply))
	case *ports.PessimisticRollbackRequest:
		data.PessimisticRollback(q, x, reply.(*ports.PessimisticRollbackReply))
	case *ports.RawBatchGetRequest:
		raw.BatchGet(q, reply.(*ports.RawBatchGetReply))
	case *ports.RawScanRequest:
		raw.Scan(q, x, reply.(*ports.RawScanReply))
	case *ports.RawBatchPutRequest:
		raw.BatchPut(q, reply.(*ports.RawWriteReply))
	case *ports.RawBatchDeleteRequest:
		raw.BatchDelete(q, reply.(*ports.RawWriteReply))
	case *ports.RawDeleteRangeRequest:
		raw.DeleteRange(q, x, reply.(*ports.RawWriteReply))
	default:
		c.T.Fatalf("unexpected request %T", q)
	}
	return reply
}

// Put writes a committed version of a key that is not locked.
func (c *Cluster) Put(k []byte, value string, start, commit ports.Timestamp) {
	c.Data.PutLock(k, mvcc.Lock{Kind: ports.KindPut, Primary: k, StartTS: start, Value: []byte(value)})
	c.Resolve(k, start, commit)
}

// Resolve commits a key of a transaction, or rolls it back if commit is 0. It fails the test if the store refuses.
func (c *Cluster) Resolve(k []byte, start, commit ports.Timestamp) {
	var reply ports.ResolveLockReply
	q := &ports.ResolveLockRequest{StartTS: start, CommitTS: commit, Keys: [][]byte{k}}
	if c.Data.ResolveLock(q, mvcc.Extent{}, &reply); reply.Err != nil {
		c.T.Fatalf("%q of %d cannot be resolved at %d: %+v", k, start, commit, reply.Err)
	}
}

// Unlock removes the lock on a key, whatever its kind, and leaves no record.
func (c *Cluster) Unlock(k []byte) {
	c.Data.PutLock(k, mvcc.Lock{Kind: ports.KindPessimisticLock, StartTS: 1})
	q := &ports.PessimisticRollbackRequest{StartTS: 1, Keys: [][]byte{k}}
	c.Data.PessimisticRollback(q, mvcc.Extent{}, &ports.PessimisticRollbackReply{})
}

// DropRecords removes the write records of a key, as GC may. A lock stays.
func (c *Cluster) DropRecords(k []byte) {
	if l := c.Data.Lock(k); l != nil {
		defer c.Data.PutLock(k, *l)
	}
	c.Data.DeleteRange(ports.KeyRange{Start: k, End: append(slices.Clip(k), 0)}, mvcc.Extent{})
}

// LockOf returns a transaction's lock on a key, or nil. The lock must not be modified.
func (c *Cluster) LockOf(k []byte, start ports.Timestamp) *mvcc.Lock {
	if l := c.Data.Lock(k); l != nil && l.StartTS == start {
		return l
	}
	return nil
}

// Record returns the commit_ts of a transaction's write record on a key, 0 for a rollback, and whether there is one.
func (c *Cluster) Record(k []byte, start ports.Timestamp) (commit ports.Timestamp, found bool) {
	for _, w := range c.Data.Writes(k) {
		if w.StartTS == start && w.Kind == ports.KindRollback {
			return 0, true
		} else if w.StartTS == start {
			return w.CommitTS, true
		}
	}
	return 0, false
}
