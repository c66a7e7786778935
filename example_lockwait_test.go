package tikvx_test

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tikvx/tikvx"
)

// holding returns a transaction that has locked a key.
func holding(ctx context.Context, db *tikvx.Client, key string) *tikvx.Txn {
	tx, err := db.Begin(ctx, tikvx.Pessimistic())
	if err != nil {
		panic(err)
	}
	if _, err := tx.Lock(ctx, [][]byte{[]byte(key)}); err != nil {
		panic(err)
	}
	return tx
}

// A worker skips the jobs that others have locked.
func ExampleNoWait() {
	ctx, db := context.Background(), cluster()
	defer db.Close(ctx)
	other := holding(ctx, db, "job/1")
	defer other.Rollback(ctx)

	tx, err := db.Begin(ctx, tikvx.Pessimistic())
	if err != nil {
		panic(err)
	}
	defer tx.Rollback(ctx)
	for _, job := range []string{"job/1", "job/2"} {
		switch _, err := tx.Lock(ctx, [][]byte{[]byte(job)}, tikvx.NoWait()); {
		case errors.Is(err, tikvx.ErrLocked):
			fmt.Println(job, "is skipped")
		case err != nil:
			panic(err)
		default:
			fmt.Println(job, "is taken")
		}
	}
	// Output:
	// job/1 is skipped
	// job/2 is taken
}

// The wait for a lock has a shorter limit than the call.
func ExampleWaitUpTo() {
	ctx, db := context.Background(), cluster()
	defer db.Close(ctx)
	other := holding(ctx, db, "stock")
	defer other.Rollback(ctx)

	tx, err := db.Begin(ctx, tikvx.Pessimistic())
	if err != nil {
		panic(err)
	}
	defer tx.Rollback(ctx)
	_, err = tx.GetForUpdate(ctx, []byte("stock"), tikvx.WaitUpTo(50*time.Millisecond))
	fmt.Println("timeout:", errors.Is(err, tikvx.ErrLockTimeout))
	// Output: timeout: true
}

// A commit fails at once where it would wait for the lock of another transaction.
func ExampleFailOnLock() {
	ctx, db := context.Background(), cluster()
	defer db.Close(ctx)
	other := holding(ctx, db, "stock")
	defer other.Rollback(ctx)

	tx, err := db.Begin(ctx, tikvx.FailOnLock())
	if err != nil {
		panic(err)
	}
	defer tx.Rollback(ctx)
	if err := tx.Put([]byte("stock"), []byte("9")); err != nil {
		panic(err)
	}
	_, err = tx.Commit(ctx)
	fmt.Println(tikvx.OutcomeOf(err), errors.Is(err, tikvx.ErrConflict))
	// Output: aborted true
}

// A transaction hangs while it holds a lock. Any client that has its ID can end it.
func ExampleClient_AbortTxn() {
	ctx, db := context.Background(), cluster()
	defer db.Close(ctx)
	hung := holding(ctx, db, "stock")
	defer hung.Rollback(ctx)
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
