package lease_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/lease"
)

// open returns a client of a simulated cluster. A program would call tikvx.Open.
func open() *app.Client {
	db, _, err := embed.Open(sim.Config{})
	check(err)
	return db
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func ExampleLead() {
	ctx, db := context.Background(), open()
	defer db.Close(ctx)
	compact := func(_ context.Context, tx *app.Txn) error { return tx.Put([]byte("compacted"), []byte("yes")) }

	err := lease.Lead(ctx, db, []byte("leader/compactor"), func(ctx context.Context, l *lease.Lease) error {
		return l.Update(ctx, compact) // commits only while the lease is held
	})
	fmt.Println(app.OutcomeOf(err))
	// Output: committed
}

func ExampleTryAcquire() {
	ctx, db := context.Background(), open()
	defer db.Close(ctx)

	l, err := lease.TryAcquire(ctx, db, []byte("lock/report"), lease.TTL(time.Minute))
	check(err)
	_, err = lease.TryAcquire(ctx, db, []byte("lock/report"))
	fmt.Println(errors.Is(err, lease.ErrHeld))

	check(l.Release(ctx))
	fmt.Println(context.Cause(l.Context()))
	// Output:
	// true
	// tikvx: lease released
}

func ExampleLease_Begin() {
	ctx, db := context.Background(), open()
	defer db.Close(ctx)
	l, err := lease.Acquire(ctx, db, []byte("lock/report"))
	check(err)

	tx, err := l.Begin(ctx)
	check(err)
	defer tx.Rollback(ctx)
	check(tx.Put([]byte("report"), []byte("done")))
	_, err = tx.Commit(ctx) // commits only while the lease is held
	fmt.Println(app.OutcomeOf(err))

	late, err := l.Begin(ctx)
	check(err)
	defer late.Rollback(ctx)
	check(late.Put([]byte("report"), []byte("too late")))
	check(l.Release(ctx))
	_, err = late.Commit(ctx)
	fmt.Println(app.OutcomeOf(err), errors.Is(err, lease.ErrReleased))
	// Output:
	// committed
	// aborted true
}

func ExampleList() {
	ctx, db := context.Background(), open()
	defer db.Close(ctx)

	member, err := lease.Acquire(ctx, db, []byte("members/ada"), lease.Value([]byte("10.0.0.1:8080")))
	check(err)
	defer member.Release(ctx)

	snapshot, err := db.Snapshot(ctx)
	check(err)
	for holder, err := range lease.List(ctx, snapshot, []byte("members/")) {
		check(err)
		fmt.Printf("%s is at %s\n", holder.Key, holder.Value)
	}
	// Output: members/ada is at 10.0.0.1:8080
}
