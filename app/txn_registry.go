package app

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
)

// txnRegistry is the set of a client's transactions that hold locks on the stores. A caller that removes a transaction
// must commit it or release its locks.
type txnRegistry struct {
	mu   sync.Mutex
	txns map[*Txn]struct{}
}

func (r *txnRegistry) add(t *Txn) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.txns == nil {
		r.txns = map[*Txn]struct{}{}
	}
	r.txns[t] = struct{}{}
}

func (r *txnRegistry) remove(t *Txn) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	_, found := r.txns[t]
	delete(r.txns, t)
	return found
}

// any returns an arbitrary registered transaction, or nil if there is none.
func (r *txnRegistry) any() *Txn {
	r.mu.Lock()
	defer r.mu.Unlock()
	for t := range r.txns {
		return t
	}
	return nil
}

// enterDriver registers a call that takes or uses locks; after success the caller must call driver.Leave. Close waits
// for registered calls, and therefore finds every lock that they take.
func (c *Client) enterDriver(op string) error {
	if c.driver.Enter() != nil {
		return newError(op, ErrClosed, "", "")
	}
	if c.closed.Load() {
		c.driver.Leave()
		return newError(op, ErrClosed, "", "")
	}
	return nil
}

// abortIdle rolls back the transactions that no call is using exclusively, because other calls may be waiting for their
// locks. Each remaining transaction is rolled back when its call returns.
func (r *txnRegistry) abortIdle(ctx context.Context) {
	r.mu.Lock()
	all := slices.Collect(maps.Keys(r.txns))
	r.mu.Unlock()
	slices.SortFunc(all, func(a, b *Txn) int { return cmp.Compare(a.startTS, b.startTS) })
	for _, t := range all {
		t.abortIfIdle(ctx)
	}
}

// abortAll rolls back all registered transactions. Close calls it when the client rejects new calls and no call is
// running.
func (r *txnRegistry) abortAll(ctx context.Context) {
	for t := r.any(); t != nil; t = r.any() {
		t.guard.forceAbort()
		t.releaseLocks(ctx)
	}
}
