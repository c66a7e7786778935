package slowcluster

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// These tests cover what a fixed delay does not: queues that real load builds, and work that takes long.

// simulate runs body as a task in virtual time, with a deadline of ten minutes.
func simulate(t *testing.T, cfg sim.Config, body func(ctx context.Context, w *sim.World, db *app.Client) error) {
	w, err := sim.New(cfg)
	require.NoError(t, err)
	defer w.Close()
	db, _, err := embed.Tasks(w, "client", 1, app.FastCommits())
	require.NoError(t, err)
	task := w.Go("test", func(*sim.Task) {
		ctx, cancel := embed.Context(w, 10*time.Minute)
		defer cancel()
		err = body(ctx, w, db)
	})
	require.True(t, w.Run(w.Now().Add(20*time.Minute), task.Done))
	require.NoError(t, err)
}

// A neighbour keeps the write queue longer than a heartbeat's first timeout, while a rival waits for the lock.
func TestLockSurvivesAWriteQueue(t *testing.T) {
	for _, queue := range []time.Duration{550 * ms, sec, 2 * sec} {
		t.Run(queue.String(), func(t *testing.T) {
			t.Parallel()
			cfg := sim.Config{Stores: 1, Writes: sim.Capacity{PerSecond: 100}}
			simulate(t, cfg, func(ctx context.Context, w *sim.World, db *app.Client) error {
				other, _, err := embed.Tasks(w, "other", 2, app.FastCommits(), app.WithoutOverloadControl())
				if err != nil {
					return err
				}
				for i := range int(queue / (10 * ms)) {
					w.Go("load", func(*sim.Task) {
						for transact(context.Background(), other, [][]byte{fmt.Append(nil, "load", i)}, nil) == nil {
						}
					})
				}
				w.Current().Sleep(3 * sec)
				return transact(ctx, db, one, func(tx *app.Txn) error {
					_, err := tx.Lock(ctx, one)
					w.Go("rival", func(*sim.Task) { rival(context.Background(), other) })
					w.Current().Sleep(15 * sec)
					return err
				}, app.Pessimistic())
			})
		})
	}
}

// Each transaction of a pool of workers outlasts half of the usual TTL, only because it waits in the store's queue.
// Heartbeats for all of them would leave little capacity for the transactions.
func TestHeartbeatsDoNotCrowdOutTransactions(t *testing.T) {
	const capacity, length = 100, 40
	for _, workers := range []int{100, 200} {
		t.Run(fmt.Sprint(workers), func(t *testing.T) {
			t.Parallel()
			cfg := sim.Config{Stores: 1, Writes: sim.Capacity{PerSecond: capacity}}
			simulate(t, cfg, func(ctx context.Context, w *sim.World, db *app.Client) error {
				commits := 0
				for i := range workers {
					key := [][]byte{fmt.Append(nil, i)}
					lock := func(tx *app.Txn) error { return errOf(tx.Lock(ctx, key)) }
					w.Go("worker", func(*sim.Task) {
						for transact(ctx, db, key, lock, app.Pessimistic()) == nil {
							commits++
						}
					})
					w.Current().Sleep(sec / capacity)
				}
				w.Current().Sleep(15 * sec)
				before := commits
				w.Current().Sleep(length * sec)
				assert.Greater(t, commits-before, length*capacity/2*95/100, "a transaction takes two writes")
				return nil
			})
		})
	}
}

// The store needs a minute for the secondaries, and serves every request.
func TestAllSecondariesAreCommitted(t *testing.T) {
	t.Parallel()
	cfg := sim.Config{Stores: 1, Writes: sim.Capacity{PerSecond: 20}}
	for i := range 1200 {
		cfg.Splits = append(cfg.Splits, fmt.Appendf(nil, "k%06d", i))
	}
	simulate(t, cfg, func(ctx context.Context, w *sim.World, db *app.Client) error {
		err := transact(ctx, db, cfg.Splits, nil)
		w.Current().Sleep(5 * time.Minute)
		assert.Zero(t, len(w.Locks()), "locks that are left")
		return err
	})
}

// As in TiKV, each request works until its execution limit, and the next request continues that work.
func TestFlashbackOfAFullRegion(t *testing.T) {
	t.Parallel()
	simulate(t, sim.Config{}, func(ctx context.Context, w *sim.World, db *app.Client) error {
		before, err := db.Timestamp(ctx)
		if err = errors.Join(err, transact(ctx, db, one, nil)); err != nil {
			return err
		}
		work := 2 * time.Minute
		w.Intercept(ports.VerbFlashbackToVersion, func(x *sim.Exchange) {
			spent := min(work, x.Header.MaxExecution)
			if work -= spent; work == 0 {
				x.Delay(spent)
			} else {
				expire(w, x, spent)
			}
		})
		return errOf(db.Admin().Flashback(ctx, all, before, func(app.FlashbackJob) error { return nil }))
	})
}

// Only the client's own check of secondaries outlives callers whose deadlines are shorter than the recovery.
func TestHandedOverRecoveryEndsOnSlowStores(t *testing.T) {
	t.Parallel()
	o := operation{prepare: crash(), run: func(ctx context.Context, c *cluster) error {
		brief := func() error {
			ctx, cancel := context.WithTimeout(ctx, 10*sec)
			defer cancel()
			return scan(ctx, c)
		}
		if brief() == nil {
			return errors.New("the first caller had time for the recovery")
		}
		time.Sleep(2 * time.Minute)
		return brief()
	}}
	queue := slowness{selects: writes, queue: true}
	require.NoError(t, measure(t, &o, &queue, 4500*ms).err)
}

// A reader pushes min_commit_ts past each commit timestamp while the commit of a distant writer travels. An async
// commit cannot be pushed.
func TestFarWriterBesideNearReaders(t *testing.T) {
	for name, c := range map[string]struct {
		keys      int
		wantError string
	}{"two phases": {300, "readers of its keys pushed the commit timestamp"}, "async commit": {256, ""}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var written [][]byte
			for i := range c.keys {
				written = append(written, fmt.Appendf(nil, "%c%d", "ai"[i%2], i+1))
			}
			o := operation{run: beside(keepReading, func(ctx context.Context, c *cluster) error {
				ctx, cancel := context.WithTimeout(ctx, 3*sec)
				defer cancel()
				return transact(ctx, c.db, written, nil)
			})}
			far := slowness{selects: everything, network: true, pd: true, far: true}
			if err := measure(t, &o, &far, 30*ms).err; c.wantError == "" {
				require.NoError(t, err)
			} else {
				require.ErrorContains(t, err, c.wantError)
			}
		})
	}
}

// keepReading reads the first key 100 times a second, for four seconds.
func keepReading(ctx context.Context, db *app.Client) {
	for range 400 {
		reader(ctx, db)
		time.Sleep(10 * ms)
	}
}
