package mvcc

import (
	"bytes"
	"encoding/binary"
	"hash/fnv"
	"slices"

	"github.com/tikvx/tikvx/ports"
)

// PlanScan is the table scan at the bottom of a coprocessor plan (components/tidb_query_common/src/storage/scanner.rs).
type PlanScan struct {
	Ranges  []ports.KeyRange
	Reverse bool
	// Rows and Bytes end the scan once it has read that many pairs or bytes. 0 means no limit.
	Rows, Bytes uint64
}

// PlanPage is the result of a [PlanScan].
type PlanPage struct {
	Pairs []ports.KV
	// Bytes is the size of the pairs.
	Bytes uint64
	// Scanned is the interval that the scan has covered, or nil if it has reached the end of its ranges.
	Scanned *ports.KeyRange
	// Err is the lock or the conflict that stopped the scan. Outside is true if a range exceeded the region.
	Err     *ports.KeyError
	Outside bool
	// MetNewer is true if a key had a lock, or a version above the read timestamp.
	MetNewer bool
}

// ScanPlan runs a plan's scan in a region.
func (e *Engine) ScanPlan(q *PlanScan, x Extent, s *Snapshot) (page PlanPage) {
	visit := func(at *entry[columns]) bool {
		n := len(at.value.writes)
		page.MetNewer = page.MetNewer || at.value.lock != nil || n > 0 && at.value.writes[n-1].CommitTS > s.TS
		v, found, err := e.read(s, at, q.Reverse)
		if page.Err = err; !found || err != nil {
			return err == nil
		}
		page.Pairs = append(page.Pairs, ports.KV{Key: at.key, Value: v.data})
		page.Bytes += uint64(len(at.key) + len(v.data))
		if q.Rows > 0 && uint64(len(page.Pairs)) >= q.Rows || q.Bytes > 0 && page.Bytes >= q.Bytes {
			page.Scanned = q.scannedUpTo(at.key)
		}
		return page.Scanned == nil
	}
	for i := 0; i < len(q.Ranges) && page.Scanned == nil && page.Err == nil; i++ {
		r := q.Ranges[i]
		if q.Reverse {
			r = q.Ranges[len(q.Ranges)-1-i]
		}
		// A table scan reads a point range with a get, which does not compare the range's end with the region's
		// (storage/range.rs: from_pb_range).
		if x.Exceeded(r, false) && !(IsPoint(r) && x.Contains(r.Start)) {
			return PlanPage{Outside: true}
		}
		switch r = scannedKeys(r); {
		case len(r.End) == 0: // TiKV encodes an empty end like any other key (src/coprocessor/dag/storage_impl.rs)
		case q.Reverse:
			scanBackward(&e.keys, r, x.Contains, x.reachesEnd, visit)
		default:
			scanForward(&e.keys, r, x.Contains, x.reachesStart, visit)
		}
	}
	return page
}

// scannedUpTo returns the interval from the beginning of the scan up to and including a key.
func (q *PlanScan) scannedUpTo(key []byte) *ports.KeyRange {
	if q.Reverse {
		return &ports.KeyRange{Start: key, End: scannedKeys(q.Ranges[len(q.Ranges)-1]).End}
	}
	return &ports.KeyRange{Start: q.Ranges[0].Start, End: append(slices.Clip(key), 0)}
}

// scannedKeys returns the keys of a range that a table scan reads. For a point, this excludes the longer keys that
// begin with its start.
func scannedKeys(r ports.KeyRange) ports.KeyRange {
	if IsPoint(r) {
		r.End = append(slices.Clip(r.Start), 0)
	}
	return r
}

// IsPoint reports whether a range's end is its start plus one, as a big-endian number
// (components/tidb_query_common/src/util.rs: is_prefix_next).
func IsPoint(r ports.KeyRange) bool {
	next := slices.Clone(r.Start)
	for i := len(next) - 1; i >= 0; i-- {
		if next[i]++; next[i] != 0 {
			return bytes.Equal(next, r.End)
		}
	}
	return bytes.Equal(append(slices.Clip(r.Start), 0), r.End)
}

// DataVersion returns a non-zero number that changes whenever a lock or a version in the extent changes. TiKV uses the
// region's applied index (components/tikv_kv/src/raftstore_impls.rs: get_data_version).
func (e *Engine) DataVersion(x Extent) uint64 {
	var state []byte
	scanForward(&e.keys, ports.KeyRange{}, x.Contains, x.reachesStart, func(at *entry[columns]) bool {
		state = append(binary.AppendUvarint(state, uint64(len(at.key))), at.key...)
		for i := range at.value.writes {
			state = binary.AppendUvarint(state, uint64(at.value.writes[i].CommitTS))
		}
		if l := at.value.lock; l != nil {
			state = append(binary.AppendUvarint(state, uint64(l.StartTS)), byte(l.Kind))
		}
		return true
	})
	h := fnv.New64a()
	_, _ = h.Write(state) // a hash never fails
	return h.Sum64() | 1
}
