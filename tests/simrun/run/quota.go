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

// quota is the resource group of a client that wants more than it gets. It counts the calls that had to wait for
// tokens.
type quota struct{ waits int }

const (
	quotaGroup = "bank"
	// quotaRate is the units that the group gets each second. A transfer costs some tens of them.
	quotaRate = 25
)

// options makes the group, and returns the options of its client.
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
	// holdTime is how long a snapshot is held: two collections begin and end in that time.
	holdTime = 5 * time.Minute
	heldKey  = "held"
)

// hold keeps a snapshot while garbage is collected. It must not change.
func (r *administration) hold(db *app.Client) {
	r.left++
	r.world.Go("holder", func(t *sim.Task) {
		defer func() { r.left-- }()
		ctx, cancel := embed.Context(r.world, adminTime+adminRest)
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
			return // PD was out of reach for longer than a barrier lives
		default:
		}
		if err == nil && string(value) != "old" || errors.Is(err, app.ErrTooOld) || errors.Is(err, app.ErrNotFound) {
			r.report("a snapshot that is held has the value %q: %v", value, err)
		}
		if err == nil && r.rounds > before {
			r.held++
		}
		_ = h.Release(ctx) // it expires
	})
}
