package run

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/tests/simrun/verdict"
)

// Parameters of the deadlock scenario, in which pessimistic transactions on a healthy cluster take shared and exclusive
// locks in any order. Every deadlock must end, so that each Update commits.
const (
	deadlockKeys  = 3
	deadlockTasks = 4
	deadlockTxns  = 2
	// deadlockTime is the usual time of one Update. It allows for one deadlock that no store detects for each transaction
	// of the scenario.
	deadlockTime = deadlockTasks * deadlockTxns * 4 * time.Second
)

// deadlockScenario is one run of the scenario. Each committed transaction appends a byte to the keys that it has locked
// exclusively, so a value's length counts those transactions.
type deadlockScenario struct {
	*trial
	// increments is the expected length of each key's value.
	increments [deadlockKeys]int
}

// plannedLock is one lock call of a transaction.
type plannedLock struct {
	key    int
	shared bool
	// delay is the time before the call.
	delay time.Duration
}

func deadlockKey(i int) []byte { return []byte{'a' + byte(i)} }

func runDeadlocks(t *trial) {
	t.start(setup{Splits: [][]byte{deadlockKey(1)}})
	r := &deadlockScenario{trial: t}
	var clients [2]*app.Client
	for i := range clients {
		clients[i], _ = t.open(fmt.Sprint("locker", i+1))
	}
	for i := range deadlockTasks {
		t.spawn(fmt.Sprint("task", i+1), func(task *sim.Task) {
			for range deadlockTxns {
				t.must(task.Name(), deadlockTime, func(ctx context.Context) error { return r.update(ctx, task, clients[i%2]) })
			}
		})
	}
	if t.awaitTasks(deadlockTxns * deadlockTime) {
		t.do("audit", usualTime, func(*sim.Task) {
			t.must("the audit", usualTime, func(ctx context.Context) error { return clients[0].View(ctx, r.checkCounters) })
		})
	}
}

// plan draws locks of at least two different keys, in any order.
func (r *deadlockScenario) plan() (locks []plannedLock) {
	for key := range deadlockKeys {
		locks = slices.Insert(locks, r.world.Choose(sim.SiteWorkload, key+1), plannedLock{
			key: key, shared: draw(r.world, false, true), delay: draw(r.world, 0, time.Millisecond, 10*time.Millisecond),
		})
	}
	return locks[:draw(r.world, 2, deadlockKeys)]
}

// update runs one transaction.
func (r *deadlockScenario) update(ctx context.Context, task *sim.Task, db *app.Client) error {
	locks := r.plan()
	err := db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
		err := tx.Put([]byte(task.Name()), []byte("primary"))
		for i := 0; i < len(locks) && err == nil; i++ {
			task.Sleep(locks[i].delay)
			err = locks[i].acquire(ctx, tx)
		}
		if errors.Is(err, app.ErrDeadlock) {
			r.Marks[MarkDeadlock]++
		}
		return err
	}, app.Pessimistic())
	for _, l := range locks {
		if err == nil && !l.shared {
			r.increments[l.key]++
		}
	}
	return err
}

// acquire locks the key, and appends a byte to its value if the lock is exclusive.
func (l plannedLock) acquire(ctx context.Context, tx *app.Txn) error {
	var opts []app.LockOption
	if l.shared {
		opts = append(opts, app.Shared())
	}
	value, err := tx.GetForUpdate(ctx, deadlockKey(l.key), opts...)
	switch {
	case err != nil && !errors.Is(err, app.ErrNotFound):
		return err
	case l.shared:
		return nil
	}
	return tx.Put(deadlockKey(l.key), append(slices.Clip(value), '+'))
}

func (r *deadlockScenario) checkCounters(ctx context.Context, s *app.Snapshot) error {
	for key, want := range r.increments {
		value, err := s.Get(ctx, deadlockKey(key))
		if err != nil && !errors.Is(err, app.ErrNotFound) {
			return err
		}
		if len(value) != want {
			r.failf(verdict.Locks, "%s has %d increments instead of %d", deadlockKey(key), len(value), want)
		}
	}
	return nil
}
