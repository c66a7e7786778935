package tikvx_test

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/tikvx/tikvx"
)

// Several goroutines decrement one counter. They wait for each other's locks instead of retrying after write conflicts.
func ExamplePessimistic() {
	ctx, db := context.Background(), openSimulated()
	defer db.Close(ctx)

	stock := []byte("stock/bolts")
	err := db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error { return tx.Put(stock, []byte("10")) })
	if err != nil {
		fmt.Println(err)
		return
	}
	take := func() error {
		return db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
			v, err := tx.GetForUpdate(ctx, stock)
			if err != nil {
				return err
			}
			left, err := strconv.Atoi(string(v))
			if err != nil {
				return err
			}
			return tx.Put(stock, []byte(strconv.Itoa(left-1)))
		}, tikvx.Pessimistic())
	}
	var buyers sync.WaitGroup
	for range 4 {
		buyers.Go(func() {
			if err := take(); err != nil {
				fmt.Println(err)
			}
		})
	}
	buyers.Wait()
	left, err := db.SnapshotAt(tikvx.MaxTimestamp).Get(ctx, stock)
	fmt.Println(string(left), err)
	// Output: 6 <nil>
}

// A worker skips the jobs that other workers have locked.
func ExampleNoWait() {
	ctx, db := context.Background(), openSimulated()
	defer db.Close(ctx)
	other := beginWithLock(ctx, db, "job/1")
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

// The lock wait timeout is shorter than the call's deadline.
func ExampleWaitUpTo() {
	ctx, db := context.Background(), openSimulated()
	defer db.Close(ctx)
	other := beginWithLock(ctx, db, "stock")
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

// The commit fails immediately instead of waiting for another transaction's lock.
func ExampleFailOnLock() {
	ctx, db := context.Background(), openSimulated()
	defer db.Close(ctx)
	other := beginWithLock(ctx, db, "stock")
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

// An order refers to its customer, as with a foreign key. Shared locks let transactions write orders for one customer
// concurrently, and prevent the customer's deletion meanwhile. A transaction that deletes the customer locks the
// customer first, and then looks for orders.
func ExampleShared() {
	ctx, db := context.Background(), openSimulated()
	defer db.Close(ctx)

	customer := []byte("customer/7")
	order := func(name string) error {
		return db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
			if err := tx.Insert([]byte("order/7/"+name), []byte("1 box of bolts")); err != nil {
				return err
			}
			_, err := tx.GetForUpdate(ctx, customer, tikvx.Shared())
			return err // ErrNotFound: there is no such customer, and the order is not written
		}, tikvx.Pessimistic())
	}
	remove := func() error {
		return db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
			if _, err := tx.Lock(ctx, [][]byte{customer}); err != nil {
				return err
			}
			for kv, err := range tx.Scan(ctx, tikvx.Prefix([]byte("order/7/")), tikvx.Limit(1)) {
				if err != nil {
					return err
				}
				return fmt.Errorf("%s refers to the customer", kv.Key)
			}
			return tx.Delete(customer)
		}, tikvx.Pessimistic())
	}

	fmt.Println(errors.Is(order("a"), tikvx.ErrNotFound))
	err := db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error { return tx.Put(customer, []byte("Ada")) })
	fmt.Println(err)
	fmt.Println(order("b"))
	fmt.Println(remove())
	// Output:
	// true
	// <nil>
	// <nil>
	// order/7/b refers to the customer
}

// beginWithLock returns a pessimistic transaction that has locked key.
func beginWithLock(ctx context.Context, db *tikvx.Client, key string) *tikvx.Txn {
	tx, err := db.Begin(ctx, tikvx.Pessimistic())
	if err != nil {
		panic(err)
	}
	if _, err := tx.Lock(ctx, [][]byte{[]byte(key)}); err != nil {
		panic(err)
	}
	return tx
}
