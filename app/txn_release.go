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

// releaseTime is how long a transaction that goes on waits until locks are released. It may have other locks for which
// others are waiting.
const releaseTime = 100 * time.Millisecond

// releaseIdle ends the transaction of a closed client and gives its locks up, unless a call uses it.
func (t *Txn) releaseIdle(ctx context.Context) {
	if (t.locks != nil || t.pipe != nil) && t.gate.abandon() == entered {
		t.closed.Store(true)
		t.unlock(ctx)
	}
}

// unlock releases the locks of a transaction that has ended, unless a commit has taken them over.
func (t *Txn) unlock(ctx context.Context) {
	c, l := t.snapshot.client, t.locks
	if t.pipe != nil {
		t.pipe.rollback(ctx)
		return
	}
	if l == nil || c.driver.Enter() != nil {
		return
	}
	defer c.driver.Leave()
	l.mu.Lock()
	keys, forUpdateTS := l.session.Close()
	l.ended = true
	l.mu.Unlock()
	t.stopHeartbeat()
	l.leaveHold()
	if len(keys) > 0 {
		t.release(ctx, keys, forUpdateTS, c.settings.timeout)
	}
}

// release unlocks keys that were locked at a timestamp or before. When ctx ends or the wait is over, that goes on in
// the background.
func (t *Txn) release(ctx context.Context, keys [][]byte, at ports.Timestamp, wait time.Duration) pessimistic.Cleanup {
	c := t.snapshot.client
	o := poolsOf(c).releases.Op()
	o.Machine.Init(txn.ReleaseParams{
		StartTS: t.start, Began: t.began, Keys: keys, ForUpdateTS: at, Attributes: t.snapshot.options.attributes,
		Deadline: min(c.deadline(ctx), c.driver.Now().Add(wait)), // an alarm that stays in memory until then
	})
	o.Machine.cleanup = nil
	run := o.Run(ctx) // the locks expire if the client is closed
	left := pessimistic.Cleanup{Orphans: run != nil || o.Machine.Trouble() != nil}
	if run == nil && !o.Machine.Done() {
		left.ID, o.Machine.cleanup = t.locks.newCleanup()
	}
	o.Release()
	return left
}

// cleanup is a machine that releases keys in the background. result is set before done is woken.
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
	l.lastCleanup++
	l.cleanups[l.lastCleanup] = new(cleanup)
	return l.lastCleanup, l.cleanups[l.lastCleanup]
}

// awaitCleanup waits until a cleanup is done. It waits for no other transaction, so that only the deadline bounds it.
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

// acquirer is the machine that locks keys. It reports its responses to the client's queue, and the end of its cleanup.
type acquirer struct {
	txn.Acquire
	place   *queuePlace
	cleanup *cleanup
}

// Step implements [sm.Machine].
func (a *acquirer) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	if a.place != nil && (ev.Kind == ports.EventReply || ev.Kind == ports.EventTimestamp) {
		a.place.answered(ev.Now)
	}
	if a.Acquire.Step(env, ev, out); a.cleanup != nil && a.Done() {
		a.cleanup.result = pessimistic.AcquireResult(&a.Acquire).Cleanup
		a.cleanup.done.Wake()
		a.cleanup = nil
	}
}

// releaser is the machine that releases keys. It reports the end of its cleanup.
type releaser struct {
	txn.Release
	cleanup *cleanup
}

// Step implements [sm.Machine].
func (r *releaser) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	if r.Release.Step(env, ev, out); r.cleanup != nil && r.Done() {
		r.cleanup.result.Orphans = r.Trouble() != nil
		r.cleanup.done.Wake()
		r.cleanup = nil
	}
}
