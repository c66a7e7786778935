package query_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/query"
	"github.com/tikvx/tikvx/ports"
)

var echoRead = query.Method{Name: sim.MethodEcho, Header: 1, Fault: 1, ReadOnly: true}

// call sends a request of one's own to the region of the first row.
func (w *planWorld) call(ctx context.Context, m query.Method) error {
	d := query.NewDirect(w.db)
	for piece, err := range d.Locate(ctx, everything) {
		if err == nil {
			_, err = d.Call(ctx, piece.Region, m, nil)
		}
		return err
	}
	return nil
}

// leaderStore returns the store that leads the region of the first row.
func (w *planWorld) leaderStore() ports.StoreID {
	r := w.region(0)
	leader, _ := r.Peer(r.Leader)
	return leader.Store
}

// The cached leader's store has a lasting fault, and another store takes over. Each caller gives up long before the
// network could detect the fault, and no request is in flight between two callers.
func TestCallersWithShortDeadlinesFindTheNewLeader(t *testing.T) {
	t.Parallel()
	plan := func(opt query.PlanOption) func(context.Context, *planWorld, *app.Snapshot) error {
		return func(ctx context.Context, _ *planWorld, s *app.Snapshot) error {
			return errorOf(collectParts(query.Coprocess(ctx, s, ascending, everything, opt)))
		}
	}
	moved := func(w *planWorld, id ports.StoreID) {
		require.True(w.t, w.Transfer(w.region(0).ID, id%3+1))
		w.sleep(time.Second)
	}
	for fault, strike := range map[string]func(*planWorld, ports.StoreID){
		"hung":     func(w *planWorld, id ports.StoreID) { w.Hang(id) },
		"isolated": func(w *planWorld, id ports.StoreID) { w.Isolate(id) },
		"busy":     func(w *planWorld, id ports.StoreID) { moved(w, id); w.Overload(id) },
		"queue":    func(w *planWorld, id ports.StoreID) { moved(w, id); w.QueueReads(id, time.Hour) },
		"moved":    func(w *planWorld, id ports.StoreID) { w.Crash(id); w.Restart(id, "elsewhere:1") },
	} {
		for name, call := range map[string]func(context.Context, *planWorld, *app.Snapshot) error{
			"plan": plan(nil), "stream": plan(query.Streamed()),
			"own": func(ctx context.Context, w *planWorld, _ *app.Snapshot) error { return w.call(ctx, echoRead) },
		} {
			withTable(t, sim.Config{}, 3, func(w *planWorld) {
				s := w.snapshot()
				require.NoError(t, call(w.ctx, w, s))
				strike(w, w.leaderStore())
				w.sleep(30 * time.Second)
				failures := 0
				for range 8 {
					ctx, cancel := embed.Context(w.World, 50*time.Millisecond)
					if call(ctx, w, s) != nil {
						failures++
					}
					cancel()
					w.sleep(3 * time.Second)
				}
				assert.LessOrEqual(t, failures, 2, "%s, %s", name, fault)
			}, app.WithStoreLimit(1))
		}
	}
}

func TestPlansWithShortDeadlinesAvoidAHungTiFlash(t *testing.T) {
	t.Parallel()
	withTable(t, sim.Config{TiFlash: 2}, 3, func(w *planWorld) {
		s := w.snapshot()
		w.Hang(w.parts(w.run(query.OnTiFlash()))[0].Store)
		failures := 0
		for range 20 {
			ctx, cancel := embed.Context(w.World, 50*time.Millisecond)
			if errorOf(collectParts(query.Coprocess(ctx, s, ascending, everything, query.OnTiFlash()))) != nil {
				failures++
			}
			cancel()
			w.sleep(3 * time.Second)
		}
		require.LessOrEqual(t, failures, 2)
	})
}

