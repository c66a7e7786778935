//go:build !valueentry

package main

import (
	"context"

	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/txnkv"
	"github.com/tikv/client-go/v2/txnkv/txnsnapshot"
)

// iterator is the result of Iter. client-go has it in an internal package.
type iterator = tikv.Iterator

// reader is a transaction or a snapshot of client-go v2.0.7.
type reader interface {
	Get(context.Context, []byte) ([]byte, error)
	BatchGet(context.Context, [][]byte) (map[string][]byte, error)
	Iter(start, end []byte) (iterator, error)
}

func get(r reader, key []byte) ([]byte, error) { return r.Get(ctx, key) }

func batchGet(r reader, keys [][]byte) (map[string][]byte, error) { return r.BatchGet(ctx, keys) }

// descend iterates backward. This generation has no lower bound.
func descend(r reader, end, _ []byte) (iterator, error) {
	if txn, isTxn := r.(*tikv.KVTxn); isTxn {
		return txn.IterReverse(end)
	}
	return r.(*txnsnapshot.KVSnapshot).IterReverse(end)
}

// generationCalls makes the calls that only this generation has.
func generationCalls(*txnkv.Client) {}
