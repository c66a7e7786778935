package run

import (
	"context"
	"errors"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// quota puts a client into a resource group that is too small for its load. It counts the waits for tokens.
type quota struct{ waits int }

const (
	quotaGroup = "bank"
	// quotaRate is the group's fill rate in request units per second. A transfer costs a few tens of units.
	quotaRate = 25
)

// options creates the resource group and returns the client's options.
func (q *quota) options(w *sim.World) []app.ClientOption {
	w.SetResourceGroup(ports.ResourceGroup{Name: quotaGroup, FillRate: quotaRate})
	return []app.ClientOption{app.WithResourceGroup(quotaGroup), app.WithHooks(q)}
}

// OnPause implements [app.PauseHook].
func (q *quota) OnPause(_ context.Context, p ports.Pause) {
	if p.Reason == "tokens" {
		q.waits++
	}
}

const (
	// holdTime is how long a snapshot is held. Two GC rounds start and finish in that time.
	holdTime = 5 * time.Minute
	heldKey  = "held"
)

// hold protects a snapshot with a GC barrier while GC runs, and checks that the snapshot's data does not change.
func (r *adminScenario) hold(db *app.Client) {
	r.running++
	r.world.Go("holder", func(t *sim.Task) {
		defer func() { r.running-- }()
		ctx, cancel := embed.Context(r.world, adminTime+adminDrainTime)
		defer cancel()
		write := func(value string) error {
			return db.Update(ctx, func(_ context.Context, tx *app.Txn) error {
				return tx.Put([]byte(heldKey), []byte(value))
			})
		}
		if write("old") != nil {
			return
		}
		snap, err := db.Snapshot(ctx)
		if err != nil {
			return
		}
		h, err := snap.Hold(ctx)
		if err != nil || write("new") != nil {
			return
		}
		before := r.rounds
		t.Sleep(holdTime)
		value, err := snap.Get(ctx, []byte(heldKey))
		select {
		case <-h.Lost():
			return // PD was unreachable for longer than the barrier's TTL
		default:
		}
		if err == nil && string(value) != "old" || errors.Is(err, app.ErrTooOld) || errors.Is(err, app.ErrNotFound) {
			r.report("a snapshot that is held has the value %q: %v", value, err)
		}
		if err == nil && r.rounds > before {
			r.held++
		}
		_ = h.Release(ctx) // the barrier expires if the release fails
	})
}
