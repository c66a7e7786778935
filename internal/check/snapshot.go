package check

import (
	"cmp"
	"fmt"
	"slices"
	"sort"

	"github.com/tikvx/tikvx/ports"
)

// Snapshots reports every read that did not return the newest version at or below
// its timestamp.
func Snapshots(reads []Read, store Store) []string {
	var wrong []string
	versions := withCache(store, 0)
	for _, r := range reads {
		want, found := visibleAt(versions.Versions(r.Key), r.TS)
		switch {
		case found != r.Found:
			wrong = append(wrong, fmt.Sprintf("read of %q at %d: found=%v, the stores say %v", r.Key, r.TS, r.Found, found))
		case found && !r.Unseen && string(want.Value) != r.Value:
			wrong = append(wrong, fmt.Sprintf("read of %q at %d: not the version committed at %d", r.Key, r.TS, want.Commit))
		}
	}
	return wrong
}

// Writers reports consecutive versions of a key whose transactions overlapped. Each writer must have started after the
// previous writer committed.
func Writers(keys []string, store Store) []string {
	var wrong []string
	versions := withCache(store, len(keys))
	for _, k := range keys {
		list := versions.Versions(k)
		for i := 1; i < len(list); i++ {
			if list[i].Start < list[i-1].Commit {
				wrong = append(wrong, fmt.Sprintf("writers of %q overlap: %d to %d, and %d to %d", k,
					list[i-1].Start, list[i-1].Commit, list[i].Start, list[i].Commit))
			}
		}
	}
	return wrong
}

// Newest checks reads of the newest version. It reports a read that returned a version whose successor was acknowledged
// before the read began, or a version that was committed after the read finished.
func Newest(reads []Latest, txns []Txn, store Store) []string {
	if len(reads) == 0 {
		return nil
	}
	ended := map[ports.Timestamp]ports.Instant{}
	for _, t := range txns {
		if t.Outcome == Committed {
			ended[t.Start] = t.Ended
		}
	}
	var wrong []string
	versions := withCache(store, 0)
	for _, r := range reads {
		fits := !r.Found
		for _, v := range versions.Versions(r.Key) {
			if v.Commit > r.To {
				break
			}
			same := v.Deleted != r.Found && (v.Deleted || string(v.Value) == r.Value)
			if at, known := ended[v.Start]; known && at < r.Began {
				fits = same // older versions were obsolete when the read began
			}
			fits = fits || same
		}
		if !fits {
			wrong = append(wrong, fmt.Sprintf("read of the newest %q up to %d: not a version of then", r.Key, r.To))
		}
	}
	return wrong
}

// Atomic reports every transaction that is committed at more than one timestamp.
func Atomic(keys []string, store Store) []string {
	a := newAtomicity(len(keys))
	for _, k := range keys {
		a.add(k, store.Versions(k))
	}
	return a.violations
}

// atomicity performs the check of [Atomic] incrementally, key by key.
type atomicity struct {
	commits    map[ports.Timestamp]ports.Timestamp
	violations []string
}

func newAtomicity(txns int) *atomicity {
	return &atomicity{commits: make(map[ports.Timestamp]ports.Timestamp, txns)}
}

func (a *atomicity) add(key string, versions []Version) {
	for i := range versions {
		v := &versions[i]
		at, ok := a.commits[v.Start]
		if ok && at == v.Commit {
			continue
		}
		if ok {
			a.violations = append(a.violations,
				fmt.Sprintf("%d is committed at %d, and on %q at %d", v.Start, at, key, v.Commit))
		}
		a.commits[v.Start] = v.Commit
	}
}

// visibleAt returns the version that is visible at ts, and false if there is none or it is a deletion.
func visibleAt(versions []Version, ts ports.Timestamp) (Version, bool) {
	newer := sort.Search(len(versions), func(i int) bool { return versions[i].Commit > ts })
	if newer == 0 {
		return Version{}, false
	}
	v := versions[newer-1]
	return v, !v.Deleted
}

// cachedStore caches a Store's versions by key, sorted oldest first.
type cachedStore struct {
	Store
	versions map[string][]Version
}

// withCache wraps store in a cachedStore, unless it already is one. keys is a size hint.
func withCache(store Store, keys int) *cachedStore {
	if k, ok := store.(*cachedStore); ok {
		return k
	}
	return &cachedStore{store, make(map[string][]Version, keys)}
}

// Versions implements [Store].
func (k *cachedStore) Versions(key string) []Version {
	list, ok := k.versions[key]
	if !ok {
		list = oldestFirst(k.Store.Versions(key))
		k.versions[key] = list
	}
	return list
}

// oldestFirst returns the versions sorted by commit_ts. It does not modify list.
func oldestFirst(list []Version) []Version {
	oldest := func(a, b Version) int { return cmp.Compare(a.Commit, b.Commit) }
	if slices.IsSortedFunc(list, oldest) {
		return list
	}
	return slices.SortedFunc(slices.Values(list), oldest)
}
