package app

import (
	"context"
	"time"

	"github.com/tikvx/tikvx/app/drive"
	"github.com/tikvx/tikvx/core/pessimistic"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/txn"
	"github.com/tikvx/tikvx/ports"
)

// releaseWait is how long a running transaction waits for the release of some of its locks. It is short because other
// transactions may be waiting for its remaining locks.
const releaseWait = 100 * time.Millisecond

// abortIfIdle rolls back a pessimistic or pipelined transaction of a closed client, unless a call is using it
// exclusively.
func (t *Txn) abortIfIdle(ctx context.Context) {
	if (t.locks != nil || t.flusher != nil) && t.guard.tryAbort() == guardOK {
		t.closedByClient.Store(true)
		t.releaseLocks(ctx)
	}
}

// releaseLocks releases the locks of a finished transaction, unless a commit has taken them over.
func (t *Txn) releaseLocks(ctx context.Context) {
	c, l := t.snapshot.client, t.locks
	if t.flusher != nil {
		t.flusher.rollback(ctx)
		return
	}
	if l == nil || c.driver.Enter() != nil {
		return
	}
	defer c.driver.Leave()
	l.mu.Lock()
	keys, forUpdateTS := l.session.Close()
	l.finished = true
	l.mu.Unlock()
	t.stopHeartbeat()
	l.releaseGCHold()
	if len(keys) > 0 {
		t.releaseKeys(ctx, keys, forUpdateTS, c.settings.timeout)
	}
}

// releaseKeys releases pessimistic locks whose for_update_ts is at most ts. If ctx is done or the wait elapses first,
// the release continues in the background.
func (t *Txn) releaseKeys(
	ctx context.Context, keys [][]byte, ts ports.Timestamp, wait time.Duration,
) pessimistic.Cleanup {
	c := t.snapshot.client
	o := poolsOf(c).lockReleases.Op()
	o.Machine.Init(txn.ReleaseParams{
		StartTS: t.startTS, Began: t.began, Keys: keys, ForUpdateTS: ts, Attributes: t.snapshot.options.attributes,
		Deadline: min(c.deadline(ctx), c.driver.Now().Add(wait)), // its timer stays in memory until it fires
	})
	o.Machine.cleanup = nil
	runErr := o.Run(ctx) // if the client is closed, the locks expire instead
	result := pessimistic.Cleanup{Orphans: runErr != nil || o.Machine.Trouble() != nil}
	if runErr == nil && !o.Machine.Done() {
		result.ID, o.Machine.cleanup = t.locks.newCleanup()
	}
	o.Release()
	return result
}

// cleanup tracks a machine that is releasing keys in the background. result is set before done is woken.
type cleanup struct {
	done   drive.Nap
	result pessimistic.Cleanup
}

func (l *txnLocks) newCleanup() (int, *cleanup) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.cleanups == nil {
		l.cleanups = map[int]*cleanup{}
	}
	l.lastCleanupID++
	l.cleanups[l.lastCleanupID] = new(cleanup)
	return l.lastCleanupID, l.cleanups[l.lastCleanupID]
}

// awaitCleanup blocks until a cleanup is done. This is not a wait for another transaction, so the call's deadline
// applies and the lock wait timeout does not.
func (t *Txn) awaitCleanup(
	ctx context.Context, op string, id int, deadline ports.Instant,
) (pessimistic.Cleanup, error) {
	c, l := t.snapshot.client, t.locks
	l.mu.Lock()
	awaited := l.cleanups[id]
	l.mu.Unlock()
	f := sm.Failure{Code: sm.FailDeadline, Text: "an earlier call of the transaction is still releasing the key"}
	switch {
	case c.driver.Nap(ctx, &awaited.done, deadline):
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.cleanups, id)
		return awaited.result, nil
	case c.closed.Load():
		return pessimistic.Cleanup{}, refused(op, ErrClosed, "", "")
	case ctx.Err() != nil:
		f.Code = sm.FailCancelled
	}
	return pessimistic.Cleanup{}, t.lockError(ctx, op, nil, &f)
}

// acquireMachine wraps [txn.Acquire]. It reports responses to the lock wait queue, and signals the end of its
// background cleanup.
type acquireMachine struct {
	txn.Acquire
	waiter  *lockWaiter
	cleanup *cleanup
}

// Step implements [sm.Machine].
func (a *acquireMachine) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	if a.waiter != nil && (ev.Kind == ports.EventReply || ev.Kind == ports.EventTimestamp) {
		a.waiter.recordReply(ev.Now)
	}
	if a.Acquire.Step(env, ev, out); a.cleanup != nil && a.Done() {
		a.cleanup.result = pessimistic.AcquireResult(&a.Acquire).Cleanup
		a.cleanup.done.Wake()
		a.cleanup = nil
	}
}

// releaseMachine wraps [txn.Release], and signals the end of its background cleanup.
type releaseMachine struct {
	txn.Release
	cleanup *cleanup
}

// Step implements [sm.Machine].
func (r *releaseMachine) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	if r.Release.Step(env, ev, out); r.cleanup != nil && r.Done() {
		r.cleanup.result.Orphans = r.Trouble() != nil
		r.cleanup.done.Wake()
		r.cleanup = nil
	}
}
