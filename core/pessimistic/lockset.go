package pessimistic

import (
	"bytes"
	"slices"

	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/ports"
)

// lockSet has the keys for which the transaction has requested a lock.
type lockSet struct {
	// keys has them by name, all in the order of their first requests.
	keys map[string]*lockedKey `fp:"-"`
	all  []*lockedKey
	// count is the number of keys that are not unlocked.
	count int
	// versions has those of the visible keys, in order, for reads and scans. Absent keys are tombstones.
	versions buffer.Buffer `fp:"-"`
	// primary is the key to which all locks refer. pinned: it is not given up.
	primary []byte `fp:"shared"`
	pinned  bool
	// forUpdate is the greatest timestamp at which a key was, or may have been locked. released is the greatest one at
	// which keys were released.
	forUpdate, released ports.Timestamp
	// releasing are the keys of the next or the current Release.
	releasing [][]byte `fp:"shared"`
	// cleanups are the keys of machines that go on in the background, by ID.
	cleanups map[int][][]byte `fp:"-"`
	// late: a request for a lock may still arrive at a store.
	late bool
	// ended is a finished transaction whose locks the last Acquire has met.
	ended ports.Timestamp
}

// lockedKey is a key for which a lock was requested.
type lockedKey struct {
	key []byte `fp:"shared"`
	lock
	// seenTS is a timestamp at which the program has seen the key without keeping a lock on it; 0 if there is none.
	// The transaction reads the key at seenTS, if that is below the read timestamp.
	seenTS ports.Timestamp
	// repeated: an earlier request may have left a lock, so that the commit demands the for_update_ts of this one.
	repeated bool
	// orphan: such a lock is likely enough to be looked for. A request was forced, or not answered.
	orphan bool
	// former says whether a store has known the key as a primary that was given up since.
	former former
	// cleanup is the ID of a machine that may still lock or release the key; 0 if there is none.
	cleanup int
}

// lock is the transaction's lock on a key.
type lock struct {
	state lockState
	// ts is the for_update_ts. The key has no newer record.
	ts     ports.Timestamp
	shared bool
	// known: exists and value describe the locked version.
	known, exists bool
	value         []byte `fp:"shared"`
	// seen: a call has returned the locked version to the program.
	seen bool
	// before is the state before the current run of a statement has granted the lock; unlocked if it has not.
	before lockState
}

type lockState uint8

const (
	unlocked lockState = iota
	// reserved: the store has the lock, but no call has returned it. Reads and writes treat the key as unlocked.
	reserved
	// granted: a call has returned the lock. The version at the read timestamp is the locked one.
	granted
	// visible: granted, and reads return the locked version, which may be newer than the read timestamp.
	visible
)

type former uint8

const (
	neverPrimary former = iota
	// perhapsPrimary: the cleanup of a failed first lock will show it.
	perhapsPrimary
	formerPrimary
)

// state returns that of the lock on a key.
func (l *lockSet) state(key []byte) lockState {
	if k := l.keys[string(key)]; k != nil {
		return k.state
	}
	return unlocked
}

// sharable reports whether a lock on a key may be a shared one. That on a former primary may not: a rollback there
// leaves shared locks alone, and the commit would not notice it.
func (l *lockSet) sharable(key []byte) bool {
	k := l.keys[string(key)]
	return k == nil || k.shared || k.state == unlocked && k.former == neverPrimary
}

// request notes that a lock on a key is requested.
func (l *lockSet) request(key []byte, forced bool) {
	k := l.keys[string(key)]
	if k == nil {
		l.add(&lockedKey{key: key, repeated: forced, orphan: forced})
		return
	}
	k.repeated, k.orphan = true, k.orphan || forced
}

func (l *lockSet) add(k *lockedKey) {
	put(&l.keys, k.key, k)
	l.all = append(l.all, k)
}

func put[V any](m *map[string]V, key []byte, v V) {
	if *m == nil {
		*m = map[string]V{}
	}
	(*m)[string(key)] = v
}

// grant returns a lock to the program.
func (l *lockSet) grant(k *lockedKey) {
	switch {
	case k.state == visible:
	case k.known:
		k.state = visible
		l.show(k)
	default:
		k.state = granted
	}
}

func (l *lockSet) show(k *lockedKey) {
	if k.exists {
		l.versions.Put(k.key, k.value)
	} else {
		l.versions.Delete(k.key)
	}
}

// release gives up those of some keys that are reserved. The primary stays if other locks or the program refer to it.
func (l *lockSet) release(keys [][]byte) {
	keys = slices.DeleteFunc(slices.Clone(keys), func(key []byte) bool { return l.state(key) != reserved })
	slices.SortFunc(keys, bytes.Compare)
	if i, found := slices.BinarySearchFunc(keys, l.primary, bytes.Compare); found && (l.pinned || l.count > len(keys)) {
		keys = slices.Delete(keys, i, i+1)
	} else if found {
		l.keys[string(l.primary)].former, l.primary = formerPrimary, nil
	}
	if len(keys) == 0 {
		return
	}
	for _, key := range keys {
		l.keys[string(key)].lock = lock{}
	}
	l.count, l.releasing, l.released = l.count-len(keys), keys, l.forUpdate
}

func (l *lockSet) onRelease(c Cleanup) {
	l.cleanUp(l.releasing, c)
	l.releasing = nil
}

// fewKeys is the number of keys up to which orphan locks are looked for, at a request for each. Those of larger calls
// are found by the commit.
const fewKeys = 8

// cleanUp notes what a machine leaves behind on keys that are not locked, or that it is not known yet.
func (l *lockSet) cleanUp(keys [][]byte, c Cleanup) {
	if c.ID != 0 {
		if l.cleanups == nil {
			l.cleanups = map[int][][]byte{}
		}
		l.cleanups[c.ID] = keys
	}
	for _, key := range keys {
		k := l.keys[string(key)]
		if k.cleanup = c.ID; c.ID != 0 {
			continue
		}
		k.orphan = k.orphan || c.Orphans && len(keys) <= fewKeys
		switch {
		case k.former != perhapsPrimary:
		case c.Locked:
			k.former = formerPrimary
		default:
			k.former = neverPrimary
		}
	}
}

// sorted returns the keys that a function selects, in order.
func (l *lockSet) sorted(selects func(*lockedKey) bool) []*lockedKey {
	var list []*lockedKey
	for _, k := range l.all {
		if selects(k) {
			list = append(list, k)
		}
	}
	slices.SortFunc(list, func(a, b *lockedKey) int { return bytes.Compare(a.key, b.key) })
	return list
}

// locked returns the keys that are locked, in order.
func (l *lockSet) locked() [][]byte {
	if l.count == 0 {
		return nil
	}
	keys := make([][]byte, 0, l.count)
	for _, k := range l.all {
		if k.state != unlocked {
			keys = append(keys, k.key)
		}
	}
	slices.SortFunc(keys, bytes.Compare)
	return keys
}
