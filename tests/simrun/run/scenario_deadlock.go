package run

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
)

// Parameters of the deadlock scenario, in which pessimistic transactions on a healthy cluster take shared and exclusive
// locks in any order. Every deadlock must end, so that each Update commits.
const (
	// One seed in deadlockSeeds also runs this scenario.
	deadlockSeeds = 4
	deadlockKeys  = 3
	deadlockTasks = 4
	deadlockTxns  = 2
	// deadlockTimeout is the limit for one Update. It allows for one deadlock that no store detects for each transaction
	// of the scenario.
	deadlockTimeout = deadlockTasks * deadlockTxns * 4 * time.Second
)

// deadlockScenario is one run of the scenario. Each committed transaction appends a byte to the keys that it has locked
// exclusively, so a value's length counts those transactions.
type deadlockScenario struct {
	world      *sim.World
	violations []string
	// increments is the expected length of each key's value. retries counts the runs that ended with ErrDeadlock.
	increments [deadlockKeys]int
	retries    int
}

// plannedLock is one lock call of a transaction.
type plannedLock struct {
	key    int
	shared bool
	// delay is the time before the call.
	delay time.Duration
}

func deadlockKey(i int) []byte { return []byte{'a' + byte(i)} }

func runDeadlockScenario(seed uint64, trace io.Writer, opts ...app.ClientOption) *deadlockScenario {
	r := &deadlockScenario{}
	w, err := sim.New(sim.Config{Seed: seed, Splits: [][]byte{deadlockKey(1)}, TiKV85: onTiKV85(seed), Trace: trace})
	if err != nil {
		r.report("%v", err)
		return r
	}
	defer w.Close()
	r.world = w
	var clients [2]*app.Client
	for i := range clients {
		if clients[i], _, err = embed.Tasks(w, fmt.Sprint("locker", i+1), seed+uint64(i), opts...); err != nil {
			r.report("%v", err)
			return r
		}
	}
	running := deadlockTasks
	for i := range deadlockTasks {
		name := fmt.Sprint("task", i+1)
		w.Go(name, func(task *sim.Task) {
			for range deadlockTxns {
				r.update(task, name, clients[i%len(clients)])
			}
			if running--; running == 0 {
				r.checkCounters(clients[0])
				running--
			}
		})
	}
	if !w.Run(w.Now().Add((deadlockTxns+1)*deadlockTimeout+auditTime), func() bool { return running < 0 }) {
		r.report("tasks have not returned")
	}
	return r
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

// update runs one transaction, which must commit.
func (r *deadlockScenario) update(task *sim.Task, name string, db *app.Client) {
	ctx, cancel := embed.Context(r.world, deadlockTimeout)
	defer cancel()
	locks := r.plan()
	err := db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
		err := tx.Put([]byte(name), []byte("primary"))
		for i := 0; i < len(locks) && err == nil; i++ {
			task.Sleep(locks[i].delay)
			err = locks[i].acquire(ctx, tx)
		}
		if errors.Is(err, app.ErrDeadlock) {
			r.retries++
		}
		return err
	}, app.Pessimistic())
	if err != nil {
		r.report("%s failed on a healthy cluster: %v", name, err)
		return
	}
	for _, l := range locks {
		if !l.shared {
			r.increments[l.key]++
		}
	}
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

func (r *deadlockScenario) checkCounters(db *app.Client) {
	ctx, cancel := embed.Context(r.world, auditTime)
	defer cancel()
	s, err := db.Snapshot(ctx)
	if err != nil {
		r.report("%v", err)
		return
	}
	for key, want := range r.increments {
		value, err := s.Get(ctx, deadlockKey(key))
		if err != nil && !errors.Is(err, app.ErrNotFound) || len(value) != want {
			r.report("%s has %d increments instead of %d: %v", deadlockKey(key), len(value), want, err)
		}
	}
}

func (r *deadlockScenario) report(format string, args ...any) {
	r.violations = append(r.violations, "deadlocks: "+fmt.Sprintf(format, args...))
}
