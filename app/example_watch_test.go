package app_test

import (
	"context"
	"fmt"

	"github.com/tikvx/tikvx"
)

// A watch yields each change after a timestamp, with the value that it replaces.
func ExampleClient_Watch() {
	ctx, db := context.Background(), openSimulated()
	defer db.Close(ctx)
	position := putValue(ctx, db, "user/1", "ada")
	last := putValue(ctx, db, "user/1", "grace")

	for batch, err := range db.Watch(ctx, tikvx.PrefixRange([]byte("user/")), position) {
		if err != nil {
			fmt.Println(err)
			return
		}
		for _, c := range batch.Changes {
			fmt.Printf("%s: %s, was %s\n", c.Key, c.Value, c.Previous)
		}
		position = batch.Through // a later watch can resume here
		if position >= last {
			break
		}
	}
	// Output: user/1: grace, was ada
}

// Follow keeps a copy current. It begins with a snapshot, and takes a new one whenever a watch cannot go on.
func ExampleClient_Follow() {
	ctx, db := context.Background(), openSimulated()
	defer db.Close(ctx)
	putValue(ctx, db, "config/limit", "10")

	config := map[string]string{}
	for batch, err := range db.Follow(ctx, tikvx.PrefixRange([]byte("config/")), 0) {
		if err != nil {
			fmt.Println(err)
			return
		}
		if batch.Reset {
			clear(config)
		}
		for _, c := range batch.Changes {
			if c.Deleted {
				delete(config, string(c.Key))
			} else {
				config[string(c.Key)] = string(c.Value)
			}
		}
		if batch.Through != 0 {
			fmt.Println(config)
			break // a server would stay in the loop
		}
	}
	// Output: map[config/limit:10]
}

// WaitForChange returns as soon as a key has changed after a timestamp.
func ExampleClient_WaitForChange() {
	ctx, db := context.Background(), openSimulated()
	defer db.Close(ctx)
	key := []byte("job/1")
	started := putValue(ctx, db, "job/1", "running")
	putValue(ctx, db, "job/1", "done") // usually in another process, and later

	changed, err := db.WaitForChange(ctx, tikvx.SingleKey(key), started)
	if err != nil {
		fmt.Println(err)
		return
	}
	state, err := db.SnapshotAt(changed).Get(ctx, key)
	fmt.Println(string(state), err)
	// Output: done <nil>
}