func TestAssignWaitsForAHungStoreOnlyOnce(t *testing.T) {
	t.Parallel()
	withDirect(t, withTiFlash, func(w *directWorld) {
		w.assigned()
		w.Hang(4)
		w.assigned()
		for range 3 {
			w.task.Sleep(time.Minute)
			began := w.Now()
			w.Equal(map[ports.StoreID]int{5: 4}, w.assigned())
			w.Less(w.Now().Sub(began), 100*time.Millisecond)
		}
		w.Resume(4)
		w.Crash(5)
		w.Equal(map[ports.StoreID]int{4: 4}, w.assigned(), "a store that is needed is asked before any probe")
	})
}

// work makes each request of a verb take a time. As TiKV does, the store gives up at the request's execution limit.
func (w *planWorld) work(verb ports.Verb, d time.Duration) {
	w.Intercept(verb, func(x *sim.Exchange) {
		w.sent = append(w.sent, x)
		if limit := x.Header.MaxExecution; d > limit {
			x.Hold()
			w.After(w.Now().Add(limit), func() {
				x.AnswerRegionError(ports.RegionFault{Kind: ports.FaultServerIsBusy, Deadline: true})
			})
			return
		}
		x.Delay(d)
	})
}

func TestLongDeadlineLetsARequestRunForMinutes(t *testing.T) {
	t.Parallel()
	withTable(t, sim.Config{}, 3, func(w *planWorld) {
		for _, verb := range []ports.Verb{ports.VerbCoprocessor, ports.VerbOpaqueRead, ports.VerbOpaqueWrite} {
			w.work(verb, 3*time.Minute)
		}
		ctx, cancel := embed.Context(w.World, 30*time.Minute)
		defer cancel()
		write := echoRead
		write.ReadOnly = false
		require.NoError(t, w.call(ctx, write))
		require.Len(t, w.sent, 1)
		require.NoError(t, errorOf(collectParts(query.Coprocess(ctx, w.snapshot(), ascending, everything))))
		require.Len(t, w.sent, 1+3, "the limits are 54 s, 108 s and 216 s")
		require.NoError(t, w.call(ctx, echoRead))
	})
}

// A page takes 7 s, so the pages of 14 later regions would outlast the timeout of the page that the loop waits for.
func TestAwaitedPageDoesNotQueueBehindItsOwnQuery(t *testing.T) {
	t.Parallel()
	cfg := regionsOf(15, 20)
	cfg.Stores = 1
	withTable(t, cfg, 300, func(w *planWorld) {
		w.work(ports.VerbCoprocessor, 7*time.Second)
		var parts []query.Part
		last := w.Now()
		for p, err := range w.run(query.InOrder(), query.Pages(1, 1)) {
			require.NoError(t, err)
			require.Less(t, w.Now().Sub(last), 22*time.Second)
			parts, last = append(parts, p), w.Now()
		}
		require.Equal(t, w.rows, w.keys(parts...))
	}, app.WithStoreLimit(2))
}

// A proxy store executes a call that it does not forward, and rejects it as a request for another store.
func TestOnlyCallsThatTiKVForwardsUseAProxy(t *testing.T) {
	t.Parallel()
	withDirect(t, sim.Config{}, func(w *directWorld) {
		get := query.Method{Name: "/tikvpb.Tikv/MvccGetByKey", Header: 1, Fault: 1, ReadOnly: true}
		w.InstallMethod(sim.Method{Name: get.Name, Serve: func(sim.Invocation) sim.Response {
			return sim.Response{Messages: [][]byte{nil}}
		}})
		s, err := w.db.Snapshot(w.ctx)
		w.NoError(err)
		r := w.regionOf("a")
		w.Disconnect(w.process, 1, sim.BothWays, time.Hour)
		w.NoError(errorOf(w.direct.Call(w.ctx, r, get, nil)))
		w.NoError(errorOf(collectParts(query.Coprocess(w.ctx, s, ascending, spans("a", "b")))))
		w.NotZero(w.sent[len(w.sent)-1].header.Via)

		w.sent = nil
		w.fails(app.ErrUnavailable, app.NotApplied, errorOf(w.direct.Call(w.ctx, r, echoRead, nil)))
		_, err = collectParts(query.Coprocess(w.ctx, s, ascending, spans("a", "b"), query.Streamed()))
		w.fails(app.ErrUnavailable, app.NotApplied, err)
		for _, sent := range w.sent {
			w.Zero(sent.header.Via)
		}

		w.sent = nil
		brief, cancel := embed.Context(w.World, 100*time.Millisecond)
		defer cancel()
		w.Error(errorOf(w.direct.Call(brief, r, echoRead, nil)))
		w.NotEqualValues(1, w.sent[0].header.Peer.Store, "a reachable peer is asked first, since the leader may have changed")
	}, app.WithForwarding())
}

