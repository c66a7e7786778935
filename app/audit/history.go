package audit

import (
	"cmp"
	"math"
	"slices"
	"sort"

	"github.com/tikvx/tikvx/app/record"
	"github.com/tikvx/tikvx/ports"
)

// txn is what the records say of a transaction.
type txn struct {
	start ports.Timestamp
	// outcome is record.Committed, Aborted or Unknown, 0 if there is none.
	outcome record.Kind
	// at is when it was committed, or the greatest timestamp that was given when its outcome was unknown.
	at ports.Timestamp
}

// write is a key that a transaction has written, or locked.
type write struct {
	key   uint64
	start ports.Timestamp
	// since is the timestamp from which on no other transaction may have changed the key.
	since ports.Timestamp
	value record.Value
	// held: the commit has written the key, or had its lock.
	held bool
	txn
}

// history is what the records have of transactions.
type history struct {
	share   record.Share
	cluster uint64
	txns    []txn
	writes  []write
	gaps    []gap
	changes []change
	report  *Report
}

// load reads a source for the first time, and returns its length.
func (h *history) load(s Source, index int) (int64, error) {
	var part section
	first := pass{Source: s, report: h.report, take: func(l *record.Line, at Place) error {
		h.follow(&part, l, index, at)
		return h.add(s.Name, l)
	}}
	size, err := first.run(math.MaxInt64)
	if part.open {
		h.leaveOpen(&part, s.Name)
	}
	return size, err
}

func (h *history) add(source string, l *record.Line) error {
	switch l.Kind {
	case record.Opened:
		h.share = min(h.share, record.Share(l.Numbers[2]))
		cluster := l.Numbers[1]
		if h.cluster != 0 && cluster != 0 && cluster != h.cluster {
			return &FormatError{source, "the record of another cluster"}
		}
		h.cluster = cmp.Or(h.cluster, cluster)
	case record.Read:
		h.report.Calls++
	case record.Locked:
		h.report.Calls++
		for _, p := range l.Pairs {
			h.write(write{key: p.Key, start: l.TS(0), since: l.TS(1), value: record.Unseen})
		}
	case record.Written:
		for _, p := range l.Pairs {
			h.write(write{key: p.Key, start: l.TS(0), since: l.TS(0), value: p.Value, held: true})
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

func (h *history) write(w write) {
	if h.share.Has(w.key) {
		h.writes = append(h.writes, w)
	}
}

// join finds out what became of each transaction and write, and orders the gaps.
func (h *history) join() {
	slices.SortStableFunc(h.txns, func(a, b txn) int { return cmp.Compare(a.start, b.start) })
	h.txns = fold(h.txns, func(a, b *txn) bool { return a.start == b.start }, h.decide)
	slices.SortStableFunc(h.writes, func(a, b write) int {
		return cmp.Or(cmp.Compare(a.key, b.key), cmp.Compare(a.start, b.start))
	})
	h.writes = fold(h.writes, func(a, b *write) bool { return a.key == b.key && a.start == b.start }, merge)
	kept := h.writes[:0]
	for _, w := range h.writes {
		w.txn = h.find(w.start)
		if w.held && h.share.Has(w.key) && (w.outcome == record.Committed || w.value != record.Unseen) {
			kept = append(kept, w)
		}
	}
	h.writes = kept
	slices.SortFunc(h.gaps, func(a, b gap) int { return cmp.Compare(a.from, b.from) })
	h.gaps = fold(h.gaps, func(a, b *gap) bool { return b.from <= a.to }, func(a, b *gap) { a.to = max(a.to, b.to) })
}

// fold joins neighbours that belong together into the first of them.
func fold[T any](list []T, same func(a, b *T) bool, join func(to, with *T)) []T {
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

// merge adds a later line about the same key of a transaction.
func merge(to, with *write) {
	to.since, to.held = max(to.since, with.since), to.held || with.held
	if with.value != record.Unseen {
		to.value = with.value
	}
}

// decide adds what another line says of a transaction. An unknown outcome may be followed by a certain one.
func (h *history) decide(to, with *txn) {
	switch {
	case with.outcome == record.Unknown:
	case to.outcome == record.Unknown:
		*to = *with
	case to.outcome != with.outcome || to.at != with.at:
		h.report.add(Anomaly{Kind: TwoOutcomes, Text: "transaction " + moment(to.start) + " was reported as " +
			to.became() + ", and as " + with.became()})
		if with.outcome == record.Committed {
			*to = *with
		}
	}
}

// became says what became of a transaction.
func (t *txn) became() string {
	if t.outcome == record.Committed {
		return "committed at " + moment(t.at)
	}
	return "aborted"
}

// find returns what is known of a transaction.
func (h *history) find(start ports.Timestamp) txn {
	i := sort.Search(len(h.txns), func(i int) bool { return h.txns[i].start >= start })
	if i == len(h.txns) || h.txns[i].start != start {
		return txn{start: start}
	}
	return h.txns[i]
}

// missing reports whether a client may have written something after one timestamp and up to another that is in no
// record.
func (h *history) missing(after, to ports.Timestamp) bool {
	i := sort.Search(len(h.gaps), func(i int) bool { return h.gaps[i].to > after })
	return i < len(h.gaps) && h.gaps[i].from < to
}
