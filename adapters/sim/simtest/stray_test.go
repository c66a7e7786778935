package simtest

import (
	"context"
	"fmt"
	"sync"
	"testing"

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
	for seed := range uint64(20) {
		_, where, differs := runTwice(func() *Result { return Try(t, sim.Config{Faults: sim.AllFaults}, seed, test) })
		require.False(t, differs, "seed %d: %s", seed, where)
	}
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
