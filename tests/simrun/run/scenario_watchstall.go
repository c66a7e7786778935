package run

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/core/ts"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/simrun/verdict"
)

// stallScenario runs watches on a cluster without faults, together with everything that can stall them:
//
//  1. Writers lose conflicts, hold locks, crash and write keys that begin with "r", and regions change. Each watch must
//     stay within its delay bound: the interval of the resolved timestamps, plus watchSlack.
//  2. Only a plain writer and a pessimistic lock remain. After twice that bound, each watch should be as prompt as the
//     stores' interval allows, and should cause no more scans.
type stallScenario struct {
	*watchScenario
	// calmAt is the end of the first phase.
	calmAt        ports.Instant
	registrations int
}

func runWatchStall(t *trial) {
	interval := t.pick[time.Duration](1000, 200, 1000, 5000, 20_000) * time.Millisecond
	r := &stallScenario{watchScenario: newWatchScenario(t, interval)}
	r.startCluster(setup{
		Chooser: sim.NewSwarm(t.random.Uint64(), 0), Stores: 3, clients: defaultLimits,
		Splits: [][]byte{r.inStores([]byte("b")), r.inStores(watchKey(watchKeys / 2))},
	})
	r.delays.faultless = true
	w, bound := r.world, r.interval+watchSlack
	r.calmAt = w.Now().Add(2 * bound)
	watchers := r.startSteadyWatchers()
	r.startTrouble()
	w.Run(r.calmAt.Add(2*bound), nil)

	r.registrations = 0
	for end := w.Now().Add(2*r.interval + watchSlack); w.Now() < end; {
		w.Run(w.Now().Add(delaySampling), nil)
		for _, watcher := range watchers {
			if lag := ts.Sub(w.Reserve(1), watcher.through); lag > r.interval+time.Second {
				r.lapsef(verdict.WatchLag, "%s is %v behind on a calm cluster, with an interval of %v", watcher.name, lag,
					r.interval)
				end = 0
			}
		}
	}
	if r.registrations > 0 {
		r.lapsef(verdict.WatchLag, "%d scans on a calm cluster, with an interval of %v", r.registrations, r.interval)
	}
	r.history.check(&r.Findings)
}

// OnWatchProgress implements [app.WatchHook].
func (r *stallScenario) OnWatchProgress(_ context.Context, p app.WatchProgress) {
	r.registrations += p.Registrations
}

// startSteadyWatchers starts up to four watchers. The second watches a few keys of both regions, none of which gets a
// stale lock. It therefore never registers again, and its registrations make the stores keep tracking the stale locks
// on the regions' other keys. The third has no lower bound.
func (r *stallScenario) startSteadyWatchers() (watchers []*watcher) {
	middle := app.KeyRange{Start: append(watchKey(watchKeys/2-1), 'z'), End: append(watchKey(watchKeys/2), 0)}
	watched := []app.KeyRange{app.PrefixRange([]byte("t/")), middle, {End: []byte("b")}, r.drawRange()}
	for i, keys := range watched[:1+r.choose(len(watched))] {
		db, _ := r.open(fmt.Sprint("watcher", i+1), app.WithHooks(r))
		w := &watcher{name: fmt.Sprint("watch", i+1), keys: keys, buffer: app.DefaultWatchBuffer, through: r.world.Reserve(1)}
		r.delays.watches = append(r.delays.watches, &checkedWatch{
			name: w.name, keys: keys, through: &w.through, excused: func() bool { return false },
		})
		r.world.Go(w.name, func(t *sim.Task) { r.follow(t, w, db) })
		watchers = append(watchers, w)
	}
	return watchers
}

// startTrouble starts a steady writer, and some of the causes of stalls at random times of the first phase.
func (r *stallScenario) startTrouble() {
	fast, _ := r.open("fast", app.FastCommits())
	r.world.Go("writer", func(t *sim.Task) {
		for ctx, _ := embed.Context(r.world, time.Hour); ; t.Sleep(max(r.interval/2, time.Second)) {
			if r.world.Now() < r.calmAt {
				_ = r.write(ctx, t, fast) // the stores' history says what was committed
			} else {
				_, _ = r.put(ctx, fast, watchKey(r.choose(watchKeys)))
			}
		}
	})
	for i, trouble := range []func(context.Context, *sim.Task, *app.Client, *sim.Client, []byte) error{
		r.holdLock, r.loseConflict, r.loseConflict, r.writeReceipts, r.flushAndWait, r.changeRegions,
	} {
		if r.choose(3) == 0 {
			continue
		}
		name := fmt.Sprint("trouble", i)
		db, process := r.open(name, app.FastCommits())
		key := fmt.Append(watchKey(r.choose(watchKeys)), "-", i) // no other writer has this key
		r.history.keys = append(r.history.keys, key, inFirstRegion(key))
		r.world.Go(name, func(t *sim.Task) {
			ctx, cancel := embed.Context(r.world, time.Hour)
			defer cancel()
			t.Sleep((r.interval + watchSlack) * time.Duration(r.choose(32)) / 64)
			if err := trouble(ctx, t, db, process, key); err != nil {
				r.failf(verdict.Liveness, "%s has failed: %v", name, err)
			}
		})
	}
}

