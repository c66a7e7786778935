package tikvx_test

import (
	"context"
	"fmt"

	"github.com/tikvx/tikvx"
)

// users opens a client whose cluster has five users, and keys on both sides of them.
func users(ctx context.Context) *tikvx.Client {
	db := cluster()
	err := db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error {
		for _, k := range []string{"team/1", "user/ada", "user/bob", "user/cy", "user/di", "user/eve", "visits/1"} {
			if err := tx.Put([]byte(k), []byte("yes")); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		panic(err)
	}
	return db
}

// Page through a prefix. The last key of a page is all that the next one needs.
func ExampleAfter() {
	ctx := context.Background()
	db := users(ctx)
	defer db.Close(ctx)

	var last []byte
	page := func(ctx context.Context, tx *tikvx.Txn) error {
		for kv, err := range tx.Scan(ctx, tikvx.Prefix([]byte("user/")), tikvx.After(last), tikvx.Limit(2)) {
			if err != nil {
				return err
			}
			fmt.Printf("%s\n", kv.Key)
			last = kv.Key // nil before the first page
		}
		return nil
	}
	for n := 1; n <= 3; n++ {
		fmt.Println("page", n)
		if err := db.Update(ctx, page); err != nil {
			fmt.Println(err)
		}
	}
	// Output:
	// page 1
	// user/ada
	// user/bob
	// page 2
	// user/cy
	// user/di
	// page 3
	// user/eve
}

// Page backwards: this is the page that follows the one that has ended with user/cy.
func ExampleBefore() {
	ctx := context.Background()
	db := users(ctx)
	defer db.Close(ctx)

	last := []byte("user/cy")
	err := db.View(ctx, func(ctx context.Context, s *tikvx.Snapshot) error {
		for kv, err := range s.Scan(ctx, tikvx.Prefix([]byte("user/")), tikvx.Reverse(), tikvx.Before(last), tikvx.Limit(3)) {
			if err != nil {
				return err
			}
			fmt.Printf("%s\n", kv.Key)
		}
		return nil
	})
	fmt.Println(err)
	// Output:
	// user/bob
	// user/ada
	// <nil>
}

// Begin in the middle of a prefix.
func ExampleFrom() {
	ctx := context.Background()
	db, _ := sessions(ctx)
	defer db.Close(ctx)

	for kv, err := range db.Raw().Scan(ctx, tikvx.Prefix([]byte("session/1")), tikvx.From([]byte("session/18"))) {
		fmt.Printf("%s %v\n", kv.Key, err)
	}
	// Output:
	// session/18 <nil>
	// session/19 <nil>
}
