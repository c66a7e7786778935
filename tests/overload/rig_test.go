package overload

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

const (
	ms, sec    = time.Millisecond, time.Second
	noDeadline = time.Duration(0)
	regions    = 12
)

// A day is a load on a cluster, and what happens to the cluster meanwhile. Its times are in seconds.
type day struct {
	name   string
	stores int
	plan   func(r *rig)
}

type rig struct {
	t       *testing.T
	w       *sim.World
	opts    []app.ClientOption
	seed    uint64
	db      *app.Client
	process *sim.Client
	streams []*stream
	running int
	// successes has the times at which calls have succeeded, in order. It includes those that are not compared.
	successes []float64

	// reads and writes describe the pools of each store.
	reads, writes pool
	pools         map[[2]int]*pool
	latches       map[string][]func()
	random        *rand.Rand
	// slowdown multiplies the time for which a request occupies a thread.
	slowdown func(x *sim.Exchange) float64
	// latency is time that occupies no thread, and so does not depend on the load: disk, replication and distance.
	latency func(x *sim.Exchange) time.Duration
	// rejects reports whether the store rejects a request although its queue has room.
	rejects func() bool
	// paused returns how much longer the client's process stands still.
	paused func() time.Duration
}

func cluster(stores int) sim.Config {
	cfg := sim.Config{Stores: stores, Seed: number("SEED")}
	for i := 1; i < regions; i++ {
		cfg.Splits = append(cfg.Splits, fmt.Appendf(nil, "%02d", i))
	}
	return cfg
}

// live runs a day, and returns a tally for each named kind of calls.
func live(t *testing.T, d day, opts ...app.ClientOption) (list []tally) {
	w, err := sim.New(cluster(d.stores))
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	r := &rig{
		t: t, w: w, opts: opts, seed: number("SEED") << 16,
		pools: map[[2]int]*pool{}, latches: map[string][]func(){},
		reads: pool{threads: 4, each: 2 * ms, limit: 8000}, writes: pool{threads: 4, each: 2 * ms, limit: 8000},
		slowdown: func(*sim.Exchange) float64 { return 1 }, latency: func(*sim.Exchange) time.Duration { return 0 },
	}
	r.random = r.newRandom()
	r.spreadLeaders(0)
	w.Intercept(ports.VerbNone, r.arrive)
	r.db, r.process = r.open(opts...)
	d.plan(r)
	if w.Run(instant(600), func() bool { return r.running == 0 }); r.running > 0 {
		t.Fatal("calls still run after ten minutes")
	}
	for _, s := range r.streams {
		s.Recovery = s.Overload.recovery(r.successes)
		list = append(list, s.result())
	}
	return list
}

func seconds(s float64) time.Duration        { return time.Duration(s * float64(sec)) }
func instant(s float64) ports.Instant        { return ports.Instant(seconds(s + 1)) }
func (r *rig) now() float64                  { return r.w.Now().Sub(instant(0)).Seconds() }
func (r *rig) during(from, to float64) bool  { return from <= r.now() && r.now() < to }
func (r *rig) at(s float64, f func())        { r.w.After(instant(s), f) }
func (r *rig) in(d time.Duration, f func())  { r.w.After(r.w.Now().Add(d), f) }
func (r *rig) newRandom() *rand.Rand         { r.seed++; return rand.New(rand.NewPCG(r.seed, 7)) }
func (r *rig) ramp(from, to float64) float64 { return min(max((r.now()-from)/(to-from), 0), 1) }
func isWrite(x *sim.Exchange) bool           { return x.Request.Verb().Proposes() }

// about returns d, give or take a fifth, if the condition holds.
func (r *rig) about(d time.Duration, condition bool) time.Duration {
	if !condition {
		return 0
	}
	return time.Duration(float64(d) * (0.8 + 0.4*r.random.Float64()))
}

func (r *rig) open(opts ...app.ClientOption) (*app.Client, *sim.Client) {
	r.seed++
	db, process, err := embed.Tasks(r.w, fmt.Sprint("client", r.seed), r.seed, opts...)
	if err != nil {
		r.t.Fatal(err)
	}
	return db, process
}

// another opens a further client with the settings of the run.
func (r *rig) another(opts ...app.ClientOption) *app.Client {
	db, _ := r.open(append(opts, r.opts...)...)
	return db
}

// neighbour opens a client that never adapts.
func (r *rig) neighbour() *app.Client {
	db, _ := r.open(app.WithoutOverloadControl())
	return db
}

func (r *rig) spreadLeaders(except ports.StoreID) {
	stores := slices.DeleteFunc(r.w.Stores(), func(s ports.Store) bool { return s.ID == except })
	for i, region := range r.w.Regions() {
		r.w.Transfer(region.ID, stores[i%len(stores)].ID)
	}
}