func (r *stallScenario) put(
	ctx context.Context, db *app.Client, key []byte, opts ...app.TxnOption,
) (ports.Timestamp, error) {
	var commit app.Commit
	err := db.Update(ctx, func(_ context.Context, tx *app.Txn) error {
		return tx.Put(key, []byte("v"))
	}, append(opts, app.ReportCommit(&commit))...)
	return commit.TS, err
}

// holdLock holds a pessimistic lock until the end of the run.
func (r *stallScenario) holdLock(ctx context.Context, t *sim.Task, db *app.Client, _ *sim.Client, key []byte) error {
	tx, err := db.Begin(ctx, app.Pessimistic())
	if err == nil {
		_, err = tx.Lock(ctx, [][]byte{key})
		t.Sleep(time.Hour)
	}
	return err
}

// inFirstRegion returns the counterpart of a key in the first region.
func inFirstRegion(key []byte) []byte { return append([]byte("a"), key...) }

// loseConflict leaves a stale lock on key or on its counterpart, which the store's change feed keeps tracking. Its
// transaction writes both, and fails with a write conflict on the other one. Its start_ts is the commit_ts of the first
// one's last version, so the rollback of that secondary key leaves no rollback record.
func (r *stallScenario) loseConflict(
	ctx context.Context, _ *sim.Task, db *app.Client, _ *sim.Client, key []byte,
) error {
	contested := inFirstRegion(key)
	primary := append([]byte("a+"), key...)
	if r.choose(2) == 1 {
		key, contested = contested, key
	}
	last, err := r.put(ctx, db, key, app.TwoPhaseOnly()) // a fast commit's timestamp may be another's start_ts
	if err != nil {
		return err
	}
	tx, err := db.Begin(ctx, app.StartAt(last))
	if err != nil {
		return err
	}
	if _, err := r.put(ctx, db, contested); err != nil {
		return err
	}
	if err := errors.Join(tx.Put(primary, nil), tx.Put(contested, nil), tx.Put(key, nil)); err != nil {
		return err
	}
	if _, err := tx.Commit(ctx); !errors.Is(err, app.ErrConflict) {
		return errors.Join(errors.New("no conflict"), err)
	}
	r.Marks[MarkWatchConflictLost]++
	return nil
}

// writeReceipts repeatedly writes a key that begins with "r". Outside a keyspace, each such write ends the change feeds
// of the key's region.
func (r *stallScenario) writeReceipts(ctx context.Context, t *sim.Task, db *app.Client, _ *sim.Client, _ []byte) error {
	for pause := draw(r.world, 300*time.Millisecond, 900*time.Millisecond); r.world.Now() < r.calmAt; t.Sleep(pause) {
		if _, err := r.put(ctx, db, []byte(receiptKey)); err != nil {
			return err
		}
	}
	return nil
}

// flushAndWait keeps a prewrite for some seconds. It then commits, crashes, or lets DeleteRange remove the lock.
func (r *stallScenario) flushAndWait(
	ctx context.Context, t *sim.Task, db *app.Client, process *sim.Client, key []byte,
) error {
	tx, err := db.Begin(ctx, app.Pipelined())
	if err != nil {
		return err
	}
	if err := errors.Join(tx.Put(key, nil), tx.Flush(ctx)); err != nil {
		return err
	}
	t.Sleep(draw(r.world, time.Second, 7*time.Second))
	switch r.choose(3) {
	case 0:
		_, err = tx.Commit(ctx)
		return err
	case 1:
		r.deleteLock(key)
	}
	process.Crash()
	return err
}

// changeRegions splits a watched region, and moves the leaders.
func (r *stallScenario) changeRegions(_ context.Context, t *sim.Task, _ *app.Client, _ *sim.Client, key []byte) error {
	r.world.Split(r.world.Boundary(r.inStores(key)))
	for _, region := range r.world.Regions() {
		t.Sleep(time.Second)
		r.world.Transfer(region.ID, draw[ports.StoreID](r.world, 1, 2, 3))
	}
	return nil
}
