package scenarios_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// atScale returns full in the nightly run, and otherwise small.
func atScale(full, small int) int {
	if os.Getenv("TIKVX_FULL_SIZE") == "1" {
		return full
	}
	return small
}

// spreadCluster has three zones, which are 2, 30 and 60 ms away. Each region has a peer in each zone. PD is 30 ms away.
type spreadCluster struct {
	*cluster
	stores, regions int
	random          *rand.Rand
	ts              ports.Timestamp
	// raw makes offer read raw keys.
	raw bool
	// slower is each store's additional latency, and served counts its requests.
	slower map[ports.StoreID]time.Duration
	served map[ports.StoreID]int
	// queries counts the region queries, and loaded the regions in their responses. peak is the maximum of inFlight.
	queries, loaded, inFlight, peak int
}

func newSpreadCluster(t *testing.T, cfg sim.Config, regions int) *spreadCluster {
	var bounds []string
	for i := 1; i < regions; i++ {
		bounds = append(bounds, fmt.Sprintf("k%07d", i))
	}
	cfg.Stores = atScale(63, 9) // the simulator has at most 64
	c := &spreadCluster{
		cluster: newClusterWith(t, cfg, bounds...), stores: cfg.Stores, regions: regions,
		random: rand.New(rand.NewPCG(1, 2)),
		slower: map[ports.StoreID]time.Duration{}, served: map[ports.StoreID]int{},
	}
	c.ts = c.now()
	c.w.DelayPD("", 30*time.Millisecond)
	c.w.Intercept(ports.VerbNone, func(x *sim.Exchange) {
		c.served[x.To.Store]++
		x.Delay([...]time.Duration{2, 30, 60}[x.To.Store%3]*time.Millisecond + c.slower[x.To.Store])
	})
	c.w.InterceptPD(func(x *sim.PDExchange) {
		if q := x.Query; q != nil && q.Kind != ports.QueryStore && q.Kind != ports.QueryStores {
			c.queries++
			c.inFlight++
			c.peak = max(c.peak, c.inFlight)
			x.OnReply(func(r *sim.PDReply) { c.inFlight, c.loaded = c.inFlight-1, c.loaded+len(r.Regions) })
		}
	})
	return c
}

// open opens a client with the default knobs.
func (c *spreadCluster) open(name string, opts ...app.ClientOption) *app.Client {
	db, _, err := embed.Tasks(c.w, name, 1, opts...)
	require.NoError(c.t, err)
	return db
}

func (c *spreadCluster) pass(d time.Duration) {
	passed := false
	c.w.After(c.w.Now().Add(d), func() { passed = true })
	c.awaitCondition(2*d, func() bool { return passed }, "time stands still")
}

// randomKeys returns perRegion keys in each of n random regions.
func (c *spreadCluster) randomKeys(n, perRegion int) (keys [][]byte) {
	for i := range n {
		region := c.random.IntN(c.regions)
		for j := range perRegion {
			keys = append(keys, fmt.Appendf(nil, "k%07d/%d/%d", region, i, j))
		}
	}
	return keys
}

func (c *spreadCluster) getRandom(ctx context.Context, db *app.Client) (err error) {
	if k := c.randomKeys(1, 1)[0]; c.raw {
		_, err = db.Raw().Get(ctx, k)
	} else {
		_, err = db.SnapshotAt(c.ts).Get(ctx, k)
	}
	return err
}

// offer starts rate random gets a second on each client, with deadlines of a second. It returns the number of failures,
// and the longest time that a get took.
func (c *spreadCluster) offer(rate, gets int, clients ...*app.Client) (failed int, longest time.Duration) {
	var tasks []*sim.Task
	for range gets {
		for _, db := range clients {
			tasks = append(tasks, c.w.Go("get", func(*sim.Task) {
				ctx, cancel := embed.Context(c.w, time.Second)
				defer cancel()
				began := c.w.Now()
				if err := c.getRandom(ctx, db); err != nil && !errors.Is(err, app.ErrNotFound) {
					failed++
				}
				longest = max(longest, c.w.Now().Sub(began))
			}))
		}
		c.pass(time.Second / time.Duration(rate))
	}
	c.await(tasks...)
	return failed, longest
}

func TestLargeColdClientsServeTheirLoad(t *testing.T) {
	for _, x := range []struct{ clients, regions, gets int }{
		{1, atScale(100_000, 10_000), atScale(10_000, 1500)},
		{atScale(50, 5), atScale(20_000, 2000), atScale(1500, 100)},
	} {
		c := newSpreadCluster(t, sim.Config{}, x.regions)
		var clients []*app.Client
		for i := range x.clients {
			clients = append(clients, c.open(fmt.Sprint("cold", i)))
		}
		failed, longest := c.offer(1000, x.gets, clients...)
		t.Logf("%+v: longest %v, %d queries for %d regions, %d in flight", x, longest, c.queries, c.loaded, c.peak)
		require.Zero(t, failed)
		require.Less(t, longest, 300*time.Millisecond)
		require.LessOrEqual(t, c.peak, 8*x.clients)
		require.Greater(t, c.loaded, 10*c.queries, "queries fetch pages")

		c.queries, c.loaded = 0, 0
		c.offer(10, 100, clients[0])
		require.Equal(t, c.queries, c.loaded, "a lone call asks for one region")
	}
}

