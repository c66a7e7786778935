package serial

import (
	"bytes"
	"crypto/sha256"
	"slices"

	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/core/rows"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// digest is a SHA-256 hash. Users choose the data, so a weaker hash would let them hide a change.
type digest [sha256.Size]byte

// with returns the digest of the list of pairs that d describes, extended by one pair. value is nil if only the key was
// read.
func (d digest) with(key, value []byte) digest {
	var space [160]byte
	valueSum := sha256.Sum256(value)
	return sha256.Sum256(append(append(append(space[:0], d[:]...), valueSum[:]...), key...))
}

// Result is what a transaction has learnt about one key. Its size does not depend on the value.
type Result struct {
	kind resultKind
	// If kind is hasValue, sum is the value's digest and size is its length.
	sum  digest
	size uint32
	// commitTS is the commit_ts of the value, or 0 if the transaction has not read it.
	commitTS ports.Timestamp
}

type resultKind uint8

const (
	absent resultKind = iota
	// exists: the key has a value, which was not read.
	exists
	hasValue
	// contradicted: two reads have returned different results, which cannot both be true at commit_ts.
	contradicted
)

// Value returns the result of a read that has found a value.
func Value(value []byte) Result {
	return Result{kind: hasValue, sum: sha256.Sum256(value), size: uint32(len(value))}
}

// Version returns the result of a read that has found a value with its commit_ts. It changes whenever the key is
// written, even with the same value.
func Version(value []byte, commitTS ports.Timestamp) Result {
	r := Value(value)
	r.commitTS = commitTS
	return r
}

// IsVersion reports whether the result includes a commit_ts.
func (r Result) IsVersion() bool { return r.commitTS != 0 }

// implies reports whether other says less than r about the same version.
func (r Result) implies(other Result) bool {
	r.commitTS = 0
	return r.kind == hasValue && (other.kind == exists || other == r)
}

// Existence returns the result of a read that has only learnt whether a key has a value.
func Existence(found bool) Result {
	if found {
		return Result{kind: exists}
	}
	return Result{kind: absent}
}

// Matches reports whether a read of the given version would have this result. found is false if the key has no value.
// It does not compare commit_ts.
func (r Result) Matches(value []byte, found bool) bool {
	if r.kind == hasValue {
		return found && r == Version(value, r.commitTS)
	}
	return r == Existence(found)
}

// KeyRead is a transaction's read of one key.
type KeyRead struct {
	Key []byte `fp:"shared"`
	// TS is a timestamp at which Result is true, or 0 if none is known.
	TS     ports.Timestamp
	Result Result
}

// Contradicted reports whether the transaction has read different results for the key.
func (k *KeyRead) Contradicted() bool { return k.Result.kind == contradicted }

// merge adds another read of the same key.
func (k *KeyRead) merge(ts ports.Timestamp, r Result) {
	switch have := k.Result; {
	case have == r:
		k.TS = max(k.TS, ts)
	case r.implies(have):
		k.TS, k.Result = ts, r
	case !have.implies(r):
		k.TS, k.Result = 0, Result{kind: contradicted}
	}
}

// load returns the bytes that a validation needs to read the key again, if it is unchanged.
func (k *KeyRead) load() int { return max(len(k.Key)+int(k.Result.size), minPairLoad) }

// asRange converts a read that has only found that the key exists into a keys-only scan of that key. TiKV's BatchGet
// would always return the value.
func (k *KeyRead) asRange() RangeRead {
	r := RangeRead{Range: ports.KeyRange{Start: k.Key, End: key.Next(k.Key)}, keysOnly: true, ofKey: true}
	r.add(&r.seen, k.Key, nil)
	return r
}

// Sorted sorts reads by key in place, and merges the reads of each key into one.
func Sorted(reads []KeyRead) []KeyRead {
	slices.SortStableFunc(reads, func(a, b KeyRead) int { return bytes.Compare(a.Key, b.Key) })
	merged := reads[:0]
	for _, r := range reads {
		if n := len(merged); n > 0 && bytes.Equal(merged[n-1].Key, r.Key) {
			merged[n-1].merge(r.TS, r.Result)
			continue
		}
		merged = append(merged, r)
	}
	return merged
}

// RangeRead is a transaction's read of all pairs of a range.
type RangeRead struct {
	Range             ports.KeyRange `fp:"shared"`
	reverse, keysOnly bool
	// ofKey is set if the read is that of the single key Range.Start.
	ofKey bool
	// own holds the keys of the range that the transaction had written when the scan began, and possibly keys outside the
	// range. The scan has not read the stored versions of these keys.
	own buffer.View `fp:"-"`
	// seen summarizes the pairs that the scan has returned, in scan order, except those in own.
	seen summary
	// pageLimit is the largest page that the scan has requested, or 0 if that is not known.
	pageLimit int
}

// summary describes a list of pairs: their number, their total size, the size of the largest, and their digest.
type summary struct {
	pairs, bytes, largest int
	sum                   digest
}

// add extends a summary of the range by a pair, unless the transaction has written the pair's key.
func (r *RangeRead) add(s *summary, key, value []byte) {
	if r.own.Len() > 0 && r.own.Has(key) {
		return
	}
	if r.keysOnly {
		value = nil
	}
	s.pairs, s.sum = s.pairs+1, s.sum.with(key, value)
	s.bytes, s.largest = s.bytes+len(key)+len(value), max(s.largest, len(key)+len(value))
}

// limit returns the page size for reading the range again, at most longest. The size is one more than the expected
// number of pairs, so that an unchanged range of one page needs no second request to find its end. Each of the
// transaction's own writes may hide a stored pair, and so adds one. Large pairs get short pages, as in a scan.
func (r *RangeRead) limit(longest int) int {
	pairs := rows.PageLimit(r.seen.pairs, r.seen.bytes, r.seen.pairs)
	if r.pageLimit > 0 {
		pairs = min(pairs, r.pageLimit)
	}
	for c := r.own.Ascend(r.Range); c.Valid() && pairs < longest; c.Next() {
		pairs++
	}
	return min(pairs+1, longest)
}

// load returns the bytes that a validation needs for a page of limit pairs, if the range is unchanged.
func (r *RangeRead) load(limit int) int {
	return max(min(r.seen.bytes, limit*r.seen.largest), limit*minPairLoad)
}

// change returns the [Change] that identifies the read.
func (r *RangeRead) change() Change {
	if r.ofKey {
		return Change{Key: r.Range.Start}
	}
	return Change{Range: r.Range}
}

// Change identifies a read whose result differs, or may differ, at the timestamp of a validation.
type Change struct {
	// Key is the key of a point read. If it is nil, Range is the part of a scan's range that has changed.
	Key   []byte         `fp:"shared"`
	Range ports.KeyRange `fp:"shared"`
}

func (s *summary) fingerprint(h *sm.Hash) {
	h.Int(s.pairs)
	h.Int(s.bytes)
	h.Int(s.largest)
	h.Bytes(s.sum[:])
}

func (r *RangeRead) fingerprint(h *sm.Hash) {
	h.Range(r.Range)
	h.Bool(r.reverse)
	h.Bool(r.keysOnly)
	h.Bool(r.ofKey)
	for c := r.own.Ascend(r.Range); c.Valid(); c.Next() {
		h.Bytes(c.Key())
	}
	r.seen.fingerprint(h)
	h.Int(r.pageLimit)
}

func hashReads(h *sm.Hash, keys []KeyRead, ranges []RangeRead) {
	h.Int(len(keys))
	for i := range keys {
		k := &keys[i]
		h.Bytes(k.Key)
		h.TS(k.TS)
		h.Uint(uint64(k.Result.kind))
		h.Bytes(k.Result.sum[:])
		h.Uint(uint64(k.Result.size))
		h.TS(k.Result.commitTS)
	}
	h.Int(len(ranges))
	for i := range ranges {
		ranges[i].fingerprint(h)
	}
}
