package main

import (
	"context"
	"errors"
	"math"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/app/tuple"
)

// writeTuple writes a key that has each kind of element, for another language's tuple library to read.
func writeTuple(ctx context.Context, pd string) error {
	db, err := tikvx.Open(ctx, []string{pd})
	if err != nil {
		return err
	}
	space := tuple.Of3[string, int, uint64](tuple.New("order")).With("adé\x00").With(-300).With(math.MaxUint64)
	key := tuple.Of4[float64, bool, []byte, [16]byte](space).Key(-1.5, true, []byte{0, 0xFF}, [16]byte{15: 7})
	err = db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error { return tx.Put(key, []byte("from Go")) })
	return errors.Join(err, db.Close(ctx))
}
