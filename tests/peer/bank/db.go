package main

import (
	"bytes"
	"context"
	"errors"
	"sync/atomic"
	"time"

	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/txnkv"
	"github.com/tikv/client-go/v2/txnkv/transaction"

	"github.com/tikvx/tikvx/tests/support/workload/bank"
)

// db implements [bank.DB] with client-go.
type db struct {
	client *txnkv.Client
	// mixed rotates between two-phase commit, async commit and pessimistic transactions.
	mixed bool
	begun *atomic.Uint64
}

// begin begins a transaction. If d.mixed is set, it uses the next kind in the rotation.
func (d db) begin() (bank.Txn, *transaction.KVTxn, error) {
	tx, err := d.client.Begin()
	if err != nil || !d.mixed {
		return optimisticTxn{tx}, tx, err
	}
	switch d.begun.Add(1) % 3 {
	case 1:
		tx.SetEnableAsyncCommit(true)
	case 2:
		tx.SetPessimistic(true)
		return lockingTxn{optimisticTxn{tx}, d.client}, tx, nil
	}
	return optimisticTxn{tx}, tx, nil
}

// Update implements [bank.DB]. It retries write conflicts itself, because client-go does not.
func (d db) Update(ctx context.Context, run func(context.Context, bank.Txn) error) error {
	for {
		own, tx, err := d.begin()
		if err != nil {
			return err
		}
		if err := run(ctx, own); err != nil {
			return errors.Join(err, tx.Rollback())
		}
		err = tx.Commit(ctx)
		if err == nil || !tikverr.IsErrWriteConflict(err) || ctx.Err() != nil {
			return err
		}
	}
}

// Scan implements [bank.DB].
func (d db) Scan(_ context.Context, prefix []byte, keysOnly bool, visit func(key, value []byte) error) error {
	ts, err := d.client.CurrentTimestamp("global")
	if err != nil {
		return err
	}
	snapshot := d.client.GetSnapshot(ts)
	snapshot.SetKeyOnly(keysOnly)
	end := bytes.Clone(prefix)
	end[len(end)-1]++ // a prefix ends in a slash
	it, err := snapshot.Iter(prefix, end)
	if err != nil {
		return err
	}
	defer it.Close()
	for it.Valid() {
		if err := visit(it.Key(), it.Value()); err != nil {
			return err
		}
		if err := it.Next(); err != nil {
			return err
		}
	}
	return nil
}

// Outcome implements [bank.DB].
func (d db) Outcome(err error) bank.Outcome {
	switch {
	case err == nil:
		return bank.Committed
	case tikverr.IsErrorUndetermined(err), errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled):
		return bank.Unknown
	}
	return bank.Aborted
}

// optimisticTxn implements [bank.Txn] with a client-go transaction.
type optimisticTxn struct {
	*transaction.KVTxn
}

// Get implements [bank.Txn].
func (w optimisticTxn) Get(ctx context.Context, key []byte) ([]byte, error) {
	entry, err := w.KVTxn.Get(ctx, key)
	return entry.Value, err
}

// Put implements [bank.Txn].
func (w optimisticTxn) Put(key, value []byte) error { return w.Set(key, value) }

// lockingTxn is a transaction that locks each key that it reads.
type lockingTxn struct {
	optimisticTxn
	client *txnkv.Client
}

// Get implements [bank.Txn].
func (l lockingTxn) Get(ctx context.Context, key []byte) ([]byte, error) {
	for {
		ts, err := l.client.CurrentTimestamp("global")
		if err != nil {
			return nil, err
		}
		lock := kv.NewLockCtx(ts, kv.LockAlwaysWait, time.Now())
		lock.InitReturnValues(1)
		err = l.LockKeys(ctx, lock, key)
		if err == nil {
			return lock.Values[string(key)].Value, nil
		}
		if !tikverr.IsErrWriteConflict(err) {
			return nil, err
		}
	}
}
