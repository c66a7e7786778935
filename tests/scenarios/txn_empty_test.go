package scenarios_test

import (
	"context"
	"fmt"
	"iter"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// keyReader is a snapshot or a transaction.
type keyReader interface {
	Get(context.Context, []byte) ([]byte, error)
	Exists(context.Context, []byte) (bool, error)
	BatchGet(context.Context, [][]byte) (tikvx.Pairs, error)
	Scan(context.Context, ...tikvx.ScanOption) iter.Seq2[tikvx.KV, error]
}

func emptyPair(key string) tikvx.Pairs { return tikvx.Pairs{{Key: b(key), Value: []byte{}}} }

// requireEmptyValue checks that the point reads find key with an empty value, and do not find absent.
func requireEmptyValue(w *simtest.World, r keyReader, key, absent string) {
	for range 2 { // the second round reads from caches
		value, err := r.Get(w.Context(), b(key))
		w.NoErr(err)
		require.Equal(w, []byte{}, value)
		exists, err := r.Exists(w.Context(), b(key))
		w.NoErr(err)
		require.True(w, exists)
		pairs, err := r.BatchGet(w.Context(), keyList(key, absent))
		w.NoErr(err)
		require.Equal(w, emptyPair(key), pairs)
		_, err = r.Get(w.Context(), b(absent))
		require.ErrorIs(w, err, tikvx.ErrNotFound)
	}
}

// requireOnlyEmptyValue is like requireEmptyValue, and also checks that scans find nothing but key.
func requireOnlyEmptyValue(w *simtest.World, r keyReader, key, absent string) {
	requireEmptyValue(w, r, key, absent)
	for _, direction := range []tikvx.ScanOption{nil, tikvx.Reverse()} {
		var pairs tikvx.Pairs
		for kv, err := range r.Scan(w.Context(), direction) {
			w.NoErr(err)
			pairs = append(pairs, kv)
		}
		require.Equal(w, emptyPair(key), pairs)
	}
}

func TestEveryReadFindsAnotherClientsEmptyValue(t *testing.T) {
	t.Parallel()
	run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		ctx := w.Context()
		early := beginReading(w, db)
		remove := w.Intercept(ports.VerbPrewrite, func(x *sim.Exchange) {
			x.Request.(*ports.PrewriteRequest).Mutations[0].Value = nil
		})
		commitPairs(w, db, "k", "-")
		remove()

		// Only the lock shows the key to a transaction that has read before the key was written.
		value, err := early.GetForUpdate(ctx, b("k"))
		w.NoErr(err)
		require.Equal(w, []byte{}, value)
		requireOnlyEmptyValue(w, early, "k", "none")
		require.ErrorIs(w, early.Insert(b("k"), b("v")), tikvx.ErrKeyExists)
		w.NoErr(early.Rollback(ctx))

		snap, err := db.Snapshot(ctx)
		w.NoErr(err)
		requireOnlyEmptyValue(w, snap, "k", "none")
		requireOnlyEmptyValue(w, snap.With(tikvx.CacheReads()), "k", "none")
		value, err = db.Get(ctx, b("k"))
		w.NoErr(err)
		require.Equal(w, []byte{}, value)
		version, err := snap.GetVersion(ctx, b("k"))
		w.NoErr(err)
		require.NotZero(w, version.TS)
		versions, err := snap.BatchGetVersions(ctx, keyList("k", "none"))
		w.NoErr(err)
		require.Equal(w, []tikvx.Version{version}, versions)
		for _, opt := range []tikvx.TxnOption{nil, tikvx.CacheTxnReads(), tikvx.Pessimistic()} {
			w.NoErr(db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error {
				requireOnlyEmptyValue(w, tx, "k", "none")
				for _, err := range []error{tx.Put(b("k"), nil), tx.Insert(b("new"), []byte{})} {
					require.ErrorIs(w, err, tikvx.ErrMisuse)
					require.ErrorContains(w, err, "WithEmptyValues")
				}
				return nil
			}, opt))
		}
	})
}

