package explore

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/core/pessimistic"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// history records a program's operations and the results of its calls. The invariants compare the history with the
// versions in the engine, and never consult the session. States share the history's slices, so the slices must not be
// modified in place.
type history struct {
	view
	// reads lists the reads from the stores, including those of statement runs that were retried.
	reads []observation
	// keptReads lists what failed statements have read under their locks: see [history.keepReads].
	keptReads []observation
	// mayLoseLocks is set if a store may have lost the lock of one of keptReads.
	mayLoseLocks bool
	// results lists what the calls have returned to the program, if serializability is checked.
	results []result
	// sealed is set once the program has called Commit. keys lists the keys that the commit must cover, primary first.
	sealed bool
	keys   []string
	// lockTS is the result of the last Timestamp operation.
	lockTS ports.Timestamp
	// bound is the highest commit_ts that the program has accepted, and bounds is the number of bounds that it has named.
	bound  ports.Timestamp
	bounds int
}

// view is the part of a history that a statement can undo.
type view struct {
	// writes is the write buffer: the last write of each key.
	writes []observation
	// unchanged lists the write buffer entries that were marked Unchanged, each with the read timestamp at that time. An
	// entry of writes for the same key takes precedence.
	unchanged []observation
	// absent lists the keys that were inserted and deleted again. An entry of writes for the same key takes precedence.
	absent []string
	// locked lists the keys that a call has reported as locked.
	locked []string
	// shared lists the keys that were first locked as shared, each with the timestamp up to which that call has accepted
	// the key's records. upgraded lists those of them that a call has locked exclusively since.
	shared   []observation
	upgraded []string
	conds    []precondition
	// snapshot is the timestamp of the first unlocked read, or 0 before that read. All unlocked reads must use this
	// timestamp. Each run of a statement has its own snapshot.
	snapshot ports.Timestamp
	// unprotected is set if a call other than a read has returned a version that is not locked.
	unprotected bool
	// shown is set if a lock call in the statement's current run has returned a version.
	shown bool
}

// observation is a key's value or absence. at is the read timestamp, or 0 if it is unknown.
type observation struct {
	key, value string
	found      bool
	at         ports.Timestamp
}

// precondition is a condition on the version that precedes the transaction's commit, for a key that the transaction has
// written or locked.
type precondition struct {
	observation
	kind preconditionKind
}

type preconditionKind uint8

const (
	// sameValue requires the value that the program saw, and the same version if at is known.
	sameValue preconditionKind = iota
	// sameExistence requires the key to exist exactly if the program saw that it exists.
	sameExistence
	// sameVersion requires the version that was visible at the timestamp at, or absence at both times.
	sameVersion
	// noRecord requires that no other transaction has committed the key since the timestamp at, not even as a lock.
	noRecord
)

// observe returns the observation of a key in the pairs that a call returned.
func observe(key string, pairs []ports.KV) observation {
	if i := slices.IndexFunc(pairs, func(kv ports.KV) bool { return string(kv.Key) == key }); i >= 0 {
		return observation{key: key, value: string(pairs[i].Value), found: true}
	}
	return observation{key: key}
}

// with returns a copy of list with element appended, and without the elements for which drop returns true.
func with[T any](list []T, element T, drop func(T) bool) []T {
	return append(slices.DeleteFunc(slices.Clone(list), func(e T) bool { return drop != nil && drop(e) }), element)
}

func (v *view) assume(p precondition) {
	if !slices.Contains(v.conds, p) {
		v.conds = with(v.conds, p, nil)
	}
}

func (v *view) assumeSince(key string, kind preconditionKind, ts ports.Timestamp) {
	if ts != 0 {
		v.assume(precondition{observation{key: key, at: ts}, kind})
	}
}

func (v *view) write(keys []string, value string, put bool) {
	for _, k := range keys {
		w := observation{key: k}
		if put {
			w.value, w.found = value, true
		}
		v.writes = with(v.writes, w, func(o observation) bool { return o.key == k })
	}
}

func (v *view) touched(key string) bool {
	return slices.ContainsFunc(v.unchanged, func(o observation) bool { return o.key == key })
}

// claimedAbsent returns the keys whose unchanged entries are deletions.
func (v *view) claimedAbsent() []string {
	var keys []string
	for _, o := range v.unchanged {
		if !o.found {
			keys = append(keys, o.key)
		}
	}
	return keys
}

// lastSeen returns the write buffer entry that [Touch] adds for a key at the read timestamp ts. The entry has the value
// that the program has last seen of the key. It is a deletion if the program has seen no value.
func (v *view) lastSeen(key string, ts ports.Timestamp) observation {
	o := observation{key: key, at: ts}
	for _, p := range v.conds {
		if p.key == key && p.kind == sameValue {
			o.value, o.found = p.value, p.found
		}
	}
	if slices.Contains(v.locked, key) {
		o.at = 0 // the lock protects the entry
	}
	return o
}

