package app

import (
	"context"
	"iter"
)

// Reader has the reads that [Txn] and [Snapshot] share. A function that takes a Reader works inside both
// [Client.Update] and [Client.View]. In a transaction, it also sees that transaction's own writes. Each
// method has the limits of the type behind it: a [Pipelined] transaction cannot scan, for example.
type Reader interface {
	Get(ctx context.Context, key []byte) ([]byte, error)
	BatchGet(ctx context.Context, keys [][]byte) (Pairs, error)
	Exists(ctx context.Context, key []byte) (bool, error)
	Scan(ctx context.Context, opts ...ScanOption) iter.Seq2[KV, error]
	Iterator(ctx context.Context, opts ...ScanOption) *Iterator
}
