package storeserver

import (
	"context"
	"sync"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
)

// patchedStore wraps unistore to provide three behaviours of TiKV that unistore lacks:
//
//   - BatchCommands streams accept CheckSecondaryLocks. unistore returns a nil response for it there, which crashes the
//     process.
//   - An async or one-phase commit gets a commit_ts above every read that did not see it. unistore fetches commit_ts
//     from PD and applies the write later, so a read in between causes a lost update. TiKV prevents this with max_ts
//     and in-memory locks. Here such prewrites and the reads of the same region exclude each other.
//   - A Get of an absent key sets not_found. unistore returns only an empty value.
type patchedStore struct {
	tikvpb.TikvServer
	regions *sync.Map // region ID (uint64) to *phaseLock
}

// enter acquires the region's phaseLock for side s and returns the function that releases it.
func (c patchedStore) enter(request *kvrpcpb.Context, s side) (leave func()) {
	p, known := c.regions.Load(request.GetRegionId())
	if !known {
		p, _ = c.regions.LoadOrStore(request.GetRegionId(), newPhaseLock())
	}
	p.(*phaseLock).enter(s)
	return p.(*phaseLock).leave
}

// KvPrewrite implements tikvpb.TikvServer.
func (c patchedStore) KvPrewrite(ctx context.Context, r *kvrpcpb.PrewriteRequest) (*kvrpcpb.PrewriteResponse, error) {
	if r.TryOnePc || r.UseAsyncCommit {
		defer c.enter(r.Context, commits)()
	}
	return c.TikvServer.KvPrewrite(ctx, r)
}

// KvGet implements tikvpb.TikvServer.
func (c patchedStore) KvGet(ctx context.Context, r *kvrpcpb.GetRequest) (*kvrpcpb.GetResponse, error) {
	defer c.enter(r.Context, reads)()
	reply, err := c.TikvServer.KvGet(ctx, r)
	if reply != nil && reply.RegionError == nil && reply.Error == nil {
		reply.NotFound = len(reply.Value) == 0
	}
	return reply, err
}

// KvBatchGet implements tikvpb.TikvServer.
func (c patchedStore) KvBatchGet(ctx context.Context, r *kvrpcpb.BatchGetRequest) (*kvrpcpb.BatchGetResponse, error) {
	defer c.enter(r.Context, reads)()
	return c.TikvServer.KvBatchGet(ctx, r)
}

// KvScan implements tikvpb.TikvServer.
func (c patchedStore) KvScan(ctx context.Context, r *kvrpcpb.ScanRequest) (*kvrpcpb.ScanResponse, error) {
	defer c.enter(r.Context, reads)()
	return c.TikvServer.KvScan(ctx, r)
}
