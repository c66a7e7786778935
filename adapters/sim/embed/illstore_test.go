package embed_test

import (
	"context"
	"fmt"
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

// TestIllStoreOfManyRegions: all leaders have left a store that stays ill. A few callers pay for that news, not one for
// each region.
func TestIllStoreOfManyRegions(t *testing.T) {
	var keys [][]byte
	for i := range 30 {
		keys = append(keys, fmt.Appendf(nil, "%02d", i))
	}
	cfg := sim.Config{Splits: keys[1:]}
	for name, fall := range map[string]func(*sim.World, ports.StoreID){"stuck": stick, "busy": (*sim.World).Overload} {
		for _, patience := range []time.Duration{300 * time.Millisecond, 3 * time.Second, 40 * time.Second} {
			t.Run(fmt.Sprint(name, ", deadline ", patience), func(t *testing.T) {
				alone(t, cfg, func(ctx context.Context, db *app.Client, task *sim.Task, w *sim.World) {
					leadAll(w, 1)
					for _, k := range keys {
						require.NoError(t, put(ctx, db, string(k), "1"))
					}
					task.Sleep(3 * time.Second)
					leadAll(w, 2)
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
