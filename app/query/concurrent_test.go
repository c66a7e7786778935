package query_test

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/serve"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/query"
)

// withServedTable runs a scenario on a table of n rows over gRPC, and checks that no goroutine is left. The test must
// not be parallel.
func withServedTable(
	t *testing.T, cfg sim.Config, n int, scenario func(*planWorld, *serve.Cluster), opts ...app.ClientOption,
) {
	defer goleak.VerifyNone(t, goleak.IgnoreCurrent())
	world, err := sim.New(cfg)
	require.NoError(t, err)
	cluster, err := serve.Start(world, serve.Config{})
	require.NoError(t, err)
	defer cluster.Close()
	w := &planWorld{t: t, ctx: t.Context()}
	w.db, err = tikvx.Open(w.ctx, []string{cluster.PD()}, opts...)
	require.NoError(t, err)
	defer func() { require.NoError(t, w.db.Close(w.ctx)) }()
	require.NoError(t, w.db.Update(w.ctx, func(_ context.Context, tx *app.Txn) error {
		w.rows = nil
		for i := range n {
			w.rows = append(w.rows, string(rowKey(i)))
			require.NoError(t, tx.Put(rowKey(i), make([]byte, 2<<10))) // large replies are not copied
		}
		return nil
	}))
	scenario(w, cluster)
}

func TestCancelledRequestOfOnesOwnFreesItsSlot(t *testing.T) {
	withServedTable(t, sim.Config{Stores: 1}, 1, func(w *planWorld, cluster *serve.Cluster) {
		ctx, cancel := context.WithTimeout(w.ctx, time.Hour)
		defer cancel()
		cluster.Do(func(world *sim.World) {
			slow := func(sim.Invocation) sim.Response {
				cancel()
				return sim.Response{Messages: [][]byte{nil}, Interval: time.Hour}
			}
			world.InstallMethod(sim.Method{Name: countMethod.Name, Header: 1, Fault: 1, Serve: slow})
		})
		err := w.call(ctx, countMethod)
		require.ErrorIs(t, err, context.Canceled)
		require.Equal(t, app.Unknown, app.OutcomeOf(err))
		_, err = w.snapshot().Get(w.ctx, rowKey(0))
		require.NoError(t, err)
	}, app.WithStoreLimit(1))
}

// readAndLeave reads a query, and calls leave after the given number of parts. It returns the keys of a query that has
// run to its end.
func readAndLeave(
	ctx context.Context, s *app.Snapshot, opt query.PlanOption, parts int, leave func() (stop bool),
) (keys []string, _ error) {
	for p, err := range query.Coprocess(ctx, s, ascending, everything, opt, query.Unread(8<<10)) {
		pairs, undecoded := sim.PlanPairs(p.Data)
		if err = errors.Join(err, undecoded); err != nil {
			return nil, err
		}
		for _, kv := range pairs {
			keys = append(keys, string(kv.Key))
		}
		clear(p.Data) // the part belongs to the caller
		if parts--; parts == 0 && leave() {
			return nil, nil
		}
	}
	slices.Sort(keys)
	return keys, nil
}

// Queries and streams share two slots of each store. Their loops finish, break or cancel, while regions split and
// connections break. Then the body of one loop closes the client.
func TestConcurrentQueriesEndCleanlyInEveryWay(t *testing.T) {
	const rows, closeAfter = 24, 30
	withServedTable(t, regionsOf(6, 4), rows, func(w *planWorld, cluster *serve.Cluster) {
		s, d, cache := w.snapshot(), query.NewDirect(w.db), query.CacheResults(query.NewResultCache(1<<20))
		var callers sync.WaitGroup
		var loops atomic.Int32
		for _, opt := range []query.PlanOption{query.Pages(1, 2), query.ByStore(3), query.Streamed(), cache, cache} {
			callers.Go(func() {
				for round, closed := 0, false; !closed; round++ {
					ctx, cancel := context.WithCancel(w.ctx)
					keys, err := readAndLeave(ctx, s, opt, 2, func() bool {
						switch n := int(loops.Add(1)); {
						case n == closeAfter:
							assert.NoError(t, w.db.Close(w.ctx))
						case n%10 == 0:
							cluster.Disconnect(1)
							cluster.Reconnect(1)
						case round%3 == 1:
							cluster.Do(func(world *sim.World) { world.Split(world.Boundary(rowKey(n % rows))) })
						case round%3 == 2:
							cancel()
						}
						return round%3 == 0
					})
					for range d.Stream(ctx, 2, sim.MethodSpell, []byte("abc")) {
						if round%2 == 0 {
							break
						}
					}
					cancel()
					if closed = errors.Is(err, app.ErrClosed); err != nil && !closed {
						closed = !assert.ErrorIs(t, err, context.Canceled)
					} else if keys != nil {
						assert.Equal(t, w.rows, keys)
					}
				}
			})
		}
		callers.Wait()
	}, app.WithStoreLimit(2))
}
