package mvcc

import (
	"bytes"
	"fmt"
	"math"
	"slices"

	"github.com/tikvx/tikvx/ports"
)

// rawFamilies is the number of column families that raw data can use.
const rawFamilies = 3

type rawValue struct {
	value []byte
	// expires is the Unix time in seconds at which the value expires, or 0 for never.
	expires uint64
}

// clone returns a shallow copy, which suffices because the bytes are immutable.
func (v rawValue) clone() rawValue { return v }

func (v *rawValue) alive(now uint64) bool { return v.expires == 0 || v.expires > now }

// Raw is a view of an engine's raw data at one time. TTLs use the store's clock, in Unix seconds
// (components/api_version/src/api_v1ttl.rs, components/engine_traits/src/raw_ttl.rs). Raw implements API v1 with TTL.
// API v2 also keeps timestamps and writes tombstones, which only GetKeyTTL shows. API v2 has only the default column
// family, and its requests do not name a column family.
type Raw struct {
	engine *Engine
	now    uint64
	// versioned is true for API v2 keys, whose old versions are kept until GC.
	versioned bool
}

// Raw returns the view of the raw data at the Unix time now, in seconds.
func (e *Engine) Raw(now uint64) Raw { return Raw{engine: e, now: now} }

// Versioned returns the view for API v2 keys if v is true, and for API v1 keys otherwise.
func (r Raw) Versioned(v bool) Raw {
	r.versioned = v
	return r
}

// recordSuperseded records that a version was overwritten or deleted.
func (r Raw) recordSuperseded() {
	if r.versioned {
		r.engine.supersededAt = append(r.engine.supersededAt, r.now)
	}
}

// WalkRaw calls f for each raw key, expired or not, in the order of column families and keys. expires is a Unix time in
// seconds, or 0.
func (e *Engine) WalkRaw(f func(family int, key, value []byte, expires uint64)) {
	for i := range e.raw {
		family := &e.raw[i]
		for at := (position{}); family.at(at) != nil; at = family.next(at) {
			entry := family.at(at)
			f(i, entry.key, entry.value.value, entry.value.expires)
		}
	}
}

// Outdated returns the number of old versions of raw keys.
func (e *Engine) Outdated() int { return len(e.supersededAt) }

// collectRaw drops the old versions and tombstones of raw keys that the safe point has passed (src/server/gc_worker:
// rawkv_compaction_filter.rs).
func (e *Engine) collectRaw(safePoint ports.Timestamp) {
	second := uint64(safePoint.Physical() / 1000)
	i, _ := slices.BinarySearch(e.supersededAt, second)
	e.supersededAt = e.supersededAt[i:]
	e.dropTombstones(func(t *entry[uint64]) bool { return t.value < second })
}

// dropTombstones removes the tombstones for which drop returns true.
func (e *Engine) dropTombstones(drop func(*entry[uint64]) bool) {
	for at := (position{}); e.tombstones.at(at) != nil; {
		if drop(e.tombstones.at(at)) {
			at = e.tombstones.remove(at)
		} else {
			at = e.tombstones.next(at)
		}
	}
}

// dropTombstone removes the tombstone of a key, if it has one.
func (e *Engine) dropTombstone(key []byte) {
	if at, found := e.tombstones.seek(key); found {
		e.tombstones.remove(at)
	}
}

// DropExpired removes the keys whose TTL has passed, and returns their number
// (src/server/ttl/ttl_compaction_filter.rs).
func (r Raw) DropExpired() int {
	dropped := 0
	for i := range r.engine.raw {
		family := &r.engine.raw[i]
		for at := (position{}); family.at(at) != nil; {
			if family.at(at).value.alive(r.now) {
				at = family.next(at)
			} else {
				at = family.remove(at)
				dropped++
			}
		}
	}
	return dropped
}

// family returns a column family by name (src/storage/mod.rs: rawkv_cf), or nil and an error text if the name is
// unknown.
func (r Raw) family(cf string) (*orderedMap[rawValue], string) {
	switch cf {
	case "", "default":
		return &r.engine.raw[0], ""
	case "lock":
		return &r.engine.raw[1], ""
	case "write":
		return &r.engine.raw[2], ""
	}
	return nil, "invalid cf name: " + cf
}

func (r Raw) find(family *orderedMap[rawValue], key []byte) *rawValue {
	if e := family.get(key); e != nil && e.value.alive(r.now) {
		return &e.value
	}
	return nil
}

func (r Raw) put(family *orderedMap[rawValue], key, value []byte, ttl uint64) {
	v := rawValue{value: append(make([]byte, 0, len(value)), value...)}
	switch {
	case ttl > math.MaxUint64-r.now:
		v.expires = math.MaxUint64
	case ttl > 0:
		v.expires = r.now + ttl
	}
	r.engine.dropTombstone(key)
	if e := family.get(key); e != nil {
		r.recordSuperseded()
		family.mutable(e, rawValue.clone).value = v
		return
	}
	family.insert(&entry[rawValue]{key: slices.Clone(key), value: v})
}

