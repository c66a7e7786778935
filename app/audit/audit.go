package audit

import (
	"cmp"
	"fmt"
	"slices"
	"sort"

	"github.com/tikvx/tikvx/app/record"
	"github.com/tikvx/tikvx/ports"
)

// maxExplained is the number of anomalies per key that the report describes. Further anomalies are only counted.
const maxExplained = 3

// Check reads the records of all clients of a cluster, and reports violations of snapshot isolation. It checks only the
// keys in share, which bounds its memory use.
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
	h.consolidate()
	a := checker{history: h, keys: map[uint64]*keyState{}, unknownTxns: map[ports.Timestamp]*unknownTxn{}}
	a.index()
	for i, s := range sources {
		a.rangeChangesByLine = a.changesFor(i)
		a.rangeChangedUntil = a.rangeChangesByLine[0]
		second := pass{Source: s, handle: a.checkLine, report: &Report{}} // the first pass has counted the unreadable lines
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

// checker compares the recorded reads with the history of writes.
type checker struct {
	history
	keys        map[uint64]*keyState
	unknownTxns map[ports.Timestamp]*unknownTxn
	// rangeChangedUntil is the timestamp up to which range changes can explain the reads of the current line.
	// rangeChangesByLine is the result of changesFor for the current source.
	rangeChangedUntil  ports.Timestamp
	rangeChangesByLine map[int]ports.Timestamp
}

// keyState has the recorded writes of one key, and the findings about its reads.
type keyState struct {
	// committed has the key's versions in commit order, unknown the writes with an unknown outcome, and aborted the writes
	// of aborted transactions.
	committed, unknown, aborted []write
	// maxUnknownDuration is the longest duration of a transaction that has a write in unknown.
	maxUnknownDuration ports.Timestamp
	// commits has the committed writes and the committed locks of the key, in commit order.
	commits []write
	// initialRead is a read that shows the key's value before its first recorded version. suspectRead is a read before the
	// first version that returned a recorded write; suspectRead is an anomaly if initialRead has a different value.
	initialRead, suspectRead keyRead
	// unrecordedRead is a read of a value that no recorded transaction has written.
	unrecordedRead keyRead
	// foreign is set if a client without a record has written the key.
	foreign     bool
	anomalies   []Anomaly
	unexplained int
	// values is the set of all values written to the key. It is built on first use.
	values map[record.Value]bool
}

// keyRead is one recorded read of a key.
type keyRead struct {
	ts    ports.Timestamp
	value record.Value
	at    Place
}

// exists reports whether s is a read rather than the zero value.
func (s keyRead) exists() bool { return s.at.Line > 0 }

func (s keyRead) String() string { return fmt.Sprintf("the read at %s (%s)", formatTS(s.ts), s.at) }

// sameValue reports whether two values may be equal. record.Present matches every value except record.Absent.
func sameValue(a, b record.Value) bool {
	if a == record.Present || b == record.Present {
		return a != record.Absent && b != record.Absent
	}
	return a == b
}

// index groups the writes by key, sorts them, and checks for lost updates.
func (a *checker) index() {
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
		return cmp.Or(cmp.Compare(x.key, y.key), cmp.Compare(order(&x), order(&y)), cmp.Compare(x.endTS, y.endTS))
	})
	for rest := a.writes; len(rest) > 0; {
		n := sort.Search(len(rest), func(i int) bool { return rest[i].key > rest[0].key })
		list := rest[:n:n]
		rest = rest[n:]
		unknown := sort.Search(n, func(i int) bool { return order(&list[i]) > 0 })
		aborted := sort.Search(n, func(i int) bool { return order(&list[i]) > 1 })
		a.keys[list[0].key] = &keyState{
			commits: list[:unknown], committed: a.versions(list[:unknown]),
			unknown: list[unknown:aborted:aborted], aborted: list[aborted:],
			maxUnknownDuration: maxDuration(list[unknown:aborted]),
		}
	}
}

