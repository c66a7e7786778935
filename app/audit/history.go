package audit

import (
	"cmp"
	"math"
	"slices"
	"sort"

	"github.com/tikvx/tikvx/app/record"
	"github.com/tikvx/tikvx/ports"
)

// txn is the recorded outcome of a transaction.
type txn struct {
	start ports.Timestamp
	// outcome is record.Committed, Aborted or Unknown, or 0 if no outcome was recorded.
	outcome record.Kind
	// endTS is the commit_ts. For an unknown outcome it is the highest timestamp that the client had seen when it reported
	// the outcome.
	endTS ports.Timestamp
}

// write is a transaction's write or lock of one key.
type write struct {
	key   uint64
	start ports.Timestamp
	// conflictTS is the start_ts, or the for_update_ts of a locked key. No other transaction may have changed the key
	// between conflictTS and the commit.
	conflictTS ports.Timestamp
	value      record.Value
	// inCommit is set if the commit included the key, as a write or as a lock that was still held.
	inCommit bool
	txn
}

// history has the transactions, writes, gaps and range changes of all records.
type history struct {
	share   record.Share
	cluster uint64
	txns    []txn
	writes  []write
	gaps    []gap
	changes []rangeChange
	report  *Report
}

// load makes the first pass over a source, and returns its size in bytes.
func (h *history) load(s Source, index int) (int64, error) {
	var part section
	first := pass{Source: s, report: h.report, handle: func(l *record.Line, at Place) error {
		h.trackGaps(&part, l, index, at)
		return h.add(s.Name, l)
	}}
	size, err := first.run(math.MaxInt64)
	if part.open {
		h.markUnclosed(&part, s.Name)
	}
	return size, err
}

func (h *history) add(source string, l *record.Line) error {
	switch l.Kind {
	case record.Opened:
		h.share = min(h.share, record.Share(l.Numbers[2]))
		cluster := l.Numbers[1]
		if h.cluster != 0 && cluster != 0 && cluster != h.cluster {
			return &FormatError{source, "the record of another cluster; audit each cluster by itself"}
		}
		h.cluster = cmp.Or(h.cluster, cluster)
	case record.Read:
		h.report.Calls++
	case record.Locked:
		h.report.Calls++
		for _, p := range l.Pairs {
			h.addWrite(write{key: p.Key, start: l.TS(0), conflictTS: l.TS(1), value: record.Unseen})
		}
	case record.Written:
		for _, p := range l.Pairs {
			h.addWrite(write{key: p.Key, start: l.TS(0), conflictTS: l.TS(0), value: p.Value, inCommit: true})
		}
	case record.Committed, record.Aborted, record.Unknown:
		h.report.Calls++
		h.txns = append(h.txns, txn{l.TS(0), l.Kind, l.TS(1)})
	case record.Ended:
		h.report.Skipped += l.Numbers[0]
	default:
	}
	return nil
}

func (h *history) addWrite(w write) {
	if h.share.Has(w.key) {
		h.writes = append(h.writes, w)
	}
}

// consolidate merges the lines of each transaction, attaches the outcomes to the writes, and sorts and merges the gaps.
func (h *history) consolidate() {
	slices.SortStableFunc(h.txns, func(a, b txn) int { return cmp.Compare(a.start, b.start) })
	h.txns = mergeAdjacent(h.txns, func(a, b *txn) bool { return a.start == b.start }, h.mergeOutcomes)
	slices.SortStableFunc(h.writes, func(a, b write) int {
		return cmp.Or(cmp.Compare(a.key, b.key), cmp.Compare(a.start, b.start))
	})
	h.writes = mergeAdjacent(h.writes, func(a, b *write) bool { return a.key == b.key && a.start == b.start }, mergeWrites)
	kept := h.writes[:0]
	for _, w := range h.writes {
		w.txn = h.find(w.start)
		if w.inCommit && h.share.Has(w.key) && (w.outcome == record.Committed || w.value != record.Unseen) {
			kept = append(kept, w)
		}
	}
	h.writes = kept
	slices.SortFunc(h.gaps, func(a, b gap) int { return cmp.Compare(a.from, b.from) })
	h.gaps = mergeAdjacent(h.gaps, func(a, b *gap) bool { return b.from <= a.to },
		func(a, b *gap) { a.to = max(a.to, b.to) })
}

// mergeAdjacent merges each run of matching elements into the run's first element, in place.
func mergeAdjacent[T any](list []T, same func(a, b *T) bool, join func(to, with *T)) []T {
	kept := list[:0]
	for i := range list {
		if n := len(kept); n > 0 && same(&kept[n-1], &list[i]) {
			join(&kept[n-1], &list[i])
		} else {
			kept = append(kept, list[i])
		}
	}
	return kept
}

// mergeWrites merges two lines for the same key and transaction: the later line is merged into the earlier line.
func mergeWrites(to, with *write) {
	to.conflictTS, to.inCommit = max(to.conflictTS, with.conflictTS), to.inCommit || with.inCommit
	if with.value != record.Unseen {
		to.value = with.value
	}
}

// mergeOutcomes merges a transaction's later outcome into its earlier outcome. A known outcome replaces an unknown
// outcome. Two different known outcomes are an anomaly.
func (h *history) mergeOutcomes(to, with *txn) {
	switch {
	case with.outcome == record.Unknown:
	case to.outcome == record.Unknown:
		*to = *with
	case to.outcome != with.outcome || to.endTS != with.endTS:
		h.report.add(Anomaly{Kind: TwoOutcomes, Text: "transaction " + formatTS(to.start) + " was reported as " +
			to.outcomeText() + ", and as " + with.outcomeText()})
		if with.outcome == record.Committed {
			*to = *with
		}
	}
}

// outcomeText describes a committed or aborted transaction's outcome for the report.
func (t *txn) outcomeText() string {
	if t.outcome == record.Committed {
		return "committed at " + formatTS(t.endTS)
	}
	return "aborted"
}

// find returns the transaction with the given start_ts. Its outcome is 0 if none was recorded.
func (h *history) find(start ports.Timestamp) txn {
	i := sort.Search(len(h.txns), func(i int) bool { return h.txns[i].start >= start })
	if i == len(h.txns) || h.txns[i].start != start {
		return txn{start: start}
	}
	return h.txns[i]
}

// hasGap reports whether an unrecorded write may have happened between two timestamps.
func (h *history) hasGap(after, to ports.Timestamp) bool {
	i := sort.Search(len(h.gaps), func(i int) bool { return h.gaps[i].to > after })
	return i < len(h.gaps) && h.gaps[i].from < to
}