// A cold call with many keys needs few queries, however its keys are spread, and other calls do not wait for it.
func TestLargeColdCallsLocateKeysTogether(t *testing.T) {
	c := newSpreadCluster(t, sim.Config{}, atScale(1_000_000, 30_000))
	batchGet := func(ctx context.Context, db *app.Client, keys [][]byte) error {
		_, err := db.SnapshotAt(c.ts).BatchGet(ctx, keys)
		return err
	}
	n := atScale(1000, 200)
	for _, x := range []struct {
		name string
		keys [][]byte
		call func(context.Context, *app.Client, [][]byte) error
	}{
		{"batch get", c.randomKeys(n, 1), batchGet},
		{"clustered batch get", c.randomKeys(n, 20), batchGet},
		{"raw batch get", c.randomKeys(n, 1), func(ctx context.Context, db *app.Client, keys [][]byte) error {
			_, err := db.Raw().BatchGet(ctx, keys)
			return err
		}},
		{"commit", c.randomKeys(n, 1), func(ctx context.Context, db *app.Client, keys [][]byte) error {
			return db.Update(ctx, func(_ context.Context, tx *app.Txn) (err error) {
				for _, k := range keys {
					err = errors.Join(err, tx.Put(k, k))
				}
				return err
			})
		}},
		{"lock", c.randomKeys(n, 1), func(ctx context.Context, db *app.Client, keys [][]byte) error {
			return db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
				_, err := tx.Lock(ctx, keys)
				return err
			}, app.Pessimistic())
		}},
	} {
		const gets = 5
		db, began := c.open(x.name), c.w.Now()
		c.queries, c.raw = 0, x.name == "raw batch get"
		var err error
		task := c.start(func(ctx context.Context) { err = x.call(ctx, db, x.keys) })
		failed, longest := c.offer(20, gets, db)
		c.await(task)
		took := c.w.Now().Sub(began)
		t.Logf("%s: %v, %d queries; other gets %v", x.name, took, c.queries-gets, longest)
		require.NoError(t, err, x.name)
		require.Zero(t, failed, x.name)
		require.Less(t, took, 3*time.Second, x.name)
		require.LessOrEqual(t, c.queries-gets, n/64+3, x.name)
		require.Less(t, longest, 200*time.Millisecond, x.name)
	}
}

func TestLargePreloadOutlastsZoneOutage(t *testing.T) {
	c := newSpreadCluster(t, sim.Config{SafeTSInterval: time.Hour}, atScale(100_000, 1000))
	db := c.open("preloaded", app.WithPreload(app.KeyRange{}, 4*time.Minute))
	c.pass(10 * time.Second)
	for id := 3; id <= c.stores; id += 3 {
		c.w.Crash(ports.StoreID(id))
	}
	c.pass(30 * time.Second)
	for range 26 {
		failed, _ := c.offer(1000, atScale(1000, 30), db)
		require.Zero(t, failed)
		require.Equal(t, c.regions, db.Usage().Regions)
		c.pass(30 * time.Second)
	}
}

func TestLargeBatchGetsAvoidSlowStore(t *testing.T) {
	for _, policy := range []app.ReplicaPolicy{app.PreferLeader, app.Mixed, app.Closest} {
		const slow = 3
		c := newSpreadCluster(t, sim.Config{}, atScale(10_000, 90))
		for id := range ports.StoreID(c.stores) {
			c.w.SetStoreRecord(id+1, sim.StoreRecord{Labels: []ports.Label{{Key: "zone", Value: fmt.Sprint((id + 1) % 3)}}})
		}
		snap := c.open("reader", app.WithZone("0")).SnapshotAt(c.ts, app.ReplicaRead(policy))
		// median reads for a time, and returns the median latency.
		median := func(d time.Duration) time.Duration {
			clear(c.served)
			var took []time.Duration
			for end := c.w.Now().Add(d); c.w.Now() < end; c.pass(200 * time.Millisecond) {
				took = append(took, c.must(func(ctx context.Context) error {
					_, err := snap.BatchGet(ctx, c.randomKeys(2*c.stores, 1))
					return err
				}))
			}
			slices.Sort(took)
			return took[len(took)/2]
		}
		healthy := median(5 * time.Second)
		usual := c.served[slow]
		c.slower[slow] = 500 * time.Millisecond
		median(4 * time.Second)
		avoiding := median(12 * time.Second)
		t.Logf("%v: %v, and %v with %d reads at the slow store", policy, healthy, avoiding, c.served[slow])
		require.Less(t, avoiding, 150*time.Millisecond, policy)
		require.Positive(t, c.served[slow], "%v: the store is tried again", policy)
		clear(c.slower)
		median(6 * time.Second)
		median(5 * time.Second)
		require.Greater(t, c.served[slow], usual/2, "%v: the store is used again", policy)
	}
}
