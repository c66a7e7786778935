package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/internal/check"
	"github.com/tikvx/tikvx/ports"
)

// demoTransfer is the result of one transfer. Runs counts the runs of its transaction.
type demoTransfer struct {
	Txn   check.Txn
	Reads []check.Read
	Runs  int
	Err   error
}

func demoAccount(i int) []byte { return fmt.Appendf(nil, "account/%05d", i) }

func (d *demoRun) openAccounts(ctx context.Context) error {
	return d.db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) (err error) {
		for i := 0; i < demoAccounts && err == nil; i++ {
			err = tx.Put(demoAccount(i), binary.BigEndian.AppendUint64(nil, demoInitialBalance))
		}
		return err
	})
}

// transfer moves an amount, or the whole balance if that is smaller. Its receipt shows whether it was committed.
func (d *demoRun) transfer(ctx context.Context, from, to int, amount uint64, receipt string) demoTransfer {
	t, keys := demoTransfer{Txn: check.Txn{Receipt: "receipt/" + receipt}}, [][]byte{demoAccount(from), demoAccount(to)}
	t.Err = d.db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
		t.Txn.Start = tx.StartTS()
		t.Runs++
		var balances [2]uint64
		for i, key := range keys {
			value, err := tx.Get(ctx, key)
			if err == nil || errors.Is(err, tikvx.ErrNotFound) {
				read := check.Read{TS: tx.StartTS(), Key: string(key), Found: err == nil, Value: string(value)}
				t.Reads = append(t.Reads, read)
			}
			if err != nil {
				return err
			}
			balances[i] = binary.BigEndian.Uint64(value)
		}
		moved := min(amount, balances[0])
		for i, balance := range []uint64{balances[0] - moved, balances[1] + moved} {
			if err := tx.Put(keys[i], binary.BigEndian.AppendUint64(nil, balance)); err != nil {
				return err
			}
		}
		return tx.Insert([]byte(t.Txn.Receipt), []byte("moved"))
	})
	switch tikvx.OutcomeOf(t.Err) {
	case tikvx.Committed:
		t.Txn.Outcome = check.Committed
	case tikvx.Aborted:
		t.Txn.Outcome, t.Txn.Note = check.Aborted, t.Err.Error()
	default:
		t.Txn.Outcome, t.Txn.Note = check.Unknown, t.Err.Error()
	}
	return t
}

// total sums all balances in one snapshot, and also returns the individual reads.
func (d *demoRun) total(ctx context.Context) (total uint64, reads []check.Read, err error) {
	err = d.db.View(ctx, func(ctx context.Context, snap *tikvx.Snapshot) error {
		for kv, err := range snap.Scan(ctx, tikvx.Prefix([]byte("account/"))) {
			if err != nil {
				return err
			}
			reads = append(reads, check.Read{TS: snap.TS(), Key: string(kv.Key), Found: true, Value: string(kv.Value)})
			total += binary.BigEndian.Uint64(kv.Value)
		}
		return nil
	})
	return total, reads, err
}

// readReceipts reads all receipts, which resolves their locks.
func (d *demoRun) readReceipts(ctx context.Context) error {
	return d.db.View(ctx, func(ctx context.Context, snap *tikvx.Snapshot) error {
		for _, err := range snap.Scan(ctx, tikvx.Prefix([]byte("receipt/")), tikvx.KeysOnly()) {
			if err != nil {
				return err
			}
		}
		return nil
	})
}

// demoStore implements [check.Store] on the data of the simulated cluster.
type demoStore struct{ *sim.World }

func (s demoStore) Versions(key string) (list []check.Version) {
	for _, w := range s.Engine().Writes([]byte(key)) {
		if isDelete := w.Kind == ports.KindDelete; isDelete || w.Kind == ports.KindPut {
			list = append(list, check.Version{Start: w.StartTS, Commit: w.CommitTS, Deleted: isDelete, Value: w.Value})
		}
	}
	return list
}
