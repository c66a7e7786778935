package audit

import (
	"cmp"
	"fmt"
	"iter"
	"maps"
	"slices"
	"sort"

	"github.com/tikvx/tikvx/app/record"
	"github.com/tikvx/tikvx/ports"
)

// unknownTxn collects the reads that constrain the commit_ts of a transaction whose outcome is unknown. A read that
// returns the transaction's write places commit_ts between the key's previous version and the read timestamp. A read
// that does not return the write excludes that interval.
type unknownTxn struct {
	// For each version, seen has the earliest read that returned the transaction's write, and missed has the latest read
	// that did not.
	seen, missed map[keyVersion]keyRead
}

// keyVersion identifies a version of a key by its commit_ts. 0 stands for the initial value.
type keyVersion struct {
	key   uint64
	after ports.Timestamp
}

// mayBeVisible reports whether the read s may see w, a write with an unknown outcome. after is the commit_ts of the
// last version before the read.
func (w *write) mayBeVisible(after ports.Timestamp, s keyRead) bool {
	return w.start < s.ts && (w.outcome == 0 || after < w.endTS+gapMargin)
}

// nearbyUnknown yields the writes with an unknown outcome that are close enough in time to be visible to the read s.
// after is the commit_ts of the last version before the read. Skipping the other writes keeps the audit of a long
// record fast.
func (k *keyState) nearbyUnknown(after ports.Timestamp, s keyRead) iter.Seq[*write] {
	return func(yield func(*write) bool) {
		list := k.unknown
		for ; len(list) > 0 && list[0].endTS == 0; list = list[1:] { // transactions without a recorded outcome
			if !yield(&list[0]) {
				return
			}
		}
		from := sort.Search(len(list), func(i int) bool { return after < list[i].endTS+gapMargin })
		for i := from; i < len(list) && list[i].endTS-min(list[i].endTS, k.maxUnknownDuration) < s.ts; i++ {
			if !yield(&list[i]) {
				return
			}
		}
	}
}

// maxDuration returns the longest time from a transaction's start until its outcome was reported as unknown.
func maxDuration(writes []write) (d ports.Timestamp) {
	for i := range writes {
		w := &writes[i]
		d = max(d, w.endTS-min(w.endTS, w.start))
	}
	return d
}

// matchUnknownWrite reports whether a read may have returned a write with an unknown outcome. If the value has no other
// possible origin, it records the read as evidence that the write was committed.
func (a *checker) matchUnknownWrite(k *keyState, after ports.Timestamp, s keyRead, ambiguous bool) bool {
	var by *write
	n := 0
	for w := range k.nearbyUnknown(after, s) {
		if w.mayBeVisible(after, s) && sameValue(w.value, s.value) {
			by = w
			n++
		}
	}
	if n == 1 && !ambiguous && by.outcome == record.Unknown {
		d := a.unknownTxnOf(by.start)
		at := keyVersion{by.key, after}
		if old, ok := d.seen[at]; !ok || s.ts < old.ts {
			d.seen[at] = s
		}
	}
	return n > 0
}

// recordMissedWrites records that a read did not return the writes with an unknown outcome that it could have seen.
func (a *checker) recordMissedWrites(k *keyState, after ports.Timestamp, s keyRead) {
	for w := range k.nearbyUnknown(after, s) {
		if w.mayBeVisible(after, s) && sameValue(w.value, s.value) {
			return // the read may have returned this write
		}
	}
	for w := range k.nearbyUnknown(after, s) {
		if !w.mayBeVisible(after, s) || w.outcome != record.Unknown {
			continue
		}
		d := a.unknownTxnOf(w.start)
		at := keyVersion{w.key, after}
		if old, ok := d.missed[at]; !ok || s.ts > old.ts {
			d.missed[at] = s
		}
	}
}

func (a *checker) unknownTxnOf(start ports.Timestamp) *unknownTxn {
	d := a.unknownTxns[start]
	if d == nil {
		d = &unknownTxn{seen: map[keyVersion]keyRead{}, missed: map[keyVersion]keyRead{}}
		a.unknownTxns[start] = d
	}
	return d
}

// checkUnknownTxns reports the transactions for which no commit_ts is consistent with all reads.
func (a *checker) checkUnknownTxns() {
	for _, start := range slices.Sorted(maps.Keys(a.unknownTxns)) {
		a.checkUnknownTxn(start, a.unknownTxns[start])
	}
}

func (a *checker) checkUnknownTxn(start ports.Timestamp, d *unknownTxn) {
	foreign := func(p keyVersion, _ keyRead) bool { return a.keys[p.key].foreign }
	maps.DeleteFunc(d.seen, foreign)
	maps.DeleteFunc(d.missed, foreign)
	if len(d.seen) == 0 {
		return
	}
	after, until := start, keyRead{ts: ports.MaxTimestamp}
	var key uint64
	for p, s := range d.seen {
		after = max(after, p.after)
		if s.ts < until.ts {
			until, key = s, p.key
		}
	}
	// A read that missed the transaction excludes an interval for the transaction's commit_ts. If that interval contains
	// the current lower bound of commit_ts, the read raises the bound.
	var last keyRead
	missed := slices.SortedFunc(maps.Keys(d.missed), func(x, y keyVersion) int {
		return cmp.Or(cmp.Compare(x.after, y.after), cmp.Compare(x.key, y.key))
	})
	for _, p := range missed {
		if s := d.missed[p]; p.after <= after && s.ts > after {
			after, last = s.ts, s
		}
	}
	if after < until.ts {
		return
	}
	text := fmt.Sprintf("transaction %s, whose outcome was unknown, is committed for %v", formatTS(start), until)
	if last.exists() {
		text += fmt.Sprintf(", and not for %v", last)
	} else {
		text += ", although another key shows it only after " + formatTS(after)
	}
	a.report.add(Anomaly{Flickering, key, text})
}
