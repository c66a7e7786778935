package audit

import (
	"cmp"
	"fmt"
	"slices"
	"sort"

	"github.com/tikvx/tikvx/app/record"
	"github.com/tikvx/tikvx/ports"
)

// explained is how many anomalies of a key are explained; the others are counted.
const explained = 3

// Check reads all records of a cluster, and reports what snapshot isolation does not allow. Of the keys in the records
// it looks at a share, which bounds the memory that it needs.
func Check(sources []Source, share record.Share) (Report, error) {
	var r Report
	h := history{share: share, report: &r}
	sizes := make([]int64, len(sources))
	for i, s := range sources {
		var err error
		if sizes[i], err = h.load(s, i); err != nil {
			return r, err
		}
	}
	h.join()
	a := audit{history: h, keys: map[uint64]*key{}, doubts: map[ports.Timestamp]*doubt{}}
	a.index()
	for i, s := range sources {
		a.changedFrom = a.changesFor(i)
		a.changed = a.changedFrom[0]
		second := pass{Source: s, take: a.read, report: &Report{}} // the first pass has counted the unreadable lines
		size, err := second.run(sizes[i])
		if err == nil && size < sizes[i] {
			err = fmt.Errorf("%s was truncated or replaced during the audit", s.Name)
		}
		if err != nil {
			return r, err
		}
	}
	a.finish()
	return r, nil
}

// audit compares reads with a history.
type audit struct {
	history
	keys   map[uint64]*key
	doubts map[ports.Timestamp]*doubt
	// changed is the timestamp up to which changes explain the reads of the current line, changedFrom the result of
	// changesFor for its source.
	changed     ports.Timestamp
	changedFrom map[int]ports.Timestamp
}

// key is what is known of a key.
type key struct {
	// committed are the versions in order, unsure the writes that may be committed, aborted those that are not.
	committed, unsure, aborted []write
	// longest is the longest time that a transaction of the unsure writes has taken.
	longest ports.Timestamp
	// ended are the committed transactions that have written the key, or had locked it.
	ended []write
	// before is what the key had before its first version, odd a read that would be wrong if it had something else
	// then.
	before, odd sight
	// strange is a value that no transaction in the records has written.
	strange sight
	// foreign: a client without a record has written the key.
	foreign bool
	found   []Anomaly
	more    int
	// values are all that were written, once they are needed.
	values map[record.Value]bool
}

// sight is a value that was read.
type sight struct {
	ts    ports.Timestamp
	value record.Value
	at    Place
}

// read reports whether there was such a read.
func (s sight) read() bool { return s.at.Line > 0 }

func (s sight) String() string { return fmt.Sprintf("the read at %s (%s)", moment(s.ts), s.at) }

// same reports whether values are equal, as far as they are known.
func same(a, b record.Value) bool {
	if a == record.Present || b == record.Present {
		return a != record.Absent && b != record.Absent
	}
	return a == b
}

// index sorts the writes of each key, and looks for lost updates.
func (a *audit) index() {
	order := func(w *write) int {
		switch w.outcome {
		case record.Committed:
			return 0
		case record.Aborted:
			return 2
		default:
			return 1
		}
	}
	slices.SortFunc(a.writes, func(x, y write) int {
		return cmp.Or(cmp.Compare(x.key, y.key), cmp.Compare(order(&x), order(&y)), cmp.Compare(x.at, y.at))
	})
	for rest := a.writes; len(rest) > 0; {
		n := sort.Search(len(rest), func(i int) bool { return rest[i].key > rest[0].key })
		list := rest[:n:n]
		rest = rest[n:]
		unsure := sort.Search(n, func(i int) bool { return order(&list[i]) > 0 })
		aborted := sort.Search(n, func(i int) bool { return order(&list[i]) > 1 })
		a.keys[list[0].key] = &key{
			ended: list[:unsure], committed: a.versions(list[:unsure]),
			unsure: list[unsure:aborted:aborted], aborted: list[aborted:], longest: longest(list[unsure:aborted]),
		}
	}
}

// versions looks for lost updates among the commits of a key, and returns those that changed it.
func (a *audit) versions(list []write) []write {
	kept := make([]write, 0, len(list))
	for _, w := range list {
		if n := len(kept); n > 0 && w.since < kept[n-1].at {
			a.report.add(Anomaly{LostUpdate, w.key, fmt.Sprintf(
				"transaction %s, committed at %s, rests on the key as it was at %s, but transaction %s changed it at %s",
				moment(w.start), moment(w.at), moment(w.since), moment(kept[n-1].start), moment(kept[n-1].at))})
		}
		if w.value != record.Unseen {
			kept = append(kept, w)
		}
	}
	if len(kept) == len(list) {
		return list
	}
	return kept
}

// read judges the reads of a line.
func (a *audit) read(l *record.Line, at Place) error {
	var by txn
	ts := l.TS(0)
	switch l.Kind {
	case record.Read:
	case record.Locked:
		by, ts = a.find(l.TS(0)), l.TS(1)
		if by.outcome != record.Committed {
			return nil
		}
	case record.Changed:
		a.changed = max(a.changed, a.changedFrom[at.Line])
		return nil
	default:
		return nil
	}
	for _, p := range l.Pairs {
		if p.Value == record.Unseen || !a.share.Has(p.Key) || l.Kind == record.Locked && !a.confirmed(p.Key, &by, ts) {
			continue
		}
		a.judge(p.Key, sight{ts, p.Value, at})
	}
	return nil
}

