package pessimistic

import (
	"bytes"
	"time"

	"github.com/tikvx/tikvx/ports"
)

// RetryKeys collects the keys that the retry of a serializable transaction reserves (rule 13). The zero value is empty.
//
// The keys are those of a prefix of the run's lock calls. The application may avoid deadlocks by the order of its
// calls, and a retry that skipped one call and repeated a later one would invert that order.
type RetryKeys struct {
	// calls lists, for each call of the prefix, the keys that no earlier call has requested. listed is their set.
	calls  []RetryCall
	listed map[string]bool
	// complete is set once a call has ended the prefix.
	complete bool
}

// RetryCall is a lock call that a retry repeats.
type RetryCall struct {
	Keys [][]byte
	// NoWait is set if the application has limited the call's wait, which it may do to lock keys out of order.
	NoWait bool
}

// Add records a lock call that has ended, in any way: a key on which it has failed is the most likely to be contended.
// waits is false if the application has limited the call's lock wait. s is the session that has run the call.
//
// The prefix ends before the first call that requests a new key in a way that [Session.Reserve] cannot repeat: as
// shared, or with a limited wait and without getting it. A key that OnlyIfExists has skipped is no part of the order.
func (r *RetryKeys) Add(s *Session, keys [][]byte, o LockOptions, waits bool) {
	if r.complete {
		return
	}
	var added [][]byte
	for _, key := range keys {
		if r.listed[string(key)] || waits && o.OnlyIfExists && !s.Granted(key) {
			continue
		}
		if o.Shared || !waits && !s.Granted(key) {
			r.complete = true
			return
		}
		put(&r.listed, key, true)
		added = append(added, bytes.Clone(key))
	}
	if added != nil {
		r.calls = append(r.calls, RetryCall{Keys: added, NoWait: !waits})
	}
}

// Calls returns the keys for successive calls of [Session.Reserve]. A single call would lock them in any order.
// Calls with NoWait only keep the order of later calls, so the list does not end with one.
func (r *RetryKeys) Calls() []RetryCall {
	n := len(r.calls)
	for n > 0 && r.calls[n-1].NoWait {
		n--
	}
	return r.calls[:n]
}

// ReserveLimits bound a retry's wait for its [RetryKeys], which the next run may not need.
type ReserveLimits struct {
	// HolderWait limits the wait for one lock holder. The queue for a hot key may take much longer, and a retry that left
	// it would only join it again with stale reads.
	HolderWait time.Duration
	// Deadline ends all calls of Reserve, and leaves time for a run without the keys.
	Deadline ports.Instant
}

// minHolderWait is how long a retry waits for a lock holder if its earlier runs have taken no time.
const minHolderWait = time.Second

// NewReserveLimits returns the limits for a transaction whose first run started at began. HolderWait grows with the
// time since then, because a holder that runs the same function needs about as long as a run.
func NewReserveLimits(began, now, deadline ports.Instant) ReserveLimits {
	quarter := max(deadline.Sub(now)/4, time.Millisecond)
	return ReserveLimits{HolderWait: min(minHolderWait+now.Sub(began), quarter), Deadline: deadline.Add(-quarter)}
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
