package scenarios_test

import (
	"bytes"
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/core/fanout"
	"github.com/tikvx/tikvx/ports"
)

// inFlightGauge counts the in-flight requests of one command type. initial is the number sent before the first reply.
type inFlightGauge struct {
	verb                   ports.Verb
	current, peak, initial int
	answered               bool
}

func (g *inFlightGauge) OnRequestStart(ctx context.Context, r app.RequestStart) context.Context {
	if r.Verb == g.verb {
		g.current++
		if g.peak = max(g.peak, g.current); !g.answered {
			g.initial = g.current
		}
	}
	return ctx
}

func (g *inFlightGauge) OnRequestEnd(_ context.Context, r app.RequestEnd) {
	if r.Attempt.Verb == g.verb {
		g.current--
		g.answered = true
	}
}

// A transaction in many regions starts with a low concurrency limit, and raises it while the stores reply quickly.
// After a store was busy, the client's next transaction starts with a lower limit.
func TestLargeCommitsAdaptTheirConcurrency(t *testing.T) {
	t.Parallel()
	var bounds, pairs []string
	for i := range 400 {
		bounds = append(bounds, fmt.Sprintf("k%03d", i))
		pairs = append(pairs, bounds[i]+"=1")
	}
	for name, opts := range map[string][]app.TxnOption{
		"ordinary": nil, "pipelined": {app.Pipelined(), app.BufferSize(1 << 20)},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, bounds...)
			gauges := []*inFlightGauge{{verb: ports.VerbPrewrite}, {verb: ports.VerbFlush}, {verb: ports.VerbCommit}}
			db, _ := c.client("loader", app.WithHooks(gauges[0], gauges[1], gauges[2]))
			commit := func(pairs []string) {
				for _, g := range gauges {
					*g = inFlightGauge{verb: g.verb}
				}
				c.must(func(ctx context.Context) error {
					return db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
						if err := putPairs(tx, pairs...); err != nil || opts == nil {
							return err
						}
						return tx.Flush(ctx)
					}, opts...)
				})
			}
			commit(pairs)
			locking := gauges[0]
			if opts != nil {
				locking = gauges[1]
			}
			require.LessOrEqual(t, locking.initial, fanout.FirstPace)
			require.Greater(t, locking.peak, 2*fanout.FirstPace)
			if opts != nil {
				return
			}
			require.Greater(t, gauges[2].peak, fanout.FirstPace)

			c.awaitUnlocked(taskTimeout)
			busy := c.leader(1)
			c.w.Overload(busy)
			commit(pairs[:fanout.FirstPace+4])
			c.w.Relieve(busy)
			c.awaitUnlocked(taskTimeout)
			commit(pairs)
			require.Less(t, locking.initial, fanout.FirstPace)
			require.Greater(t, locking.peak, 2*fanout.FirstPace)
		})
	}
}

// A large commit on a slow store must not become slower because a few of its regions are on a fast store.
func TestFewFastRepliesDoNotLowerTheConcurrencyLimit(t *testing.T) {
	t.Parallel()
	const regions = 1200
	var keys [][]byte
	for i := range regions {
		keys = append(keys, fmt.Appendf(nil, "k%04d", i))
	}
	commit := func(quick int) (took time.Duration, err error) { // every quick-th region is on the fast store
		w, err := sim.New(sim.Config{Splits: keys})
		require.NoError(t, err)
		defer w.Close()
		delayReplies(w, 1, 400*time.Millisecond)
		db, _, err := embed.Tasks(w, "client", 1)
		require.NoError(t, err)
		for i, r := range w.Regions() {
			if w.Transfer(r.ID, 1); i%quick == quick-1 {
				w.Transfer(r.ID, 2)
			}
		}
		w.Go("client", func(task *sim.Task) {
			task.Sleep(time.Minute) // PD knows the leaders
			ctx, cancel := embed.Context(w, 40*time.Second)
			defer cancel()
			began := w.Now()
			err = db.Update(ctx, func(_ context.Context, tx *app.Txn) error {
				for _, k := range keys {
					if err := tx.Put(k, []byte("v")); err != nil {
						return err
					}
				}
				return nil
			})
			took = w.Now().Sub(began)
		})
		w.Run(w.Now().Add(time.Hour), func() bool { return took > 0 })
		return took, err
	}
	slow, err := commit(regions + 2)
	require.NoError(t, err)
	mixed, err := commit(20)
	require.NoError(t, err, "all slow: %v; with one quick region of 20: %v", slow, mixed)
	require.Less(t, mixed, 2*slow)
}

