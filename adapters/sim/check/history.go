package check

import (
	"slices"

	"github.com/tikvx/tikvx/ports"
)

// Version is one committed version of a key.
type Version struct {
	Start, Commit ports.Timestamp
	Deleted       bool
	Value         []byte
}

// Read is what a snapshot returned for a key.
type Read struct {
	TS    ports.Timestamp
	Key   string
	Found bool
	Value string
	// Unseen: only whether the key was there is known, not its value.
	Unseen bool
}

// Latest is a read of the newest version. It began at an instant, and had ended before the oracle gave To.
type Latest struct {
	Began ports.Instant
	To    ports.Timestamp
	Key   string
	Found bool
	Value string
}

// Outcome is what the client said about a transaction.
type Outcome uint8

// The outcomes.
const (
	Unknown Outcome = iota
	Committed
	Aborted
)

// Txn is one transaction as its client saw it. Receipt is a key that no other
// transaction writes.
type Txn struct {
	// Task is whose it was.
	Task         string
	Start        ports.Timestamp
	Receipt      string
	Began, Ended ports.Instant
	// Closed is when its commit was asked for, 0 if that was not recorded.
	Closed  ports.Instant
	Outcome Outcome
	Note    string
}

// History has the results that the clients of a run got.
type History struct {
	Reads  []Read
	Latest []Latest
	Txns   []Txn
}

// Wrong holds a history against a store in every way. keys are all that were written, receipts left out.
func (h *History) Wrong(keys []string, store Store) []string {
	versions, whole := remember(store, len(keys)), newAtomicity(len(h.Txns))
	for _, k := range keys {
		whole.add(k, versions.Versions(k))
	}
	// Each receipt is read once, for all checks: there are too many to remember them by name.
	commits := make([]ports.Timestamp, len(h.Txns))
	for i := range h.Txns {
		receipt := h.Txns[i].Receipt
		list := oldestFirst(store.Versions(receipt))
		whole.add(receipt, list)
		commits[i] = commitIn(list)
	}
	return slices.Concat(Snapshots(h.Reads, versions), Newest(h.Latest, h.Txns, versions), Writers(keys, versions),
		whole.wrong, outcomes(h.Txns, commits, store), external(h.Txns, commits))
}

// Store answers what the cluster really kept.
type Store interface {
	// Versions returns the committed versions of a key, in any order.
	Versions(key string) []Version
	// Ambiguous reports whether a request that could decide the commit of the
	// transaction was lost, or answered in a way that proves nothing.
	Ambiguous(start ports.Timestamp) bool
}