func TestEveryKindOfTransactionWritesEmptyValues(t *testing.T) {
	t.Parallel()
	for name, opt := range map[string]tikvx.TxnOption{
		"fast": nil, "two-phase": tikvx.TwoPhaseOnly(), "pessimistic": tikvx.Pessimistic(),
		"own limits": app.TxnLimits(tikvx.Limits{Entry: 100}),
	} {
		t.Run(name, func(t *testing.T) {
			runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, plain *tikvx.Client) {
				commitPairs(w, plain, "a", "old", "z", "old")
				db := w.Client("writer", tikvx.WithEmptyValues(), app.FastCommits())
				w.NoErr(db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error {
					w.NoErr(tx.Put(b("a"), nil))
					w.NoErr(tx.Delete(b("z")))
					savepoint := tx.Savepoint()
					w.NoErr(tx.Delete(b("a")))
					w.NoErr(tx.Insert(b("n"), nil))
					requireOnlyEmptyValue(w, tx, "n", "a")
					w.NoErr(savepoint.Rollback())
					requireOnlyEmptyValue(w, tx, "a", "n")
					written, err := tx.Written(b("a"))
					require.Equal(w, app.Write{Key: b("a"), Value: []byte{}}, written)
					return err
				}, opt))
				snap, err := plain.Snapshot(ctx)
				w.NoErr(err)
				requireOnlyEmptyValue(w, snap, "a", "z")
			})
		})
	}
}

// A store returns a flushed deletion like a flushed empty value.
func TestPipelinedTellsEmptyValuesFromDeletions(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		cfg      sim.Config
		keyspace tikvx.ClientOption
		opt      tikvx.TxnOption
	}{
		{cfg: sim.Config{Splits: keyList("m")}},
		{
			sim.Config{API: sim.APIV2, Keyspaces: []ports.Keyspace{{ID: 1, Name: "app"}}}, tikvx.WithKeyspace("app"),
			tikvx.CacheTxnReads(),
		},
	} {
		run(t, c.cfg, func(w *simtest.World, _ *tikvx.Client) {
			ctx, db := w.Context(), w.Client("writer", tikvx.WithEmptyValues(), c.keyspace)
			commitPairs(w, db, "a", "old", "b", "old", "z", "old")
			begin := func() *tikvx.Txn {
				tx, err := db.Begin(ctx, tikvx.Pipelined(), c.opt)
				w.NoErr(err)
				w.NoErr(tx.Put(b("a"), nil))
				for i := range 1100 { // more than a page of locks lies between "a" and "b"
					w.NoErr(tx.Put(fmt.Appendf(nil, "a%04d", i), b("v")))
				}
				w.NoErr(tx.Delete(b("b")))
				w.NoErr(tx.Delete(b("z")))
				w.NoErr(tx.Flush(ctx))
				return tx
			}
			tx := begin()
			w.NoErr(tx.Insert(b("a"), b("new")))
			require.ErrorIs(w, tx.Flush(ctx), tikvx.ErrKeyExists)
			w.NoErr(tx.Rollback(ctx))

			tx = begin()
			requireEmptyValue(w, tx, "a", "b")
			requireEmptyValue(w, tx, "a", "z")
			scans := 0
			w.Intercept(ports.VerbScanLock, func(x *sim.Exchange) { // the first scan meets a prewrite in flight
				if scans++; scans == 1 {
					at := x.Request.(*ports.ScanLockRequest).Range.Start
					lock := ports.Lock{Key: at, Primary: at, StartTS: 1}
					x.Answer(&ports.ScanLockReply{Err: &ports.KeyError{Kind: ports.KeyLocked, Lock: lock}})
				}
			})
			w.NoErr(tx.Insert(b("b"), nil))
			w.NoErr(tx.Flush(ctx))
			require.Equal(w, 2, scans)
			requireEmptyValue(w, tx, "b", "z")
			w.NoErr(finishTxn(w, tx, nil))
			snap, err := db.Snapshot(ctx)
			w.NoErr(err)
			requireEmptyValue(w, snap, "a", "z")
			requireEmptyValue(w, snap, "b", "z")
		})
	}
}