// With SplitLargeWrites no region receives much more than SplitBytes from a transaction. Regions that receive less are
// not split.
func TestSplitLargeWritesSplitsOnlyFullRegions(t *testing.T) {
	t.Parallel()
	knobs := smallKnobs()
	knobs.SplitBytes = 100
	load := func(keys int) (pairs []string) {
		for i := range keys {
			pairs = append(pairs, fmt.Sprintf("k%03d=12345", i)) // 9 bytes
		}
		return pairs
	}
	for _, tt := range []struct {
		name    string
		bounds  []string
		keys    int
		opts    []app.TxnOption
		regions int
	}{
		{"one region", nil, 100, []app.TxnOption{app.SplitLargeWrites()}, 9},
		{"locked keys", nil, 100, []app.TxnOption{app.SplitLargeWrites(), app.Pessimistic()}, 9},
		{"without the option", nil, 100, nil, 1},
		{"few keys", nil, 11, []app.TxnOption{app.SplitLargeWrites()}, 1},
		{"regions that are there", []string{"k010", "k020"}, 30, []app.TxnOption{app.SplitLargeWrites()}, 3},
		{"pipelined", nil, 100, []app.TxnOption{app.SplitLargeWrites(), app.Pipelined(), app.BufferSize(200)}, 1},
	} {
		t.Run(tt.name, func(t *testing.T) {
			c := newCluster(t, tt.bounds...)
			db, _ := c.client("loader", app.WithKnobs(knobs))
			for range 2 { // the second run finds the regions already split
				c.must(func(ctx context.Context) error {
					return db.Update(ctx, func(_ context.Context, tx *app.Txn) error {
						return putPairs(tx, load(tt.keys)...)
					}, tt.opts...)
				})
				require.Len(t, c.w.Regions(), tt.regions)
			}
			c.awaitUnlocked(taskTimeout)
		})
	}
}

// backgroundRecorder is a hook that records background work.
type backgroundRecorder []ports.Background

func (j *backgroundRecorder) OnBackground(_ context.Context, b ports.Background) { *j = append(*j, b) }

// If its regions cannot be split, a commit waits only briefly and then continues.
func TestFailedSplitDoesNotFailTheCommit(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	knobs := smallKnobs()
	knobs.SplitBytes = 10
	var seen backgroundRecorder
	db, _ := c.client("loader", app.WithKnobs(knobs), app.WithHooks(&seen))
	var took time.Duration
	c.put("z=1")
	c.must(func(ctx context.Context) error {
		tx, err := db.Begin(ctx, app.SplitLargeWrites())
		if err != nil {
			return err
		}
		if err := putPairs(tx, "a=1234567890", "b=1234567890"); err != nil {
			return err
		}
		c.w.SilencePD(11 * time.Second)
		began := c.w.Now()
		_, err = tx.Commit(ctx)
		took = c.w.Now().Sub(began)
		return err
	})
	require.Less(t, took, 15*time.Second)
	require.Equal(t, "a=1234567890 b=1234567890", c.get("a", "b"))
	require.Len(t, c.w.Regions(), 1)
	require.Equal(t, "split regions", seen[0].Job)
	require.Error(t, seen[0].Err)
}

// slowResolving configures a cluster that takes five minutes to resolve the locks of loadedKeys keys.
var slowResolving = sim.Config{ResolveTime: 500 * time.Millisecond}

const loadedKeys = 600

func loadedKey(i int) []byte { return fmt.Appendf(nil, "k%04d", i) }

// loadAll writes a value to loadedKeys keys in a pipelined transaction.
func loadAll(w *simtest.World, db *tikvx.Client, value string) {
	w.NoErr(db.Update(w.Context(), func(_ context.Context, tx *tikvx.Txn) error {
		for i := range loadedKeys {
			if err := tx.Put(loadedKey(i), b(value)); err != nil {
				return err
			}
		}
		return nil
	}, tikvx.Pipelined(), tikvx.BufferSize(2048)))
}

// loadAndCrash commits a pipelined transaction with a client that resolves none of its locks.
func loadAndCrash(w *simtest.World) {
	loader := w.Client("loader")
	w.Script("lose-request verb=ResolveLock client=loader times=100000")
	loadAll(w, loader, "loaded")
	ctx, cancel := context.WithTimeout(w.Context(), time.Millisecond)
	defer cancel()
	_ = loader.Close(ctx) // Close abandons the cleanup
	require.Equal(w, loadedKeys-1, storedLocks(w))
}

