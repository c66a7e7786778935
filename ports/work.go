package ports

import "time"

// Work holds the execution details that stores report: the versions and blocks that a request read, and the stages of
// its time in the store. A field is zero if the store did not report it. TiKV reports details for coprocessor requests
// and for the commands of transactions, except scans. It reports none for raw keys.
type Work struct {
	// Keys counts the keys whose values the store read. Versions counts the MVCC versions that it visited for them,
	// including old versions and deletions. Many more Versions than Keys indicate data that GC has not yet removed.
	Keys, Versions int64
	// Skipped counts the entries that the storage engine's iterators stepped over. Tombstones counts the engine's deletion
	// marks that they stepped over.
	Skipped, Tombstones int64
	// CachedBlocks counts the blocks that were found in the block cache. Blocks counts those that were read from disk.
	// BlockBytes is the size of the latter, and BlockRead is the time that reading them took.
	CachedBlocks, Blocks, BlockBytes int64
	BlockRead                        time.Duration
	// Snapshot is the time to obtain a snapshot of the region. ReadIndex is the part of it in which the leader confirmed
	// its leadership; a read within the leader's lease has none.
	Snapshot, ReadIndex time.Duration
	// PoolWait is the time until a thread of the read pool started the request. Suspended is the time for which the
	// started request did not run: it gave way to others, or waited for a snapshot or for Raft.
	PoolWait, Suspended time.Duration
	// Latch is the time that a write waited for other writes of the same keys. Throttled is the time for which the store's
	// flow control or quota delayed it.
	Latch, Throttled time.Duration
	// Persist is the time to write a Raft entry to the leader's log, and Replicate is the time until a quorum had the
	// entry. These two overlap. Apply is the time from then until the entry was applied.
	Persist, Replicate, Apply time.Duration
	// KeyBytes is the total size of the keys that Keys counts, and of their values.
	KeyBytes int64
}

// Add adds o to w.
func (w *Work) Add(o Work) { w.addTimes(&o, 1) }

// Less returns w minus part.
func (w Work) Less(part Work) Work {
	w.addTimes(&part, -1)
	return w
}

// addTimes adds n times o to w.
func (w *Work) addTimes(o *Work, n int64) {
	w.Keys += n * o.Keys
	w.Versions += n * o.Versions
	w.KeyBytes += n * o.KeyBytes
	w.Skipped += n * o.Skipped
	w.Tombstones += n * o.Tombstones
	w.CachedBlocks += n * o.CachedBlocks
	w.Blocks += n * o.Blocks
	w.BlockBytes += n * o.BlockBytes
	d := time.Duration(n)
	w.BlockRead += d * o.BlockRead
	w.Snapshot += d * o.Snapshot
	w.ReadIndex += d * o.ReadIndex
	w.PoolWait += d * o.PoolWait
	w.Suspended += d * o.Suspended
	w.Latch += d * o.Latch
	w.Throttled += d * o.Throttled
	w.Persist += d * o.Persist
	w.Replicate += d * o.Replicate
	w.Apply += d * o.Apply
}
