package simtest

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
)

func TestKilledProcessReachesNothing(t *testing.T) {
	passUnder(t, sim.FaultKill, func(w *World, shared *app.Client) {
		running, starts := 0, 0
		w.Process("ada", func(ctx context.Context, db *app.Client) error {
			running++
			starts++
			require.Equal(w, 1, running)
			defer func() { running-- }()
			finished, second := false, w.Client("second")
			haunt := func(db *app.Client) {
				for !finished {
					w.Errorf("%v", write(context.Background(), db, "ghost"))
				}
			}
			for _, db := range []*app.Client{db, second, shared} {
				defer haunt(db)
				go func() { go func() { <-ctx.Done(); haunt(db) }() }()
				w.Go("part", func(context.Context) error { <-ctx.Done(); haunt(db); return nil })
			}
			for i := range 3 {
				w.NoErr(write(ctx, db, fmt.Sprint(i)))
			}
			finished = true
			return nil
		})
		w.Wait()
		_, err := shared.Get(w.Context(), []byte("ghost"))
		require.ErrorIs(w, err, app.ErrNotFound)
		w.Do(func(s *sim.World) { require.EqualValues(w, 1+s.Counts()[sim.FaultKill], starts) })
	})
}

func TestKillDoesNotFinishAWaitGroup(t *testing.T) {
	passUnder(t, sim.FaultKill, func(w *World, _ *app.Client) {
		early := false
		w.Process("ada", func(_ context.Context, db *app.Client) error {
			var wg sync.WaitGroup
			written := false
			wg.Go(func() {
				for !written {
					written = write(context.Background(), db, "k") == nil
				}
			})
			wg.Wait()
			early = early || !written
			return nil
		})
		w.Wait()
		require.False(w, early)
	})
}

func TestKillInsideACommitLeavesLocks(t *testing.T) {
	passUnder(t, sim.FaultKill, func(w *World, _ *app.Client) {
		w.Process("ada", func(ctx context.Context, db *app.Client) error {
			w.Do(func(s *sim.World) { w.Sometimes("a lock is left", len(s.Locks()) > 0) })
			time.Sleep(Calm) // each start gets its whole time
			return write(ctx, db, "k")
		})
		w.WaitFor(Turmoil, Calm+Turmoil)
	})
}

func TestKillsStrikeWorkersLoopsAndSleepers(t *testing.T) {
	for name, part := range map[string]func(ctx context.Context, db *app.Client, begin, end func()){
		"a worker": func(ctx context.Context, db *app.Client, begin, end func()) {
			var wg sync.WaitGroup
			wg.Go(func() { begin(); _ = write(ctx, db, "k"); end() })
			wg.Wait()
		},
		"a scan": func(ctx context.Context, db *app.Client, begin, end func()) {
			s, _ := db.Snapshot(ctx)
			for kv := range s.Scan(ctx) {
				if string(kv.Key) == "0" {
					begin()
				} else if string(kv.Key) == "4" {
					end()
				}
			}
		},
		"a sleep": func(ctx context.Context, db *app.Client, begin, end func()) {
			for range 5 {
				_, _ = db.Timestamp(ctx)
			}
			begin()
			time.Sleep(time.Second)
			if ctx.Err() == nil {
				end()
			}
		},
	} {
		passUnder(t, sim.FaultKill, func(w *World, db *app.Client) {
			for i := range 5 {
				w.NoErr(write(w.Context(), db, fmt.Sprint(i)))
			}
			open := 0
			w.Process("ada", func(ctx context.Context, db *app.Client) error {
				part(ctx, db, func() { open++ }, func() { open-- })
				return nil
			})
			w.Wait()
			w.Sometimes(name+" is killed", open > 0)
		})
	}
}

func TestProcessClosesItsClientWhenItReturns(t *testing.T) {
	r := Try(t, sim.Config{}, 0, func(w *World, _ *app.Client) {
		clients := make(chan *app.Client, 1)
		w.Process("ada", func(_ context.Context, db *app.Client) error { clients <- db; return nil })
		w.Go("bob", func(context.Context) error { <-(<-clients).Done(); return nil })
	})
	require.Empty(t, r.Failures)
}

func TestKillOfSeveralWorkersRepeats(t *testing.T) {
	out := &fakeReporter{}
	cfg := sim.Config{Faults: sim.FaultsOf(sim.FaultKill)}
	chosen := settings{seeds: 20, check: true}
	if testing.Short() {
		chosen.seeds = 8
	}
	newTestSession(t, out, cfg, chosen, "none", func(w *World, _ *app.Client) {
		w.Process("ada", func(ctx context.Context, db *app.Client) error {
			var wg sync.WaitGroup
			for i := range 3 {
				wg.Go(func() { _ = write(ctx, db, fmt.Sprint(i)) })
			}
			wg.Wait()
			return nil
		})
	}).run()
	require.Empty(t, out.String())
}
