package client_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

// outliveGC waits until the present is older than the GC life time, and collects.
func outliveGC(ctx context.Context, w *simtest.World) {
	time.Sleep(11 * time.Minute)
	_, err := w.Client("collector").Admin().GC(ctx, 10*time.Minute)
	w.NoErr(err)
}

func TestUpdateRunsAgainAfterAReadThatIsTooOld(t *testing.T) {
	for name, read := range map[string]func(context.Context, *tikvx.Txn) error{
		"get": func(ctx context.Context, tx *tikvx.Txn) error {
			_, err := tx.Get(ctx, b("k"))
			return err
		},
		"batch get": func(ctx context.Context, tx *tikvx.Txn) error {
			_, err := tx.BatchGet(ctx, [][]byte{b("k")})
			return err
		},
		"scan": func(ctx context.Context, tx *tikvx.Txn) error {
			for _, err := range tx.Scan(ctx) {
				if err != nil {
					return fmt.Errorf("wrapped: %w", err)
				}
			}
			return nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
				ctx, cancel := context.WithTimeout(w.Context(), time.Hour)
				defer cancel()
				w.NoErr(db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error { return tx.Put(b("k"), b("0")) }))
				runs := 0
				w.NoErr(db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
					if runs++; runs == 1 {
						outliveGC(ctx, w)
					}
					if err := read(ctx, tx); err != nil {
						return err
					}
					return tx.Put(b("k"), b("1"))
				}))
				require.Equal(w, 2, runs)
			})
		})
	}
}

func TestUpdateReturnsTheErrorOfAnOlderSnapshot(t *testing.T) {
	run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		old, err := db.Timestamp(w.Context())
		w.NoErr(err)
		outliveGC(w.Context(), w)
		runs := 0
		err = db.Update(w.Context(), func(ctx context.Context, _ *tikvx.Txn) error {
			runs++
			_, err := db.SnapshotAt(old).Get(ctx, b("k"))
			return err
		})
		require.ErrorIs(w, err, tikvx.ErrTooOld)
		require.Equal(w, 1, runs)
	})
}
