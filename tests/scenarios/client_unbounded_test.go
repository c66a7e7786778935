package scenarios_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

// An unset tenant's name gives a range without bounds. No call may take it for an order to delete all keys.
func TestDeletionsRejectARangeWithoutBounds(t *testing.T) {
	type deletion func(context.Context, *tikvx.Client, tikvx.KeyRange) error
	for name, remove := range map[string]deletion{
		"Txn": func(ctx context.Context, db *tikvx.Client, r tikvx.KeyRange) error {
			return db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error { return tx.DeleteRange(ctx, r) })
		},
		"Client": func(ctx context.Context, db *tikvx.Client, r tikvx.KeyRange) error {
			return errorOf(db.DeleteRange(ctx, r))
		},
		"Admin": func(ctx context.Context, db *tikvx.Client, r tikvx.KeyRange) error {
			return errorOf(db.Admin().DeleteRange(ctx, r))
		},
		"Destroy": func(ctx context.Context, db *tikvx.Client, r tikvx.KeyRange) error {
			now, err := db.Timestamp(ctx)
			if err == nil {
				_, err = db.Admin().GC(ctx, 0, tikvx.UpTo(now))
			}
			if err != nil {
				return err
			}
			return db.Admin().DestroyRange(ctx, r, tikvx.UnusedSince(now))
		},
		"Raw": func(ctx context.Context, db *tikvx.Client, r tikvx.KeyRange) error {
			return db.Raw().DeleteRange(ctx, r.Start, r.End)
		},
	} {
		t.Run(name, func(t *testing.T) {
			simtest.Run(t, sim.Config{RawKeys: name == "Raw"}, func(w *simtest.World, db *tikvx.Client) {
				ctx, keys, get := w.Context(), [][]byte{{0}, b("other/1"), {0xff, 0xff}}, db.Raw().Get
				for _, key := range keys {
					if name == "Raw" {
						w.NoErr(db.Raw().Put(ctx, key, key))
						continue
					}
					w.NoErr(db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error { return tx.Put(key, key) }))
					get = func(ctx context.Context, key []byte) ([]byte, error) { return db.Get(ctx, key) }
				}
				for _, r := range []tikvx.KeyRange{{}, tikvx.PrefixRange(b(""))} {
					err := remove(ctx, db, r)
					require.ErrorIs(w, err, tikvx.ErrMisuse)
					require.ErrorContains(w, err, "tikvx.AllKeys()")
				}
				for _, key := range keys {
					w.NoErr(errorOf(get(ctx, key)))
				}
				w.NoErr(remove(ctx, db, tikvx.AllKeys()))
				for _, key := range keys {
					require.ErrorIs(w, errorOf(get(ctx, key)), tikvx.ErrNotFound)
				}
			})
		})
	}
}

func TestFlashbackRejectsAnEmptyPrefix(t *testing.T) {
	simtest.Run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		to, err := db.Timestamp(w.Context())
		w.NoErr(err)
		_, err = db.Admin().Flashback(w.Context(), tikvx.PrefixRange(nil), to, discardJob)
		require.ErrorIs(w, err, tikvx.ErrMisuse)
		w.NoErr(errorOf(db.Admin().Flashback(w.Context(), tikvx.KeyRange{}, to, discardJob)))
	})
}