// confirmed reports whether a commit proves that the lock of a key, taken at a timestamp, was there until then. A store
// can lose locks: the commit is refused if it had to have them.
func (a *audit) confirmed(hash uint64, by *txn, ts ports.Timestamp) bool {
	k := a.keys[hash]
	if k == nil {
		return false
	}
	i := sort.Search(len(k.ended), func(i int) bool { return k.ended[i].at >= by.at })
	return i < len(k.ended) && k.ended[i].start == by.start && k.ended[i].since == ts
}

// judge compares what was read of a key with the last commit before.
func (a *audit) judge(hash uint64, s sight) {
	k := a.keys[hash]
	if k == nil {
		k = &key{}
		a.keys[hash] = k
	}
	i := sort.Search(len(k.committed), func(i int) bool { return k.committed[i].at > s.ts }) - 1
	var last write
	if i >= 0 {
		last = k.committed[i]
	}
	missing := last.at < a.changed || a.missing(last.at, s.ts)
	switch {
	case k.foreign:
	case i >= 0 && same(last.value, s.value):
		if !missing {
			a.hidden(k, last.at, s)
		}
	case a.shown(k, last.at, s, missing || i < 0):
	case i < 0:
		if !missing {
			a.earlier(hash, k, s)
		}
	case missing:
		a.report.Undecided++
	case !k.wrote(s.value):
		if k.strange.read() && k.strange.value != s.value {
			k.foreign = true // the key had one of them at most before its first version
		}
		k.strange = s
	default:
		k.wrong(hash, func() Anomaly { return k.explain(i, s) })
	}
}

// earlier judges a read of a time before the first version of a key.
func (a *audit) earlier(hash uint64, k *key, s sight) {
	written := s.value != record.Absent && k.wrote(s.value)
	switch {
	case !k.before.read() && written:
		k.odd = s
	case !k.before.read():
		k.before = s
	case same(k.before.value, s.value):
		a.hidden(k, 0, s)
	case written:
		k.wrong(hash, func() Anomaly { return k.explain(-1, s) })
	default:
		k.foreign = true
	}
}

// wrote reports whether a transaction in the records has written a value, or there is none, which needs no writer.
func (k *key) wrote(v record.Value) bool {
	if k.values == nil {
		k.values = map[record.Value]bool{record.Absent: true}
		for _, list := range [][]write{k.committed, k.unsure, k.aborted} {
			for i := range list {
				k.values[list[i].value] = true
			}
		}
	}
	return v == record.Present || k.values[v]
}

// wrong counts an anomaly, and keeps the first ones.
func (k *key) wrong(hash uint64, explain func() Anomaly) {
	if len(k.found) == explained {
		k.more++
		return
	}
	found := explain()
	found.Key = hash
	k.found = append(k.found, found)
}

// explain says what is wrong with a read that did not return version i, or, with -1, what was there before all
// versions.
func (k *key) explain(i int, s sight) Anomaly {
	due := "what the key had before"
	if i >= 0 {
		w := &k.committed[i]
		due = fmt.Sprintf("what transaction %s committed at %s", moment(w.start), moment(w.at))
	}
	if s.value == record.Absent {
		return Anomaly{Kind: LostCommit, Text: fmt.Sprintf("%v found nothing instead of %s", s, due)}
	}
	kind, got := OldVersion, "what the key had before all commits in the records"
	matches := func(w write) bool { return same(w.value, s.value) }
	if n := slices.IndexFunc(k.committed[i+1:], matches); n >= 0 {
		kind, got = LaterVersion, "what was committed only at "+moment(k.committed[i+1+n].at)
	}
	if n := slices.IndexFunc(k.aborted, matches); n >= 0 {
		kind, got = AbortedRead, "what transaction "+moment(k.aborted[n].start)+" wrote, which is aborted"
	}
	for n := i - 1; n >= 0; n-- {
		if matches(k.committed[n]) {
			kind, got = OldVersion, "what was committed at "+moment(k.committed[n].at)
			break
		}
	}
	return Anomaly{Kind: kind, Text: fmt.Sprintf("%v returned %s instead of %s", s, got, due)}
}

// finish judges what needed all reads.
func (a *audit) finish() {
	a.report.Keys = len(a.keys)
	hashes := make([]uint64, 0, len(a.keys))
	for hash, k := range a.keys {
		a.settle(hash, k)
		switch {
		case k.foreign:
			a.report.Foreign++
		case len(k.found) > 0:
			hashes = append(hashes, hash)
		}
	}
	slices.Sort(hashes)
	for _, hash := range hashes {
		k := a.keys[hash]
		for _, found := range k.found {
			a.report.add(found)
		}
		a.report.Anomalies += k.more
	}
	a.checkDoubts()
}

// settle judges reads of a key that depend on what it had before its first version.
func (a *audit) settle(hash uint64, k *key) {
	if s := k.odd; s.read() && k.before.read() && !same(s.value, k.before.value) {
		k.wrong(hash, func() Anomaly { return k.explain(-1, s) })
	}
	s := k.strange
	switch {
	case !s.read():
	case k.before.read() && k.before.value == s.value:
		i := sort.Search(len(k.committed), func(i int) bool { return k.committed[i].at > s.ts }) - 1
		k.wrong(hash, func() Anomaly { return k.explain(i, s) })
	default:
		k.foreign = true
	}
}
