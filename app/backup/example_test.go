package backup_test

import (
	"bytes"
	"context"
	"fmt"
	"log"
	"os"
	"sync"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app/backup"
	"github.com/tikvx/tikvx/app/dump"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// This example backs up a range, and undoes a wrong delete.
func Example() {
	ctx := context.Background()
	db, _, err := embed.Open(sim.Config{FeedInterval: 10 * time.Millisecond}) // a program calls tikvx.Open instead
	check(err)
	defer db.Close(ctx)
	dir, err := os.MkdirTemp("", "backup")
	check(err)
	defer os.RemoveAll(dir)

	isFollowing := make(chan struct{})
	signal := sync.OnceFunc(func() { close(isFollowing) })
	opts := backup.Options{Range: tikvx.PrefixRange([]byte("user/")), OnProgress: func(p backup.Progress) {
		if p.Segments > 0 {
			signal()
		}
	}}
	running, stop := context.WithCancel(ctx)
	done := make(chan error)
	go func() { done <- backup.Run(running, db, dir, opts) }()
	select {
	case <-isFollowing:
	case err := <-done:
		log.Fatal(err)
	}

	key := []byte("user/1")
	var good tikvx.Commit
	put := func(_ context.Context, tx *tikvx.Txn) error { return tx.Put(key, []byte("Ada")) }
	check(db.Update(ctx, put, tikvx.ReportCommit(&good)))
	check(db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error { return tx.Delete(key) }))
	stop()
	check(<-done)

	var file bytes.Buffer
	_, err = backup.Export(ctx, os.DirFS(dir), &file, backup.ExportOptions{At: good.TS})
	check(err)
	_, err = dump.Load(ctx, db, &file, dump.LoadOptions{Replace: true})
	check(err)
	snapshot, err := db.Snapshot(ctx)
	check(err)
	value, err := snapshot.Get(ctx, key)
	check(err)
	fmt.Println(string(value))
	// Output: Ada
}

func ExampleInspect() {
	status, err := backup.Inspect(context.Background(), os.DirFS("testdata/version1"), backup.InspectOptions{Verify: true})
	check(err)
	for _, i := range status.Intervals {
		from, through := i.From.Time().UTC(), i.Through.Time().UTC()
		fmt.Println(from.Format(time.TimeOnly), "to", through.Format(time.TimeOnly), "mismatch:", i.Mismatch)
	}
	fmt.Println("damaged files:", len(status.Damaged))
	// Output:
	// 00:00:01 to 00:00:23 mismatch: false
	// 00:00:23 to 00:00:42 mismatch: true
	// 00:00:43 to 00:00:46 mismatch: false
	// 00:00:48 to 00:00:49 mismatch: false
	// damaged files: 0
}
