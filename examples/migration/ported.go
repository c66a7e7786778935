// Package migration holds the ported functions of clientgo/README.md. Its tests run them on a simulated cluster, and
// check the differences from client-go that the page describes.
package migration

import (
	"context"
	"errors"

	"github.com/tikvx/tikvx"
)

// rename moves a value to another key. Update retries after a conflict.
func rename(ctx context.Context, db *tikvx.Client, from, to []byte) error {
	return db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
		value, err := tx.Get(ctx, from)
		if err != nil {
			return err
		}
		return errors.Join(tx.Delete(from), tx.Put(to, value))
	})
}

// names returns the current keys with a prefix, in descending order.
func names(ctx context.Context, db *tikvx.Client, prefix []byte) (keys []string, err error) {
	snap, err := db.Snapshot(ctx) // a scan needs a timestamp from PD
	if err != nil {
		return nil, err
	}
	for kv, err := range snap.Scan(ctx, tikvx.Prefix(prefix), tikvx.Reverse(), tikvx.KeysOnly()) {
		if err != nil {
			return nil, err
		}
		keys = append(keys, string(kv.Key))
	}
	return keys, nil
}

// claim creates a raw key, and reports whether it was free.
func claim(ctx context.Context, db *tikvx.Client, key, owner []byte) (bool, error) {
	swap, err := db.Raw().PutIfAbsent(ctx, key, owner) // not CompareAndSwap with nil
	return swap.Swapped, err
}
