package scenarios_test

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// newFailingCluster returns three stores, of which the first two lead the regions. The first fails at second 2, and the
// others cannot elect leaders until the given second.
func newFailingCluster(t *testing.T, c sim.Capacity, fail func(*sim.World, ports.StoreID), until float64) *loadedStore {
	s := newLoadedStore(t, sim.Config{Stores: 3, Writes: c})
	for i, r := range s.w.Regions() {
		s.w.Transfer(r.ID, ports.StoreID(1+i%2))
	}
	s.w.After(atSecond(2), func() {
		fail(s.w, 1)
		s.w.Sever(2, 3)
	})
	s.w.After(atSecond(until), func() { s.w.Mend(2, 3) })
	return s
}

// checkAbortsLeftNoLocks requires that only calls of loadWriteTwo with an unknown outcome have left locks.
func (l *openLoad) checkAbortsLeftNoLocks() {
	for _, r := range l.results {
		if r.err != nil && app.OutcomeOf(r.err) == app.Aborted {
			require.Nil(l.store.t, cmp.Or(l.store.w.Lock(loadKey(r.n, 0)), l.store.w.Lock(loadKey(r.n, 1))), "call %d", r.n)
		}
	}
}

// The transactions that give up during an election leave rollbacks, which must not starve those that follow.
func TestLargeOverloadSurvivesAFailover(t *testing.T) {
	inBothModes(t, func(t *testing.T, mode ...app.ClientOption) {
		sizes := []overloadSize{{400, 1, 5 * time.Second, 2}}
		if os.Getenv("TIKVX_FULL_SIZE") != "" {
			sizes = append(sizes, overloadSize{2000, 1, 5 * time.Second, 2}, overloadSize{2000, 10, 5 * time.Second, 2},
				overloadSize{2000, 1, 200 * time.Millisecond, 2})
		}
		faults := []struct {
			name string
			fail func(*sim.World, ports.StoreID)
		}{{"crash", (*sim.World).Crash}, {"hang", (*sim.World).Hang}}
		for _, fault := range sized(faults, faults[:1]) {
			for _, size := range sizes {
				t.Run(fmt.Sprint(fault.name, size), func(t *testing.T) {
					s := newFailingCluster(t, capacityOf(size.perSecond, size.queue), fault.fail, 10)
					calls := float64(size.perSecond) / 4
					from := 15 + cleanupSeconds(mode)
					if fault.name == "hang" && len(mode) > 0 { // async commits recover later than after a crash
						from += 8
					}
					l := s.load(s.clients("c", size.clients, mode...), loadWriteTwo)
					l.offer(calls*size.factor, 1, from+3).offer(calls/2, from+3, from+7)
					s.finish()
					early, late := l.goodput(11, 13)/calls, l.goodput(from, from+3)/calls
					t.Logf("goodput %.2f, and in the first seconds %.2f", late, early)
					// A queue that is shorter than the deadline does no damage, so there the rollbacks take the first seconds.
					if cleanupSeconds(mode) == 0 && size.queue > l.timeout {
						require.GreaterOrEqual(t, early, map[int]float64{1: 0.55, 10: 0.4}[size.clients])
					}
					require.GreaterOrEqual(t, late, 0.75)
					require.Zero(t, l.failures(from+6))
					l.checkAbortsLeftNoLocks()
					l.checkOutcomes()
				})
			}
		}
	})
}

// A latency that varies is no queue. It must not create a lasting window, nor slow down the rollbacks.
func TestLargeOverloadIsNotAssumedAfterAFailoverWithVaryingLatency(t *testing.T) {
	end := sized(25.0, 14.0)
	inBothModes(t, func(t *testing.T, mode ...app.ClientOption) {
		for seed := range uint64(len(overloadSizes())) {
			s := newFailingCluster(t, sim.Capacity{}, (*sim.World).Crash, 6)
			random := rand.New(rand.NewPCG(seed, 4))
			s.w.Intercept(ports.VerbNone, func(x *sim.Exchange) {
				x.Delay(time.Duration(20+random.IntN(380)) * time.Millisecond)
			})
			l := s.load(s.clients("c", 1, mode...), loadWriteTwo).offer(400, 1, end)
			s.finish()
			require.Greater(t, l.goodput(8, end), 380.0, "seed %d", seed)
			l.checkAbortsLeftNoLocks()
		}
	})
}

// No window holds pessimistic transactions back, so they gain nothing. They must not lose much either.
func TestLargeOverloadSparesPessimisticTransactions(t *testing.T) {
	factors := []float64{0.8}
	if os.Getenv("TIKVX_FULL_SIZE") != "" {
		factors = append(factors, 0.5, 1.5, 3)
	}
	inBothModes(t, func(t *testing.T, mode ...app.ClientOption) {
		faults := map[string]func(*sim.World, ports.StoreID){
			"no failure": func(*sim.World, ports.StoreID) {}, "crash": (*sim.World).Crash, "hang": (*sim.World).Hang,
		}
		for _, name := range sized([]string{"no failure", "crash", "hang"}, []string{"hang"}) {
			for _, factor := range factors {
				goodput := func(opts ...app.ClientOption) float64 {
					s := newFailingCluster(t, capacityOf(120, 5*time.Second), faults[name], 6)
					l := s.load(s.clients("c", 1, append(opts, mode...)...), loadLockAndWrite).offer(80*factor, 0, 16)
					s.finish()
					return l.goodput(0, 17)
				}
				on, off := goodput(), goodput(app.WithoutOverloadControl())
				t.Logf("%s, load %.1f: %.0f a second, and %.0f with control off", name, factor, on, off)
				require.GreaterOrEqual(t, on, off*3/4)
			}
		}
	})
}
