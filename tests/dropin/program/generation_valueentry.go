//go:build valueentry

package main

import (
	"context"

	"github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/txnkv"
	"github.com/tikv/client-go/v2/txnkv/txnsnapshot"
)

// iterator is the result of Iter. client-go has it in an internal package.
type iterator = tikv.Iterator

// reader is a transaction or a snapshot of client-go's branch for TiDB 8.5.
type reader interface {
	Get(context.Context, []byte, ...kv.GetOption) (kv.ValueEntry, error)
	BatchGet(context.Context, [][]byte, ...kv.BatchGetOption) (map[string]kv.ValueEntry, error)
	Iter(start, end []byte) (iterator, error)
}

func get(r reader, key []byte) ([]byte, error) {
	entry, err := r.Get(ctx, key)
	return entry.Value, err
}

func batchGet(r reader, keys [][]byte) (map[string][]byte, error) {
	entries, err := r.BatchGet(ctx, keys)
	if entries == nil {
		return nil, err
	}
	values := map[string][]byte{}
	for key, entry := range entries {
		values[key] = entry.Value
	}
	return values, err
}

func descend(r reader, end, start []byte) (iterator, error) {
	if txn, isTxn := r.(*tikv.KVTxn); isTxn {
		return txn.IterReverse(end, start)
	}
	return r.(*txnsnapshot.KVSnapshot).IterReverse(end, start)
}

// generationCalls makes the calls that only this generation has.
func generationCalls(c *txnkv.Client) {
	writer, key := write(c, "versioned"), []byte("versioned")
	ok(writer.Commit(ctx))
	txn := write(c, "own")
	entry := must(txn.Get(ctx, key, kv.WithReturnCommitTS()))
	entries := must(txn.BatchGet(ctx, [][]byte{key, []byte("own")}, kv.WithReturnCommitTS()))
	show("commit timestamps", writer.StartTS() < entry.CommitTS, entry.CommitTS < txn.StartTS(),
		entries["versioned"].CommitTS == entry.CommitTS,
		entries["own"].CommitTS)
}