func (v *view) wrote(key string) bool {
	return slices.ContainsFunc(v.writes, func(o observation) bool { return o.key == key })
}

// buffers reports whether the write buffer has an entry for a key.
func (v *view) buffers(key string) bool {
	return v.wrote(key) || v.touched(key) || slices.Contains(v.absent, key)
}

// buffer returns a new buffer with the writes.
func (v *view) buffer() *buffer.Buffer {
	b := &buffer.Buffer{}
	for _, o := range v.unchanged {
		o.writeTo(b)
		b.Mark([]byte(o.key), buffer.Unchanged, 0)
	}
	for _, k := range v.absent {
		b.Insert([]byte(k), []byte(k))
		b.Delete([]byte(k))
	}
	for _, w := range v.writes {
		w.writeTo(b)
	}
	return b
}

func (o *observation) writeTo(b *buffer.Buffer) {
	if o.found {
		b.Put([]byte(o.key), []byte(o.value))
	} else {
		b.Delete([]byte(o.key))
	}
}

// read records a read from the stores at ts. A read of an unlocked key is checked as a read at the snapshot, because
// reads must be repeatable and mutually consistent.
func (h *history) read(o observation, ts ports.Timestamp) {
	o.at = ts
	if !slices.Contains(h.locked, o.key) {
		if h.snapshot == 0 {
			h.snapshot = ts
		}
		o.at = h.snapshot
	}
	if !slices.Contains(h.reads, o) {
		h.reads = with(h.reads, o, nil)
	}
	if !h.sealed {
		h.assume(precondition{o, sameValue})
	}
}

// readLocked records a read that the session served from a locked version. If no call has reported that lock, the read
// is checked like a read from the stores.
func (h *history) readLocked(o observation, ts ports.Timestamp) {
	if slices.Contains(h.locked, o.key) {
		h.assume(precondition{o, sameValue})
	} else {
		h.read(o, ts)
	}
}

// recordLock records the result of a successful Lock call for one key. ts is the timestamp of the locked versions.
func (v *view) recordLock(o observation, options pessimistic.LockOptions, ts ports.Timestamp, st *statement) {
	written, held := v.wrote(o.key), slices.Contains(v.locked, o.key)
	absent := options.OnlyIfExists && !o.found
	// An earlier write of the key depends on the program's earlier reads, regardless of this call's result.
	shown := options.Values && !written
	v.shown = v.shown || st.running && (options.Values || options.Existence)
	switch {
	case shown && !held && !absent:
		v.conds = with(v.conds, precondition{o, sameValue}, func(p precondition) bool { return p.key == o.key })
	case shown:
		v.assume(precondition{o, sameValue})
	case options.Existence && !written:
		v.assume(precondition{o, sameExistence})
	}
	if held && options.At != 0 { // the program has read the key at that timestamp, which may be before the lock
		v.assumeSince(o.key, sameVersion, options.At)
	}
	if held && !absent && (written || !options.Shared) {
		v.recordUpgrade(o.key, shown, options.At, st)
	}
	if held || absent {
		v.unprotected = v.unprotected || !held
		return
	}
	v.locked = with(v.locked, o.key, nil)
	snapshot := v.snapshot
	if options.At != 0 { // the program vouches for the version at that timestamp, whatever it has read before
		v.conds = slices.DeleteFunc(slices.Clone(v.conds), func(p precondition) bool { return p.key == o.key })
		snapshot = options.At
	}
	if st.running {
		v.assumeSince(o.key, noRecord, v.snapshot)
		snapshot = st.outer.snapshot
	}
	if options.Shared && !written {
		accepted := observation{key: o.key, at: snapshot}
		if shown || snapshot == 0 {
			accepted.at = ts
		}
		v.shared = with(v.shared, accepted, nil)
	}
	if shown {
		return
	}
	v.assumeSince(o.key, sameVersion, ts)
	if options.Shared && !written {
		v.assumeSince(o.key, sameVersion, snapshot)
	} else {
		v.assumeSince(o.key, noRecord, snapshot)
	}
}

// recordUpgrade records that a call has locked a key exclusively. If the key's lock was shared, it is checked like a
// new one. shown says whether the call has returned the key's value, and at is its [pessimistic.LockOptions].At.
func (v *view) recordUpgrade(key string, shown bool, at ports.Timestamp, st *statement) {
	i := slices.IndexFunc(v.shared, func(o observation) bool { return o.key == key })
	if i < 0 || slices.Contains(v.upgraded, key) {
		return
	}
	v.upgraded = with(v.upgraded, key, nil)
	outer := v
	if st.running {
		outer = &st.outer
		v.assumeNoHolderSince(v.shared[i], v.snapshot)
	}
	if at != 0 || !shown {
		v.assumeNoHolderSince(v.shared[i], cmp.Or(at, outer.snapshot))
	}
	if at != 0 || outer.snapshot != 0 || outer.unprotected { // the read timestamp does not advance
		v.shared = slices.Delete(slices.Clone(v.shared), i, i+1)
	}
}

