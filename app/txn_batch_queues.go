package app

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/tikvx/tikvx/core/batch"
	"github.com/tikvx/tikvx/ports"
)

// batcher holds the queues in which the calls of [Client.Batch] take turns.
type batcher struct {
	// once sets allowed and the queues' limit.
	once    sync.Once
	allowed bool
	// hasRuns is set once a context may belong to a [batchRun]. outsideReads then counts the reads outside those runs.
	hasRuns      atomic.Bool
	outsideReads atomic.Uint64

	// mu guards the queues, their calls and their rounds; see [Client.changeQueues].
	mu     sync.Mutex
	queues batch.Queues
}

// sharesCommits reports whether the client's options allow shared transactions.
func (c *Client) sharesCommits() bool {
	b := &c.batcher
	b.once.Do(func() {
		hooks := c.txnCallSettings(nil).hooksOn(c)
		b.allowed = !slices.ContainsFunc(c.settings.txnDefaults, needsOwnTxn) && (hooks == nil || !hooks.Admits())
		b.queues.TxnSize = c.bufferLimits.Total
		b.hasRuns.Store(b.allowed)
	})
	return b.allowed && c.settings.pacer == nil
}

// needsOwnTxn reports whether an option rules a shared transaction out. That holds for all but the listed ones.
func needsOwnTxn(o TxnOption) bool {
	switch o.(type) {
	case nil, serializable, twoPhaseOnly, causalConsistency, blockReaders, commitAfter, commitWithin, failOnLock,
		splitLargeWrites, cacheTxnReads, txnSource, allowDiskFull,
		priorityOption, notFillCache, resourceTag, requestSource, resourceGroup, unlimitedOption, idsOption, callOption,
		reportCost, replicaRead, preferStores, busyThreshold, attemptTimeout, votersOnly:
		return false
	}
	return true
}

// noteOutsideRead counts a read that belongs to no run.
func (b *batcher) noteOutsideRead() {
	if b.hasRuns.Load() {
		b.outsideReads.Add(1)
	}
}

// waker is a goroutine's current wait.
type waker interface{ Wake() }

// changeQueues calls change with the batcher's mutex held. It then wakes the goroutines that can go on, and starts the
// new rounds.
func (c *Client) changeQueues(change func(q *batch.Queues, now ports.Instant)) {
	b, now := &c.batcher, c.driver.Now()
	var wakers []waker
	var rounds []*batchRound
	b.mu.Lock()
	change(&b.queues, now)
	changes := b.queues.Advance(now)
	for _, r := range changes.Rounds {
		rounds = append(rounds, newBatchRound(c, r, now))
	}
	for _, call := range changes.Calls {
		if m := call.Caller.(*batchMember); m.wait != nil {
			wakers, m.wait = append(wakers, m.wait), nil
		}
	}
	for _, due := range changes.Due {
		if r, _ := due.Driver.(*batchRound); r != nil && r.wait != nil && due.CloseAt() < r.waitUntil {
			wakers, r.wait = append(wakers, r.wait), nil
		}
	}
	b.mu.Unlock()
	for _, w := range wakers {
		w.Wake()
	}
	for _, r := range rounds {
		r.start()
	}
}
