package main

import (
	"context"
	"math/rand/v2"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/tests/support/workload/measure"
)

// readAndPutOperation returns an operation whose transaction reads four keys, one after the other, and writes a fifth.
func readAndPutOperation(db *tikvx.Client, keys measure.Loaded, option tikvx.TxnOption) measure.Operation {
	value := measure.Value()
	return func(ctx context.Context, random *rand.Rand, worker int) error {
		tx, err := db.Begin(ctx, option)
		if err != nil {
			return err
		}
		for range 4 {
			if _, err := tx.Get(ctx, keys.One(random)); err != nil {
				return err
			}
		}
		return write(ctx, tx, measure.OwnKey(random, worker), value)
	}
}