func TestWriterWaitsOnlyForItsOwnKeysOfALargeTransaction(t *testing.T) {
	t.Parallel()
	for name, opt := range map[string]tikvx.TxnOption{"optimistic": nil, "pessimistic": tikvx.Pessimistic()} {
		t.Run(name, func(t *testing.T) {
			run(t, slowResolving, func(w *simtest.World, db *tikvx.Client) {
				loadAndCrash(w)
				began := time.Now()
				for i := loadedKeys - 10; i < loadedKeys; i++ {
					w.NoErr(db.Update(w.Context(), func(_ context.Context, tx *tikvx.Txn) error {
						return tx.Put(loadedKey(i), b("new"))
					}, opt))
				}
				require.Less(w, time.Since(began), 15*time.Second)
				require.Equal(w, 1, db.Usage().Cleaning, "one request resolves the rest of the region")
				time.Sleep(6 * time.Minute)
				require.Zero(w, storedLocks(w))
				require.Equal(w, "new", newestValue(w, db, string(loadedKey(loadedKeys-1))))
				require.Equal(w, "loaded", newestValue(w, db, string(loadedKey(loadedKeys/2))))
			})
		})
	}
}

func TestPipelinedWritesResolveLocksOfACommittedOne(t *testing.T) {
	t.Parallel()
	run(t, slowResolving, func(w *simtest.World, db *tikvx.Client) {
		loadAndCrash(w)
		began := time.Now()
		loadAll(w, db, "again")
		require.Less(w, time.Since(began), 5*time.Second)
		versions, err := db.Admin().Versions(w.Context(), loadedKey(0))
		w.NoErr(err)
		require.Len(w, versions, 2)
		require.Equal(w, "again", newestValue(w, db, string(loadedKey(loadedKeys-1))))
		time.Sleep(6 * time.Minute)
	})
}

func TestPipelinedCleanupContinuesWhileItMakesProgress(t *testing.T) {
	t.Parallel()
	run(t, slowResolving, func(w *simtest.World, db *tikvx.Client) {
		loadAll(w, db, "loaded")
		time.Sleep(3 * time.Minute)
		require.Positive(w, storedLocks(w))
		time.Sleep(3 * time.Minute)
		require.Zero(w, storedLocks(w))
	})
}

func TestResolveLocksContinuesWhileItMakesProgress(t *testing.T) {
	t.Parallel()
	run(t, slowResolving, func(w *simtest.World, db *tikvx.Client) {
		loadAndCrash(w)
		now, err := db.Timestamp(w.Context())
		w.NoErr(err)
		_, err = db.Admin().ResolveLocks(w.Context(), tikvx.KeyRange{}, now)
		w.NoErr(err)
		require.Zero(w, storedLocks(w))
	})
}

// Each lock repeats the primary key, so 4,000 locks in one request would exceed the size limit of a Raft entry. The
// commit must still succeed.
func TestLongPrimaryWithManyShortKeysCommits(t *testing.T) {
	t.Parallel()
	keys := [][]byte{bytes.Repeat(b("!"), 7200)}
	for i := range 4000 {
		keys = append(keys, []byte{byte('a' + i>>8), byte(i)})
	}
	for name, opts := range map[string][]tikvx.TxnOption{
		"optimistic": nil, "pessimistic": {tikvx.Pessimistic()}, "pipelined": {tikvx.Pipelined()},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
				w.NoErr(db.Update(w.Context(), func(ctx context.Context, tx *tikvx.Txn) (err error) {
					for _, k := range keys {
						w.NoErr(tx.Put(k, b("v")))
					}
					switch name {
					case "pessimistic":
						_, err = tx.Lock(ctx, keys)
					case "pipelined":
						err = tx.Flush(ctx)
					}
					return err
				}, opts...))
				require.Equal(w, "v", newestValue(w, db, string(keys[4000])))
			})
		})
	}
}

// One flush over many regions takes longer than the default timeout, but its batches keep succeeding, so the flush must
// continue.
func TestFlushContinuesWhileStoresAcceptItsBatches(t *testing.T) {
	t.Parallel()
	var keys [][]byte
	for i := range loadedKeys {
		keys = append(keys, loadedKey(i))
	}
	run(t, sim.Config{Splits: keys}, func(w *simtest.World, db *tikvx.Client) {
		const timeout = 10 * time.Millisecond
		loader := w.Client("loader", tikvx.WithDefaultTimeout(timeout))
		tx, err := loader.Begin(w.Context(), tikvx.Pipelined(), tikvx.MaxFlushes(2))
		w.NoErr(err)
		for _, k := range keys {
			w.NoErr(tx.Put(k, b("v")))
		}
		began := time.Now()
		w.NoErr(tx.Flush(w.Context()))
		require.Greater(w, time.Since(began), 2*timeout)
		w.NoErr(finishTxn(w, tx, nil))
		require.Equal(w, "v", newestValue(w, db, string(keys[loadedKeys-1])))
		time.Sleep(time.Second) // Close would abandon the cleanup after the timeout
	})
}
