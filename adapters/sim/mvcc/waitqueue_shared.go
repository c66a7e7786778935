package mvcc

import (
	"slices"
	"time"

	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/ports/enum"
)

// This file has master's rules for the queue of a key with a shared lock (src/storage/lock_manager/
// lock_waiting_queue.rs). Waiting writers hold new readers back, one holder at a time may wait to upgrade, and the
// queue has a capacity.

// UpgradeReservation is the longest time for which new readers are held back while a woken upgrader retries
// (DEFAULT_UPGRADE_RESERVATION_DURATION_MS).
const UpgradeReservation = 200 * time.Millisecond

// queueCapacity returns how many requests may wait for a shared lock with so many holders (shared_wait_capacity).
func queueCapacity(holders int) int { return min(1024, 16384/max(holders, 1)) }

// Dismissal is a waiter that has left its queue although the key was not released to it.
type Dismissal struct {
	Waiter
	Reason DismissalReason
}

// DismissalReason says why a waiter has left its queue.
type DismissalReason uint8

// The reasons of a [Dismissal]. With MayRetry the waiter gets a write conflict without timestamps, with LockLost the
// error SharedLockLost, and with QueueFull the region error ServerIsBusy.
const (
	MayRetry DismissalReason = iota
	LockLost
	QueueFull
)

// String implements [fmt.Stringer].
func (r DismissalReason) String() string {
	return enum.Name(r, "DismissalReason", []string{MayRetry: "may retry", LockLost: "lock lost", QueueFull: "queue full"})
}

// Dismissed returns the waiters that were dismissed since the last call. The caller must respond to them.
func (q *WaitQueues) Dismissed() []Dismissal {
	list := q.dismissed
	q.dismissed = nil
	return list
}

// dismiss dequeues the waiters that match.
func (q *WaitQueues) dismiss(k *waitQueue, reason DismissalReason, match func(Waiter) bool) {
	k.waiters = slices.DeleteFunc(k.waiters, func(w Waiter) bool {
		if !match(w) {
			return false
		}
		q.dismissed = append(q.dismissed, Dismissal{w, reason})
		q.count--
		return true
	})
}

func isUpgrade(w Waiter) bool { return w.Upgrade }

// upgrader returns the waiting upgrader, or nil.
func (k *waitQueue) upgrader() *Waiter {
	if i := slices.IndexFunc(k.waiters, isUpgrade); i >= 0 {
		return &k.waiters[i]
	}
	return nil
}

// Enter is [WaitQueues.Push] for a new request that has met the lock l. Instead of queueing it, master returns an error
// if an upgrade is already in progress, or reports that the queue is full (push_lock_wait).
func (q *WaitQueues) Enter(w Waiter, l *Lock) (err *ports.KeyError, full bool) {
	if q.TiKV85 {
		w.Upgrade = false
		q.Push(w)
		return nil, false
	}
	k := q.queue(w.Key)
	defer q.deleteIfEmpty(w.Key, k)
	k.holders = l.Shared()
	if w.Upgrade {
		if err := k.upgradeConflict(&w); err != nil {
			return err, false
		}
	}
	if (w.Shared || l.isShared()) && len(k.waiters) >= queueCapacity(len(k.holders)) {
		return nil, true
	}
	if w.Upgrade {
		k.reserved = 0
	}
	w.heldBack = w.Shared && l.isShared() && !l.ShrinkOnly()
	q.Push(w)
	return nil, false
}

// upgradeConflict returns the error for an upgrader that may not wait, or nil. Two waiting upgraders would deadlock,
// since each keeps its shared lock.
func (k *waitQueue) upgradeConflict(w *Waiter) *ports.KeyError {
	err := &ports.KeyError{Kind: ports.KeySecondUpgrader, Key: w.Key, StartTS: w.StartTS}
	switch first := k.upgrader(); {
	case first != nil:
		err.LockTS = first.StartTS
	case k.reserved != 0 && k.reserved != w.StartTS:
		err.LockTS = k.reserved
	default:
		return nil
	}
	if err.LockTS == w.StartTS {
		err.Kind = ports.KeyUpgradeInFlight
	}
	return err
}

// BlocksReaders reports whether new requests must not join a key's shared lock, because a writer or an upgrader waits
// for it, or a woken upgrader is about to retry (blocks_shared_admission). q may be nil.
func (q *WaitQueues) BlocksReaders(key []byte) bool {
	if q == nil || q.TiKV85 {
		return false
	}
	k := q.queues[string(key)]
	return k != nil && k.blocksReaders()
}

func (k *waitQueue) blocksReaders() bool {
	return k.reserved != 0 || slices.ContainsFunc(k.waiters, func(w Waiter) bool { return !w.Shared })
}

// admitReaders dismisses the readers that were held back, if the key has a shared lock that they may now join
// (retry_readers_if_open).
func (q *WaitQueues) admitReaders(k *waitQueue) {
	if len(k.holders) > 0 && !k.blocksReaders() {
		q.dismiss(k, MayRetry, func(w Waiter) bool { return w.heldBack })
	}
}

// Update tells a key's queue that the key has a new lock l, or other holders (update_lock_wait). If that wakes an
// upgrader, Update returns the alarm that ends its reservation, for the caller to set.
func (q *WaitQueues) Update(key []byte, l *Lock, now ports.Instant) (alarm Alarm) {
	k := q.queues[string(key)]
	if k == nil || q.TiKV85 {
		return Alarm{}
	}
	k.holders = l.Shared()
	if !l.isShared() || l.Of(k.reserved) == nil {
		k.reserved = 0
	}
	switch w := k.upgrader(); {
	case w == nil:
	case l.Of(w.StartTS) == nil:
		q.dismiss(k, LockLost, isUpgrade)
	case !l.isShared():
		q.dismiss(k, MayRetry, isUpgrade) // another attempt has upgraded the lock
	case len(k.holders) == 1:
		q.lastAlarmID++
		k.reserved = w.StartTS
		k.reservation = q.lastAlarmID
		alarm = Alarm{Key: key, At: now.Add(min(w.Timeout, UpgradeReservation)), id: k.reservation}
		q.dismiss(k, MayRetry, isUpgrade)
	}
	if l.isShared() {
		for i := range k.waiters {
			w := &k.waiters[i]
			w.heldBack = w.heldBack || w.Shared && !l.ShrinkOnly()
		}
		q.admitReaders(k)
		q.trim(k)
	}
	q.deleteIfEmpty(key, k)
	return alarm
}

// trim dismisses the latest arrivals from a queue whose capacity has shrunk, because the lock has gained holders.
func (q *WaitQueues) trim(k *waitQueue) {
	capacity := queueCapacity(len(k.holders))
	if len(k.waiters) <= capacity {
		return
	}
	var tokens []uint64
	for i := range k.waiters {
		tokens = append(tokens, k.waiters[i].Token)
	}
	slices.Sort(tokens)
	q.dismiss(k, QueueFull, func(w Waiter) bool { return w.Token >= tokens[capacity] })
	q.admitReaders(k)
}

// EndReservation ends a transaction's reservation of a key, if it has one (release_upgrade_reservation_if_owner).
func (q *WaitQueues) EndReservation(key []byte, owner ports.Timestamp) {
	k := q.queues[string(key)]
	if k == nil || k.reserved == 0 || k.reserved != owner {
		return
	}
	k.reserved = 0
	q.admitReaders(k)
	q.deleteIfEmpty(key, k)
}
