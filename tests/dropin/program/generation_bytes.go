//go:build !valueentry

package main

import (
	"context"
	"fmt"
	"slices"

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
func generationCalls(c *txnkv.Client) {
	for seed := range *seeds {
		writeWhileIterating(c, seed)
	}
}

// writeWhileIterating sets and deletes keys on both sides of an open iterator. In later versions of client-go, such an
// iterator can return a key twice.
func writeWhileIterating(c *txnkv.Client, seed int) {
	d, txn := newDraws(seed), write(c)
	for _, key := range d.keys(90) {
		ok(txn.Set(key, d.value()))
	}
	var it iterator
	if seed%2 == 0 {
		it = must(txn.Iter(d.key(), nil))
	} else {
		it = must(txn.IterReverse(d.key()))
	}
	var pairs [][]byte
	for ; it.Valid(); ok(it.Next()) {
		pairs = append(pairs, slices.Clone(it.Key()), slices.Clone(it.Value()))
		switch d.IntN(3 + seed%40) {
		case 0:
			ok(txn.Set(d.key(), d.value()))
		case 1:
			ok(txn.Delete(d.key()))
		case 2:
			ok(txn.Set(it.Key(), d.value()))
		}
		pairs = append(pairs, slices.Clone(it.Value()))
	}
	it.Close()
	show(fmt.Sprintf("seed %d iter while writing", seed), pairs, txn.Rollback())
}
