package scenarios_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

const loadRegions = 10

// loadedStore is a cluster whose stores have a capacity. Unless the configuration asks for more, it has one.
type loadedStore struct {
	*cluster
	random *rand.Rand
	// started counts all calls, and running those that have not returned.
	started, running int
}

func newLoadedStore(t *testing.T, cfg sim.Config) *loadedStore {
	var bounds []string
	for i := 1; i < loadRegions; i++ {
		bounds = append(bounds, fmt.Sprint(i))
	}
	cfg.Stores = max(cfg.Stores, 1)
	s := &loadedStore{cluster: newClusterWith(t, cfg, bounds...), random: rand.New(rand.NewPCG(1, 2))}
	s.w.Intercept(ports.VerbGet, serveHoweverLate)
	return s
}

// serveHoweverLate keeps the store from dropping a get that has expired in its queue. A loaded TiKV merges gets of
// normal priority (src/server/service/batch.rs), and starts their deadlines only after the queue (src/storage/mod.rs:
// batch_get_command). Neither they nor writes report their wait, so the tests leave StoreTimes off.
func serveHoweverLate(x *sim.Exchange) {
	if x.Header.Priority == ports.PriorityNormal {
		x.Header.MaxExecution = 0
	}
}

// capacityOf returns a capacity whose full queue takes the given time.
func capacityOf(perSecond int, queue time.Duration) sim.Capacity {
	return sim.Capacity{PerSecond: perSecond, Queue: int(float64(perSecond) * queue.Seconds())}
}

func (s *loadedStore) clients(name string, n int, opts ...app.ClientOption) (list []*app.Client) {
	for i := range n {
		db, _, err := embed.Tasks(s.w, fmt.Sprint(name, i), s.random.Uint64(), opts...)
		require.NoError(s.t, err)
		list = append(list, db)
	}
	return list
}

// inBothModes runs a test with two-phase commits, and with the fast commits that tikvx.Open switches on. Short runs
// take only the latter.
func inBothModes(t *testing.T, test func(t *testing.T, mode ...app.ClientOption)) {
	t.Run("fast", func(t *testing.T) { test(t, app.FastCommits()) })
	if !testing.Short() {
		t.Run("two phases", func(t *testing.T) { test(t) })
	}
}

// loadCall makes the n-th call of a test.
type loadCall func(ctx context.Context, db *app.Client, n int) error

// loadKey returns the i-th key of call n. A call's keys lie in different regions.
func loadKey(n, i int) []byte { return fmt.Appendf(nil, "%d/%07d", (n+i)%loadRegions, n) }

func absentIsFine(_ []byte, err error) error {
	if errors.Is(err, app.ErrNotFound) {
		return nil
	}
	return err
}

func loadGet(ctx context.Context, db *app.Client, n int) error {
	return absentIsFine(db.Get(ctx, loadKey(n, 0)))
}

func loadBatchGet(ctx context.Context, db *app.Client, n int) error {
	snap, err := db.Snapshot(ctx)
	if err == nil {
		_, err = snap.BatchGet(ctx, [][]byte{loadKey(n, 0), loadKey(n, 1), loadKey(n, 2), loadKey(n, 3)})
	}
	return err
}

func loadRawPut(ctx context.Context, db *app.Client, n int) error {
	return db.Raw().Put(ctx, loadKey(n, 0), b("v"))
}

func loadWriteTwo(ctx context.Context, db *app.Client, n int) error {
	return db.Update(ctx, func(_ context.Context, tx *app.Txn) error {
		return errors.Join(tx.Put(loadKey(n, 0), b("v")), tx.Put(loadKey(n, 1), b("v")))
	})
}

func loadLockAndWrite(ctx context.Context, db *app.Client, n int) error {
	return db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
		if err := absentIsFine(tx.GetForUpdate(ctx, loadKey(n, 0))); err != nil {
			return err
		}
		return tx.Put(loadKey(n, 0), b("v"))
	}, app.Pessimistic())
}

// loadReadEach returns a transaction that reads count keys, one after another.
func loadReadEach(count int) loadCall {
	return func(ctx context.Context, db *app.Client, n int) error {
		return db.Update(ctx, func(ctx context.Context, tx *app.Txn) (err error) {
			for i := 0; i < count && err == nil; i++ {
				err = absentIsFine(tx.Get(ctx, loadKey(n, i)))
			}
			return err
		})
	}
}

// openLoad is a series of calls that start at random times, without waiting for each other.
type openLoad struct {
	store   *loadedStore
	clients []*app.Client
	call    loadCall
	timeout time.Duration
	results []loadResult
}

type loadResult struct {
	n          int
	start, end ports.Instant
	err        error
}

// load returns a load whose calls have a second.
func (s *loadedStore) load(clients []*app.Client, call loadCall) *openLoad {
	return &openLoad{store: s, clients: clients, call: call, timeout: time.Second}
}

// offer schedules calls at a rate, between two seconds of the run.
func (l *openLoad) offer(perSecond, from, to float64) *openLoad {
	for at := from; at < to; at += l.store.random.ExpFloat64() / perSecond {
		l.store.running++
		l.store.w.After(atSecond(at), l.startCall)
	}
	return l
}

// atSecond returns an instant of a run. The clock of a world starts at one second.
func atSecond(s float64) ports.Instant { return ports.Instant((s + 1) * float64(time.Second)) }

func (l *openLoad) startCall() {
	s := l.store
	s.started++
	r, db := loadResult{n: s.started, start: s.w.Now()}, l.clients[s.random.IntN(len(l.clients))]
	s.w.Go("load", func(*sim.Task) {
		ctx, cancel := embed.Context(s.w, l.timeout)
		defer cancel()
		r.err = l.call(ctx, db, r.n)
		r.end = s.w.Now()
		l.results = append(l.results, r)
		s.running--
	})
}

// finish runs the world until all calls have returned.
func (s *loadedStore) finish() {
	s.awaitCondition(5*time.Minute, func() bool { return s.running == 0 }, "calls still run")
}

// goodput returns the successes a second between two seconds of the run.
func (l *openLoad) goodput(from, to float64) float64 {
	n := 0.0
	for _, r := range l.results {
		if r.err == nil && r.end >= atSecond(from) && r.end < atSecond(to) {
			n++
		}
	}
	return n / (to - from)
}

// failures counts the calls that have failed since a second of the run.
func (l *openLoad) failures(from float64) (n int) {
	for _, r := range l.results {
		if r.err != nil && r.end >= atSecond(from) {
			n++
		}
	}
	return n
}
