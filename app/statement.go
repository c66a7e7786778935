package app

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/ports"
)

// Statement runs fn as one step of a [Pessimistic] transaction, with fair locking: of the transactions that wait for a
// key, the one that began first gets the lock, and no other transaction can take it in between.
//
// When [Txn.Lock] or [Txn.GetForUpdate] finds in fn that the key has been changed since fn has read, it keeps the lock
// and fails with [ErrConflict]. Then fn's writes are undone and it runs again, whatever it has returned. It reads newer
// data, and has the locks that it took before, so that it is not overtaken again. This goes on until ctx ends, or
// without a deadline there, for as long as [WithDefaultTimeout] says. fn may therefore be called several times and
// should have no effects but those of the transaction.
//
// When Statement returns, locks that the last run did not ask for are released. The first lock of the transaction stays
// if it has others, since those refer to it. After an error or a panic of fn its writes and assertions are undone, and
// all locks that only it has taken are released; the transaction can go on. The error is returned as it is.
//
// If the transaction has read something before the statement, it reads that moment again afterwards. What the program
// knows from there may be out of date in fn: use GetForUpdate or [ReturnValues] for keys that are to be changed. To
// lock a key without its value, or to write it without a lock, is a conflict of the whole transaction if the key was
// changed since that moment. [Client.Update] runs the transaction again then.
//
// Calls of Lock with several keys wait without an order, and so do all calls while a store is older than TiKV 7.2. A
// statement inside a statement is [ErrMisuse], and so is the end of the transaction in fn, or a rollback to an older
// savepoint.
func (t *Txn) Statement(ctx context.Context, fn func(context.Context) error) (err error) {
	const op = "statement"
	c := t.snapshot.client
	defer c.observe(&ctx, &err, op, 0, t.snapshot.options.cost).end(&err)
	if fn == nil {
		return misuse(op, "function", "nil")
	}
	if err := t.unpipelined(op, "Statement"); err != nil {
		return err
	}
	if !t.locks.pessimistic {
		return misuse(op, "transaction", "Statement without Pessimistic")
	}
	if err := c.ready(ctx, op, txnKeys); err != nil {
		return err
	}
	deadline := c.deadline(ctx)
	s, err := t.beginStatement(ctx, op, deadline)
	if err != nil {
		return err
	}
	for again := true; again; {
		err = s.call(ctx, fn)
		again, err = s.end(ctx, op, err, deadline)
	}
	return err
}

// statement is a step of a transaction that can be undone and run again.
//
//	running ──fn returns──▶ ended ──a key had changed──▶ running, at a later moment
//	   └──fn panics──▶ undone          └──an error──▶ undone
//
// Like all that belongs to a transaction it is used within the gate.
type statement struct {
	txn *Txn
	// writes, claims, held and seen are what the transaction had before.
	writes, claims, held, seen buffer.Savepoint
	// read: the transaction had read something, at the moment base.
	read bool
	base ports.Timestamp
	// spare is what the lock table had under this name.
	spare bool
	// taken are the locks of the statement.
	taken map[string]use
	// asked are the keys that its runs have read, if the transaction had read something; the mutex of the lock table
	// guards them. scanned: a run has read a range.
	asked   map[string]struct{}
	scanned atomic.Bool
	// recalled are the locked versions that earlier runs have seen. The present run sees them when it asks for the
	// locks: one that it does not need is perhaps lost.
	recalled buffer.Buffer
	// failure is why the present run cannot succeed. With repeat another one may.
	failure error
	repeat  bool
	runs    int
}

// use is what the present run has to do with a lock.
type use uint8

const (
	// unused: the run has not asked for the key.
	unused use = iota
	used
	// known: the program knows the locked version.
	known
)

