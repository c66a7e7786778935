package main

import (
	"context"
	"slices"
	"sync/atomic"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/tests/support/workload/bank"
)

// db implements [bank.DB] with a tikvx client.
type db struct {
	*tikvx.Client
	// options apply to every transaction. If lockReads is set, transactions read with GetForUpdate.
	options   []tikvx.TxnOption
	lockReads bool
	// modes, if not nil, counts commits per commit mode.
	modes *modes
}

// modes counts commits per [tikvx.CommitMode].
type modes [tikvx.ModeUnknown + 1]atomic.Int64

// Update implements [bank.DB].
func (d db) Update(ctx context.Context, run func(context.Context, bank.Txn) error) error {
	var commit tikvx.Commit
	err := d.Client.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
		if d.lockReads {
			return run(ctx, lockingTxn{tx})
		}
		return run(ctx, tx)
	}, append(slices.Clip(d.options), tikvx.ReportCommit(&commit))...)
	if err == nil && d.modes != nil {
		d.modes[commit.Mode].Add(1)
	}
	return err
}

// lockingTxn is a transaction that reads with GetForUpdate.
type lockingTxn struct{ *tikvx.Txn }

// Get implements [bank.Txn].
func (l lockingTxn) Get(ctx context.Context, key []byte) ([]byte, error) {
	return l.GetForUpdate(ctx, key)
}

// Scan implements [bank.DB].
func (d db) Scan(ctx context.Context, prefix []byte, keysOnly bool, visit func(key, value []byte) error) error {
	options := []tikvx.ScanOption{tikvx.Prefix(prefix)}
	if keysOnly {
		options = append(options, tikvx.KeysOnly())
	}
	return d.View(ctx, func(ctx context.Context, snap *tikvx.Snapshot) error {
		for kv, err := range snap.Scan(ctx, options...) {
			if err != nil {
				return err
			}
			if err := visit(kv.Key, kv.Value); err != nil {
				return err
			}
		}
		return nil
	})
}

// Outcome implements [bank.DB].
func (d db) Outcome(err error) bank.Outcome {
	switch tikvx.OutcomeOf(err) {
	case tikvx.Committed:
		return bank.Committed
	case tikvx.Aborted:
		return bank.Aborted
	}
	return bank.Unknown
}
