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
	"github.com/tikvx/tikvx/app"
)

// dieInCommit writes keys with a client that ends before any Commit request arrives, and waits until its locks expire.
func dieInCommit(w *simtest.World, keys [][]byte, opts ...tikvx.TxnOption) tikvx.TxnID {
	dying := w.Client("dying", app.FastCommits())
	w.Script("lose-request verb=Commit client=dying times=100000")
	ctx, cancel := context.WithTimeout(w.Context(), 500*time.Millisecond)
	defer cancel()
	tx, err := dying.Begin(ctx, opts...)
	w.NoErr(err)
	for _, k := range keys {
		w.NoErr(tx.Put(k, b("v")))
	}
	id, err := tx.ID()
	w.NoErr(err)
	_, _ = tx.Commit(ctx) // the outcome of a two-phase commit is unknown
	<-ctx.Done()
	_ = dying.Close(ctx) // it gives up its cleanup
	time.Sleep(30 * time.Second)
	return id
}

// No call has the time to ask all regions of a dead async commit. The client goes on with what the first call has
// begun, so that the second one is served.
func TestShortDeadlinesGetPastDeadCommitOfManyRegions(t *testing.T) {
	var keys [][]byte
	for i := range 250 {
		keys = append(keys, fmt.Appendf(nil, "k%03d", i))
	}
	key := keys[7]
	type operation = func(context.Context, *tikvx.Client, tikvx.TxnID) error
	view := func(read func(context.Context, *tikvx.Snapshot) error) operation {
		return func(ctx context.Context, db *tikvx.Client, _ tikvx.TxnID) error { return db.View(ctx, read) }
	}
	put := func(opts ...tikvx.TxnOption) operation {
		return func(ctx context.Context, db *tikvx.Client, _ tikvx.TxnID) error {
			return db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error { return tx.Put(key, b("w")) }, opts...)
		}
	}
	for name, call := range map[string]operation{
		"Get": view(func(ctx context.Context, s *tikvx.Snapshot) error {
			_, err := s.Get(ctx, key)
			return err
		}),
		"BatchGet": view(func(ctx context.Context, s *tikvx.Snapshot) error {
			_, err := s.BatchGet(ctx, keys[7:9])
			return err
		}),
		"Scan": view(func(ctx context.Context, s *tikvx.Snapshot) (err error) {
			for _, err = range s.Scan(ctx, tikvx.Prefix(key)) {
			}
			return err
		}),
		"optimistic":  put(),
		"pessimistic": put(tikvx.Pessimistic()),
		"ResolveOutcome": func(ctx context.Context, db *tikvx.Client, id tikvx.TxnID) error {
			_, err := db.ResolveOutcome(ctx, id)
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, sim.Config{Splits: keys[1:]}, func(w *simtest.World, db *tikvx.Client) {
				id := dieInCommit(w, keys)
				hurried := func() error {
					ctx, cancel := context.WithTimeout(w.Context(), 20*time.Millisecond)
					defer cancel()
					return call(ctx, db, id)
				}
				require.Error(w, hurried())
				time.Sleep(10 * time.Second)
				require.NoError(w, hurried())
				time.Sleep(time.Second)
				left := 0
				w.Do(func(s *sim.World) { left = len(s.Locks()) })
				require.Zero(w, left)
			})
		})
	}
	t.Run("two phases need no second call", func(t *testing.T) {
		run(t, sim.Config{Splits: keys[1:]}, func(w *simtest.World, db *tikvx.Client) {
			dieInCommit(w, keys, tikvx.TwoPhaseOnly())
			ctx, cancel := context.WithTimeout(w.Context(), 20*time.Millisecond)
			defer cancel()
			err := db.View(ctx, func(ctx context.Context, s *tikvx.Snapshot) error {
				_, err := s.Get(ctx, key)
				return err
			})
			require.ErrorIs(w, err, tikvx.ErrNotFound)
		})
	})
}
