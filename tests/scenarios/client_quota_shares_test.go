package scenarios_test

import (
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

var quotaSeeds = flag.Uint64("quotaseeds", 4, "seeds of the tests of the shares of a quota")

// quotaRules are the two rules by which real PDs divide a quota.
var quotaRules = map[string]sim.QuotaRule{"8.5": sim.QuotaByRequests, "master": sim.QuotaByDemand}

// quotaWorld is a cluster with the resource group "shared".
type quotaWorld struct {
	*sim.World
	t *testing.T
}

func newQuotaWorld(t *testing.T, seed uint64, rule sim.QuotaRule, fill, burst float64) *quotaWorld {
	w, err := sim.New(sim.Config{Seed: seed, Quotas: rule, StoreTimes: true})
	require.NoError(t, err)
	t.Cleanup(w.Close)
	w.SetResourceGroup(ports.ResourceGroup{Name: "shared", FillRate: fill, BurstLimit: burst})
	return &quotaWorld{w, t}
}

func (w *quotaWorld) advance(d time.Duration) { w.Run(w.Now().Add(d), func() bool { return false }) }

// quotaLoad describes the callers of one client. Each caller makes its calls sequentially.
type quotaLoad struct {
	callers  int
	deadline time.Duration
	// bytes is the value size that each call writes; with 0, calls read instead. pause is the time between two calls.
	bytes int
	pause time.Duration
}

// quotaClient is a client of the resource group, with the state that its callers share.
type quotaClient struct {
	db      *app.Client
	cost    app.Cost
	stopped bool
}

func (w *quotaWorld) start(id int, l quotaLoad) *quotaClient {
	db, _, err := embed.Tasks(w.World, fmt.Sprint("client ", id), uint64(id), app.WithResourceGroup("shared"))
	require.NoError(w.t, err)
	c := &quotaClient{db: db}
	w.startCallers(c, id, l)
	return c
}

// startCallers starts callers that run until c.stopped is set.
func (w *quotaWorld) startCallers(c *quotaClient, id int, l quotaLoad) {
	raw, value := c.db.Raw(app.ReportCost(&c.cost)), make([]byte, l.bytes)
	for i := range l.callers {
		key := fmt.Append(nil, id, "/", i)
		w.Go(string(key), func(task *sim.Task) {
			for !c.stopped {
				ctx, cancel := embed.Context(w.World, l.deadline)
				var err error
				if l.bytes > 0 {
					err = raw.Put(ctx, key, value)
				} else {
					_, err = raw.Get(ctx, key)
				}
				cancel()
				if err != nil && !errors.Is(err, app.ErrNotFound) {
					task.Sleep(l.deadline / 4)
				}
				task.Sleep(l.pause)
			}
		})
	}
}

func (w *quotaWorld) close(c *quotaClient) {
	closed := false
	c.stopped = true
	w.Go("close", func(*sim.Task) {
		ctx, cancel := embed.Context(w.World, time.Minute)
		defer cancel()
		assert.NoError(w.t, c.db.Close(ctx))
		closed = true
	})
	w.Run(w.Now().Add(time.Hour), func() bool { return closed })
}

// rates runs the world for d, and returns each client's request units per second and their sum.
func (w *quotaWorld) rates(d time.Duration, clients ...*quotaClient) (each []float64, sum float64) {
	for _, c := range clients {
		each = append(each, c.cost.RequestUnits)
	}
	w.advance(d)
	for i, c := range clients {
		each[i] = (c.cost.RequestUnits - each[i]) / d.Seconds()
		sum += each[i]
	}
	return each, sum
}

// Thirty seconds after the last of several equal clients has started, each client gets an equal share within 25%, and
// the sum of the shares stays within the quota. This also holds for a group without a burst limit. In such a group,
// PD's own client gets two thirds.
func TestEqualClientsGetEqualShares(t *testing.T) {
	t.Parallel()
	for name, rule := range quotaRules {
		for seed := range sized(*quotaSeeds, 1) {
			r := rand.New(rand.NewPCG(seed, uint64(rule)))
			n, fill := 1+r.IntN(8), float64(50+r.IntN(150))
			l := quotaLoad{
				callers:  []int{1, 4, 32}[r.IntN(3)],
				deadline: []time.Duration{200 * time.Millisecond, 2 * time.Second, 40 * time.Second}[r.IntN(3)],
			}
			if r.IntN(2) == 0 {
				l.bytes, fill = 1+r.IntN(4000), 10*fill
			}
			burst := fill * []float64{1, 1, 2, 10, 0}[r.IntN(5)]
			gap := []time.Duration{1, time.Second, 20 * time.Second}[r.IntN(3)]
			t.Run(fmt.Sprint(name, "/", seed), func(t *testing.T) {
				w := newQuotaWorld(t, seed, rule, fill, burst)
				var clients []*quotaClient
				for id := range n {
					w.advance(time.Duration(r.Int64N(int64(gap))))
					clients = append(clients, w.start(id, l))
				}
				w.advance(30 * time.Second)
				for range 2 {
					each, sum := w.rates(15*time.Second, clients...)
					about := fmt.Sprintf("quota %v, burst %v, %+v, gap %v: %.1f", fill, burst, l, gap, each)
					for _, rate := range each {
						require.InEpsilon(t, fill/float64(n), rate, 0.25, about)
					}
					require.Less(t, sum, 1.1*fill, about)
				}
			})
		}
	}
}

// busyCallers demand more than any quota in these tests. Each call costs 5 request units.
var busyCallers = quotaLoad{callers: 4, deadline: 10 * time.Second, bytes: 1}

// Short-lived clients, like command-line tools, make one call each. Closing them returns their shares to a busy client.
func TestClosedClientsGiveTheirSharesBack(t *testing.T) {
	t.Parallel()
	for name, rule := range quotaRules {
		for _, burst := range []float64{50, 0} {
			w := newQuotaWorld(t, 1, rule, 50, burst)
			busy := w.start(0, busyCallers)
			w.advance(10 * time.Second)
			for id := range 20 {
				c := w.start(1+id, quotaLoad{callers: 1, deadline: time.Second, pause: time.Hour})
				w.advance(500 * time.Millisecond)
				require.Positive(t, c.cost.RequestUnits)
				w.close(c)
			}
			w.advance(10 * time.Second)
			_, rate := w.rates(10*time.Second, busy)
			require.InEpsilon(t, 50, rate, 0.1, "PD %s, burst %v", name, burst)
		}
	}
}

// A client that stops using a resource group leaves its share to the others, and regains the share when it resumes.
func TestIdleClientsGiveTheirSharesBack(t *testing.T) {
	t.Parallel()
	for name, rule := range quotaRules {
		for _, burst := range []float64{100, 0} {
			w := newQuotaWorld(t, 1, rule, 100, burst)
			busy, other := w.start(0, busyCallers), w.start(1, busyCallers)
			w.advance(20 * time.Second)
			other.stopped = true
			w.advance(time.Minute + 30*time.Second)
			_, rate := w.rates(10*time.Second, busy)
			require.InEpsilon(t, 100, rate, 0.1, "PD %s, burst %v", name, burst)

			other.stopped = false
			w.startCallers(other, 1, busyCallers)
			w.advance(30 * time.Second)
			each, _ := w.rates(10*time.Second, busy, other)
			require.InEpsilonSlice(t, []float64{50, 50}, each, 0.25, "PD %s, burst %v: %v", name, burst, each)
		}
	}
}

// A client that needs less than its share gets all that it needs. A busy client gets most of the rest.
func TestUnusedSharesGoToBusyClients(t *testing.T) {
	t.Parallel()
	for name, rule := range quotaRules {
		w := newQuotaWorld(t, 1, rule, 100, 100)
		busy := w.start(0, busyCallers)
		w.advance(10 * time.Second)
		light := w.start(1, quotaLoad{callers: 1, deadline: time.Second, pause: 100 * time.Millisecond})
		w.advance(30 * time.Second)
		each, sum := w.rates(30*time.Second, busy, light)
		require.InEpsilon(t, 4.75, each[1], 0.1, "PD %s: %v", name, each)
		require.InEpsilon(t, 100, sum, 0.25, "PD %s: %v", name, each)
	}
}

// PD lends tokens on each request, regardless of a client's debt. Clients with bursty load must not gain from that.
func TestBurstsStayWithinTheQuota(t *testing.T) {
	t.Parallel()
	for name, rule := range quotaRules {
		for _, period := range []time.Duration{time.Second, 3 * time.Second, 7 * time.Second, 12 * time.Second} {
			w := newQuotaWorld(t, 1, rule, 100, 100)
			clients := []*quotaClient{w.start(0, busyCallers), w.start(1, quotaLoad{}), w.start(2, quotaLoad{})}
			began := w.Now()
			for turn := 0; w.Now() < began.Add(3*time.Minute); turn++ {
				id := 1 + turn%2
				clients[id].stopped = false
				w.startCallers(clients[id], id, busyCallers)
				w.advance(period)
				clients[id].stopped = true
			}
			units := 0.0
			for _, c := range clients {
				units += c.cost.RequestUnits
			}
			require.Less(t, units/w.Now().Sub(began).Seconds(), 115.0, "PD %s, bursts of %v", name, period)
		}
	}
}

// A single client gets the whole quota within seconds, and follows changes to the quota.
func TestClientFollowsAChangedQuota(t *testing.T) {
	t.Parallel()
	for name, rule := range quotaRules {
		for _, burst := range []float64{1, 0} {
			w := newQuotaWorld(t, 1, rule, 50, 50*burst)
			c := w.start(0, busyCallers)
			_, rate := w.rates(5*time.Second, c)
			require.Greater(t, rate, 45.0, "PD %s, burst %v", name, burst)
			for _, fill := range []float64{500, 20} {
				w.SetResourceGroup(ports.ResourceGroup{Name: "shared", FillRate: fill, BurstLimit: fill * burst})
				w.advance(45 * time.Second)
				_, rate = w.rates(10*time.Second, c)
				require.InEpsilon(t, fill, rate, 0.1, "PD %s, burst %v", name, burst)
			}
		}
	}
}

// A keyspace's service limit applies to groups without a quota and to groups with a larger quota.
func TestServiceLimitCapsResourceGroups(t *testing.T) {
	t.Parallel()
	for _, g := range []ports.ResourceGroup{{FillRate: 1<<31 - 1, BurstLimit: -1}, {FillRate: 5000, BurstLimit: 5000}} {
		w := newQuotaWorld(t, 1, sim.QuotaByDemand, g.FillRate, g.BurstLimit)
		w.SetServiceLimit(ports.NullKeyspace, 100)
		c := w.start(0, quotaLoad{callers: 4, deadline: 10 * time.Second, pause: 5 * time.Millisecond})
		w.advance(5 * time.Second)
		_, rate := w.rates(20*time.Second, c)
		require.InEpsilon(t, 100, rate, 0.1, "%+v", g)
		w.SetServiceLimit(ports.NullKeyspace, 0)
		w.advance(5 * time.Second)
		_, rate = w.rates(2*time.Second, c)
		require.Greater(t, rate, 300.0, "%+v", g)
	}
}

// The goroutine that runs the world cannot wait for PD, but may close an idle client.
func TestIdleGroupClientCanBeClosedOutsideTasks(t *testing.T) {
	t.Parallel()
	w := newQuotaWorld(t, 1, sim.QuotaByRequests, 100, 100)
	c := w.start(0, quotaLoad{callers: 1, deadline: time.Second, pause: time.Hour})
	w.advance(2 * time.Second)
	require.Positive(t, c.cost.RequestUnits)
	require.NoError(t, c.db.Close(t.Context()))
}

// A client that makes one large call every 30 seconds is not throttled, although another client is busy.
func TestRareLargeCallsKeepTheirShare(t *testing.T) {
	t.Parallel()
	for name, rule := range quotaRules {
		w := newQuotaWorld(t, 1, rule, 1000, 1000)
		w.start(0, busyCallers)
		light := w.start(1, quotaLoad{callers: 1, deadline: time.Second, bytes: 100 << 10, pause: 30 * time.Second})
		w.advance(time.Minute)
		before := light.cost.RequestUnits
		w.advance(4*time.Minute + 15*time.Second)
		require.GreaterOrEqual(t, light.cost.RequestUnits-before, 8*300.0, "PD %s", name)
	}
}
