package client_test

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
	"github.com/tikvx/tikvx/adapters/sim/load"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// TestWritersLeaveABusyStore: a commit or a lock whose caller cannot wait for a busy store asks another peer, as a read
// does, and so finds the leader.
func TestWritersLeaveABusyStore(t *testing.T) {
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

// TestIllStoreOfManyRegions: all leaders have left a store that stays ill. A few callers pay for that news, not one for
// each region.
func TestIllStoreOfManyRegions(t *testing.T) {
	t.Parallel()
	var keys [][]byte
	for i := range 30 {
		keys = append(keys, fmt.Appendf(nil, "%02d", i))
	}
	cfg := sim.Config{Splits: keys[1:]}
	for name, fall := range map[string]func(*sim.World, ports.StoreID){
		"stuck": dropAllRequests, "busy": (*sim.World).Overload,
	} {
		for _, patience := range []time.Duration{300 * time.Millisecond, 3 * time.Second, 40 * time.Second} {
			t.Run(fmt.Sprint(name, ", deadline ", patience), func(t *testing.T) {
				runTask(t, cfg, func(ctx context.Context, db *app.Client, task *sim.Task, w *sim.World) {
					transferAllLeaders(w, 1)
					for _, k := range keys {
						require.NoError(t, put(ctx, db, string(k), "1"))
					}
					task.Sleep(3 * time.Second)
					transferAllLeaders(w, 2)
					fall(w, 1)
					delayed := 0
					for _, k := range keys {
						began := w.Now()
						call, cancel := embed.Context(w, patience)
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

// TestSilentStores: administrators see since when a store that has crashed or hangs is silent.
func TestSilentStores(t *testing.T) {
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

// TestCallersOfEveryPatience lets a region's leader fail for good while leadership is, or comes, elsewhere, and sends
// callers one after the other, whose deadlines lie between 20 ms and 40 s. Once PD has a healthy leader, at most three
// of them fail, or callers fail for at most two seconds; and PD is asked about once a second at most.
func TestCallersOfEveryPatience(t *testing.T) {
	t.Parallel()
	for ill := range load.Illness(load.NumIllnesses) {
		t.Run(ill.String(), func(t *testing.T) {
			rapid.Check(t, func(t *rapid.T) { endure(t, ill, rapid.Uint64().Draw(t, "seed")) })
		})
	}
}

// endure lets callers come until the illness has lasted for ten minutes, or enough of them were served.
func endure(t *rapid.T, ill load.Illness, seed uint64) {
	p := load.NewPatience(ill)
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
	require.Empty(t, p.Recovery.Wrong())
}

type points interface {
	Get(ctx context.Context, key []byte) ([]byte, error)
	BatchGet(ctx context.Context, keys [][]byte) (app.Pairs, error)
}

func commitOne(ctx context.Context, db *app.Client, _ points) error {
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

// The time that a call has by default, or ten seconds, is enough for a call whose first request is never answered,
// because the store is stuck at its disk, when another store leads meanwhile.
func TestCallsOutliveAnUnansweredRequest(t *testing.T) {
	t.Parallel()
	get := func(ctx context.Context, _ *app.Client, r points) error {
		_, err := r.Get(ctx, []byte("k"))
		return err
	}
	batchGet := func(ctx context.Context, _ *app.Client, r points) error {
		_, err := r.BatchGet(ctx, [][]byte{[]byte("k")})
		return err
	}
	for name, c := range map[string]struct {
		raw  bool
		read func(ctx context.Context, db *app.Client, r points) error
	}{
		"get":       {false, get},
		"batch get": {false, batchGet},
		"scan": {false, func(ctx context.Context, _ *app.Client, r points) error {
			return loopError(r.(*app.Snapshot).Scan(ctx))
		}},
		"reverse scan": {false, func(ctx context.Context, _ *app.Client, r points) error {
			return loopError(r.(*app.Snapshot).Scan(ctx, app.Reverse()))
		}},
		"raw get":       {true, get},
		"raw batch get": {true, batchGet},
		"raw scan": {true, func(ctx context.Context, db *app.Client, _ points) error {
			return loopError(db.Raw().Scan(ctx))
		}},
		"raw put": {true, func(ctx context.Context, db *app.Client, _ points) error {
			return db.Raw().Put(ctx, []byte("k"), []byte("v"))
		}},
		"commit": {false, commitOne},
	} {
		for _, patience := range []time.Duration{10 * time.Second, time.Hour} {
			t.Run(fmt.Sprint(name, " ", patience), func(t *testing.T) {
				r := simtest.Try(t, sim.Config{RawKeys: c.raw}, 1, func(w *simtest.World, db *app.Client) {
					var r points = db.Raw()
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
					ctx, cancel := context.WithTimeout(w.Context(), patience)
					defer cancel()
					w.NoErr(found(c.read(ctx, db, r)))
				})
				require.Empty(t, r.Failures)
			})
		}
	}
}
