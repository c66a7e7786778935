package client_test

import (
	"context"
	"errors"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

var errGivenUp = errors.New("given up")

func keyList(keys ...string) (list [][]byte) {
	for _, k := range keys {
		list = append(list, b(k))
	}
	return list
}

// commitPairs commits keys, each followed by its value. An empty value deletes the key.
func commitPairs(w *simtest.World, db *tikvx.Client, pairs ...string) {
	w.NoErr(db.Update(w.Context(), func(_ context.Context, tx *tikvx.Txn) (err error) {
		for i := 0; i < len(pairs); i += 2 {
			if pairs[i+1] == "" {
				err = errors.Join(err, tx.Delete(b(pairs[i])))
			} else {
				err = errors.Join(err, tx.Put(b(pairs[i]), b(pairs[i+1])))
			}
		}
		return err
	}))
}

// newestValue returns the newest value of a key, "" for none.
func newestValue(w *simtest.World, db *tikvx.Client, key string) string {
	snap, err := db.Snapshot(w.Context())
	w.NoErr(err)
	value, err := snap.Get(w.Context(), b(key))
	if !errors.Is(err, tikvx.ErrNotFound) {
		w.NoErr(err)
	}
	return string(value)
}

// beginLocking begins a pessimistic transaction and locks keys.
func beginLocking(w *simtest.World, db *tikvx.Client, keys ...string) *tikvx.Txn {
	tx, err := db.Begin(w.Context(), tikvx.Pessimistic())
	w.NoErr(err)
	w.NoErr(lockKeys(w.Context(), tx, keys...))
	return tx
}

// beginReading begins a pessimistic transaction and reads a key without a lock.
func beginReading(w *simtest.World, db *tikvx.Client) *tikvx.Txn {
	tx := beginLocking(w, db)
	_, err := tx.BatchGet(w.Context(), keyList("unrelated"))
	w.NoErr(err)
	return tx
}

func lockKeys(ctx context.Context, tx *tikvx.Txn, keys ...string) error {
	_, err := tx.Lock(ctx, keyList(keys...))
	return err
}

// commitUnless commits a transaction unless there is an error, and rolls it back otherwise.
func commitUnless(w *simtest.World, tx *tikvx.Txn, err error) error {
	if err == nil {
		_, err = tx.Commit(w.Context())
	}
	w.NoErr(tx.Rollback(w.Context()))
	return err
}

func storedLocks(w *simtest.World) (n int) {
	w.Do(func(s *sim.World) { n = len(s.Locks()) })
	return n
}
