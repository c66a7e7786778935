package scenarios_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/simrun/load"
)

// If the deadline is too short to wait for a busy store, a commit or lock request tries another peer, as a read does,
// and so finds the new leader.
func TestWritesFailOverFromABusyStore(t *testing.T) {
	t.Parallel()
	for name, write := range map[string]func(context.Context, *app.Client) error{
		"commit": func(ctx context.Context, db *app.Client) error { return put(ctx, db, "k", "2") },
		"lock": func(ctx context.Context, db *app.Client) error {
			return db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
				_, err := tx.GetForUpdate(ctx, []byte("k"))
				return err
			}, app.Pessimistic())
		},
	} {
		t.Run(name, func(t *testing.T) {
			runTask(t, sim.Config{}, func(ctx context.Context, db *app.Client, task *sim.Task, w *sim.World) {
				transferAllLeaders(w, 1)
				require.NoError(t, put(ctx, db, "k", "1"))
				task.Sleep(3 * time.Second)
				transferAllLeaders(w, 2)
				w.Overload(1)
				short, cancel := embed.Context(w, 300*time.Millisecond)
				defer cancel()
				require.NoError(t, write(short, db))
			})
		})
	}
}

// All leaders have moved away from a store that stays unhealthy. That store delays at most three calls in total, not
// one call for each region.
func TestUnhealthyStoreDelaysOnlyAFewCalls(t *testing.T) {
	t.Parallel()
	var keys [][]byte
	for i := range 30 {
		keys = append(keys, fmt.Appendf(nil, "%02d", i))
	}
	cfg := sim.Config{Splits: keys[1:]}
	for name, fail := range map[string]func(*sim.World, ports.StoreID){
		"stuck": dropAllRequests, "busy": (*sim.World).Overload,
	} {
		for _, timeout := range []time.Duration{300 * time.Millisecond, 3 * time.Second, 40 * time.Second} {
			t.Run(fmt.Sprint(name, ", deadline ", timeout), func(t *testing.T) {
				runTask(t, cfg, func(ctx context.Context, db *app.Client, task *sim.Task, w *sim.World) {
					transferAllLeaders(w, 1)
					for _, k := range keys {
						require.NoError(t, put(ctx, db, string(k), "1"))
					}
					task.Sleep(3 * time.Second)
					transferAllLeaders(w, 2)
					fail(w, 1)
					delayed := 0
					for _, k := range keys {
						began := w.Now()
						call, cancel := embed.Context(w, timeout)
						err := put(call, db, string(k), "2")
						if err != nil || w.Now().Sub(began) > 100*time.Millisecond {
							delayed++
						}
						cancel()
					}
					require.LessOrEqual(t, delayed, 3)
				})
			})
		}
	}
}

// The last heartbeat in Admin.Stores shows how long a store has been hung or down.
func TestStoresReportsTheLastHeartbeat(t *testing.T) {
	t.Parallel()
	runTask(t, sim.Config{}, func(ctx context.Context, db *app.Client, task *sim.Task, w *sim.World) {
		silence := func() (list []time.Duration) {
			stores, err := db.Admin().Stores(ctx)
			require.NoError(t, err)
			now, err := db.Timestamp(ctx)
			require.NoError(t, err)
			for _, s := range stores {
				list = append(list, now.Time().Sub(s.LastHeartbeat.Time()).Truncate(time.Minute))
			}
			return list
		}
		task.Sleep(time.Hour)
		require.Equal(t, []time.Duration{0, 0, 0}, silence())
		w.Hang(1)
		task.Sleep(time.Hour)
		w.Crash(1)
		require.Equal(t, []time.Duration{time.Hour, 0, 0}, silence())
		w.Heal()
		require.Equal(t, []time.Duration{0, 0, 0}, silence())
	})
}

// A region's leader fails permanently, and leadership is already on another store or moves there. Calls run one after
// another, with deadlines between 20 ms and 40 s. Once PD knows a healthy leader, at most three calls fail, or calls
// fail for at most two seconds. PD gets at most about one query per second.
func TestCallsWithAnyDeadlineRecoverFromALeaderFailure(t *testing.T) {
	t.Parallel()
	for failure := range load.Illness(load.NumIllnesses) {
		t.Run(failure.String(), func(t *testing.T) {
			rapid.Check(t, func(t *rapid.T) { checkRecovery(t, failure, rapid.Uint64().Draw(t, "seed")) })
		})
	}
}

