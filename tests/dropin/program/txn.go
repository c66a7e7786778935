package main

import (
	"context"
	"encoding/json"
	"fmt"
	"math"

	"github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/oracle"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/txnkv"
	"github.com/tikv/client-go/v2/txnkv/transaction"
	"github.com/tikv/client-go/v2/txnkv/txnutil"
	"github.com/tikv/client-go/v2/util"
)

func runTxn(pd []string) {
	c := openTxn(pd)
	txnStore{c}.reset(nil)
	for seed := range *seeds {
		randomTxn(c, seed, true)
	}
	generationCalls(c)
	commitCallbacks(c)
	locks(c)
	txnMistakes(c)
	show("close", c.Close())
}

func now(c *txnkv.Client) uint64 { return must(c.CurrentTimestamp(oracle.GlobalTxnScope)) }

// write begins a transaction that sets each key to itself.
func write(c *txnkv.Client, keys ...string) *txnkv.KVTxn {
	txn := must(c.Begin())
	for _, key := range keys {
		ok(txn.Set([]byte(key), []byte(key)))
	}
	return txn
}

// drain returns the keys and values of an iterator's first pairs.
func drain(it iterator, err error, limit int) (pairs [][]byte, _ error) {
	if err != nil {
		return nil, err
	}
	defer it.Close()
	for ; err == nil && it.Valid() && len(pairs) < 2*limit; err = it.Next() {
		pairs = append(pairs, it.Key(), it.Value())
	}
	return pairs, err
}

// randomTxn makes random calls of one transaction, while rivals commit. keyOnly allows SetKeyOnly(true).
func randomTxn(c *txnkv.Client, seed int, keyOnly bool) {
	d, before := newDraws(seed), now(c)
	txn := must(c.Begin())
	for step := range 30 {
		label := fmt.Sprintf("seed %d step %d", seed, step)
		switch choice := d.IntN(20); {
		case choice < 3 && seed%4 > 0:
			for _, key := range d.keys([]int{2, 90}[seed%2]) {
				ok(txn.Set(key, d.value()))
			}
		case choice < 5 && seed%4 > 0:
			show(label+" delete", txn.Delete(d.key()))
		case choice == 5 && seed%3 == 0:
			rival := must(c.Begin())
			ok(rival.Set(d.key(), d.value()))
			ok(rival.Delete(d.key()))
			show(label+" rival", rival.Commit(ctx))
		case choice == 6 && seed%5 == 0:
			show(label+" lock", txn.LockKeysWithWaitTime(ctx, kv.LockNoWait, d.keys(2)...))
		case choice == 7:
			configure(d, txn, keyOnly)
		case choice < 11:
			randomRead(d, label+" snapshot", c.GetSnapshot([]uint64{before, now(c)}[d.IntN(2)]))
		default:
			randomRead(d, label, txn)
		}
	}
	label := fmt.Sprintf("seed %d", seed)
	show(label+" state", txn.IsReadOnly(), txn.Valid())
	if seed%7 == 0 {
		show(label+" rollback", txn.Rollback(), txn.Valid())
	} else {
		show(label+" commit", txn.Commit(ctx), txn.Valid())
	}
	show(label+" again", txn.Rollback(), txn.Commit(ctx))
	it, err := c.GetSnapshot(now(c)).Iter(nil, nil)
	pairs, err := drain(it, err, math.MaxInt32)
	show(label+" leaves", pairs, err)
	newest, err := get(must(c.Begin(tikv.WithStartTS(math.MaxUint64))), d.key())
	show(label+" newest", newest, err)
}

// configure calls a random setter of the transaction or of its snapshot.
func configure(d draws, txn *txnkv.KVTxn, keyOnly bool) {
	switch snapshot, on := txn.GetSnapshot(), d.IntN(2) == 0; d.IntN(7) {
	case 0:
		txn.SetEnable1PC(on)
	case 1:
		txn.SetEnableAsyncCommit(on)
	case 2:
		txn.SetPriority(txnutil.Priority(d.IntN(3)))
	case 3:
		snapshot.SetKeyOnly(on && keyOnly)
	case 4:
		snapshot.SetScanBatchSize(d.IntN(6))
	case 5:
		snapshot.SetNotFillCache(on)
	default:
		snapshot.SetReplicaRead(kv.ReplicaReadType(d.IntN(3)))
	}
}

func randomRead(d draws, label string, r reader) {
	switch d.IntN(4) {
	case 0:
		value, err := get(r, d.key())
		show(label+" get", value, err)
	case 1:
		values, err := batchGet(r, d.keys(8))
		show(label+" batch get", values, err)
	case 2:
		it, err := r.Iter(d.bound(), d.bound())
		pairs, err := drain(it, err, 1+d.IntN(80))
		show(label+" iter", pairs, err)
	default:
		it, err := descend(r, d.key(), d.bound())
		pairs, err := drain(it, err, 1+d.IntN(80))
		show(label+" iter reverse", pairs, err)
	}
}

// commitCallbacks prints what the callbacks of commits receive.
func commitCallbacks(c *txnkv.Client) {
	commit := func(ctx context.Context, label string, txn *txnkv.KVTxn) {
		var calls []string
		txn.SetCommitCallback(func(text string, err error) {
			var info transaction.TxnInfo
			ok(json.Unmarshal([]byte(text), &info))
			calls = append(calls, fmt.Sprintln(info.TxnScope, info.StartTS == txn.StartTS(), info.CommitTS > info.StartTS,
				info.TxnCommitMode, info.AsyncCommitFallback, info.OnePCFallback, info.ErrMsg != "", describe(err)))
		})
		err := txn.Commit(ctx)
		show("callback "+label, err, fmt.Sprintf("%q", calls))
	}
	loser, locker := write(c, "w/callback"), write(c)
	ok(locker.LockKeysWithWaitTime(ctx, kv.LockNoWait, []byte("w/locked")))
	commit(ctx, "of a write", write(c, "w/callback"))
	commit(ctx, "of a conflict", loser)
	commit(ctx, "of a lock", locker)
	commit(ctx, "of a reader", write(c))
	for id := range uint64(2) {
		commit(util.SetSessionID(ctx, id), fmt.Sprint("in the session ", id), write(c, "w/session"))
	}
}
