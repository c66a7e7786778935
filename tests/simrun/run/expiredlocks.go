package run

import (
	"fmt"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
)

// A client that has removed an expired lock asks for its next locks without waiting (see txn.ProbePeriod). The locks of
// the client that crashes during the workload expire too late for that, so some runs begin with expired locks.

// leaveExpiredLocks lets a client crash with one lock for each client of the workload, and waits for their TTL. It
// returns the keys, or nil if the run has no such locks or faults have prevented them.
func (r *workloadScenario) leaveExpiredLocks() (keys [][]byte) {
	if !r.locks || r.overloaded || !r.has("expired locks", 2) {
		return nil
	}
	for c := range clients {
		keys = append(keys, fmt.Append(nil, "expired/", c))
	}
	w := r.world
	db, process := r.openRecorded("holder")
	locked := false
	task := w.Go("holder", func(task *sim.Task) {
		ctx, cancel := embed.Context(w, faultPeriod)
		defer cancel()
		tx, err := db.Begin(ctx, app.Pessimistic())
		if err == nil {
			_, err = tx.Lock(ctx, keys)
		}
		locked = err == nil
		process.Crash()
		task.Sleep(r.knobs.LockTTL + time.Second)
	})
	if !r.runUntil(w.Now().Add(usualTime), task.Done) || !locked {
		return nil
	}
	return keys
}

// removeExpiredLock locks a key of leaveExpiredLocks, unless faults prevent that, and releases it.
func (r *workloadScenario) removeExpiredLock(db *app.Client, key []byte) {
	ctx, cancel := embed.Context(r.world, faultPeriod)
	defer cancel()
	tx, err := db.Begin(ctx, app.Pessimistic())
	if err != nil {
		return
	}
	defer tx.Rollback(ctx)
	_, err = tx.Lock(ctx, [][]byte{key}, app.NoWait())
	r.observer.markIf(MarkExpiredLockRemoved, err == nil)
}
