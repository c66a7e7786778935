package app_test

import (
	"context"
	"fmt"

	"github.com/tikvx/tikvx"
)

// A statement looks up the shelf of a part, and locks the shelf. If another transaction moves the part in between, the
// lock request detects the change, and the statement runs again with newer data.
func ExampleTxn_Statement() {
	ctx, db := context.Background(), openSimulated()
	defer db.Close(ctx)

	write := func(pairs ...string) {
		err := db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error {
			for i := 0; i < len(pairs); i += 2 {
				if err := tx.Put([]byte(pairs[i]), []byte(pairs[i+1])); err != nil {
					return err
				}
			}
			return nil
		})
		if err != nil {
			fmt.Println(err)
		}
	}
	write("where/bolts", "shelf/1", "shelf/1", "bolts", "shelf/2", "nothing")
	moved := false
	err := db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
		return tx.Statement(ctx, func(ctx context.Context) error {
			shelf, err := tx.Get(ctx, []byte("where/bolts"))
			if err != nil {
				return err
			}
			fmt.Printf("the bolts are on %s\n", shelf)
			if !moved { // by another program
				moved = true
				write("where/bolts", "shelf/2", "shelf/1", "nothing", "shelf/2", "bolts")
			}
			content, err := tx.GetForUpdate(ctx, shelf)
			if err != nil {
				return err
			}
			fmt.Printf("taking the %s\n", content)
			return tx.Put(shelf, []byte("nothing"))
		})
	}, tikvx.Pessimistic())
	fmt.Println(err)
	// Output:
	// the bolts are on shelf/1
	// the bolts are on shelf/2
	// taking the bolts
	// <nil>
}

// A transaction hangs while it holds a lock. Any client that knows the transaction's ID can abort it.
func ExampleClient_AbortTxn() {
	ctx, db := context.Background(), openSimulated()
	defer db.Close(ctx)
	hung, err := db.Begin(ctx, tikvx.Pessimistic())
	if err != nil {
		panic(err)
	}
	defer hung.Rollback(ctx)
	if _, err := hung.Lock(ctx, [][]byte{[]byte("stock")}); err != nil {
		panic(err)
	}
	if err := hung.Put([]byte("stock"), []byte("9")); err != nil {
		panic(err)
	}
	id, err := hung.ID()
	if err != nil {
		panic(err)
	}

	_, err = db.AbortTxn(ctx, id)
	fmt.Println("the transaction:", tikvx.OutcomeOf(err))
	_, err = hung.Commit(ctx)
	fmt.Println("its late commit:", tikvx.OutcomeOf(err))
	// Output:
	// the transaction: aborted
	// its late commit: aborted
}
