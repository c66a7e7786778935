package app

import (
	"github.com/tikvx/tikvx/app/drive"
	"github.com/tikvx/tikvx/core/admin"
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/core/limit"
	"github.com/tikvx/tikvx/core/lock"
	"github.com/tikvx/tikvx/core/raw"
	"github.com/tikvx/tikvx/core/read"
	"github.com/tikvx/tikvx/core/route"
	"github.com/tikvx/tikvx/core/txn"
)

// pools has the operations of a client: for each kind of call those with its machine.
type pools struct {
	pings      *drive.Pool[route.Ping]
	timestamps *drive.Pool[read.Timestamp]
	gets       *drive.Pool[read.Get]
	batchGets  *drive.Pool[read.BatchGet]
	pages      *drive.Pool[read.ScanPage]
	commits    *drive.Pool[txn.Commit]
	locks      *drive.Pool[acquireMachine]
	heartbeats *drive.Pool[heartbeatMachine]
	releases   *drive.Pool[releaseMachine]
	loads      *drive.Pool[flushMachine]
	lateHolds  *drive.Pool[lateHold]
	flushed    *drive.Pool[read.Buffered]
	inquiries  *drive.Pool[lock.Inquiry]
	doubts     *drive.Pool[lock.TxnResolver]
	requests   *drive.Pool[admin.Request]
	lockRanges *drive.Pool[lock.RangeResolver]
	// allLocks are for the locks of the whole cluster, whatever keyspaces they are in.
	allLocks *drive.Pool[lock.RangeResolver]
	splits   *drive.Pool[admin.Split]
	// allSplits take keys as the stores have them.
	allSplits *drive.Pool[admin.Split]
	inspects  *drive.Pool[admin.Inspect]
	rangeJobs *drive.Pool[admin.RangeJob]
	storeJobs *drive.Pool[admin.Stores]
	barriers  *drive.Pool[barrierMachine]
	shares    *drive.Pool[limit.Release]

	rawPoints  *drive.Pool[raw.Point]
	rawBatches *drive.Pool[raw.Batch]
	rawRanges  *drive.Pool[raw.DeleteRange]
	rawPages   *drive.Pool[raw.ScanPage]
	firstPages *drive.Pool[raw.FirstPages]
	plugins    *drive.Pool[raw.Plugin]
	rawSplits  *drive.Pool[admin.Split]
	checksums  *drive.Pool[admin.RangeJob]
}

// newPools returns pools for a client with a codec for each kind of keys.
func newPools(driver *drive.Driver, transactional, plain key.Codec) *pools {
	everywhere := key.Codec{Longest: transactional.Longest}
	return &pools{
		pings:      drive.NewPool[route.Ping](driver, transactional),
		timestamps: drive.NewPool[read.Timestamp](driver, transactional),
		gets:       drive.NewPool[read.Get](driver, transactional),
		batchGets:  drive.NewPool[read.BatchGet](driver, transactional),
		pages:      drive.NewPool[read.ScanPage](driver, transactional),
		commits:    drive.NewPool[txn.Commit](driver, transactional).As("finish commit"),
		locks:      drive.NewPool[acquireMachine](driver, transactional).As("give up locking"),
		heartbeats: drive.NewPool[heartbeatMachine](driver, transactional).As("keep locks alive"),
		releases:   drive.NewPool[releaseMachine](driver, transactional).As("release locks"),
		lateHolds:  drive.NewPool[lateHold](driver, key.Codec{}),
		loads:      drive.NewPool[flushMachine](driver, transactional).As("run load"),
		flushed:    drive.NewPool[read.Buffered](driver, transactional),
		inquiries:  drive.NewPool[lock.Inquiry](driver, transactional),
		doubts:     drive.NewPool[lock.TxnResolver](driver, transactional).As("resolve locks of unknown outcome"),
		requests:   drive.NewPool[admin.Request](driver, transactional),
		lockRanges: drive.NewPool[lock.RangeResolver](driver, transactional),
		rangeJobs:  drive.NewPool[admin.RangeJob](driver, transactional),
		inspects:   drive.NewPool[admin.Inspect](driver, transactional),
		storeJobs:  drive.NewPool[admin.Stores](driver, transactional),
		allLocks:   drive.NewPool[lock.RangeResolver](driver, everywhere),
		splits:     drive.NewPool[admin.Split](driver, transactional),
		allSplits:  drive.NewPool[admin.Split](driver, everywhere),
		barriers:   drive.NewPool[barrierMachine](driver, transactional).As("hold garbage collection"),
		shares:     drive.NewPool[limit.Release](driver, key.Codec{}),
		rawPoints:  drive.NewPool[raw.Point](driver, plain),
		rawBatches: drive.NewPool[raw.Batch](driver, plain),
		rawRanges:  drive.NewPool[raw.DeleteRange](driver, plain),
		rawPages:   drive.NewPool[raw.ScanPage](driver, plain),
		firstPages: drive.NewPool[raw.FirstPages](driver, plain),
		plugins:    drive.NewPool[raw.Plugin](driver, plain),
		rawSplits:  drive.NewPool[admin.Split](driver, plain),
		checksums:  drive.NewPool[admin.RangeJob](driver, plain),
	}
}

// poolsOf returns the pools of a client.
func poolsOf(c *Client) *pools { return c.pools.(*pools) }
