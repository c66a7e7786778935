package pessimistic

import (
	"bytes"
	"slices"
)

// RetryKeys collects the keys that the retry of a serializable transaction reserves (rule 13). The zero value is empty.
type RetryKeys struct {
	// waits maps each key of a lock call to whether the retry may wait for it. calls lists, for each call, the keys that
	// it has added to waits as true.
	waits map[string]bool
	calls [][][]byte
}

// Add records a lock call that has ended, in any way: a key on which it has failed is the most likely to be contended.
// waits is false if the application has limited the call's lock wait. s is the session that has run the call.
//
// A key is left out if any call has requested it with a limited wait or as shared, since the retry would wait for it
// without a limit, and lock it exclusively. A call with OnlyIfExists adds only the keys that it has locked.
func (r *RetryKeys) Add(s *Session, keys [][]byte, o LockOptions, waits bool) {
	var added [][]byte
	for _, key := range keys {
		switch _, known := r.waits[string(key)]; {
		case !waits || o.Shared:
			put(&r.waits, key, false)
		case !known && (!o.OnlyIfExists || s.Granted(key)):
			put(&r.waits, key, true)
			added = append(added, bytes.Clone(key))
		}
	}
	if added != nil {
		r.calls = append(r.calls, added)
	}
}

// Calls returns the keys for successive calls of [Session.Reserve]. They follow the recorded calls, because the
// application may avoid deadlocks by the order of its calls, and a single call locks its keys in any order.
func (r *RetryKeys) Calls() (calls [][][]byte) {
	for _, keys := range r.calls {
		keys = slices.DeleteFunc(slices.Clone(keys), func(key []byte) bool { return !r.waits[string(key)] })
		if len(keys) > 0 {
			calls = append(calls, keys)
		}
	}
	return calls
}

// Reserve starts to lock keys, which must be sorted and distinct, and advances the read timestamp to their newest
// versions. Only calls of Reserve with other keys may precede it. The locks stay reserved, so a later Lock checks and
// returns a key as if it had locked it. The requests fetch the values, which saves that Lock a round trip.
func (s *Session) Reserve(keys [][]byte) Action {
	c := call{options: LockOptions{Values: true}, reserves: true, targets: make([]lockTarget, len(keys))}
	for i, key := range keys {
		c.targets[i].key = key
	}
	return s.begin(c)
}
