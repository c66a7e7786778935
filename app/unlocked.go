package app

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/txn"
	"github.com/tikvx/tikvx/ports"
)

// rerun is why a transaction is to be run again although it has not come to its commit.
type rerun struct {
	err     *Error
	outcome txn.Outcome
}

// unlocked returns the error of a call that has locked nothing; at is the last timestamp at which it tried.
func (t *Txn) unlocked(ctx context.Context, op string, at ports.Timestamp, run error, failure *sm.Failure) error {
	t.locks.disputed = max(t.locks.disputed, at)
	if e, told := run.(*Error); told { // by a read of what was locked
		return e
	}
	e := failed(ctx, op, NotApplied, run, failure)
	e.StartTS = t.start
	if run == nil && txn.Retryable(failure) {
		t.again = &rerun{err: e, outcome: txn.Outcome{Kind: txn.Aborted, Failure: *failure}}
	}
	return e
}

// doomed returns the error of a pessimistic transaction that cannot be committed any more, since a store has lost the
// lock on its primary and the key was written meanwhile; nil as long as it can.
func (t *Txn) doomed(op string) error {
	f := t.locks.lost.Load()
	if f == nil {
		return nil
	}
	e := failed(context.Background(), op, NotApplied, nil, f)
	e.StartTS = t.start
	return e
}

// rerunDoomed returns whether the transaction is to be run again, if its function returns an error of doomed.
func (t *Txn) rerunDoomed(err error, other *rerun) *rerun {
	f := t.locks.lost.Load()
	if f == nil {
		return other
	}
	var e *Error
	if !errors.As(err, &e) || e.StartTS != t.start || e.Code != codes[f.Code] {
		return other
	}
	return &rerun{err: e, outcome: txn.Outcome{Kind: txn.Aborted, Failure: *f}}
}

// unchanged compares versions that were locked at a later timestamp with those that the program may have read. If one
// is another, the keys are released, and the call has met a conflict.
func (t *Txn) unchanged(
	ctx context.Context, op string, p *txn.AcquireParams, found []txn.Held, at ports.Timestamp,
) error {
	changed, err := t.changedKey(ctx, op, p.Keys, found)
	switch {
	case err != nil:
	case changed == nil:
		err = t.checkInserted(op, p.Keys, func(i int) bool { return found[i].Exists })
		if err == nil {
			return nil
		}
	default:
		err = t.unlocked(ctx, op, at, nil, changedSince(t.start, changed, p.Primary))
	}
	t.locks.disputed = max(t.locks.disputed, at)
	t.release(ctx, p.Keys, at)
	return err
}

// changedKey returns the first key whose locked version is not what the program has read, nil if there is none. It may
// have read the key at the moment at which the transaction reads, and in some statements at later ones. A value that
// returns is therefore no proof unless the key has it at all of these moments.
func (t *Txn) changedKey(ctx context.Context, op string, keys [][]byte, locked []txn.Held) ([]byte, error) {
	for i, k := range keys {
		if locked[i].Exists && t.locks.missing[string(k)] {
			return k, nil
		}
	}
	moment := t.snapshot.ts
	if st := t.statement.Load(); st != nil {
		moment = st.base
	}
	for _, ts := range append([]ports.Timestamp{moment}, t.locks.moments.of(keys)...) {
		read, err := t.at(ts).batchGet(ctx, op, slices.Clone(keys))
		if err != nil {
			return nil, err
		}
		for i, k := range keys {
			value, err := read.Get(k)
			if locked[i].Exists == errors.Is(err, ErrNotFound) || !bytes.Equal(locked[i].Value, value) {
				return k, nil
			}
		}
	}
	return nil, nil
}

// at returns what the transaction reads from at another moment.
func (t *Txn) at(ts ports.Timestamp) *Snapshot {
	s := t.snapshot.With()
	s.ts = ts
	return s
}
