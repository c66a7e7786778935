package check

import (
	"fmt"
	"slices"

	"github.com/tikvx/tikvx/ports"
)

// SerializableTxn is a serializable transaction that has committed.
type SerializableTxn struct {
	Start ports.Timestamp
	// From and To bound the timestamp at which the transaction is serialized. Both equal its commit_ts if it has one.
	From, To ports.Timestamp
	// Reads lists the results that came from the stores. A key that a scan has passed without returning it counts as a
	// read of an absent key. The timestamps of the reads are ignored.
	Reads []Read
}

// Serializable reports each transaction whose reads do not all match the stored data at one timestamp within its
// bounds. The transaction's own versions do not count.
func Serializable(txns []SerializableTxn, store Store) []string {
	var wrong []string
	versions := withCache(store, 0)
	for i := range txns {
		t := &txns[i]
		if stale := t.staleRead(versions, t.From); stale != nil && !t.fitsLater(versions) {
			wrong = append(wrong, fmt.Sprintf("%d is not serializable from %d to %d: its read of %q is not true at %d",
				t.Start, t.From, t.To, stale.Key, t.From))
		}
	}
	return wrong
}

// fitsLater reports whether all reads match the data at some commit_ts in (From, To] of a key that was read.
func (t *SerializableTxn) fitsLater(store Store) bool {
	return slices.ContainsFunc(t.Reads, func(r Read) bool {
		return slices.ContainsFunc(store.Versions(r.Key), func(v Version) bool {
			return t.From < v.Commit && v.Commit <= t.To && t.staleRead(store, v.Commit) == nil
		})
	})
}

// staleRead returns the first read that does not match the data at ts, or nil. It ignores the transaction's own
// versions. store must list a key's versions oldest first.
func (t *SerializableTxn) staleRead(store Store, ts ports.Timestamp) *Read {
	for i := range t.Reads {
		r := &t.Reads[i]
		v, found := visibleAt(store.Versions(r.Key), ts)
		if v.Start == t.Start {
			v, found = visibleAt(store.Versions(r.Key), v.Commit-1)
		}
		if found != r.Found || found && !r.Unseen && string(v.Value) != r.Value {
			return r
		}
	}
	return nil
}
