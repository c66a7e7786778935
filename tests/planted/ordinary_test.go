package planted

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

// ordinary lists the programs whose bugs depend on Go's runtime, and need cmd/simtest.
var ordinary = []program{
	{name: "mutex", test: upgradedLock},
	{name: "select", test: undrainedQueue},
	{name: "maporder", test: earlyManifest},
	{name: "tworanges", test: mismatchedColumns},
	{name: "goroutines", test: reorderedUpdates},
}

// requireRepeats requires that each bug's seed and its shrunk transcript fail in the same way ten times.
func requireRepeats(t *testing.T) {
	cfg := sim.Config{Faults: sim.AllFaults | sim.AppFaults}
	for _, p := range ordinary {
		test := func(w *simtest.World, db *tikvx.Client) { p.test(w, db, true) }
		found := &simtest.Result{}
		for seed := uint64(0); seed < 20 && !found.Failed(); seed++ {
			found = simtest.Try(t, cfg, seed, test)
		}
		require.True(t, found.Failed(), p.name)
		small, err := simtest.ParseTranscript(simtest.Shrink(t, cfg, found.Transcript, 1000, test).String())
		require.NoError(t, err)
		shrunk := simtest.Replay(t, cfg, small, test)
		same := func(want, got *simtest.Result) {
			require.Equal(t, want.Hash, got.Hash, p.name)
			require.Contains(t, got.Transcript.Failure.Text, "WRONG", p.name)
		}
		for range 10 {
			same(found, simtest.Try(t, cfg, small.Seed, test))
			same(shrunk, simtest.Replay(t, cfg, small, test))
		}
		t.Logf("%s: seed %d repeats, and so do %d of its %d decisions", p.name, small.Seed, small.Len(),
			found.Transcript.Len())
	}
}

func mustPut(ctx context.Context, w *simtest.World, db *tikvx.Client, k, v []byte) {
	w.NoErr(persist(ctx, func(ctx context.Context) error { return put(ctx, db, k, v) }))
}

// The bug: a condition that was checked under the read lock is not checked again under the write lock.
func upgradedLock(w *simtest.World, db *tikvx.Client, bug bool) {
	var mu sync.RWMutex
	sold := false
	for i := range 3 {
		w.Go("buyer", func(ctx context.Context) error {
			mu.RLock()
			available := !sold
			mustPut(ctx, w, db, key("viewed/", i), key(available))
			mu.RUnlock()

			mu.Lock()
			defer mu.Unlock()
			if available && (bug || !sold) {
				mustPut(ctx, w, db, key("sold/", i), key("seat"))
				sold = true
			}
			return nil
		})
	}
	w.Wait()
	if n := len(stored(w, db, "sold/")); n != 1 {
		w.Errorf("WRONG: the seat was sold %d times", n)
	}
}

// The bug: a writer obeys the signal to stop although its queue is not empty.
func undrainedQueue(w *simtest.World, db *tikvx.Client, bug bool) {
	queue, stop := make(chan int, 3), make(chan struct{})
	w.Go("writer", func(ctx context.Context) error {
		for {
			select {
			case i := <-queue:
				mustPut(ctx, w, db, key("audit/", i), key("done"))
			case <-stop:
				if bug || len(queue) == 0 {
					return nil
				}
			}
		}
	})
	w.Go("server", func(ctx context.Context) error {
		defer close(stop)
		for i := range 3 {
			mustPut(ctx, w, db, key("order/", i), key("done"))
			queue <- i
		}
		return nil
	})
	w.Wait()
	if n := len(stored(w, db, "audit/")); n != 3 {
		w.Errorf("WRONG: %d audit records for 3 orders", n)
	}
}

// The bug: files are uploaded in the order of a map, although the manifest must be the last.
func earlyManifest(w *simtest.World, db *tikvx.Client, bug bool) {
	w.Always("the manifest's files exist", func(data map[string][]byte) error {
		if data["manifest"] != nil && len(data) < 3 {
			return fmt.Errorf("WRONG: a manifest with %d of 2 files", len(data)-1)
		}
		return nil
	})
	w.Go("uploader", func(ctx context.Context) error {
		files := map[string]string{"data": "1", "index": "2", "manifest": "data index"}
		names := slices.Collect(maps.Keys(files))
		if !bug {
			slices.Sort(names)
		}
		for _, name := range names {
			mustPut(ctx, w, db, key(name), key(files[name]))
		}
		return nil
	})
}

// The bug: keys and values are collected in two ranges over one map.
func mismatchedColumns(w *simtest.World, db *tikvx.Client, bug bool) {
	row := map[string]string{"row/name": "Ada", "row/city": "London", "row/born": "1815"}
	w.Go("writer", func(ctx context.Context) error {
		columns, values := slices.Collect(maps.Keys(row)), slices.Collect(maps.Values(row))
		for i, column := range columns {
			if !bug {
				values[i] = row[column]
			}
			mustPut(ctx, w, db, key(column), key(values[i]))
		}
		return nil
	})
	w.Wait()
	if got := stored(w, db, "row/"); !maps.Equal(got, row) {
		w.Errorf("WRONG: the stored row is %v", got)
	}
}

// The bug: each update is queued by a goroutine of its own, so a later one can overtake an earlier one.
func reorderedUpdates(w *simtest.World, db *tikvx.Client, bug bool) {
	w.Go("shop", func(ctx context.Context) error {
		updates := make(chan string, 2)
		var senders sync.WaitGroup
		for _, state := range []string{"paid", "shipped"} {
			senders.Go(func() { updates <- state })
			if !bug {
				senders.Wait()
			}
		}
		for range 2 {
			mustPut(ctx, w, db, key("state"), key(<-updates))
		}
		return nil
	})
	w.Wait()
	if got := stored(w, db, "state")["state"]; got != "shipped" {
		w.Errorf("WRONG: a shipped order is %s", got)
	}
}