// assumeNoHolderSince requires that no other holder of a shared lock has committed after a read at snapshot.
func (v *view) assumeNoHolderSince(shared observation, snapshot ports.Timestamp) {
	if snapshot != 0 {
		v.assumeSince(shared.key, noRecord, max(snapshot, shared.at))
	}
}

// advance discards the observations of unlocked keys, and lets the next read choose a new snapshot.
func (v *view) advance() {
	v.snapshot, v.unprotected = 0, false
	v.conds = slices.DeleteFunc(slices.Clone(v.conds), func(p precondition) bool {
		return !slices.Contains(v.locked, p.key)
	})
}

// beginRun discards the effects of a statement's earlier runs.
func (v *view) beginRun(outer *view) {
	*v = *outer
	v.snapshot, v.unprotected = 0, false
}

// keepReads is called when a statement has failed. The values that the statement has read under its own locks lose the
// protection of these locks, so keepReads records them as plain reads at the statement's read timestamp. held says
// whether the client has certainly held the locks until now.
func (h *history) keepReads(st *statement, held bool) {
	for _, p := range h.conds {
		own := slices.Contains(h.locked, p.key) && !slices.Contains(st.outer.locked, p.key)
		if p.kind != sameValue || !own || slices.Contains(st.outer.conds, p) {
			continue
		}
		p.at = st.readTS
		h.mayLoseLocks = h.mayLoseLocks || !held
		if !slices.Contains(h.keptReads, p.observation) {
			h.keptReads = with(h.keptReads, p.observation, nil)
		}
	}
}

// endStatement restores the transaction's snapshot if it had read before the statement. A failed statement's writes and
// locks are undone, but its observations are kept.
func (v *view) endStatement(outer *view, succeeded bool) {
	if outer.snapshot != 0 || outer.unprotected {
		v.snapshot, v.unprotected = outer.snapshot, outer.unprotected
	}
	v.unprotected, v.shown = v.unprotected || v.shown && !succeeded, false
	if succeeded {
		return
	}
	seen := v.conds
	v.writes, v.unchanged, v.locked, v.conds = outer.writes, outer.unchanged, outer.locked, outer.conds
	v.absent, v.shared, v.upgraded = outer.absent, outer.shared, outer.upgraded
	for _, p := range seen {
		if p.kind <= sameExistence && !slices.Contains(v.conds, p) {
			v.assume(p)
			v.unprotected = true
		}
	}
}

// horizon returns the timestamp above which another transaction must have been active to cause a write conflict.
func (v *view) horizon(start ports.Timestamp) ports.Timestamp {
	switch {
	case v.unprotected:
		return start
	case v.snapshot != 0:
		return v.snapshot
	}
	return ports.MaxTimestamp // a transaction that has read nothing waits for its keys
}

// seal records the call of Commit, and drops the preconditions of keys that are neither written nor locked.
func (h *history) seal() {
	h.sealed = true
	for _, w := range h.writes {
		if !slices.Contains(h.locked, w.key) {
			h.assumeSince(w.key, noRecord, h.snapshot)
		}
	}
	for _, o := range h.shared {
		if h.wrote(o.key) || slices.Contains(h.upgraded, o.key) {
			h.assumeNoHolderSince(o, h.snapshot)
		}
	}
	h.shared, h.upgraded = nil, nil
	h.conds = slices.DeleteFunc(slices.Clone(h.conds), func(p precondition) bool {
		return !h.wrote(p.key) && !slices.Contains(h.locked, p.key)
	})
}

// setCommitKeys records the keys of a commit. It always includes the keys that the program has written or locked.
func (h *history) setCommitKeys(primary []byte, locked [][]byte) {
	keys := slices.Clone(h.locked)
	for _, w := range h.writes {
		keys = append(keys, w.key)
	}
	for _, k := range locked {
		keys = append(keys, string(k))
	}
	slices.Sort(keys)
	keys = slices.DeleteFunc(slices.Compact(keys), func(k string) bool { return k == string(primary) })
	h.keys = keys
	if primary != nil {
		h.keys = slices.Insert(keys, 0, string(primary))
	}
}

// close clears the view of a transaction that never started a commit, because no check depends on that view.
func (h *history) close() {
	if h.keys == nil {
		h.view = view{}
	}
}

