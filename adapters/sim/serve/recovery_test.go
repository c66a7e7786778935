package serve_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app/query"
	"github.com/tikvx/tikvx/internal/dial"
	"github.com/tikvx/tikvx/internal/wire"
	"github.com/tikvx/tikvx/ports"
)

var (
	recoverySeed  = flag.Uint64("recovery.seed", 1, "the first seed of TestClientRecovers")
	recoverySeeds = flag.Uint64("recovery.seeds", 2, "the number of its seeds")
)

// recoveryTime is the time after the last fault within which a client has recovered.
const recoveryTime = 30 * time.Second

// maxDials limits the dials of one name in ten seconds, for all kinds of connections together.
const maxDials = 200

// Within recoveryTime after the faults end, an old client does whatever a new one does, and a graceful drain of all
// connections then fails no write. Outcomes stay true, dials back off, and Close leaves no connection. synctest fails
// the test if a goroutine is left.
//
// The seed decides the configuration and the faults, but not the order of goroutines, so a failure may take several
// runs to recur.
func TestClientRecovers(t *testing.T) {
	for seed := *recoverySeed; seed < *recoverySeed+*recoverySeeds; seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { checkRecovery(t, seed) })
		})
	}
}

func checkRecovery(t *testing.T, seed uint64) {
	r := rand.New(rand.NewPCG(seed, 0))
	released := r.IntN(2) == 0
	s := newSite(t, sim.Config{Seed: seed, API: sim.APIV2, TiKV85: released, NoGCStates: released})
	pd := tikvx.PDOptions{Followers: r.IntN(4) == 0, TimestampProxy: r.IntN(4) == 0, Forwarding: r.IntN(4) == 0}
	interval, timeout := oneOf(r, 4*time.Second, 12*time.Second, time.Hour), oneOf(r, time.Second, 10*time.Second)
	t.Logf("8.5: %v; calls every %v with a timeout of %v; %+v", released, interval, timeout, pd)
	opts := []tikvx.ClientOption{
		tikvx.WithKeyspace("DEFAULT"), tikvx.WithPD(pd),
		tikvx.WithLogger(slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn}))),
	}
	old := s.open(t, opts...)
	s.spreadShards(t, old)
	a := startApplication(t, old)
	calls := s.callsOf(a)

	stopCalls := keepCalling(t, old, calls, interval, timeout)
	s.injectFaults(t, r)
	t.Log("the faults end at", time.Now().UTC().Format(time.TimeOnly))
	a.requireProgress(recoveryTime)
	stopCalls()

	fresh := s.open(t, opts...)
	for _, c := range calls {
		oldErr := c.within(t.Context(), old, callLimit)
		require.NoError(t, c.within(t.Context(), fresh, callLimit), "%s of a new client", c.name)
		require.NoError(t, oldErr, "%s of the old client", c.name)
	}
	s.requireHarmlessDrain(t, a)
	a.requireProgress(serviceLag)
	a.stop()
	a.requireTrueOutcomes(fresh)
	require.NoError(t, errors.Join(old.Close(t.Context()), fresh.Close(t.Context())))
	synctest.Wait()
	s.do(func() {
		require.Zero(t, len(s.conns), "connections after Close")
		for period, dials := range s.rates {
			require.LessOrEqual(t, dials, maxDials, "%d dials of %s from %v", dials, period.name, period.start)
		}
	})
}

// requireHarmlessDrain drains all connections while the application writes. The last responses before the connections
// are reset do not arrive, so a write that still uses one gets an unknown outcome.
func (s *site) requireHarmlessDrain(t *testing.T, a *application) {
	const grace, inTransit = time.Second, 200 * time.Millisecond
	var conns []*podConn
	s.do(func() { conns = slices.Clone(s.conns) })
	time.AfterFunc(grace, drain(conns))
	time.AfterFunc(grace-inTransit, func() {
		for _, c := range conns {
			c.in.silence()
		}
	})
	raw := a.db.Raw(tikvx.Atomic())
	for began := time.Now(); time.Since(began) < grace+inTransit; time.Sleep(inTransit / 2) {
		require.NoError(t, raw.Put(t.Context(), []byte("written"), []byte("v")), "a write during a drain")
	}
}

// spreadShards gives each shard a region, and each store some leaders.
func (s *site) spreadShards(t *testing.T, db *tikvx.Client) {
	_, err := db.Admin().SplitRegions(t.Context(), [][]byte{[]byte(shards[1]), []byte(shards[2])})
	require.NoError(t, err)
	s.Do(func(w *sim.World) {
		for i, region := range w.Regions() {
			w.Transfer(region.ID, ports.StoreID(i%3+1))
		}
	})
}

// callLimit is the time that a call may take after the recovery.
const callLimit = 5 * time.Second

// singleCall is a kind of call. It returns nil on a healthy cluster.
type singleCall struct {
	name string
	run  func(context.Context, *tikvx.Client) error
}

func (c singleCall) within(ctx context.Context, db *tikvx.Client, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return c.run(ctx, db)
}

// callsOf returns calls that together use every kind of connection.
func (s *site) callsOf(a *application) []singleCall {
	return []singleCall{
		{"transaction", func(ctx context.Context, db *tikvx.Client) error { return a.commit(ctx, db) }},
		{"pessimistic transaction", func(ctx context.Context, db *tikvx.Client) error {
			return a.commit(ctx, db, tikvx.Pessimistic())
		}},
		{"raw put", a.putRaw},
		{"raw checksum, which has no batch form", func(ctx context.Context, db *tikvx.Client) error {
			_, err := db.Raw().Checksum(ctx, dataRange())
			return err
		}},
		{"direct call", callStore},
		{"read of a collected snapshot", s.readCollected},
		{"list of stores", func(ctx context.Context, db *tikvx.Client) error {
			_, err := db.Admin().Stores(ctx)
			return err
		}},
		{"new watch", func(ctx context.Context, db *tikvx.Client) error {
			now, err := db.Timestamp(ctx)
			if err != nil {
				return err
			}
			for _, err = range db.Watch(ctx, dataRange(), now) {
				break
			}
			return err
		}},
	}
}

func callStore(ctx context.Context, db *tikvx.Client) error {
	_, err := query.NewDirect(db).CallStore(ctx, 1, wire.GetHealthFeedback, nil)
	return err
}

// readCollected returns nil if the client rejects a read below the GC safe point.
func (s *site) readCollected(ctx context.Context, db *tikvx.Client) error {
	_, err := db.SnapshotAt(s.collected).Get(ctx, []byte("k"))
	if errors.Is(err, tikvx.ErrTooOld) {
		return nil
	}
	return fmt.Errorf("not ErrTooOld: %w", err)
}

// keepCalling repeats each call until stop is called, whatever its results are.
func keepCalling(t *testing.T, db *tikvx.Client, calls []singleCall, interval, timeout time.Duration) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var callers sync.WaitGroup
	for _, c := range calls {
		callers.Go(func() {
			for ; ctx.Err() == nil; dial.Sleep(ctx, interval) {
				_ = c.within(ctx, db, timeout)
			}
		})
	}
	stop = inTurn([]func(){cancel, callers.Wait})
	t.Cleanup(stop)
	return stop
}
