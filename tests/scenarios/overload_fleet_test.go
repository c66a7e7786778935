package scenarios_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
)

// The goodput must last: windows that only grow lead back to missed deadlines within a minute, and small clients then
// fail their trials one by one. -v prints the figures, and SEED selects other arrivals.
func TestLargeOverloadOfAFleetStaysUnderControl(t *testing.T) {
	const from = 25
	type size struct {
		perSecond, clients int
		factor, seconds    float64
	}
	sizes := sized([]size{{200, 1, 2, 60}, {200, 10, 2, 100}}, []size{{200, 10, 2, 60}})
	if os.Getenv("TIKVX_FULL_SIZE") != "" {
		sizes = []size{{200, 1, 2, 200}, {400, 8, 2, 200}, {1000, 50, 1.2, 200}, {1000, 50, 2, 200}}
	}
	seed, _ := strconv.ParseUint(os.Getenv("SEED"), 10, 64)
	for _, work := range []struct {
		name string
		call loadCall
		// requests is the number of requests that one call takes. The goals are for one client, and for more.
		requests, alone, together float64
		mode                      []app.ClientOption
	}{
		{"get", loadGet, 1, 0.9, 0.9, nil},
		{"read two", loadReadEach(2), 2, 0.9, 0.75, nil},
		{"read four", loadReadEach(4), 4, 0.75, 0, nil}, // not cured for many clients, whose trials fail one by one
		{"read five", loadReadEach(5), 5, 0.6, 0, nil},
		{"write two", loadWriteTwo, 4, 0.9, 0.75, nil},
		{"write two fast", loadWriteTwo, 4, 0.75, 0.6, []app.ClientOption{app.FastCommits()}},
	} {
		for _, size := range sizes {
			if size.clients > 1 && work.together == 0 {
				continue
			}
			t.Run(fmt.Sprint(work.name, size), func(t *testing.T) {
				c, calls := capacityOf(size.perSecond, 2*time.Second), float64(size.perSecond)/work.requests
				s := newLoadedStore(t, sim.Config{Reads: c, Writes: c})
				s.random = rand.New(rand.NewPCG(seed, 5))
				l := s.load(s.clients("c", size.clients, work.mode...), work.call)
				l.offer(calls/2, 0, 1).offer(calls*size.factor, 1, size.seconds)
				s.finish()
				goodput, goal := l.goodput(from, size.seconds)/calls, work.together
				if size.clients == 1 {
					goal = work.alone
				}
				t.Logf("goodput %.2f, before that %.2f", goodput, l.goodput(1, from)/calls)
				require.GreaterOrEqual(t, goodput, goal)
			})
		}
	}
}

// The queue exceeds the deadline before a window may appear, so the clients see nothing but one region's timeouts.
func TestOverloadOfASingleRegionIsControlled(t *testing.T) {
	for _, clients := range []int{1, 10} {
		s := newLoadedStore(t, sim.Config{Reads: capacityOf(100, time.Minute)})
		l := s.load(s.clients("c", clients), func(ctx context.Context, db *app.Client, n int) error {
			return loadGet(ctx, db, n*loadRegions)
		})
		l.offer(50, 0, 1).offer(200, 1, 30)
		s.finish()
		require.Greater(t, l.goodput(20, 30), 80.0, "%d clients", clients)
	}
}
