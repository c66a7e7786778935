package embed_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// leadAll lets a store lead all regions.
func leadAll(w *sim.World, id ports.StoreID) {
	for _, r := range w.Regions() {
		w.Transfer(r.ID, id)
	}
}

// TestWritersLeaveABusyStore: a commit or a lock whose caller cannot wait for a busy store asks another peer, as a read
// does, and so finds the leader.
func TestWritersLeaveABusyStore(t *testing.T) {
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
			alone(t, sim.Config{}, func(ctx context.Context, db *app.Client, task *sim.Task, w *sim.World) {
				leadAll(w, 1)
				require.NoError(t, put(ctx, db, "k", "1"))
				task.Sleep(3 * time.Second)
				leadAll(w, 2)
				w.Overload(1)
				short, cancel := embed.Context(w, 300*time.Millisecond)
				defer cancel()
				require.NoError(t, write(short, db))
			})
		})
	}
}
