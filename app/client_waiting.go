package app

import (
	"bytes"
	"cmp"
	"slices"
)

// Waiting returns the locks of other transactions that the client's calls wait for now, ordered by key. It shows why
// calls are slow, and sends no request; [Admin.LockWaits] asks the stores for the lock waits of all clients. Safe for
// concurrent use.
//
// A lock is listed from a store's report of it until the blocked request gets its next response. A store reports a lock
// to a pessimistic lock request only after a wait of up to a second. Waiter is a read timestamp for reads. Holder is 0
// for a lock call that queues behind another call of this client for the same keys.
func (c *Client) Waiting() []Wait {
	var waits []Wait
	for _, b := range c.driver.Blockers() {
		for _, k := range b.Keys {
			waits = append(waits, Wait{Waiter: b.Waiter, Holder: b.Holder, Key: bytes.Clone(k)})
		}
	}
	waits = c.lockQueues.appendWaits(waits)
	slices.SortFunc(waits, func(x, y Wait) int {
		return cmp.Or(bytes.Compare(x.Key, y.Key), cmp.Compare(x.Waiter, y.Waiter), cmp.Compare(x.Holder, y.Holder))
	})
	return waits
}

// appendWaits appends a Wait for each key of each call that has not been admitted yet.
func (qs *lockQueues) appendWaits(waits []Wait) []Wait {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	for _, q := range qs.queues {
		for _, w := range q.waiting {
			for _, k := range w.keys {
				waits = append(waits, Wait{Waiter: w.startTS, Key: bytes.Clone(k)})
			}
		}
	}
	return waits
}