func TestOpenCircuitBreakerAlsoPausesLookupsOfBuckets(t *testing.T) {
	t.Parallel()
	withTable(t, regionsOf(2, 2), 2, func(w *planWorld) {
		s, queries := w.snapshot(), 0
		w.InterceptPD(func(x *sim.PDExchange) {
			if x.Query != nil && x.Query.Kind != ports.QueryStore && x.Query.Kind != ports.QueryStores {
				queries++
				x.Fail(ports.CauseConnection)
			}
		})
		d := query.NewDirect(w.db)
		require.NoError(t, d.Forget(w.ctx, app.Region{RegionVersion: w.region(2).RegionVersion,
			Range: app.KeyRange{Start: rowKey(2)}}))
		for i := 0; queries < 10; i++ {
			ctx, cancel := embed.Context(w.World, 50*time.Millisecond)
			require.Error(t, errorOf(s.Get(ctx, rowKey(2+i))))
			cancel()
		}
		ranges := []app.KeyRange{{End: rowKey(2)}}
		w.requireTable(w.parts(query.Coprocess(w.ctx, s, ascending, ranges, query.ByBucket())))
		require.Equal(t, 10, queries)
	}, app.WithPD(app.PDOptions{BreakAt: 0.5}))
}

// The store passes its probes, its reads never end, and PD has moved its leaders away.
func TestQueryGivesUpAStuckStoreAfterOneTimeout(t *testing.T) {
	t.Parallel()
	withTable(t, regionsOf(90, 1), 90, func(w *planWorld) {
		lead := func(id ports.StoreID) {
			for _, r := range w.Regions() {
				w.Transfer(r.ID, id)
			}
			w.sleep(2 * time.Second)
		}
		lead(1)
		w.parts(w.run())
		w.QueueReads(1, time.Hour)
		lead(2)
		ctx, cancel := embed.Context(w.World, 30*time.Minute)
		defer cancel()
		began := w.Now()
		w.requireTable(w.parts(query.Coprocess(ctx, w.snapshot(), ascending, everything)))
		require.Less(t, w.Now().Sub(began), 70*time.Second)
	})
}

func TestHeavyPlanGetsNoHopelessAttempt(t *testing.T) {
	t.Parallel()
	for _, x := range []struct {
		deadline, needs time.Duration
		policy          app.SnapshotOption
		attempts        int
		served          bool
	}{
		{deadline: 2 * time.Minute, needs: 70 * time.Second, attempts: 1, served: true},
		{deadline: 2 * time.Minute, needs: 100 * time.Second, attempts: 1},
		{deadline: 5 * time.Minute, needs: 150 * time.Second, attempts: 2, served: true},
		{deadline: 5 * time.Minute, needs: 200 * time.Second, attempts: 2},
		{needs: 30 * time.Second, attempts: 1},
		{deadline: 3 * time.Minute, needs: time.Minute, policy: app.ReplicaRead(app.PreferLeader), attempts: 4, served: true},
	} {
		withTable(t, sim.Config{}, 3, func(w *planWorld) {
			w.work(ports.VerbCoprocessor, x.needs)
			ctx, cancel := w.ctx, func() {}
			if x.deadline > 0 {
				ctx, cancel = embed.Context(w.World, x.deadline)
			}
			defer cancel()
			_, err := collectParts(query.Coprocess(ctx, w.snapshot(x.policy), ascending, everything))
			require.Len(t, w.sent, x.attempts, "%+v", x)
			if x.served {
				require.NoError(t, err)
				return
			}
			require.ErrorIs(t, err, app.ErrUnavailable)
			require.ErrorContains(t, err, "the plan needs more time than the deadline leaves")
		})
	}
}
