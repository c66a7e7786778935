package main

// clientgo/README.md links to this file, and examples/migration has the same functions for tikvx.

import (
	"context"
	"fmt"
	"math"

	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/rawkv"
	"github.com/tikv/client-go/v2/txnkv"
)

// rename moves a value to another key, and retries after a conflict.
func rename(ctx context.Context, c *txnkv.Client, from, to []byte) (err error) {
	for range 50 {
		if err = renameOnce(ctx, c, from, to); !tikverr.IsErrWriteConflict(err) {
			break
		}
	}
	return err
}

func renameOnce(ctx context.Context, c *txnkv.Client, from, to []byte) error {
	txn, err := c.Begin()
	if err != nil {
		return err
	}
	defer txn.Rollback()
	entry, err := txn.Get(ctx, from)
	if err != nil {
		return err
	}
	if err := txn.Delete(from); err != nil {
		return err
	}
	if err := txn.Set(to, entry.Value); err != nil {
		return err
	}
	return txn.Commit(ctx)
}

// names returns the current keys with a prefix, in descending order.
func names(c *txnkv.Client, prefix []byte) (keys []string, err error) {
	it, err := c.GetSnapshot(math.MaxUint64).IterReverse(kv.PrefixNextKey(prefix), prefix)
	if err != nil {
		return nil, err
	}
	defer it.Close()
	for ; err == nil && it.Valid(); err = it.Next() {
		keys = append(keys, string(it.Key()))
	}
	return keys, err
}

// claim creates a raw key, and reports whether it was free. The client has SetAtomicForCAS(true).
func claim(ctx context.Context, c *rawkv.Client, key, owner []byte) (bool, error) {
	_, swapped, err := c.CompareAndSwap(ctx, key, nil, owner)
	return swapped, err
}

func (t txnChecks) unportedFunctions() {
	ok(t.write("dir/a=1 dir/b=2").Commit(t.ctx))
	ok(rename(t.ctx, t.c, []byte("dir/a"), []byte("dir/c")))
	t.check("names after a rename", must(names(t.c, []byte("dir/"))), "[dir/c dir/b]")
}

func (s *session) unportedClaim(c *rawkv.Client) {
	for i, want := range []string{"true", "false"} {
		s.check("claim", must(claim(s.ctx, c, []byte("leader"), fmt.Append(nil, i))), want)
	}
}