// maxKeySize is TiKV's default (src/storage/config.rs: DEFAULT_MAX_KEY_SIZE).
const maxKeySize = 8 << 10

// checkRawKeySize returns an error text if key is too long, and "" otherwise. Atomic writes are not checked
// (src/storage/mod.rs: check_key_size).
func checkRawKeySize(key []byte, atomic bool) string {
	if atomic || len(key) <= maxKeySize {
		return ""
	}
	return fmt.Sprintf("max key size exceeded, size: %d, limit: %d", len(key), maxKeySize)
}

// remove deletes a key. With API v2 it leaves a tombstone, even if the key did not exist (src/storage/mod.rs:
// raw_delete_request_to_modify).
func (r Raw) remove(family *orderedMap[rawValue], key []byte) {
	if r.versioned {
		r.engine.dropTombstone(key)
		r.engine.tombstones.insert(&entry[uint64]{key: slices.Clone(key), value: r.now})
	}
	if at, found := family.seek(key); found {
		r.recordSuperseded()
		family.remove(at)
	}
}

// Get reads one key.
func (r Raw) Get(req *ports.RawGetRequest, reply *ports.RawGetReply) {
	family, text := r.family(req.CF)
	if reply.Text = text; family == nil {
		return
	}
	v := r.find(family, req.Key)
	if reply.NotFound = v == nil; v != nil {
		reply.Value = v.value
	}
}

// BatchGet reads keys and omits missing ones. An unknown column family yields a single pair with an error
// (src/storage/errors.rs: extract_kv_pairs).
func (r Raw) BatchGet(req *ports.RawBatchGetRequest, reply *ports.RawBatchGetReply) {
	family, text := r.family(req.CF)
	if family == nil {
		reply.Pairs = append(reply.Pairs, ports.Pair{Err: abort("%s", text)})
		return
	}
	for _, key := range req.Keys {
		if err := r.checkInRegion(key); err != nil {
			reply.Pairs = append(reply.Pairs, ports.Pair{Err: err})
		} else if e := family.get(key); e != nil && e.value.alive(r.now) {
			reply.Pairs = append(reply.Pairs, ports.Pair{Key: e.key, Value: e.value.value})
		}
	}
}

// Put writes one key.
func (r Raw) Put(req *ports.RawPutRequest, reply *ports.RawWriteReply) {
	if reply.Text = checkRawKeySize(req.Key, req.ForCAS); reply.Text != "" {
		return
	}
	family, text := r.family(req.CF)
	if reply.Text = text; family != nil {
		r.put(family, req.Key, req.Value, req.TTL)
	}
}

// BatchPut writes pairs.
func (r Raw) BatchPut(req *ports.RawBatchPutRequest, reply *ports.RawWriteReply) {
	family, text := r.family(req.CF)
	if reply.Text = text; family == nil {
		return
	}
	for i := range req.Pairs {
		if reply.Text = checkRawKeySize(req.Pairs[i].Key, req.ForCAS); reply.Text != "" {
			return
		}
	}
	for i := range req.Pairs {
		r.put(family, req.Pairs[i].Key, req.Pairs[i].Value, req.Pairs[i].TTL)
	}
}

// Delete deletes one key.
func (r Raw) Delete(req *ports.RawDeleteRequest, reply *ports.RawWriteReply) {
	if reply.Text = checkRawKeySize(req.Key, req.ForCAS); reply.Text != "" {
		return
	}
	family, text := r.family(req.CF)
	if reply.Text = text; family != nil {
		r.remove(family, req.Key)
	}
}

// BatchDelete deletes keys.
func (r Raw) BatchDelete(req *ports.RawBatchDeleteRequest, reply *ports.RawWriteReply) {
	family, text := r.family(req.CF)
	if reply.Text = text; family == nil {
		return
	}
	for _, key := range req.Keys {
		if reply.Text = checkRawKeySize(key, req.ForCAS); reply.Text != "" {
			return
		}
	}
	for _, key := range req.Keys {
		r.remove(family, key)
	}
}

// DeleteRange deletes the keys of a range inside the extent. An empty end stands for the extent's end. An empty range
// is rejected (raftstore: store/fsm/apply.rs: handle_delete_range).
func (r Raw) DeleteRange(req *ports.RawDeleteRangeRequest, x Extent, reply *ports.RawWriteReply) {
	for _, bound := range [...][]byte{req.Range.Start, req.Range.End} {
		if reply.Text = checkRawKeySize(bound, false); reply.Text != "" {
			return
		}
	}
	family, text := r.family(req.CF)
	switch reply.Text = text; {
	case family == nil:
		return
	case req.Range.Empty():
		reply.Fault = &ports.RegionFault{Kind: ports.FaultOther, Text: "invalid delete range command"}
		return
	}
	r.engine.dropTombstones(func(t *entry[uint64]) bool { return req.Range.Contains(t.key) && x.ContainsRaw(t.key) })
	at, _ := family.seek(req.Range.Start)
	for {
		e := family.at(at)
		if e == nil || !req.Range.Contains(e.key) || !x.ContainsRaw(e.key) {
			return
		}
		at = family.remove(at)
	}
}

