package app

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/tikvx/tikvx/ports"
)

// txnRegistry is the set of a client's transactions that hold locks on the stores. A caller that removes a transaction
// must commit it or release its locks.
type txnRegistry struct {
	mu   sync.Mutex
	txns map[*Txn]struct{}
	// nextCheck is the earliest instant of the next search for unfinished transactions.
	nextCheck ports.Instant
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

// A transaction that is dropped without Commit or Rollback is harmless unless it holds locks: the client then sends
// heartbeats for an hour, and other transactions wait. To help find such leaks, the client records the call stack of a
// transaction's first lock, which is cheap compared with the request. It logs a warning for a transaction that has held
// locks for unfinishedAge. The search runs when another transaction locks its first key, and when the client is closed.

// unfinishedAge is how long a transaction holds locks before it is reported as unfinished. It is also the minimum
// interval between searches for such transactions.
const unfinishedAge = time.Minute

// lockSite records the time and the call stack of a transaction's first lock.
type lockSite struct {
	at       ports.Instant
	callers  [12]uintptr
	reported bool
}

// recordFirstLock records the lockSite of a transaction, and reports other transactions that have held locks for too
// long. It must be called before the transaction is added to the registry.
func (c *Client) recordFirstLock(t *Txn) {
	if c.settings.logger == nil {
		return
	}
	now := c.driver.Now()
	if !t.managed {
		s := &lockSite{at: now}
		runtime.Callers(2, s.callers[:])
		t.firstLock = s
	}
	if c.openTxns.checkDue(now) {
		c.reportUnfinished(now)
	}
}

// reportUnfinished logs a warning, once, for each transaction that has held locks for unfinishedAge.
func (c *Client) reportUnfinished(now ports.Instant) {
	if c.settings.logger == nil {
		return
	}
	for _, t := range c.openTxns.takeUnfinished(now) {
		s := t.firstLock
		c.settings.logger.LogAttrs(context.Background(), slog.LevelWarn, "a transaction has locks and was not ended",
			slog.Uint64("start", uint64(t.startTS)), slog.Duration("locked for", now.Sub(s.at)),
			slog.String("locked at", s.location()))
	}
}

// checkDue reports whether it is time to search for unfinished transactions. If so, it schedules the next search.
func (r *txnRegistry) checkDue(now ports.Instant) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if now < r.nextCheck {
		return false
	}
	r.nextCheck = now.Add(unfinishedAge)
	return true
}

// takeUnfinished returns the transactions to report, oldest first, and marks them as reported.
func (r *txnRegistry) takeUnfinished(now ports.Instant) []*Txn {
	r.mu.Lock()
	defer r.mu.Unlock()
	var old []*Txn
	for t := range r.txns {
		if s := t.firstLock; s != nil && !s.reported && now.Sub(s.at) >= unfinishedAge {
			s.reported = true
			old = append(old, t)
		}
	}
	slices.SortFunc(old, func(a, b *Txn) int { return cmp.Compare(a.startTS, b.startTS) })
	return old
}

// location returns the file and line of the application's call into this package.
func (s *lockSite) location() string {
	frames := runtime.CallersFrames(s.callers[:])
	for {
		f, more := frames.Next()
		if !more || !strings.HasPrefix(f.Function, "github.com/tikvx/tikvx/app.") {
			return fmt.Sprintf("%s:%d", f.File, f.Line)
		}
	}
}
