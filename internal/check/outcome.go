package check

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/tikvx/tikvx/ports"
)

// Outcomes reports every wrong outcome: committed although the receipt key is missing, aborted although it exists, or
// unknown although no request that could commit was ambiguous.
func Outcomes(txns []Txn, store Store) []string { return outcomes(txns, commitsOf(txns, store), store) }

func outcomes(txns []Txn, commits []ports.Timestamp, store Store) []string {
	var wrong []string
	for i := range txns {
		t := &txns[i]
		written := commits[i] != 0
		switch t.Outcome {
		case Committed:
			if !written {
				wrong = append(wrong, fmt.Sprintf("%s: committed without its receipt", t.Receipt))
			}
		case Aborted:
			if written {
				wrong = append(wrong, fmt.Sprintf("%s: aborted with its receipt: %s", t.Receipt, t.Note))
			}
		case Unknown:
			if !store.Ambiguous(t.Start) {
				wrong = append(wrong, fmt.Sprintf("%s: unknown, though nothing was in doubt: %s", t.Receipt, t.Note))
			}
		}
	}
	return wrong
}

// External checks external consistency. It reports a transaction whose start_ts is below the commit_ts of a commit that
// was acknowledged before the transaction began. It also reports a commit_ts below that of a commit that was
// acknowledged before Commit was called.
func External(txns []Txn, store Store) []string { return external(txns, commitsOf(txns, store)) }

func external(txns []Txn, commits []ports.Timestamp) []string {
	answered, begun := make([]event, 0, len(txns)), make([]event, 0, len(txns))
	var closed []event
	for i := range txns {
		t, c := &txns[i], commits[i]
		if t.Outcome == Committed && c != 0 {
			answered = append(answered, event{t, t.Ended, c})
		}
		if t.Start != 0 {
			begun = append(begun, event{t, t.Began, t.Start})
		}
		if t.Closed != 0 && c != 0 {
			closed = append(closed, event{t, t.Closed, c})
		}
	}
	return append(staleEvents(answered, begun, "began"), staleEvents(answered, closed, "was committed")...)
}

// event is the start, the Commit call or the acknowledgment of a transaction, with the corresponding timestamp.
type event struct {
	txn *Txn
	at  ports.Instant
	ts  ports.Timestamp
}

// staleEvents reports events whose timestamp is below the commit_ts of an earlier acknowledged commit. Equal timestamps
// are allowed: a store may choose the oracle's next timestamp as commit_ts, and a transaction that starts at this
// timestamp sees the commit.
func staleEvents(answered, events []event, what string) []string {
	byTime := func(a, b event) int { return cmp.Compare(a.at, b.at) }
	slices.SortFunc(answered, byTime)
	slices.SortFunc(events, byTime)
	var wrong []string
	var newest event
	next := 0
	for _, e := range events {
		for ; next < len(answered) && answered[next].at < e.at; next++ {
			if answered[next].ts > newest.ts {
				newest = answered[next]
			}
		}
		if newest.ts > e.ts {
			wrong = append(wrong, fmt.Sprintf("%s %s at %d after %s was answered as committed at %d", e.txn.Receipt, what,
				e.ts, newest.txn.Receipt, newest.ts))
		}
	}
	return wrong
}

// commitsOf returns the commit_ts of each transaction's receipt, or 0 if the receipt is not committed.
func commitsOf(txns []Txn, store Store) []ports.Timestamp {
	commits := make([]ports.Timestamp, len(txns))
	for i := range txns {
		commits[i] = commitIn(store.Versions(txns[i].Receipt))
	}
	return commits
}

// commitIn returns the commit_ts of the first version that is not a deletion, or 0 if there is none.
func commitIn(versions []Version) ports.Timestamp {
	for _, v := range versions {
		if !v.Deleted {
			return v.Commit
		}
	}
	return 0
}