// checkRecovery makes calls until 30 have succeeded or ten minutes have passed, and checks the client's recovery.
func checkRecovery(t *rapid.T, failure load.Illness, seed uint64) {
	p := load.NewPatience(failure)
	w, err := sim.New(sim.Config{RawKeys: true, Stores: load.IllnessStores, Seed: seed, Splits: p.Splits()})
	require.NoError(t, err)
	defer w.Close()
	w.Watch(&p.Recovery)
	db, _, err := embed.Tasks(w, "caller", seed)
	require.NoError(t, err)
	closed := false
	w.Go("callers", func(*sim.Task) {
		ctx, cancel := embed.Context(w, time.Minute)
		defer cancel()
		require.NoError(t, p.Setup(ctx, db))
		task := &load.Task{World: w, DB: db, Name: "caller"}
		for end := w.Now().Add(10 * time.Minute); p.Served < 30 && w.Now() < end; {
			require.NoError(t, p.Step(task))
		}
		require.NoError(t, db.Close(context.Background()))
		closed = true
	})
	w.Run(w.Now().Add(time.Hour), nil)
	require.True(t, closed)
	require.Equal(t, 30, p.Served)
	require.Empty(t, p.Recovery.Lapses)
}

type pointReader interface {
	Get(ctx context.Context, key []byte) ([]byte, error)
	BatchGet(ctx context.Context, keys [][]byte) (app.Pairs, error)
}

func commitOne(ctx context.Context, db *app.Client, _ pointReader) error {
	tx, err := db.Begin(ctx)
	if err != nil {
		return err
	}
	if err := tx.Put([]byte("k"), []byte("v")); err != nil {
		return err
	}
	_, err = tx.Commit(ctx)
	return err
}

// A store is stuck on its disk and never replies to a call's first request. Another store becomes the leader. The call
// must succeed with a deadline of ten seconds, and with a long deadline.
func TestCallsSurviveARequestWithoutReply(t *testing.T) {
	t.Parallel()
	get := func(ctx context.Context, _ *app.Client, r pointReader) error {
		_, err := r.Get(ctx, []byte("k"))
		return err
	}
	batchGet := func(ctx context.Context, _ *app.Client, r pointReader) error {
		_, err := r.BatchGet(ctx, [][]byte{[]byte("k")})
		return err
	}
	for name, c := range map[string]struct {
		raw  bool
		read func(ctx context.Context, db *app.Client, r pointReader) error
	}{
		"get":       {false, get},
		"batch get": {false, batchGet},
		"scan": {false, func(ctx context.Context, _ *app.Client, r pointReader) error {
			return loopError(r.(*app.Snapshot).Scan(ctx))
		}},
		"reverse scan": {false, func(ctx context.Context, _ *app.Client, r pointReader) error {
			return loopError(r.(*app.Snapshot).Scan(ctx, app.Reverse()))
		}},
		"raw get":       {true, get},
		"raw batch get": {true, batchGet},
		"raw scan": {true, func(ctx context.Context, db *app.Client, _ pointReader) error {
			return loopError(db.Raw().Scan(ctx))
		}},
		"unordered raw put": {true, func(ctx context.Context, db *app.Client, _ pointReader) error {
			return db.Raw(app.Unordered()).Put(ctx, []byte("k"), []byte("v"))
		}},
		"commit": {false, commitOne},
	} {
		for _, timeout := range []time.Duration{10 * time.Second, time.Hour} {
			t.Run(fmt.Sprint(name, " ", timeout), func(t *testing.T) {
				r := simtest.Try(t, sim.Config{RawKeys: c.raw}, 1, func(w *simtest.World, db *app.Client) {
					var r pointReader = db.Raw()
					if !c.raw {
						snapshot, err := db.Snapshot(w.Context())
						w.NoErr(err)
						r = snapshot
					}
					found := func(err error) error {
						if errors.Is(err, app.ErrNotFound) {
							return nil
						}
						return err
					}
					w.NoErr(found(c.read(w.Context(), db, r)))
					w.Do(func(s *sim.World) {
						old := leaderOfK(s)
						dropAllRequests(s, old)
						s.After(s.Now().Add(time.Second), func() { s.Transfer(regionOfK(s).ID, old%3+1) })
					})
					ctx, cancel := context.WithTimeout(w.Context(), timeout)
					defer cancel()
					w.NoErr(found(c.read(ctx, db, r)))
				})
				require.Empty(t, r.Failures)
			})
		}
	}
}
