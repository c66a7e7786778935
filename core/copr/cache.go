package copr

import (
	"encoding/binary"
	"slices"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// A store marks a result as cacheable if the plan has met no lock and no version above the read timestamp. Until the
// region's data version changes, a reader at that timestamp or a later one gets the same result. The store confirms the
// version, and checks its in-memory locks, for each use of an entry (tikv: src/coprocessor/cache.rs).

// Cache is a read-only view of cached results. The caller of a [Query] adds the entries of its parts.
type Cache interface {
	// Find returns the entry for a key, or nil.
	Find(k *Key) *Entry
}

// Key identifies everything except the data and the timestamp on which a result depends. It is comparable.
type Key struct {
	plan        [32]byte
	keyspace    ports.KeyspaceID
	inKeyspace  bool
	region      ports.RegionID
	version     uint64
	ranges      string
	rows, bytes uint64
}

// Entry is a cached result. It is immutable.
type Entry struct {
	Key  Key
	Data []byte
	// Scanned is the interval of a page. The reply for a cache hit lacks it.
	Scanned *ports.KeyRange
	// DataVersion is the region's data version, and TS is the timestamp at which the result was read.
	DataVersion uint64
	TS          ports.Timestamp
}

// entryOverhead is the approximate memory of an entry without its byte strings, and of its place in a cache.
const entryOverhead = 400

// Size returns the approximate memory of the entry in bytes.
func (e *Entry) Size() int {
	size := entryOverhead + len(e.Key.ranges) + len(e.Data)
	if e.Scanned != nil {
		size += len(e.Scanned.Start) + len(e.Scanned.End)
	}
	return size
}

// offerCached asks the store for a cacheable result, and sends the version of a cached result that the reader may use.
// Reads that ignore locks, or that check for newer versions, do not use the cache.
func (m *Query) offerCached(env *sm.Env, w *worker) {
	w.offered = nil
	if m.spec.Cache == nil || m.spec.Options.Isolation != ports.IsolationSI {
		return
	}
	q, region := &w.request, w.call.Region()
	ranges := env.Scratch[:0]
	for _, r := range q.Ranges {
		ranges = append(binary.AppendUvarint(ranges, uint64(len(r.Start))), r.Start...)
		ranges = append(binary.AppendUvarint(ranges, uint64(len(r.End))), r.End...)
	}
	w.cacheKey = Key{
		plan: m.spec.PlanID, region: region.ID, version: region.Epoch.Version, ranges: string(ranges), rows: q.PageRows,
		bytes: q.PageBytes,
	}
	if k := env.Codec.Keyspace; k != nil {
		w.cacheKey.keyspace, w.cacheKey.inKeyspace = k.ID, true
	}
	q.Cache = true
	// An older reader must not see the versions between its timestamp and the entry's.
	if e := m.spec.Cache.Find(&w.cacheKey); e != nil && e.TS <= m.spec.TS {
		w.offered, q.CachedVersion = e, e.DataVersion
	}
}

// entryOf returns the cache entry for a reply, or nil if the result must not be cached.
func (m *Query) entryOf(w *worker, reply *ports.CoprocessorReply) *Entry {
	if !w.request.Cache || !reply.Cacheable || reply.DataVersion == 0 {
		return nil
	}
	e := &Entry{Key: w.cacheKey, Data: slices.Clone(reply.Data), DataVersion: reply.DataVersion, TS: m.spec.TS}
	if r := reply.Scanned; r != nil {
		e.Scanned = &ports.KeyRange{Start: slices.Clone(r.Start), End: slices.Clone(r.End)}
	}
	return e
}
