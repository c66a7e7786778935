package mvcc

import (
	"slices"
	"time"

	"github.com/tikvx/tikvx/ports"
)

// WakeDelay is the delay between a key's last release and the wake-up of its remaining waiters
// (src/server/lock_manager/config.rs: wake_up_delay_duration).
const WakeDelay = 20 * time.Millisecond

// Waiter is a request that waits for the lock of one key (src/storage/lock_manager/lock_waiting_queue.rs:
// LockWaitEntry).
type Waiter struct {
	// Token identifies the waiter uniquely. Later requests have greater tokens.
	Token   uint64
	Key     []byte
	StartTS ports.Timestamp
	// A Resumable waiter continues when it is woken. Any other waiter gets an error, so that its client retries. A Shared
	// waiter requests a shared lock.
	Resumable, Shared bool
	// Upgrade is set if the waiter holds the key's shared lock, and waits until it is the only holder. Timeout, the
	// longest that it waits, also limits its reservation.
	Upgrade bool
	Timeout time.Duration

	// heldBack is set for a shared waiter that retries once no writer waits for the key's shared lock
	// (admission_blocked_readers).
	heldBack bool
	// round is the queue's round when the waiter was first pushed. It is valid if queued is true.
	round  int
	queued bool
}

// WaitQueues are the queues of one store, one for each key (lock_waiting_queue.rs: LockWaitQueues). The transaction
// that began first is woken first. The zero value has no waiters.
type WaitQueues struct {
	// TiKV85 selects the rules of TiKV 8.5, whose queues know nothing of a shared lock's holders.
	TiKV85 bool

	dismissed   []Dismissal
	queues      map[string]*waitQueue
	lastAlarmID uint64
	count       int
}

// waitQueue is the queue of one key (lock_waiting_queue.rs: KeyLockWaitState).
type waitQueue struct {
	// waiters ascend by StartTS; requests of one transaction stay in the order of their arrival.
	waiters []Waiter
	// round counts the non-resumable waiters that releases have woken.
	round int
	// last is the key's most recent release.
	last Release
	// alarm is the ID of the pending alarm, or 0. due is the time at which it fires.
	alarm uint64
	due   ports.Instant
	// holders are the members of the key's shared lock as the queue last saw it, or nil. TiKV 8.5 has none.
	holders []Lock
	// reserved is the start_ts of a woken upgrader that has not retried yet, or 0. reservation is the ID of the alarm that
	// ends its reservation.
	reserved    ports.Timestamp
	reservation uint64
}

// Alarm is the time at which a release of a key wakes further waiters, or at which an upgrader's reservation ends.
type Alarm struct {
	Key []byte
	At  ports.Instant
	id  uint64
}

// Len returns the number of waiters.
func (q *WaitQueues) Len() int { return q.count }

// Idle reports whether no request waits and no upgrader has a reservation.
func (q *WaitQueues) Idle() bool { return len(q.queues) == 0 }

// Push adds a waiter to its key's queue (push_lock_wait).
func (q *WaitQueues) Push(w Waiter) {
	k := q.queue(w.Key)
	if !w.queued {
		w.round, w.queued = k.round, true
	}
	i := len(k.waiters)
	for i > 0 && k.waiters[i-1].StartTS > w.StartTS {
		i--
	}
	k.waiters = slices.Insert(k.waiters, i, w)
	q.count++
}

// queue returns a key's queue, which it creates if necessary.
func (q *WaitQueues) queue(key []byte) *waitQueue {
	if q.queues == nil {
		q.queues = map[string]*waitQueue{}
	}
	k := q.queues[string(key)]
	if k == nil {
		k = &waitQueue{}
		q.queues[string(key)] = k
	}
	return k
}

// Release dequeues the waiters that a key's release wakes: the first waiter and, if it is shared, the shared waiters
// directly behind it (pop_for_waking_up). If a woken waiter is not resumable and others remain, Release returns an
// alarm for the caller to set. If an alarm is already pending, Release postpones it instead. A waiting upgrader has
// lost its lock, and is dismissed (clear_admission_state_for_released_keys).
func (q *WaitQueues) Release(r Release, now ports.Instant) (woken []Waiter, alarm Alarm) {
	k := q.queues[string(r.Key)]
	if k == nil {
		return nil, Alarm{}
	}
	k.last = r
	k.holders = nil
	k.reserved = 0
	q.dismiss(k, LockLost, isUpgrade)
	restarted := false
	for len(k.waiters) > 0 {
		first := k.waiters[0]
		if len(woken) > 0 && !(woken[0].Shared && first.Shared) {
			break
		}
		woken = append(woken, q.pop(k, 0))
		if !first.Resumable {
			k.round++
			restarted = true
		}
	}
	if restarted && len(k.waiters) > 0 {
		k.due = now.Add(WakeDelay)
		if k.alarm == 0 {
			q.lastAlarmID++
			k.alarm = q.lastAlarmID
			alarm = Alarm{Key: r.Key, At: k.due, id: k.alarm}
		}
	}
	q.deleteIfEmpty(r.Key, k)
	return woken, alarm
}

// Ring handles an alarm that fires. It dequeues the waiters that were already queued at the key's last release, up to
// and including the first resumable one. The non-resumable waiters must retry. If the alarm was postponed, Ring
// dequeues nothing and returns the alarm with its new time (async_delayed_notify_all, delayed_notify_all). TiKV 8.5
// stops at the first waiter that has arrived since the release, and master passes over it.
func (q *WaitQueues) Ring(a Alarm, now ports.Instant) (woken []Waiter, last Release, again Alarm) {
	k := q.queues[string(a.Key)]
	switch {
	case k != nil && k.reservation == a.id:
		q.EndReservation(a.Key, k.reserved)
		return nil, Release{}, Alarm{}
	case k == nil || k.alarm != a.id:
		return nil, Release{}, Alarm{}
	case now < k.due:
		a.At = k.due
		return nil, Release{}, a
	}
	k.alarm = 0
	for i := 0; i < len(k.waiters); {
		if k.waiters[i].round >= k.round {
			if q.TiKV85 {
				break
			}
			i++
			continue
		}
		woken = append(woken, q.pop(k, i))
		if woken[len(woken)-1].Resumable {
			break
		}
	}
	q.admitReaders(k)
	q.deleteIfEmpty(a.Key, k)
	return woken, k.last, Alarm{}
}

// Remove takes a waiter out (remove_by_token).
func (q *WaitQueues) Remove(key []byte, token uint64) {
	k := q.queues[string(key)]
	if k == nil {
		return
	}
	n := len(k.waiters)
	k.waiters = slices.DeleteFunc(k.waiters, func(w Waiter) bool { return w.Token == token })
	q.count -= n - len(k.waiters)
	q.admitReaders(k)
	q.deleteIfEmpty(key, k)
}

// At returns a key's waiters in wake-up order. The result is valid until the next modification.
func (q *WaitQueues) At(key []byte) []Waiter {
	if k := q.queues[string(key)]; k != nil {
		return k.waiters
	}
	return nil
}

// pop dequeues the i-th waiter.
func (q *WaitQueues) pop(k *waitQueue, i int) Waiter {
	w := k.waiters[i]
	k.waiters = slices.Delete(k.waiters, i, i+1)
	q.count--
	return w
}

// deleteIfEmpty deletes a queue that has no waiters and no reservation, which also resets its round and cancels its
// alarm.
func (q *WaitQueues) deleteIfEmpty(key []byte, k *waitQueue) {
	if len(k.waiters) == 0 && k.reserved == 0 {
		delete(q.queues, string(key))
	}
}
