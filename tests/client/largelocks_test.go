package client_test

import (
	"bytes"
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

// slowResolving is a cluster that takes five minutes to resolve the locks of loadedKeys keys.
var slowResolving = sim.Config{ResolveTime: 500 * time.Millisecond}

const loadedKeys = 600

func loadedKey(i int) []byte { return fmt.Appendf(nil, "k%04d", i) }

// loadAll writes a value to all loaded keys in a pipelined transaction.
func loadAll(w *simtest.World, db *tikvx.Client, value string) {
	w.NoErr(db.Update(w.Context(), func(_ context.Context, tx *tikvx.Txn) error {
		for i := range loadedKeys {
			if err := tx.Put(loadedKey(i), b(value)); err != nil {
				return err
			}
		}
		return nil
	}, tikvx.Pipelined(), tikvx.BufferSize(2048)))
}

// loadAndDie commits a load whose client resolves none of its locks.
func loadAndDie(w *simtest.World) {
	loader := w.Client("loader")
	w.Script("lose-request verb=ResolveLock client=loader times=100000")
	loadAll(w, loader, "loaded")
	ctx, cancel := context.WithTimeout(w.Context(), time.Millisecond)
	defer cancel()
	_ = loader.Close(ctx) // it gives up its cleanup
	require.Equal(w, loadedKeys-1, storedLocks(w))
}

func TestWriterWaitsOnlyForItsOwnKeysOfALargeTransaction(t *testing.T) {
	for name, opt := range map[string]tikvx.TxnOption{"optimistic": nil, "pessimistic": tikvx.Pessimistic()} {
		t.Run(name, func(t *testing.T) {
			run(t, slowResolving, func(w *simtest.World, db *tikvx.Client) {
				loadAndDie(w)
				began := time.Now()
				for i := loadedKeys - 10; i < loadedKeys; i++ {
					w.NoErr(db.Update(w.Context(), func(_ context.Context, tx *tikvx.Txn) error {
						return tx.Put(loadedKey(i), b("new"))
					}, opt))
				}
				require.Less(w, time.Since(began), 15*time.Second)
				require.Equal(w, 1, db.Usage().Cleaning, "one request resolves the rest of the region")
				time.Sleep(6 * time.Minute)
				require.Zero(w, storedLocks(w))
				require.Equal(w, "new", newestValue(w, db, string(loadedKey(loadedKeys-1))))
				require.Equal(w, "loaded", newestValue(w, db, string(loadedKey(loadedKeys/2))))
			})
		})
	}
}

func TestLoadOverTheLocksOfACommittedLoad(t *testing.T) {
	run(t, slowResolving, func(w *simtest.World, db *tikvx.Client) {
		loadAndDie(w)
		began := time.Now()
		loadAll(w, db, "again")
		require.Less(w, time.Since(began), 5*time.Second)
		versions, err := db.Admin().Versions(w.Context(), loadedKey(0))
		w.NoErr(err)
		require.Len(w, versions, 2)
		require.Equal(w, "again", newestValue(w, db, string(loadedKey(loadedKeys-1))))
		time.Sleep(6 * time.Minute)
	})
}

func TestLoadResolvesItsLocksWhileTheStoreMakesProgress(t *testing.T) {
	run(t, slowResolving, func(w *simtest.World, db *tikvx.Client) {
		loadAll(w, db, "loaded")
		time.Sleep(3 * time.Minute)
		require.Positive(w, storedLocks(w))
		time.Sleep(3 * time.Minute)
		require.Zero(w, storedLocks(w))
	})
}

func TestResolveLocksGoesOnWhileTheStoreMakesProgress(t *testing.T) {
	run(t, slowResolving, func(w *simtest.World, db *tikvx.Client) {
		loadAndDie(w)
		now, err := db.Timestamp(w.Context())
		w.NoErr(err)
		_, err = db.Admin().ResolveLocks(w.Context(), tikvx.KeyRange{}, now)
		w.NoErr(err)
		require.Zero(w, storedLocks(w))
	})
}

// Each lock repeats the primary key, so that 4,000 locks in one request would exceed the size of a Raft entry.
func TestLongPrimaryWithManyShortKeysCommits(t *testing.T) {
	keys := [][]byte{bytes.Repeat(b("!"), 7200)}
	for i := range 4000 {
		keys = append(keys, []byte{byte('a' + i>>8), byte(i)})
	}
	for name, opts := range map[string][]tikvx.TxnOption{
		"optimistic": nil, "pessimistic": {tikvx.Pessimistic()}, "pipelined": {tikvx.Pipelined()},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
				w.NoErr(db.Update(w.Context(), func(ctx context.Context, tx *tikvx.Txn) (err error) {
					for _, k := range keys {
						w.NoErr(tx.Put(k, b("v")))
					}
					switch name {
					case "pessimistic":
						_, err = tx.Lock(ctx, keys)
					case "pipelined":
						err = tx.Flush(ctx)
					}
					return err
				}, opts...))
				require.Equal(w, "v", newestValue(w, db, string(keys[4000])))
			})
		})
	}
}

// One flush over many regions takes longer than the default timeout, but stores accept a batch all the time.
func TestFlushGoesOnWhileStoresAcceptItsBatches(t *testing.T) {
	var keys [][]byte
	for i := range loadedKeys {
		keys = append(keys, loadedKey(i))
	}
	run(t, sim.Config{Splits: keys}, func(w *simtest.World, db *tikvx.Client) {
		const timeout = 10 * time.Millisecond
		loader := w.Client("loader", tikvx.WithDefaultTimeout(timeout))
		tx, err := loader.Begin(w.Context(), tikvx.Pipelined(), tikvx.MaxFlushes(2))
		w.NoErr(err)
		for _, k := range keys {
			w.NoErr(tx.Put(k, b("v")))
		}
		began := time.Now()
		w.NoErr(tx.Flush(w.Context()))
		require.Greater(w, time.Since(began), 2*timeout)
		w.NoErr(commitUnless(w, tx, nil))
		require.Equal(w, "v", newestValue(w, db, string(keys[loadedKeys-1])))
		time.Sleep(time.Second) // Close would give up the cleanup after the timeout
	})
}