// versions checks the commits of a key for lost updates, and returns the commits that wrote the key.
func (a *checker) versions(list []write) []write {
	kept := make([]write, 0, len(list))
	for _, w := range list {
		if n := len(kept); n > 0 && w.conflictTS < kept[n-1].endTS {
			a.report.add(Anomaly{LostUpdate, w.key, fmt.Sprintf(
				"transaction %s, committed at %s, depends on the key's version at %s, but transaction %s changed it at %s",
				formatTS(w.start), formatTS(w.endTS), formatTS(w.conflictTS),
				formatTS(kept[n-1].start), formatTS(kept[n-1].endTS))})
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

// checkLine checks the reads of one line.
func (a *checker) checkLine(l *record.Line, at Place) error {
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
		a.rangeChangedUntil = max(a.rangeChangedUntil, a.rangeChangesByLine[at.Line])
		return nil
	default:
		return nil
	}
	for _, p := range l.Pairs {
		if p.Value == record.Unseen || !a.share.Has(p.Key) || l.Kind == record.Locked && !a.lockConfirmed(p.Key, &by, ts) {
			continue
		}
		a.checkRead(p.Key, keyRead{ts, p.Value, at})
	}
	return nil
}

// lockConfirmed reports whether the transaction's commit proves that it held the key's lock from ts until the commit. A
// store can lose pessimistic locks, but a commit that includes a lost lock fails.
func (a *checker) lockConfirmed(hash uint64, by *txn, ts ports.Timestamp) bool {
	k := a.keys[hash]
	if k == nil {
		return false
	}
	i := sort.Search(len(k.commits), func(i int) bool { return k.commits[i].endTS >= by.endTS })
	return i < len(k.commits) && k.commits[i].start == by.start && k.commits[i].conflictTS == ts
}

// checkRead compares a read with the last version committed at or before its timestamp.
func (a *checker) checkRead(hash uint64, s keyRead) {
	k := a.keys[hash]
	if k == nil {
		k = &keyState{}
		a.keys[hash] = k
	}
	i := sort.Search(len(k.committed), func(i int) bool { return k.committed[i].endTS > s.ts }) - 1
	var last write
	if i >= 0 {
		last = k.committed[i]
	}
	missing := last.endTS < a.rangeChangedUntil || a.hasGap(last.endTS, s.ts)
	switch {
	case k.foreign:
	case i >= 0 && sameValue(last.value, s.value):
		if !missing {
			a.recordMissedWrites(k, last.endTS, s)
		}
	case a.matchUnknownWrite(k, last.endTS, s, missing || i < 0):
	case i < 0:
		if !missing {
			a.checkInitialRead(hash, k, s)
		}
	case missing:
		a.report.Undecided++
	case !k.wasWritten(s.value):
		if k.unrecordedRead.exists() && k.unrecordedRead.value != s.value {
			k.foreign = true // at most one of the two values can be the key's initial value
		}
		k.unrecordedRead = s
	default:
		k.addAnomaly(hash, func() Anomaly { return k.explain(i, s) })
	}
}

// checkInitialRead checks a read whose timestamp precedes the key's first recorded version.
func (a *checker) checkInitialRead(hash uint64, k *keyState, s keyRead) {
	written := s.value != record.Absent && k.wasWritten(s.value)
	switch {
	case !k.initialRead.exists() && written:
		k.suspectRead = s
	case !k.initialRead.exists():
		k.initialRead = s
	case sameValue(k.initialRead.value, s.value):
		a.recordMissedWrites(k, 0, s)
	case written:
		k.addAnomaly(hash, func() Anomaly { return k.explain(-1, s) })
	default:
		k.foreign = true
	}
}

// wasWritten reports whether a recorded transaction has written v. It is always true for record.Absent and
// record.Present, which identify no write.
func (k *keyState) wasWritten(v record.Value) bool {
	if k.values == nil {
		k.values = map[record.Value]bool{record.Absent: true}
		for _, list := range [][]write{k.committed, k.unknown, k.aborted} {
			for i := range list {
				k.values[list[i].value] = true
			}
		}
	}
	return v == record.Present || k.values[v]
}

// addAnomaly records an anomaly. After maxExplained anomalies it only counts them.
func (k *keyState) addAnomaly(hash uint64, explain func() Anomaly) {
	if len(k.anomalies) == maxExplained {
		k.unexplained++
		return
	}
	found := explain()
	found.Key = hash
	k.anomalies = append(k.anomalies, found)
}

// explain describes a read that should have returned version i, or the key's initial value if i is -1.
func (k *keyState) explain(i int, s keyRead) Anomaly {
	want := "what the key had before"
	if i >= 0 {
		w := &k.committed[i]
		want = fmt.Sprintf("what transaction %s committed at %s", formatTS(w.start), formatTS(w.endTS))
	}
	if s.value == record.Absent {
		return Anomaly{Kind: LostCommit, Text: fmt.Sprintf("%v found nothing instead of %s", s, want)}
	}
	kind, got := OldVersion, "what the key had before all commits in the records"
	matches := func(w write) bool { return sameValue(w.value, s.value) }
	if n := slices.IndexFunc(k.committed[i+1:], matches); n >= 0 {
		kind, got = LaterVersion, "what was committed only at "+formatTS(k.committed[i+1+n].endTS)
	}
	if n := slices.IndexFunc(k.aborted, matches); n >= 0 {
		kind, got = AbortedRead, "what transaction "+formatTS(k.aborted[n].start)+" wrote, which is aborted"
	}
	for n := i - 1; n >= 0; n-- {
		if matches(k.committed[n]) {
			kind, got = OldVersion, "what was committed at "+formatTS(k.committed[n].endTS)
			break
		}
	}
	return Anomaly{Kind: kind, Text: fmt.Sprintf("%v returned %s instead of %s", s, got, want)}
}

// finish runs the checks that need all reads, and completes the report.
func (a *checker) finish() {
	a.report.Keys = len(a.keys)
	hashes := make([]uint64, 0, len(a.keys))
	for hash, k := range a.keys {
		a.checkAgainstInitialValue(hash, k)
		switch {
		case k.foreign:
			a.report.Foreign++
		case len(k.anomalies) > 0:
			hashes = append(hashes, hash)
		}
	}
	slices.Sort(hashes)
	for _, hash := range hashes {
		k := a.keys[hash]
		for _, found := range k.anomalies {
			a.report.add(found)
		}
		a.report.Anomalies += k.unexplained
	}
	a.checkUnknownTxns()
}

// checkAgainstInitialValue checks the reads that could not be decided until the key's initial value was known.
func (a *checker) checkAgainstInitialValue(hash uint64, k *keyState) {
	if s := k.suspectRead; s.exists() && k.initialRead.exists() && !sameValue(s.value, k.initialRead.value) {
		k.addAnomaly(hash, func() Anomaly { return k.explain(-1, s) })
	}
	s := k.unrecordedRead
	switch {
	case !s.exists():
	case k.initialRead.exists() && k.initialRead.value == s.value:
		i := sort.Search(len(k.committed), func(i int) bool { return k.committed[i].endTS > s.ts }) - 1
		k.addAnomaly(hash, func() Anomaly { return k.explain(i, s) })
	default:
		k.foreign = true
	}
}
