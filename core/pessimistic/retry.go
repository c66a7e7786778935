package pessimistic

import (
	"bytes"
	"slices"
)

// RetryKeys collects the keys that the retry of a serializable transaction reserves (rule 13). The zero value is empty.
type RetryKeys struct {
	// waits maps each key of a lock call to whether the retry may wait for it. keys lists those that were ever true.
	keys  [][]byte
	waits map[string]bool
}

// Add records a lock call that has ended, in any way: a key on which it has failed is the most likely to be contended.
// waits is false if the application has limited the call's lock wait. s is the session that has run the call.
//
// A key is left out if any call has requested it with a limited wait or as shared, since the retry would wait for it
// without a limit, and lock it exclusively. A call with OnlyIfExists adds only the keys that it has locked.
func (r *RetryKeys) Add(s *Session, keys [][]byte, o LockOptions, waits bool) {
	for _, key := range keys {
		switch _, known := r.waits[string(key)]; {
		case !waits || o.Shared:
			put(&r.waits, key, false)
		case !known && (!o.OnlyIfExists || s.Granted(key)):
			put(&r.waits, key, true)
			r.keys = append(r.keys, bytes.Clone(key))
		}
	}
}

// Sorted returns the keys for [Session.Reserve].
func (r *RetryKeys) Sorted() (keys [][]byte) {
	for _, key := range r.keys {
		if r.waits[string(key)] {
			keys = append(keys, key)
		}
	}
	slices.SortFunc(keys, bytes.Compare)
	return keys
}

// Reserve starts to lock keys, which must be sorted and distinct, and advances the read timestamp to their newest
// versions. It must precede all reads, writes and other calls. The locks stay reserved, so a later Lock checks and
// returns a key as if it had locked it. The requests fetch the values, which saves that Lock a round trip.
func (s *Session) Reserve(keys [][]byte) Action {
	c := call{options: LockOptions{Values: true}, reserves: true, targets: make([]lockTarget, len(keys))}
	for i, key := range keys {
		c.targets[i].key = key
	}
	return s.begin(c)
}
