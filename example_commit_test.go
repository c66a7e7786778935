package tikvx_test

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tikvx/tikvx"
)

// opened returns a client as tikvx.Open makes it, with fast commits, and a function that ends it and its cluster.
func opened() (db *tikvx.Client, end func()) {
	servers := served()
	db, err := tikvx.Open(context.Background(), []string{servers.PD()})
	if err != nil {
		panic(err)
	}
	return db, func() {
		db.Close(context.Background())
		servers.Close()
	}
}

// setting returns a transaction that sets one key.
func setting(key, value string) func(context.Context, *tikvx.Txn) error {
	return func(_ context.Context, tx *tikvx.Txn) error { return tx.Put([]byte(key), []byte(value)) }
}

// A small transaction commits with one request, unless it is told to use two phases.
func ExampleTwoPhaseOnly() {
	db, end := opened()
	defer end()
	ctx := context.Background()

	var commit tikvx.Commit
	err := db.Update(ctx, setting("a", "1"), tikvx.ReportCommit(&commit))
	fmt.Println(commit.Mode, err)
	err = db.Update(ctx, setting("b", "1"), tikvx.ReportCommit(&commit), tikvx.TwoPhaseOnly())
	fmt.Println(commit.Mode, err)
	// Output:
	// one-phase <nil>
	// two-phase <nil>
}

// A fast commit does without a timestamp from PD. Its own timestamp can then be earlier than that of a transaction on
// other keys which was committed while it ran.
func ExampleCausalConsistency() {
	db, end := opened()
	defer end()
	ctx := context.Background()

	var causal, meanwhile tikvx.Commit
	err := db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
		if err := db.Update(ctx, setting("b", "1"), tikvx.ReportCommit(&meanwhile), tikvx.TwoPhaseOnly()); err != nil {
			return err
		}
		return tx.Put([]byte("a"), []byte("1"))
	}, tikvx.CausalConsistency(), tikvx.ReportCommit(&causal))
	fmt.Println(causal.Mode, err)
	fmt.Println("ordered before the other:", causal.TS < meanwhile.TS)
	// Output:
	// one-phase <nil>
	// ordered before the other: true
}

// A transaction that begins at an earlier timestamp is in conflict with what was written since.
func ExampleStartAt() {
	ctx, db := context.Background(), cluster()
	defer db.Close(ctx)

	formShown, err := db.Timestamp(ctx)
	if err != nil {
		panic(err)
	}
	if err := db.Update(ctx, setting("title", "by bob")); err != nil {
		panic(err)
	}

	tx, err := db.Begin(ctx, tikvx.StartAt(formShown))
	if err != nil {
		panic(err)
	}
	defer tx.Rollback(ctx)
	if err := tx.Put([]byte("title"), []byte("by ada")); err != nil {
		panic(err)
	}
	_, err = tx.Commit(ctx)
	fmt.Println("conflict:", errors.Is(err, tikvx.ErrConflict))
	// Output: conflict: true
}

// A copy gets a later timestamp than its original, which is from a cluster whose clock is ahead.
func ExampleCommitAfter() {
	ctx, db := context.Background(), cluster()
	defer db.Close(ctx)

	now, err := db.Timestamp(ctx)
	if err != nil {
		panic(err)
	}
	original := tikvx.TimestampAt(now.Time().Add(100 * time.Millisecond))

	var commit tikvx.Commit
	err = db.Update(ctx, setting("k", "copy"), tikvx.CommitAfter(original), tikvx.ReportCommit(&commit))
	fmt.Println(commit.TS > original, err)
	// Output: true <nil>
}

// The holder of a lease commits only while the lease lasts.
func ExampleCheckCommitTS() {
	ctx, db := context.Background(), cluster()
	defer db.Close(ctx)

	now, err := db.Timestamp(ctx)
	if err != nil {
		panic(err)
	}
	for _, left := range []time.Duration{time.Hour, -time.Second} {
		expiry := now.Time().Add(left)
		leased := func(ts tikvx.Timestamp) bool { return ts.Time().Before(expiry) }
		err := db.Update(ctx, setting("k", "v"), tikvx.CheckCommitTS(leased))
		fmt.Println(tikvx.OutcomeOf(err), errors.Is(err, tikvx.ErrAssertion))
	}
	// Output:
	// committed false
	// aborted true
}

// An entry of an index is written only if its row exists and the entry does not.
func ExampleTxn_AssertExists() {
	ctx, db := context.Background(), cluster()
	defer db.Close(ctx)
	if err := db.Update(ctx, setting("user/1", "ada")); err != nil {
		panic(err)
	}

	index := func(entry, row string) {
		err := db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error {
			return errors.Join(
				tx.AssertExists([]byte(row)), tx.AssertAbsent([]byte(entry)), tx.Put([]byte(entry), []byte(row)))
		})
		fmt.Println(entry, tikvx.OutcomeOf(err), errors.Is(err, tikvx.ErrAssertion))
	}
	index("name/ada", "user/1")
	index("name/bob", "user/2") // no such row
	index("name/ada", "user/1") // the entry exists
	// Output:
	// name/ada committed false
	// name/bob aborted true
	// name/ada aborted true
}