// DeleteCoveredRaw removes the raw keys of the extent that TiKV deletes together with a range of transactional keys. It
// encodes the range's bounds, and deletes all stored keys between them in each column family (src/storage/mod.rs:
// delete_range; src/server/gc_worker/gc_worker.rs: unsafe_destroy_range).
func (e *Engine) DeleteCoveredRaw(r ports.KeyRange, x Extent) {
	covered := Extent{Start: AppendEncoded(nil, r.Start), End: AppendEncoded(nil, r.End), EncodedRaw: x.EncodedRaw}
	e.dropTombstones(func(t *entry[uint64]) bool { return covered.ContainsRaw(t.key) && x.ContainsRaw(t.key) })
	for i := range e.raw {
		family := &e.raw[i]
		at := family.seekFunc(covered.rawReachesStart)
		for family.at(at) != nil && covered.ContainsRaw(family.at(at).key) {
			if x.ContainsRaw(family.at(at).key) {
				at = family.remove(at)
			} else {
				at = family.next(at)
			}
		}
	}
}

// Scan reads at most Limit pairs inside the extent.
func (r Raw) Scan(req *ports.RawScanRequest, x Extent, reply *ports.RawScanReply) {
	family, text := r.family(req.CF)
	if family == nil {
		reply.Pairs = append(reply.Pairs, ports.Pair{Err: abort("%s", text)})
		return
	}
	visit := func(e *entry[rawValue]) bool {
		if !e.value.alive(r.now) {
			return true
		}
		value := e.value.value
		if req.KeyOnly {
			value = nil
		}
		reply.Pairs = append(reply.Pairs, ports.Pair{Key: e.key, Value: value})
		return len(reply.Pairs) < int(req.Limit)
	}
	if req.Limit == 0 {
		return
	}
	family = r.withTxnRecords(family, req, x)
	if req.Reverse {
		scanBackward(family, req.Range, x.ContainsRaw, x.rawReachesEnd, visit)
	} else {
		scanForward(family, req.Range, x.ContainsRaw, x.rawReachesStart, visit)
	}
}

// GetKeyTTL returns a key's remaining TTL in seconds, or 0 if it never expires. A tombstone counts as a value that
// never expires (src/storage/raw/encoded.rs: get_key_ttl_cf).
func (r Raw) GetKeyTTL(req *ports.RawGetKeyTTLRequest, reply *ports.RawGetKeyTTLReply) {
	family, text := r.family(req.CF)
	if reply.Text = text; family == nil {
		return
	}
	v := r.find(family, req.Key)
	reply.NotFound = v == nil && r.engine.tombstones.get(req.Key) == nil
	if v != nil && v.expires > 0 {
		reply.TTL = v.expires - r.now
	}
}

// CompareAndSwap writes or deletes a key if its value is the expected one (txn/commands/compare_and_swap.rs). TiKV
// 8.5 does not know the request's Delete, and writes the value.
func (r Raw) CompareAndSwap(req *ports.RawCompareAndSwapRequest, reply *ports.RawCompareAndSwapReply) {
	var read ports.RawGetReply
	r.Get(&ports.RawGetRequest{Key: req.Key, CF: req.CF}, &read)
	r.SwapAfterRead(req, &read, reply)
}

// SwapAfterRead is the second step of [Raw.CompareAndSwap]. It compares with an earlier read of the key.
func (r Raw) SwapAfterRead(
	req *ports.RawCompareAndSwapRequest, read *ports.RawGetReply, reply *ports.RawCompareAndSwapReply,
) {
	family, text := r.family(req.CF)
	if reply.Text = text; family == nil {
		return
	}
	reply.Previous, reply.PreviousAbsent = read.Value, read.NotFound
	reply.Succeeded = req.PreviousAbsent == read.NotFound && (read.NotFound || bytes.Equal(read.Value, req.Previous))
	switch {
	case !reply.Succeeded:
	case req.Delete && !r.engine.TiKV85:
		r.remove(family, req.Key)
	default:
		r.put(family, req.Key, req.Value, req.TTL)
	}
}

// TakesNoLatch reports whether a request is a raw write that takes no latch. It is proposed without a prior read.
func TakesNoLatch(req ports.Request) bool {
	switch q := req.(type) {
	case *ports.RawPutRequest:
		return !q.ForCAS
	case *ports.RawBatchPutRequest:
		return !q.ForCAS
	case *ports.RawDeleteRequest:
		return !q.ForCAS
	case *ports.RawBatchDeleteRequest:
		return !q.ForCAS
	case *ports.RawDeleteRangeRequest:
		return true
	}
	return false
}
