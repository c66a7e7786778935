package main

import (
	"math/rand/v2"
	"sync"
	"testing"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
)

func TestMutex(t *testing.T) {
	simtest.Run(t, sim.Config{}, func(*simtest.World, *app.Client) {
		go main()
		main()
	})
}

func TestJitter(t *testing.T) {
	simtest.Run(t, sim.Config{}, func(w *simtest.World, _ *app.Client) {
		if n := rand.Int(); n%3 == 0 {
			w.Errorf("drew %d", n)
		}
	})
}

func TestLeftover(t *testing.T) {
	runs := 0
	simtest.Run(t, sim.Config{}, func(w *simtest.World, _ *app.Client) {
		runs++
		if runs == 1 {
			w.Errorf("the first run")
		}
	})
}

var jobs = sync.OnceValue(func() chan int { return make(chan int, 100) })

func TestGlobalChannel(t *testing.T) {
	simtest.Run(t, sim.Config{}, func(*simtest.World, *app.Client) { jobs() <- 1 })
}
