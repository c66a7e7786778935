package exhaust

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/lease"
)

const leaseKey = "lease"

// A runner runs one task, from its start to its end or its kill.
type runner struct {
	notes
	program     program
	db          *app.Client
	snapshot    *app.Snapshot
	lease       *lease.Lease
	variable    *byte
	hasDeadline bool
}

func (r *runner) run(ctx context.Context, t task, log *string) (err error) {
	*log += started
	r.log = *log
	time.Sleep(t.offset) // virtual time
	if !t.inner {
		return r.runOps(ctx, t.ops, log)
	}
	var group sync.WaitGroup
	group.Go(func() { err = r.runOps(ctx, t.ops, log) })
	group.Wait()
	return err
}

// runOps appends to log after each op, so that the log survives a kill.
func (r *runner) runOps(ctx context.Context, ops []op, log *string) error {
	for i, o := range ops {
		if !o.when.holds(r.last) {
			continue
		}
		if o.verb == deadline {
			ctx, cancel := context.WithTimeout(ctx, r.duration(o))
			defer cancel()
			r.hasDeadline = true
			return r.runOps(ctx, ops[i+1:], log)
		}
		before := r.notes
		err := r.runOp(ctx, o)
		for r.program.persistent && errors.Is(err, app.ErrUnavailable) && app.OutcomeOf(err) != app.Unknown {
			err = r.runOp(ctx, o)
		}
		if err != nil {
			event := r.eventOf(err)
			if event == "" {
				return err
			}
			r.notes = before
			r.log += event
		}
		*log = r.log
		if o.verb == lead && r.lease == nil {
			break
		}
	}
	return nil
}

// eventOf returns what the log says about an error, or "" if no program expects that error.
func (r *runner) eventOf(err error) string {
	switch {
	case r.program.tick == 0:
		return ""
	case app.OutcomeOf(err) == app.Unknown:
		return unknown
	case r.hasDeadline && errors.Is(err, context.DeadlineExceeded), errors.Is(err, lease.ErrLost):
		return failed
	case errors.Is(err, app.ErrLocked), errors.Is(err, app.ErrLockTimeout), errors.Is(err, lease.ErrHeld):
		return refused
	}
	return ""
}

func (r *runner) duration(o op) time.Duration { return time.Duration(o.ticks) * r.program.tick }

func (r *runner) runOp(ctx context.Context, o op) error {
	switch {
	case o.verb == sleep:
		time.Sleep(r.duration(o))
	case o.verb == assign:
		*r.variable = o.value
	case o.verb == inspect:
		r.read(string(*r.variable))
	case r.program.raw:
		return r.callRaw(ctx, o)
	default:
		return r.call(ctx, o)
	}
	return nil
}

func (r *runner) callRaw(ctx context.Context, o op) error {
	raw, key, value, ttl := r.db.Raw(app.Atomic()), keyOf(o.key), []byte{o.value}, app.TTL(r.duration(o))
	switch {
	case o.verb == get:
		return r.got(raw.Get(ctx, key))
	case o.verb == scan:
		return r.scanned(raw.Scan(ctx))
	case o.verb == acquire:
		for {
			if s, err := raw.PutIfAbsent(ctx, key, value, ttl); err != nil || s.Swapped {
				return err
			}
			time.Sleep(r.program.poll)
		}
	case o.verb == swap && o.old == absent:
		return r.swapped(raw.PutIfAbsent(ctx, key, value, ttl))
	case o.verb == swap:
		return r.swapped(raw.CompareAndSwap(ctx, key, []byte{o.old}, value, ttl))
	case o.value == absent:
		return raw.Delete(ctx, key)
	default:
		return raw.Put(ctx, key, value, ttl)
	}
}

func (r *runner) call(ctx context.Context, o op) (err error) {
	switch o.verb {
	case get:
		err = r.got(r.db.Get(ctx, keyOf(o.key)))
	case snapshot:
		r.snapshot, err = r.db.Snapshot(ctx)
	case snapshotGet:
		err = r.got(r.snapshot.Get(ctx, keyOf(o.key)))
	case snapshotScan:
		err = r.scanned(r.snapshot.Scan(ctx))
	case update, begin:
		err = r.transact(ctx, o)
	case lead:
		r.lease, err = lease.TryAcquire(ctx, r.db, []byte(leaseKey), lease.TTL(r.duration(o)))
	case resign:
		err = r.lease.Release(ctx)
	case scan, put, swap, lock, acquire, sleep, deadline, assign, inspect:
		err = fmt.Errorf("%v is not a call of a transactional client", o)
	}
	return err
}

func (r *runner) options(o op) (opts []app.TxnOption) {
	if o.serializable {
		opts = append(opts, app.Serializable())
	}
	if r.program.pessimistic || o.body[0].verb == lock {
		opts = append(opts, app.Pessimistic())
	}
	return opts
}

func (r *runner) lockOptions(o op) []app.LockOption {
	switch o.ticks {
	case 0:
		return nil
	case noWait:
		return []app.LockOption{app.NoWait()}
	}
	return []app.LockOption{app.WaitUpTo(r.duration(o))}
}

func (r *runner) transact(ctx context.Context, o op) error {
	before := r.notes
	if o.verb == update {
		run := r.db.Update
		if o.fenced {
			run = r.lease.Update
		}
		return run(ctx, func(ctx context.Context, tx *app.Txn) error {
			r.notes = before
			return r.runBody(ctx, tx, o.body)
		}, r.options(o)...)
	}
	for {
		err := r.attempt(ctx, o)
		if !errors.Is(err, app.ErrConflict) {
			return err
		}
		r.notes = before
		if !r.program.retry {
			r.log += aborted
			return nil
		}
	}
}

// attempt runs a transaction once, with Begin and Commit.
func (r *runner) attempt(ctx context.Context, o op) error {
	tx, err := r.db.Begin(ctx, r.options(o)...)
	if err != nil {
		return err
	}
	if err := r.runBody(ctx, tx, o.body); err != nil || o.rollback {
		return errors.Join(err, tx.Rollback(ctx))
	}
	_, err = tx.Commit(ctx)
	return err
}

func (r *runner) runBody(ctx context.Context, tx *app.Txn, body []op) (err error) {
	for _, o := range body {
		switch {
		case !o.when.holds(r.last):
		case o.verb == get:
			err = r.got(tx.Get(ctx, keyOf(o.key)))
		case o.verb == scan:
			err = r.scanned(tx.Scan(ctx))
		case o.verb == lock:
			err = r.got(tx.GetForUpdate(ctx, keyOf(o.key), r.lockOptions(o)...))
		case o.verb == sleep:
			time.Sleep(r.duration(o))
		default:
			err = r.write(ctx, tx, o)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (r *runner) write(ctx context.Context, tx *app.Txn, o op) error {
	key := keyOf(o.key)
	if r.program.pessimistic {
		if _, err := tx.Lock(ctx, [][]byte{key}); err != nil {
			return err
		}
	}
	if o.value == absent {
		return tx.Delete(key)
	}
	return tx.Put(key, []byte{o.value})
}
