package check

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/tikvx/tikvx/ports"
)

// Outcomes reports every lie about a transaction: committed without its receipt,
// aborted with it, and unknown although nothing that decides was in doubt.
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

// External reports every transaction that did not see one that had been answered before it began, and every one that
// was committed below one that had been answered before its own commit was asked for (external consistency).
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
	return append(late(answered, begun, "began"), late(answered, closed, "was committed")...)
}

// event is an instant in the life of a transaction, with a timestamp.
type event struct {
	txn *Txn
	at  ports.Instant
	ts  ports.Timestamp
}

// late reports the events with a timestamp below that of a commit that had been answered before. A store may choose the
// next timestamp of the oracle for a commit, at which the next transaction begins: it reads what was committed then.
func late(answered, events []event, what string) []string {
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

// commitsOf returns for each transaction the timestamp at which its receipt was committed, 0 if it was not.
func commitsOf(txns []Txn, store Store) []ports.Timestamp {
	commits := make([]ports.Timestamp, len(txns))
	for i := range txns {
		commits[i] = commitIn(store.Versions(txns[i].Receipt))
	}
	return commits
}

// commitIn returns the commit timestamp of the first version that is no deletion, 0 when there is none.
func commitIn(versions []Version) ports.Timestamp {
	for _, v := range versions {
		if !v.Deleted {
			return v.Commit
		}
	}
	return 0
}
