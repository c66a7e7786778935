package check

import (
	"slices"

	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/ports/enum"
)

// Version is one committed version of a key.
type Version struct {
	Start, Commit ports.Timestamp
	Deleted       bool
	Value         []byte
}

// Read is the result of a snapshot read of one key.
type Read struct {
	TS    ports.Timestamp
	Key   string
	Found bool
	Value string
	// Unseen is set if the read returned only the key's existence, without its value.
	Unseen bool
}

// Latest is a read of the newest version. It started at Began, and finished before the oracle allocated To.
type Latest struct {
	Began ports.Instant
	To    ports.Timestamp
	Key   string
	Found bool
	Value string
}

// Outcome is a transaction's outcome as reported by the client.
type Outcome uint8

// The outcomes.
const (
	Unknown Outcome = iota
	Committed
	Aborted
)

// String implements [fmt.Stringer].
func (o Outcome) String() string {
	return enum.Name(o, "Outcome", []string{Unknown: "unknown", Committed: "committed", Aborted: "aborted"})
}

// Txn is one transaction as its client saw it. Receipt is a key that no other
// transaction writes.
type Txn struct {
	// Task names the task that ran the transaction.
	Task         string
	Start        ports.Timestamp
	Receipt      string
	Began, Ended ports.Instant
	// Closed is when Commit was called, or 0 if that was not recorded.
	Closed  ports.Instant
	Outcome Outcome
	Note    string
}

// History holds the results that the clients of a run received.
type History struct {
	Reads  []Read
	Latest []Latest
	Txns   []Txn
}

// Wrong runs all history checkers against store and returns the violations. keys lists all written keys except
// receipts.
func (h *History) Wrong(keys []string, store Store) []string {
	versions, whole := withCache(store, len(keys)), newAtomicity(len(h.Txns))
	for _, k := range keys {
		whole.add(k, versions.Versions(k))
	}
	// Read each receipt once for all checkers. There are too many receipts to cache by key.
	commits := make([]ports.Timestamp, len(h.Txns))
	for i := range h.Txns {
		receipt := h.Txns[i].Receipt
		list := oldestFirst(store.Versions(receipt))
		whole.add(receipt, list)
		commits[i] = commitIn(list)
	}
	return slices.Concat(Snapshots(h.Reads, versions), Newest(h.Latest, h.Txns, versions), Writers(keys, versions),
		whole.violations, outcomes(h.Txns, commits, store), external(h.Txns, commits))
}

// Store gives access to the data that the cluster actually stored.
type Store interface {
	// Versions returns the committed versions of a key, in any order.
	Versions(key string) []Version
	// Ambiguous reports whether a request that could have committed the transaction was lost or got an inconclusive
	// response.
	Ambiguous(start ports.Timestamp) bool
}
