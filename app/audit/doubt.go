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

// doubt is a transaction whose outcome is unknown. Reads say when it can have been committed: each one that shows a
// value of it, after one timestamp and up to another; each one that does not, at no such time.
type doubt struct {
	// shown and hidden are the first and the last of such reads after each version.
	shown, hidden map[place]sight
}

// place is a key after one of its versions.
type place struct {
	key   uint64
	after ports.Timestamp
}

// visible reports whether a write of unknown outcome can be what a read sees after a version.
func (w *write) visible(after ports.Timestamp, s sight) bool {
	return w.start < s.ts && (w.outcome == 0 || after < w.at+slack)
}

// near returns the writes of unknown outcome that are near enough in time to be visible to a read after a version. A
// long record has many others.
func (k *key) near(after ports.Timestamp, s sight) iter.Seq[*write] {
	return func(yield func(*write) bool) {
		list := k.unsure
		for ; len(list) > 0 && list[0].at == 0; list = list[1:] { // the record has no end of their transactions
			if !yield(&list[0]) {
				return
			}
		}
		from := sort.Search(len(list), func(i int) bool { return after < list[i].at+slack })
		for i := from; i < len(list) && list[i].at-min(list[i].at, k.longest) < s.ts; i++ {
			if !yield(&list[i]) {
				return
			}
		}
	}
}

// longest returns the longest time from the start of a transaction until its outcome was reported as unknown.
func longest(unsure []write) (d ports.Timestamp) {
	for i := range unsure {
		w := &unsure[i]
		d = max(d, w.at-min(w.at, w.start))
	}
	return d
}

// shown reports whether a read may have returned a write of unknown outcome. It is evidence for the commit unless the
// value may have another origin.
func (a *audit) shown(k *key, after ports.Timestamp, s sight, ambiguous bool) bool {
	var by *write
	n := 0
	for w := range k.near(after, s) {
		if w.visible(after, s) && same(w.value, s.value) {
			by = w
			n++
		}
	}
	if n == 1 && !ambiguous && by.outcome == record.Unknown {
		d := a.doubt(by.start)
		at := place{by.key, after}
		if old, ok := d.shown[at]; !ok || s.ts < old.ts {
			d.shown[at] = s
		}
	}
	return n > 0
}

// hidden notes that a read has returned an older version than writes of unknown outcome.
func (a *audit) hidden(k *key, after ports.Timestamp, s sight) {
	for w := range k.near(after, s) {
		if w.visible(after, s) && same(w.value, s.value) {
			return // which may be what was read
		}
	}
	for w := range k.near(after, s) {
		if !w.visible(after, s) || w.outcome != record.Unknown {
			continue
		}
		d := a.doubt(w.start)
		at := place{w.key, after}
		if old, ok := d.hidden[at]; !ok || s.ts > old.ts {
			d.hidden[at] = s
		}
	}
}

func (a *audit) doubt(start ports.Timestamp) *doubt {
	d := a.doubts[start]
	if d == nil {
		d = &doubt{shown: map[place]sight{}, hidden: map[place]sight{}}
		a.doubts[start] = d
	}
	return d
}

// checkDoubts reports transactions for which there is no commit timestamp that all reads allow.
func (a *audit) checkDoubts() {
	for _, start := range slices.Sorted(maps.Keys(a.doubts)) {
		a.checkDoubt(start, a.doubts[start])
	}
}

func (a *audit) checkDoubt(start ports.Timestamp, d *doubt) {
	foreign := func(p place, _ sight) bool { return a.keys[p.key].foreign }
	maps.DeleteFunc(d.shown, foreign)
	maps.DeleteFunc(d.hidden, foreign)
	if len(d.shown) == 0 {
		return
	}
	after, until := start, sight{ts: ports.MaxTimestamp}
	var key uint64
	for p, s := range d.shown {
		after = max(after, p.after)
		if s.ts < until.ts {
			until, key = s, p.key
		}
	}
	// From after on, the reads that do not show the transaction push its commit towards the end.
	var last sight
	hidden := slices.SortedFunc(maps.Keys(d.hidden), func(x, y place) int {
		return cmp.Or(cmp.Compare(x.after, y.after), cmp.Compare(x.key, y.key))
	})
	for _, p := range hidden {
		if s := d.hidden[p]; p.after <= after && s.ts > after {
			after, last = s.ts, s
		}
	}
	if after < until.ts {
		return
	}
	text := fmt.Sprintf("transaction %s, whose outcome was unknown, is committed for %v", moment(start), until)
	if last.read() {
		text += fmt.Sprintf(", and not for %v", last)
	} else {
		text += ", although another key shows it only after " + moment(after)
	}
	a.report.add(Anomaly{Flickering, key, text})
}