// check compares the history with data in which all locks are resolved, and returns the violation, if any. expired
// says whether locks have expired. A read under a lost or expired lock may be out of date, unless the transaction
// commits.
func (h *history) check(e *engine, start ports.Timestamp, expired bool) string {
	commit, reads := e.commitOf(start), h.reads
	if commit != 0 || !expired && !h.mayLoseLocks {
		reads = slices.Concat(reads, h.keptReads)
	}
	for _, o := range reads {
		switch v := e.visible(o.key, o.at); {
		case v.exists() != o.found || v.value != o.value:
			return fmt.Sprintf("read %q of %s, which was %q", o.value, o.key, v.value)
		case commit != 0 && commit <= o.at:
			return fmt.Sprintf("read %s at %s, and was committed at %s", o.key, tsName(o.at), tsName(commit))
		}
	}
	if commit == 0 {
		return ""
	}
	if h.bounds > 0 && commit > h.bound {
		return fmt.Sprintf("is valid until %s, and was committed at %s", tsName(h.bound), tsName(commit))
	}
	for _, o := range h.unchanged {
		if !h.wrote(o.key) && e.visible(o.key, commit).start == start {
			return fmt.Sprintf("marked %s as unchanged, and a new version was committed", o.key)
		}
		before, uses := e.visible(o.key, commit-1), h.wrote(o.key) || slices.Contains(h.locked, o.key)
		if uses && o.at != 0 && before.commit > o.at && before.value != o.value {
			return fmt.Sprintf("kept %q of %s as unchanged, and was committed after %q", o.value, o.key, before.value)
		}
	}
	for _, w := range h.writes {
		if v := e.visible(w.key, commit); v.start != start || v.value != w.value {
			return fmt.Sprintf("wrote %q to %s, and %q was committed", w.value, w.key, v.value)
		}
	}
	for i := range h.conds {
		if wrong := h.conds[i].check(e, commit); wrong != "" {
			return wrong
		}
	}
	return ""
}

func (p *precondition) check(e *engine, commit ports.Timestamp) string {
	before := e.visible(p.key, commit-1)
	switch {
	case p.kind == sameValue && before.value != p.value:
		return fmt.Sprintf("saw %q of %s, and was committed after %q", p.value, p.key, before.value)
	case p.kind == sameExistence && before.exists() != p.found:
		return fmt.Sprintf("was told whether %s exists (%t), and was committed after %q", p.key, p.found, before.value)
	case p.at != 0 && before.commit > p.at && (before.exists() || e.visible(p.key, p.at).exists()):
		return fmt.Sprintf("relies on %s as of %s, and was committed after its version of %s", p.key, tsName(p.at),
			tsName(before.commit))
	}
	for _, v := range e.versions {
		if p.kind == noRecord && v.key == p.key && p.at < v.commit && v.commit < commit {
			return fmt.Sprintf("has read at %s, and was committed after a record of %s at %s", tsName(p.at), p.key,
				tsName(v.commit))
		}
	}
	return ""
}

func (h *history) fingerprint(hash *sm.Hash) {
	h.view.fingerprint(hash)
	hashObservations(hash, h.reads)
	hashObservations(hash, h.keptReads)
	hash.Bool(h.mayLoseLocks)
	hash.Int(len(h.results))
	for i := range h.results {
		h.results[i].fingerprint(hash)
	}
	hash.Bool(h.sealed)
	hashKeys(hash, h.keys)
	hash.TS(h.lockTS)
	hash.TS(h.bound)
	hash.Int(h.bounds)
}

func (v *view) fingerprintBuffer(h *sm.Hash) {
	hashObservations(h, v.writes)
	hashObservations(h, v.unchanged)
	hashKeys(h, v.absent)
}

func (v *view) fingerprint(h *sm.Hash) {
	v.fingerprintBuffer(h)
	hashKeys(h, v.locked)
	hashObservations(h, v.shared)
	hashKeys(h, v.upgraded)
	h.Int(len(v.conds))
	for i := range v.conds {
		v.conds[i].fingerprint(h)
		h.Uint(uint64(v.conds[i].kind))
	}
	h.TS(v.snapshot)
	h.Bool(v.unprotected)
	h.Bool(v.shown)
}

func (o *observation) fingerprint(h *sm.Hash) {
	h.Text(o.key)
	h.Text(o.value)
	h.Bool(o.found)
	h.TS(o.at)
}

func hashObservations(h *sm.Hash, list []observation) {
	h.Int(len(list))
	for i := range list {
		list[i].fingerprint(h)
	}
}

func hashKeys(h *sm.Hash, keys []string) {
	h.Int(len(keys))
	for _, k := range keys {
		h.Text(k)
	}
}
