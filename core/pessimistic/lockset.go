package pessimistic

import (
	"bytes"
	"slices"

	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/ports"
)

// lockSet holds the keys for which the transaction has requested a lock.
type lockSet struct {
	// all lists the entries in the order of their first requests. keys indexes them once there are more than fewKeys.
	keys map[string]*lockedKey `fp:"-"`
	all  []*lockedKey
	// seenUnlocked lists the keys that have a seenTS.
	seenUnlocked [][]byte `fp:"-"`
	// count is the number of keys that are locked, whether reserved or granted.
	count int
	// versions holds the locked versions of the visible keys, for reads and scans. Absent keys are tombstones.
	versions buffer.Buffer `fp:"-"`
	// primary is the key to which all locks refer. If pinned is set, the primary's lock is kept until the transaction
	// ends.
	primary []byte `fp:"shared"`
	pinned  bool
	// forUpdateTS is the highest for_update_ts at which a key was, or may have been, locked. releasedTS is the highest
	// for_update_ts at which keys were released.
	forUpdateTS, releasedTS ports.Timestamp
	// releasing are the keys of the next or the current Release.
	releasing [][]byte `fp:"shared"`
	// cleanups maps the ID of each background Acquire or Release to its keys.
	cleanups map[int][][]byte `fp:"-"`
	// lateRequest is set if a lock request may still arrive at a store, and lateRelease if a request to release locks may.
	lateRequest, lateRelease bool
	// finishedTxn is the start_ts of a finished transaction whose locks the last Acquire met.
	finishedTxn ports.Timestamp
}

// lockedKey is a key for which a lock was requested.
type lockedKey struct {
	key []byte `fp:"shared"`
	lock
	// seenTS is a timestamp at which the application has seen the key without keeping a lock on it, or 0. The transaction
	// reads the key at seenTS if that is below the read timestamp.
	seenTS ports.Timestamp
	// verifyTS makes the prewrite check the lock's for_update_ts, because another request may have left a different lock.
	verifyTS bool
	// mayHaveOrphan is set if a request was forced or unanswered, so that the next request looks for an orphan lock.
	mayHaveOrphan bool
	// history says whether a store has known the key as the primary before its lock was released.
	history primaryHistory
	// sharedPrimary is set if the key's last request as the primary was for a shared lock.
	sharedPrimary bool
	// cleanup is the ID of a machine that may still lock or release the key; 0 if there is none.
	cleanup int
}

// lock is the transaction's lock on a key.
type lock struct {
	state lockState
	// ts is the for_update_ts, until the lock is upgraded. The key has no newer record, except from other holders of a
	// shared lock.
	ts      ports.Timestamp
	shared  bool
	upgrade upgrade
	// known is set if exists and value describe the locked version.
	known, exists bool
	value         []byte `fp:"shared"`
	// seen is set if a call has returned the locked version to the application.
	seen bool
	// stateBefore is the state before the statement's current run granted the lock, or unlocked if that run has not
	// granted the lock.
	stateBefore lockState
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

type primaryHistory uint8

const (
	neverPrimary primaryHistory = iota
	// perhapsPrimary: the key's request as the first lock has failed, and its cleanup will show whether it was locked.
	perhapsPrimary
	formerPrimary
)

// fewKeys is the number of keys up to which a linear search is cheaper than an index.
const fewKeys = 8

// find returns the entry of a key, or nil if no lock was requested for it.
func (l *lockSet) find(key []byte) *lockedKey {
	if l.keys != nil {
		return l.keys[string(key)]
	}
	for _, k := range l.all {
		if bytes.Equal(k.key, key) {
			return k
		}
	}
	return nil
}

// state returns the state of the lock on a key.
func (l *lockSet) state(key []byte) lockState {
	if k := l.find(key); k != nil {
		return k.state
	}
	return unlocked
}

// recordRequest records that a lock on a key is being requested.
func (l *lockSet) recordRequest(key []byte, forced bool) {
	k := l.find(key)
	if k == nil {
		l.add(&lockedKey{key: key, verifyTS: forced, mayHaveOrphan: forced})
		return
	}
	k.verifyTS, k.mayHaveOrphan = true, k.mayHaveOrphan || forced
}

// listSeen must be called before a key gets a seenTS.
func (l *lockSet) listSeen(k *lockedKey) {
	if k.seenTS == 0 {
		l.seenUnlocked = append(l.seenUnlocked, k.key)
	}
}

func (l *lockSet) add(k *lockedKey) {
	if l.all == nil {
		l.all = make([]*lockedKey, 0, fewKeys)
	}
	l.all = append(l.all, k)
	if len(l.all) <= fewKeys {
		return
	}
	for _, unindexed := range l.all[len(l.keys):] {
		put(&l.keys, unindexed.key, unindexed)
	}
}

func put[V any](m *map[string]V, key []byte, v V) {
	if *m == nil {
		*m = map[string]V{}
	}
	(*m)[string(key)] = v
}

// grant marks a lock as returned to the application, and makes the locked version visible if the version is known.
func (l *lockSet) grant(k *lockedKey) {
	switch {
	case k.state == visible:
	case k.known:
		k.state = visible
		l.publishVersion(k)
	default:
		k.state = granted
	}
}

func (l *lockSet) publishVersion(k *lockedKey) {
	if k.exists {
		l.versions.Set(k.key, k.value)
	} else {
		l.versions.Delete(k.key)
	}
}

// release schedules the release of those keys that are only reserved. The primary is kept if other locks or the
// application refer to it.
func (l *lockSet) release(keys [][]byte) {
	keys = slices.DeleteFunc(slices.Clone(keys), func(key []byte) bool { return l.state(key) != reserved })
	slices.SortFunc(keys, bytes.Compare)
	if i, found := slices.BinarySearchFunc(keys, l.primary, bytes.Compare); found && (l.pinned || l.count > len(keys)) {
		keys = slices.Delete(keys, i, i+1)
	} else if found {
		l.find(l.primary).history, l.primary = formerPrimary, nil
	}
	if len(keys) == 0 {
		return
	}
	for _, key := range keys {
		l.find(key).lock = lock{}
	}
	l.count, l.releasing, l.releasedTS = l.count-len(keys), keys, l.forUpdateTS
}

func (l *lockSet) onRelease(c Cleanup) {
	l.recordCleanup(l.releasing, c)
	l.releasing = nil
}

// maxOrphanProbes is the maximum number of keys in a call for which the session looks for orphan locks, at one request
// per key. The commit detects the orphan locks of larger calls.
const maxOrphanProbes = 8

// recordCleanup records what an Acquire or a Release has left behind on unlocked keys. If the machine still runs, it
// records the cleanup's ID instead.
func (l *lockSet) recordCleanup(keys [][]byte, c Cleanup) {
	l.lateRelease = l.lateRelease || c.LateRelease
	if c.ID != 0 {
		if l.cleanups == nil {
			l.cleanups = map[int][][]byte{}
		}
		l.cleanups[c.ID] = keys
	}
	for _, key := range keys {
		k := l.find(key)
		k.cleanup = c.ID
		if c.ID != 0 {
			continue
		}
		k.mayHaveOrphan = k.mayHaveOrphan || c.Orphans && len(keys) <= maxOrphanProbes
		switch {
		case k.history != perhapsPrimary:
		case c.Locked:
			k.history = formerPrimary
		default:
			k.history = neverPrimary
		}
	}
}

// sorted returns the entries for which the predicate selects is true, in key order.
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
