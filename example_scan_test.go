package tikvx_test

import (
	"context"
	"fmt"

	"github.com/tikvx/tikvx"
)

// A scan is a range loop. It sees the transaction's own writes. The caller owns the keys and values that the scan
// yields.
func ExampleTxn_scan() {
	ctx, db := context.Background(), openSimulated()
	defer db.Close(ctx)

	err := db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
		for _, name := range []string{"ada", "bob", "eve", "joe"} {
			if err := tx.Put([]byte("user/"+name), []byte("new")); err != nil {
				return err
			}
		}
		for kv, err := range tx.Scan(ctx, tikvx.Prefix([]byte("user/")), tikvx.Reverse(), tikvx.Limit(3)) {
			if err != nil {
				return err
			}
			fmt.Printf("%s is %s\n", kv.Key, kv.Value)
		}
		return nil
	})
	fmt.Println(err)
	// Output:
	// user/joe is new
	// user/eve is new
	// user/bob is new
	// <nil>
}

// An iterator returns the pairs of a scan, one call at a time. Here two iterators are merged to list the names that are
// under one prefix but not under the other.
func ExampleSnapshot_iterator() {
	ctx, db := context.Background(), openSimulated()
	defer db.Close(ctx)

	err := db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error {
		for _, k := range []string{"invited/ada", "invited/bob", "invited/eve", "joined/ada", "joined/eve"} {
			if err := tx.Put([]byte(k), []byte("yes")); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		fmt.Println(err)
		return
	}

	err = db.View(ctx, func(ctx context.Context, s *tikvx.Snapshot) error {
		invited, joined := s.Iterator(ctx, tikvx.Prefix([]byte("invited/"))), s.Iterator(ctx, tikvx.Prefix([]byte("joined/")))
		defer invited.Close()
		defer joined.Close()
		name := func(it *tikvx.Iterator, prefix string) string { return string(it.Key()[len(prefix):]) }

		more := joined.Next()
		for invited.Next() {
			who := name(invited, "invited/")
			for more && name(joined, "joined/") < who {
				more = joined.Next()
			}
			if !more || name(joined, "joined/") != who {
				fmt.Println(who, "has not joined")
			}
		}
		if err := invited.Err(); err != nil {
			return err
		}
		return joined.Err()
	})
	fmt.Println(err)
	// Output:
	// bob has not joined
	// <nil>
}

// Page through a prefix. Each page starts after the last key of the previous page.
func ExampleAfter() {
	ctx := context.Background()
	db := openWithUsers(ctx)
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

// Page backwards. The previous page ended with user/cy.
func ExampleBefore() {
	ctx := context.Background()
	db := openWithUsers(ctx)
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

// Start in the middle of a prefix.
func ExampleFrom() {
	ctx := context.Background()
	db, _ := openWithSessions(ctx)
	defer db.Close(ctx)

	for kv, err := range db.Raw().Scan(ctx, tikvx.Prefix([]byte("session/1")), tikvx.From([]byte("session/18"))) {
		fmt.Printf("%s %v\n", kv.Key, err)
	}
	// Output:
	// session/18 <nil>
	// session/19 <nil>
}

// openWithUsers opens a client on a cluster with five user keys, one key before them and one after them.
func openWithUsers(ctx context.Context) *tikvx.Client {
	db := openSimulated()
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