// beginStatement notes what the transaction has, which is what is left of a statement that fails. All that a run reads
// is of one moment, also where a key was locked later than the transaction reads. The locks have a greater timestamp
// than those that are being released.
func (t *Txn) beginStatement(ctx context.Context, op string, deadline ports.Instant) (*statement, error) {
	if err := t.enter(op); err != nil {
		return nil, err
	}
	defer t.gate.leaveWrite()
	if t.statement.Load() != nil {
		return nil, misuse(op, "transaction", "it is running another Statement")
	}
	l := &t.locks
	if l.moments == nil {
		l.moments = new(moments)
	}
	moment := max(t.snapshot.ts, l.moments.last) // one more of them would be one more to compare with
	if l.forUpdate > moment || l.disputed >= moment {
		var err error
		if moment, err = t.snapshot.client.timestamp(ctx, op, deadline); err != nil {
			return nil, err
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	s := &statement{
		txn: t, writes: t.buffer.Savepoint(), claims: l.claims.Savepoint(), held: l.held.Savepoint(),
		seen: l.seen.Savepoint(), spare: l.spare, read: t.reads.Swap(false), base: t.snapshot.ts, taken: map[string]use{},
	}
	t.readAt(moment)
	t.statement.Store(s)
	return s, nil
}

// call runs fn. After a panic, which goes on, nothing of the statement is left.
func (s *statement) call(ctx context.Context, fn func(context.Context) error) error {
	returned := false
	defer func() {
		if returned {
			return
		}
		if e := s.txn.gate.write(); e != entered {
			s.abandon(ctx, e)
			return
		}
		defer s.leave(ctx)
		s.finish(ctx, false)
	}()
	err := fn(ctx)
	returned = true
	return err
}

// readAt lets the transaction read at another moment.
func (t *Txn) readAt(ts ports.Timestamp) {
	if ts != t.snapshot.ts {
		t.snapshot.ts = ts
		t.moves.Add(1)
	}
}

// end looks at what a run has come to, and reports whether another one has to follow. Otherwise the statement is over.
func (s *statement) end(ctx context.Context, op string, err error, deadline ports.Instant) (bool, error) {
	if e := s.txn.gate.write(); e != entered {
		s.abandon(ctx, e)
		if err == nil {
			err = s.txn.refuse(op, e)
		}
		return false, err
	}
	defer s.leave(ctx)
	s.runs++
	switch {
	case s.failure != nil && s.repeat:
		last := s.failure
		if err = s.rewind(ctx, op, deadline); err == nil {
			return true, nil
		}
		err = after(err, s.runs, last)
	case s.failure != nil && !errors.Is(err, s.failure):
		err = s.failure
	}
	s.finish(ctx, err == nil)
	return false, err
}

// leave leaves the gate. A client that was closed meanwhile gives the transaction up.
func (s *statement) leave(ctx context.Context) {
	if s.txn.gate.leaveWrite(); s.txn.snapshot.client.closed.Load() {
		s.txn.releaseIdle(ctx)
	}
}

// abandon ends a statement whose transaction has ended, or is used by a call that fn has left behind. The transaction
// cannot go on then, since the writes can neither be undone nor completed.
func (s *statement) abandon(ctx context.Context, e entry) {
	t := s.txn
	t.statement.Store(nil)
	if e == occupied {
		t.gate.discard()
		t.hold.leave()
		t.unlock(ctx)
	}
}

// rewind undoes the writes of a run, and lets the next one read at the present moment.
func (s *statement) rewind(ctx context.Context, op string, deadline ports.Instant) error {
	t := s.txn
	s.undo()
	now, err := t.snapshot.client.timestamp(ctx, op, deadline)
	if err != nil {
		return err
	}
	t.readAt(now)
	s.failure = nil
	t.reads.Store(false)
	l := &t.locks
	l.mu.Lock()
	defer l.mu.Unlock()
	for k := range s.taken {
		s.taken[k] = unused
		copyVersion(&s.recalled, &l.seen, []byte(k))
	}
	l.seen.RollbackTo(s.seen)
	return nil
}

func (s *statement) undo() {
	s.txn.buffer.RollbackTo(s.writes)
	s.txn.locks.claims.RollbackTo(s.claims)
	s.txn.locks.spare = s.spare
}

// remember notes the moment at which the last run has read, or was told locked versions that are released. The program
// may write later what it knows from there.
func (s *statement) remember(good bool) {
	t := s.txn
	told := false
	for _, u := range s.taken {
		told = told || !good && u == known
	}
	if !told && !t.reads.Load() {
		return
	}
	t.reads.Store(true)
	if s.read && t.snapshot.ts > s.base {
		t.locks.moments.add(t.snapshot.ts, s)
	}
}

// finish ends the statement. If it was good its writes stay, and the locks that the last run has asked for.
func (s *statement) finish(ctx context.Context, good bool) {
	t := s.txn
	t.statement.Store(nil)
	if !good {
		s.undo()
	}
	s.remember(good)
	if s.read {
		t.reads.Store(true)
		t.readAt(s.base)
	}
	if keys, at := s.drop(good); len(keys) > 0 {
		t.releaseWithin(ctx, keys, at, releaseTime)
	}
}

// releaseTime is how long the end of a statement waits until locks are released. The transaction has others for which
// others may be waiting, and its later locks have greater timestamps than those that are being released.
const releaseTime = 100 * time.Millisecond
