package app

import (
	"sync"
	"sync/atomic"

	"github.com/tikvx/tikvx/core/admin"
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/core/limit"
	"github.com/tikvx/tikvx/core/lock"
	"github.com/tikvx/tikvx/core/raw"
	"github.com/tikvx/tikvx/core/read"
	"github.com/tikvx/tikvx/core/route"
	"github.com/tikvx/tikvx/internal/drive"
)

// pools holds a client's reusable operations, one pool for each type of state machine and key codec.
type pools struct {
	pings        *drive.Pool[route.Ping]
	timestamps   *drive.Pool[read.Timestamp]
	gets         *drive.Pool[read.Get]
	batchGets    *drive.Pool[read.BatchGet]
	scanPages    *drive.Pool[read.ScanPage]
	commits      *drive.Pool[commitMachine]
	locks        *drive.Pool[acquireMachine]
	heartbeats   *drive.Pool[heartbeatMachine]
	lockReleases *drive.Pool[releaseMachine]
	flushers     *drive.Pool[flushMachine]
	lateHolds    *drive.Pool[lateHold]
	flushedReads *drive.Pool[read.Buffered]
	statusChecks *drive.Pool[lock.Inquiry]
	txnResolvers *drive.Pool[lock.TxnResolver]
	pdRequests   *drive.Pool[admin.Request]
	lockRanges   *drive.Pool[lock.RangeResolver]
	// clusterLocks resolves locks across all keyspaces: its codec adds no keyspace prefix.
	clusterLocks *drive.Pool[lock.RangeResolver]
	splits       *drive.Pool[admin.Split]
	// clusterSplits takes split keys that already have their keyspace prefix.
	clusterSplits *drive.Pool[admin.Split]
	lockPages     *drive.Pool[admin.LockPages]
	inspects      *drive.Pool[admin.Inspect]
	rangeJobs     *drive.Pool[admin.RangeJob]
	storeJobs     *drive.Pool[admin.Stores]
	barriers      *drive.Pool[barrierMachine]
	quotaReleases *drive.Pool[limit.Release]
	watches       *drive.Pool[watchMachine]
	// watchIDs is the ID of the latest watch.
	watchIDs atomic.Uint64

	// rawKeyOps run the raw commands for a single key, and rawDeletes delete ranges.
	rawKeyOps  *drive.Pool[raw.Point]
	rawBatches *drive.Pool[raw.Batch]
	rawDeletes *drive.Pool[raw.DeleteRange]
	rawPages   *drive.Pool[raw.ScanPage]
	firstPages *drive.Pool[raw.FirstPages]
	plugins    *drive.Pool[raw.Plugin]
	rawSplits  *drive.Pool[admin.Split]
	checksums  *drive.Pool[admin.RangeJob]

	// shared holds the values of [access.Shared].
	shared sync.Map
}

// newPools creates a client's pools, given the codecs for transactional and raw keys.
func newPools(driver *drive.Driver, txnCodec, rawCodec key.Codec) *pools {
	clusterCodec := key.Codec{Longest: txnCodec.Longest}
	return &pools{
		pings:         drive.NewPool[route.Ping](driver, txnCodec),
		timestamps:    drive.NewPool[read.Timestamp](driver, txnCodec),
		gets:          drive.NewPool[read.Get](driver, txnCodec),
		batchGets:     drive.NewPool[read.BatchGet](driver, txnCodec),
		scanPages:     drive.NewPool[read.ScanPage](driver, txnCodec),
		commits:       drive.NewPool[commitMachine](driver, txnCodec).As("finish commit"),
		locks:         drive.NewPool[acquireMachine](driver, txnCodec).As("give up locking"),
		heartbeats:    drive.NewPool[heartbeatMachine](driver, txnCodec).As("keep locks alive"),
		lockReleases:  drive.NewPool[releaseMachine](driver, txnCodec).As("release locks"),
		lateHolds:     drive.NewPool[lateHold](driver, key.Codec{}),
		flushers:      drive.NewPool[flushMachine](driver, txnCodec).As("run load"),
		flushedReads:  drive.NewPool[read.Buffered](driver, txnCodec),
		statusChecks:  drive.NewPool[lock.Inquiry](driver, txnCodec),
		txnResolvers:  drive.NewPool[lock.TxnResolver](driver, txnCodec).As("resolve locks of unknown outcome"),
		pdRequests:    drive.NewPool[admin.Request](driver, txnCodec),
		lockRanges:    drive.NewPool[lock.RangeResolver](driver, txnCodec),
		rangeJobs:     drive.NewPool[admin.RangeJob](driver, txnCodec),
		lockPages:     drive.NewPool[admin.LockPages](driver, txnCodec),
		inspects:      drive.NewPool[admin.Inspect](driver, txnCodec),
		storeJobs:     drive.NewPool[admin.Stores](driver, txnCodec),
		clusterLocks:  drive.NewPool[lock.RangeResolver](driver, clusterCodec),
		splits:        drive.NewPool[admin.Split](driver, txnCodec),
		clusterSplits: drive.NewPool[admin.Split](driver, clusterCodec),
		barriers:      drive.NewPool[barrierMachine](driver, txnCodec).As("hold garbage collection"),
		quotaReleases: drive.NewPool[limit.Release](driver, key.Codec{}),
		watches:       drive.NewPool[watchMachine](driver, txnCodec),
		rawKeyOps:     drive.NewPool[raw.Point](driver, rawCodec),
		rawBatches:    drive.NewPool[raw.Batch](driver, rawCodec),
		rawDeletes:    drive.NewPool[raw.DeleteRange](driver, rawCodec),
		rawPages:      drive.NewPool[raw.ScanPage](driver, rawCodec),
		firstPages:    drive.NewPool[raw.FirstPages](driver, rawCodec),
		plugins:       drive.NewPool[raw.Plugin](driver, rawCodec),
		rawSplits:     drive.NewPool[admin.Split](driver, rawCodec),
		checksums:     drive.NewPool[admin.RangeJob](driver, rawCodec),
	}
}

// poolsOf returns the pools of a client.
func poolsOf(c *Client) *pools { return c.pools.(*pools) }
