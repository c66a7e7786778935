package guide

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app/feed"
)

// checkFeed runs a feed in two processes beside a writer, and once more after the faults. It returns the files.
func checkFeed(w *simtest.World, db *tikvx.Client, run func(context.Context, *tikvx.Client) error) map[string]string {
	runFor := func(ctx context.Context, db *tikvx.Client, d time.Duration) error {
		ctx, cancel := context.WithTimeout(ctx, d)
		defer cancel()
		if err := run(ctx, db); ctx.Err() == nil {
			return err
		}
		return nil
	}
	put(w, db, []byte("file/0"), "existing")
	w.Go("writer", func(ctx context.Context) error {
		for i := range 6 {
			_ = db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error { // the files show the outcome
				if i%3 == 2 {
					return tx.Delete(fmt.Append(nil, "file/", i%2))
				}
				return tx.Put(fmt.Append(nil, "file/", i%4), []byte(strings.Repeat("x", i+1)))
			})
			time.Sleep(500 * time.Millisecond) // virtual time
		}
		return nil
	})
	for _, name := range []string{"feed", "rival"} {
		w.Process(name, func(ctx context.Context, db *tikvx.Client) error { return runFor(ctx, db, 4*time.Second) })
	}
	w.Wait()
	w.NoErr(runFor(w.Context(), db, time.Minute))
	stored := map[string]string{}
	for kv, err := range snapshot(w, db).Scan(w.Context(), tikvx.Within(files)) {
		w.NoErr(err)
		stored[string(kv.Key)] = string(kv.Value)
	}
	return stored
}

func TestTotalSizeIsExactDespiteKillsAndARival(t *testing.T) {
	simtest.Check(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		want := 0
		for _, value := range checkFeed(w, db, keepTotalSize) {
			want += len(value)
		}
		total, err := parseCounter(snapshot(w, db).Get(w.Context(), totalSize))
		w.NoErr(err)
		require.Equal(w, want, total)
	})
}

func TestSearchIndexIgnoresRepeatedChanges(t *testing.T) {
	simtest.Check(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		index := &searchIndex{latest: map[string]tikvx.Change{}}
		var first []tikvx.Change
		var once sync.Once
		apply := func(ctx context.Context, tx *tikvx.Txn, changes []tikvx.Change) error {
			once.Do(func() { first = changes })
			return index.apply(ctx, tx, changes)
		}
		want := checkFeed(w, db, func(ctx context.Context, db *tikvx.Client) error {
			return feed.Run(ctx, db, []byte("feed/index"), files, apply, feed.Options{Existing: true})
		})
		w.NoErr(index.apply(w.Context(), nil, first)) // as from a process that was paused
		got := map[string]string{}
		for key, c := range index.latest {
			if !c.Deleted {
				got[key] = string(c.Value)
			}
		}
		require.Equal(w, want, got)
	})
}
