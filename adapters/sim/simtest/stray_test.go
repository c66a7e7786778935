package simtest

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
)

// Runs repeat although the application starts goroutines itself, which reach the client in any order.
func TestOwnGoroutinesRepeat(t *testing.T) {
	test := func(w *World, db *app.Client) {
		w.Go("t", func(ctx context.Context) error {
			for round := range 3 {
				var all sync.WaitGroup
				for i := range 8 {
					all.Go(func() {
						_ = write(ctx, db, fmt.Sprint(round, i))
						_ = write(ctx, db, "k")
					})
				}
				all.Wait()
			}
			return nil
		})
		w.Wait()
	}
	seeds := uint64(20)
	if testing.Short() {
		seeds = 5
	}
	for seed := range seeds {
		_, where, differs := runTwice(func() *Result { return Try(t, sim.Config{Faults: sim.AllFaults}, seed, test) })
		require.False(t, differs, "seed %d: %s", seed, where)
	}
}

// The client's goroutines run in the order in which it has prepared them, and before the application's.
func TestClientGoroutinesRunInOrder(t *testing.T) {
	var order []int
	result := Try(t, sim.Config{}, 1, func(w *World, db *app.Client) {
		note := func(i int) func() { return func() { w.Do(func(*sim.World) { order = append(order, i) }) } }
		driver := app.AccessOf(db.SnapshotAt(0)).Driver()
		var all sync.WaitGroup
		for _, f := range slices.Backward([]func(){driver.InOrder(note(0)), driver.InOrder(note(1)), note(2)}) {
			all.Go(f)
		}
		all.Wait()
		w.Do(func(*sim.World) { require.Empty(w, w.sched.ranks) })
	})
	require.Empty(t, result.Failures)
	require.Equal(t, []int{0, 1, 2}, order)
	require.False(t, result.unordered)
}

// Calls that start goroutines repeat on the first try. Go cancels a context's children in the order of a map.
func TestCallsWithGoroutinesRepeat(t *testing.T) {
	keys := [][]byte{[]byte("a"), []byte("b"), []byte("c"), []byte("d")}
	test := func(w *World, db *app.Client) {
		ctx, cancel := context.WithCancel(w.Context())
		defer cancel()
		for _, key := range keys {
			tx, err := db.Begin(ctx, app.Pipelined())
			w.NoErr(err)
			w.NoErr(tx.Put(key, key))
			w.NoErr(tx.Flush(ctx))
		}
		cancel()
		admin := db.Admin().WithParallel(4)
		_, err := admin.ForEachRegion(w.Context(), app.KeyRange{}, func(ctx context.Context, r app.KeyRange) error {
			return write(ctx, db, string(r.Start)+"x")
		}, app.Parallel(4))
		w.NoErr(err)
		_, err = admin.EstimateGarbage(w.Context(), app.KeyRange{}, time.Millisecond)
		w.NoErr(err)
	}
	hashes := map[uint64]bool{}
	for range 20 {
		result := Try(t, sim.Config{Splits: keys}, 1, test)
		require.Empty(t, result.Failures)
		hashes[result.Hash] = true
	}
	require.Len(t, hashes, 1)
}

func TestStartedInOrder(t *testing.T) {
	for _, c := range []struct {
		numbers []uint64
		certain bool
	}{
		{nil, true},
		{[]uint64{17}, true},
		{[]uint64{17, 19, 32}, true},
		{[]uint64{31, 32, 33, 34}, true},
		{[]uint64{31, 32, 49}, true},
		{[]uint64{31, 33}, false},
		{[]uint64{32, 34}, false},
		{[]uint64{20, 21, 40}, false},
	} {
		var actors []*actor
		for _, n := range c.numbers {
			actors = append(actors, &actor{goroutine: n})
		}
		require.Equal(t, c.certain, startedInOrder(actors), "%v", c.numbers)
	}
}
