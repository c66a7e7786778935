package record

import (
	"bytes"
	"sync"

	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/core/serial"
	"github.com/tikvx/tikvx/ports"
)

// Witness receives the reads of transactions, for a checker that knows what the stores have committed. A client accepts
// one as a hook. It calls only these methods, even if the value implements other hook interfaces.
type Witness interface {
	// Follow is called when a transaction of any kind begins. It returns the list for the transaction's reads, or nil to
	// ignore it.
	Follow(startTS ports.Timestamp) *Reads
	// Serialized reports that a serializable transaction is serialized at the timestamp at: its read set must match the
	// stores' data at that timestamp, ignoring its own writes. Unlike [Reads], the set has digests in place of values, and
	// keeps the reads of a statement that was retried. The client does not modify it after the call.
	//
	// Before a commit sends any request, Serialized is called with at = 0, which stands for the commit_ts if the
	// transaction commits. It is called with an actual timestamp if the transaction commits without locking a key, or
	// if its reads are validated without a commit.
	Serialized(startTS, at ports.Timestamp, reads *serial.ReadSet)
}

// Reads lists the results that one transaction has returned to the application, apart from its own writes. Unlike a
// [Log] it keeps whole keys and values in memory. The methods of a nil *Reads do nothing. Safe for concurrent use.
type Reads struct {
	mu    sync.Mutex
	keys  []Result
	scans []*Scan
	// statementKeys and statementScans are the lengths of keys and scans when the last statement began.
	statementKeys, statementScans int
	// frozen is set once the commit has begun. Later results cannot affect the writes.
	frozen bool
	// committedBy is 0 until the transaction has committed. Then it is an upper bound of the transaction's read
	// timestamps.
	committedBy ports.Timestamp
	// share is nil unless the reads are those of a run in a batch.
	share *SharedRun
}

// SharedRun describes one run of a function in a batch. All runs of a batch have the same start_ts.
type SharedRun struct {
	// Accepted is set if the batch's commit includes the run. Place is then its position among those runs, and Writes are
	// its own writes, which later runs may have overwritten.
	Accepted bool
	Place    int
	Writes   buffer.View
}

// Result is the result of a read of one key.
type Result struct {
	Key, Value string
	Found      bool
	// Unseen is set if the read has returned only whether the key exists, and not its value.
	Unseen bool
}

// Scan is the result of a scan. The methods of a nil *Scan do nothing.
type Scan struct {
	Range ports.KeyRange
	// Own holds the transaction's writes, which the scan has merged. The scan has not read the stored versions of these
	// keys.
	Own buffer.View
	// Pairs are the pairs that the application has received, in the scan's direction.
	Pairs []Result

	reads                   *Reads
	reverse, sampled, ended bool
}

// update calls f with the mutex held, unless the commit has begun.
func (r *Reads) update(f func()) {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.frozen {
		f()
	}
}

// Value records a read of a key's value.
func (r *Reads) Value(key, value []byte, found bool) {
	r.update(func() { r.keys = append(r.keys, Result{Key: string(key), Value: string(value), Found: found}) })
}

// Existence records a read that has only shown whether a key has a value.
func (r *Reads) Existence(key []byte, found bool) {
	r.update(func() { r.keys = append(r.keys, Result{Key: string(key), Found: found, Unseen: true}) })
}

// Scan records the start of a scan that merges the writes in own. A sampled scan skips keys, so it does not prove that
// any key is absent.
func (r *Reads) Scan(rng ports.KeyRange, own buffer.View, reverse, sampled bool) (s *Scan) {
	r.update(func() {
		rng = ports.KeyRange{Start: bytes.Clone(rng.Start), End: bytes.Clone(rng.End)}
		s = &Scan{Range: rng, Own: own, reads: r, reverse: reverse, sampled: sampled}
		r.scans = append(r.scans, s)
	})
	return s
}

// BeginStatement records the start of a statement.
func (r *Reads) BeginStatement() {
	r.update(func() { r.statementKeys, r.statementScans = len(r.keys), len(r.scans) })
}

// RetryStatement drops the reads of the running statement, whose writes and result were discarded.
func (r *Reads) RetryStatement() {
	r.update(func() { r.keys, r.scans = r.keys[:r.statementKeys], r.scans[:r.statementScans] })
}

// Freeze ends the recording, because the commit begins.
func (r *Reads) Freeze() { r.update(func() { r.frozen = true }) }

// Committed records that the commit has succeeded. The transaction has not read at a timestamp above newest.
func (r *Reads) Committed(newest ports.Timestamp) {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.committedBy = newest
}

// Share records that the transaction is one run in a batch. Its reads include those of earlier runs' writes.
func (r *Reads) Share() { r.update(func() { r.share = new(SharedRun) }) }

// Accept records that a batch's commit includes the run.
func (r *Reads) Accept(place int, writes buffer.View) {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.share = &SharedRun{Accepted: true, Place: place, Writes: writes}
}

// Shared returns the run's part in its batch, or nil if the transaction is not shared.
func (r *Reads) Shared() *SharedRun {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.share
}

// CommittedBy returns the argument of [Reads.Committed], or 0 if the client has not seen the commit succeed.
func (r *Reads) CommittedBy() ports.Timestamp {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.committedBy
}

// List returns the reads of single keys, and the scans. Each scan's Range is cut to the part that the application has
// consumed: up to the last pair, or the whole range if the application has seen the end. The pairs of a sampled scan
// are returned as reads of single keys.
func (r *Reads) List() (keys []Result, scans []Scan) {
	r.mu.Lock()
	defer r.mu.Unlock()
	keys = append(keys, r.keys...)
	for _, recorded := range r.scans {
		s := *recorded
		switch {
		case s.sampled:
			keys = append(keys, s.Pairs...)
			continue
		case s.ended:
		case len(s.Pairs) == 0:
			continue
		case s.reverse:
			s.Range.Start = []byte(s.Pairs[len(s.Pairs)-1].Key)
		default:
			s.Range.End = key.Next([]byte(s.Pairs[len(s.Pairs)-1].Key))
		}
		scans = append(scans, s)
	}
	return keys, scans
}

// Pair records that the application has received the scan's next pair. The pair may be one of the transaction's writes.
func (s *Scan) Pair(key, value []byte, keysOnly bool) {
	if s == nil {
		return
	}
	pair := Result{Key: string(key), Found: true, Unseen: keysOnly}
	if !keysOnly {
		pair.Value = string(value)
	}
	s.reads.update(func() { s.Pairs = append(s.Pairs, pair) })
}

// ContinueIn records that the scan has stopped, and continues as a scan of rng, which it returns.
func (s *Scan) ContinueIn(rng ports.KeyRange) *Scan {
	if s == nil {
		return nil
	}
	return s.reads.Scan(rng, s.Own, s.reverse, s.sampled)
}

// End records that the application has seen the end of the scan's range.
func (s *Scan) End() {
	if s != nil {
		s.reads.update(func() { s.ended = true })
	}
}
