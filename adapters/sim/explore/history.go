package explore

import (
	"fmt"
	"slices"

	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/core/pessimistic"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// history is what a program has done and what its calls have returned. The invariants compare it with the versions in
// the engine; they never ask the session. States share its lists, so that none is changed in place.
type history struct {
	view
	// reads are those from the stores, also of runs that were repeated.
	reads []observation
	// sealed: the program has called Commit. keys are those that a commit machine must commit, the primary first.
	sealed bool
	keys   []string
}

// view is the part of a history that a statement can undo.
type view struct {
	// writes are the write buffer: the last write of each key.
	writes []observation
	// locked are the keys whose locks a call has returned.
	locked   []string
	premises []premise
	// snapshot is the timestamp of the first read of a key that was not locked, at which all such reads must be; 0 before
	// it. Each run of a statement has its own.
	snapshot ports.Timestamp
	// unprotected: a call other than a read has shown a version that is not locked.
	unprotected bool
	// shown: a lock of the current run of a statement has returned a version.
	shown bool
}

// observation is a value of a key, or its absence. at is the timestamp at which it was read, 0 if that is not known.
type observation struct {
	key, value string
	found      bool
	at         ports.Timestamp
}

// premise is what must hold of the version that precedes the transaction's commit, if it has written or locked the key.
type premise struct {
	observation
	kind premiseKind
}

type premiseKind uint8

const (
	// sameValue: it has the value that the program has seen, and is the same version if at is known.
	sameValue premiseKind = iota
	// sameExistence: it exists if the program was told so.
	sameExistence
	// sameVersion: it is the version at a timestamp, or both are absent.
	sameVersion
	// noRecord: no other transaction has committed the key since a timestamp, not even as a lock.
	noRecord
)

// observe returns what the pairs of a call say about a key.
func observe(key string, pairs []ports.KV) observation {
	if i := slices.IndexFunc(pairs, func(kv ports.KV) bool { return string(kv.Key) == key }); i >= 0 {
		return observation{key: key, value: string(pairs[i].Value), found: true}
	}
	return observation{key: key}
}

// with returns a list that has an element, without those that are dropped. The given list stays as it is.
func with[T any](list []T, element T, drop func(T) bool) []T {
	return append(slices.DeleteFunc(slices.Clone(list), func(e T) bool { return drop != nil && drop(e) }), element)
}

func (v *view) assume(p premise) {
	if !slices.Contains(v.premises, p) {
		v.premises = with(v.premises, p, nil)
	}
}

func (v *view) assumeSince(key string, kind premiseKind, ts ports.Timestamp) {
	if ts != 0 {
		v.assume(premise{observation{key: key, at: ts}, kind})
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

func (v *view) wrote(key string) bool {
	return slices.ContainsFunc(v.writes, func(o observation) bool { return o.key == key })
}

// buffer returns the writes in a buffer of their own.
func (v *view) buffer() *buffer.Buffer {
	b := &buffer.Buffer{}
	for _, w := range v.writes {
		if w.found {
			b.Put([]byte(w.key), []byte(w.value))
		} else {
			b.Delete([]byte(w.key))
		}
	}
	return b
}

// read notes a read from the stores at a timestamp. Unless the key is locked, it is judged as a read at the snapshot:
// reads are repeatable, and consistent with each other.
func (h *history) read(o observation, ts ports.Timestamp) {
	if o.at = ts; !slices.Contains(h.locked, o.key) {
		if h.snapshot == 0 {
			h.snapshot = ts
		}
		o.at = h.snapshot
	}
	if !slices.Contains(h.reads, o) {
		h.reads = with(h.reads, o, nil)
	}
	if !h.sealed {
		h.assume(premise{o, sameValue})
	}
}

// readLocked notes a read that the session has served from a locked version. If no call has returned that lock, it is
// judged as any other read.
func (h *history) readLocked(o observation, ts ports.Timestamp) {
	if slices.Contains(h.locked, o.key) {
		h.assume(premise{o, sameValue})
	} else {
		h.read(o, ts)
	}
}

// granted notes what a successful call of Lock has returned for a key. ts is that of the locked versions.
func (v *view) granted(o observation, options pessimistic.LockOptions, ts ports.Timestamp, st *statement) {
	written, held := v.wrote(o.key), slices.Contains(v.locked, o.key)
	absent := options.OnlyIfExists && !o.found
	// What the program has written rests on what it saw before, whatever the call returns.
	shown := options.Values && !written
	v.shown = v.shown || st.running && (options.Values || options.Existence)
	switch {
	case shown && !held && !absent:
		v.premises = with(v.premises, premise{o, sameValue}, func(p premise) bool { return p.key == o.key })
	case shown:
		v.assume(premise{o, sameValue})
	case options.Existence && !written:
		v.assume(premise{o, sameExistence})
	}
	if held || absent {
		v.unprotected = v.unprotected || !held
		return
	}
	v.locked = with(v.locked, o.key, nil)
	snapshot := v.snapshot
	if st.running {
		v.assumeSince(o.key, noRecord, v.snapshot)
		snapshot = st.outer.snapshot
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

// beginRun forgets what earlier runs of a statement have done.
func (v *view) beginRun(outer *view) {
	*v = *outer
	v.snapshot, v.unprotected = 0, false
}

// endStatement returns to the snapshot of the transaction, if it had read before. Of a failed statement the program
// keeps what it has seen.
func (v *view) endStatement(outer *view, succeeded bool) {
	if outer.snapshot != 0 || outer.unprotected {
		v.snapshot, v.unprotected = outer.snapshot, outer.unprotected
	}
	if v.unprotected, v.shown = v.unprotected || v.shown && !succeeded, false; succeeded {
		return
	}
	seen := v.premises
	v.writes, v.locked, v.premises = outer.writes, outer.locked, outer.premises
	for _, p := range seen {
		if p.kind <= sameExistence && !slices.Contains(v.premises, p) {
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

// seal notes the call of Commit, and keeps the premises about the keys that are committed.
func (h *history) seal() {
	h.sealed = true
	for _, w := range h.writes {
		if !slices.Contains(h.locked, w.key) {
			h.assumeSince(w.key, noRecord, h.snapshot)
		}
	}
	h.premises = slices.DeleteFunc(slices.Clone(h.premises), func(p premise) bool {
		return !h.wrote(p.key) && !slices.Contains(h.locked, p.key)
	})
}

// commits notes the keys of a commit machine. Those that the program has written or locked count in any case.
func (h *history) commits(primary []byte, locked [][]byte) {
	keys := slices.Clone(h.locked)
	for _, w := range h.writes {
		keys = append(keys, w.key)
	}
	for _, k := range locked {
		keys = append(keys, string(k))
	}
	slices.Sort(keys)
	keys = slices.DeleteFunc(slices.Compact(keys), func(k string) bool { return k == string(primary) })
	if h.keys = keys; primary != nil {
		h.keys = slices.Insert(keys, 0, string(primary))
	}
}

// close forgets the view of a transaction that has not got to a commit machine: nothing depends on it.
func (h *history) close() {
	if h.keys == nil {
		h.view = view{}
	}
}

// check compares the history with data in which all locks are resolved, and returns the violation, if any.
func (h *history) check(e *engine, start ports.Timestamp) string {
	commit := e.commitOf(start)
	for _, o := range h.reads {
		switch v := e.visible(o.key, o.at); {
		case v.exists() != o.found || v.value != o.value:
			return fmt.Sprintf("read %q of %s, which was %q", o.value, o.key, v.value)
		case commit != 0 && commit <= o.at:
			return fmt.Sprintf("read %s at %s, and was committed at %s", o.key, when(o.at), when(commit))
		}
	}
	if commit == 0 {
		return ""
	}
	for _, w := range h.writes {
		if v := e.visible(w.key, commit); v.start != start || v.value != w.value {
			return fmt.Sprintf("wrote %q to %s, and %q was committed", w.value, w.key, v.value)
		}
	}
	for i := range h.premises {
		if wrong := h.premises[i].check(e, commit); wrong != "" {
			return wrong
		}
	}
	return ""
}

func (p *premise) check(e *engine, commit ports.Timestamp) string {
	before := e.visible(p.key, commit-1)
	switch {
	case p.kind == sameValue && before.value != p.value:
		return fmt.Sprintf("saw %q of %s, and was committed after %q", p.value, p.key, before.value)
	case p.kind == sameExistence && before.exists() != p.found:
		return fmt.Sprintf("was told whether %s exists (%t), and was committed after %q", p.key, p.found, before.value)
	case p.at != 0 && before.commit > p.at && (before.exists() || e.visible(p.key, p.at).exists()):
		return fmt.Sprintf("relies on %s as of %s, and was committed after its version of %s", p.key, when(p.at),
			when(before.commit))
	}
	for _, v := range e.versions {
		if p.kind == noRecord && v.key == p.key && p.at < v.commit && v.commit < commit {
			return fmt.Sprintf("has read at %s, and was committed after a record of %s at %s", when(p.at), p.key,
				when(v.commit))
		}
	}
	return ""
}

func (h *history) fingerprint(hash *sm.Hash) {
	h.view.fingerprint(hash)
	hashObservations(hash, h.reads)
	hash.Bool(h.sealed)
	hashKeys(hash, h.keys)
}

func (v *view) fingerprint(h *sm.Hash) {
	hashObservations(h, v.writes)
	hashKeys(h, v.locked)
	h.Int(len(v.premises))
	for i := range v.premises {
		v.premises[i].fingerprint(h)
		h.Uint(uint64(v.premises[i].kind))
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
