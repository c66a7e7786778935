//go:build overlay

package overlay

import (
	cryptorand "crypto/rand"
	"fmt"
	"maps"
	oldrand "math/rand"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
)

// randomChoices are random outside a run.
var randomChoices = map[string]func() any{
	"math/rand":    func() any { return oldrand.Int() },
	"math/rand/v2": func() any { return rand.Int() },
	"crypto/rand":  func() any { return cryptorand.Text() },
	"map":          func() any { return slices.Collect(maps.Keys(packageMap)) },
	"sync.Map": func() any {
		var m sync.Map
		for i := range 5 {
			m.Store(i, i)
		}
		var keys []any
		for key := range m.Range {
			keys = append(keys, key)
		}
		return keys
	},
	"select": func() any {
		c := make(chan int, 1)
		select {
		case c <- 0:
		case c <- 1:
		}
		return <-c
	},
}

func TestChoicesOutsideARunStayRandom(t *testing.T) {
	for name, choose := range randomChoices {
		seen := map[string]bool{}
		for range 40 {
			simtest.Try(t, sim.Config{}, 0, func(*simtest.World, *app.Client) {})
			seen[fmt.Sprint(choose())] = true
		}
		require.Greater(t, len(seen), 1, name)
	}
}

func TestSeedDecidesEachChoice(t *testing.T) {
	choices := maps.Clone(randomChoices)
	choices["goroutines"] = func() any {
		c := make(chan int, 2)
		go func() { c <- 0 }()
		go func() { c <- 1 }()
		return <-c
	}
	choices["timers"] = func() any {
		select {
		case <-time.After(time.Second):
			return 0
		case <-time.After(time.Second):
			return 1
		}
	}
	for name, choose := range choices {
		seen := map[string]bool{}
		for seed := range uint64(20) {
			var chosen []string
			test := func(w *simtest.World, _ *app.Client) {
				w.Logf("%v", packageMap) // only a recorded run formats the map
				chosen = append(chosen, fmt.Sprint(choose()))
			}
			recorded := simtest.Try(t, sim.Config{}, seed, test)
			simtest.Shrink(t, sim.Config{}, recorded.Transcript, 1, test)
			require.Equal(t, chosen[0], chosen[1], name)
			seen[chosen[0]] = true
		}
		require.Greater(t, len(seen), 1, name)
	}
}

func TestSpinningGoroutineDoesNotHangTheRun(t *testing.T) {
	t.Parallel()
	r := simtest.Try(t, sim.Config{}, 0, func(*simtest.World, *app.Client) {
		var done atomic.Bool
		go done.Store(true)
		for !done.Load() {
		}
	})
	require.Empty(t, r.Failures)
}

func TestEachRunHasItsOwnPools(t *testing.T) {
	made := 0
	timers := sync.Pool{New: func() any {
		made++
		return time.NewTimer(time.Hour)
	}}
	simtest.Run(t, sim.Config{}, func(w *simtest.World, _ *app.Client) {
		made = 0
		for range 3 {
			timer := timers.Get().(*time.Timer)
			timer.Reset(time.Second)
			<-timer.C
			timers.Put(timer)
		}
		require.Equal(w, 1, made)
	})
}
