package scenarios_test

import (
	"context"
	"errors"
	"fmt"
	"iter"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
)

var errGivenUp = errors.New("given up")

func keyList(keys ...string) (list [][]byte) {
	for _, k := range keys {
		list = append(list, b(k))
	}
	return list
}

// commitPairs commits pairs, given as key, value, key, value and so on. An empty value deletes the key.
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

// newestValue returns the newest value of a key, or "" if the key does not exist.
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
	w.NoErr(lock(w.Context(), tx, keys...))
	return tx
}

// beginReading begins a pessimistic transaction and reads a key without a lock.
func beginReading(w *simtest.World, db *tikvx.Client) *tikvx.Txn {
	tx := beginLocking(w, db)
	_, err := tx.BatchGet(w.Context(), keyList("unrelated"))
	w.NoErr(err)
	return tx
}

func lock(ctx context.Context, tx *tikvx.Txn, keys ...string) error {
	_, err := tx.Lock(ctx, keyList(keys...))
	return err
}

// finishTxn commits the transaction if err is nil, and rolls it back otherwise. It returns err or the commit's
// error.
func finishTxn(w *simtest.World, tx *tikvx.Txn, err error) error {
	if err == nil {
		_, err = tx.Commit(w.Context())
	}
	w.NoErr(tx.Rollback(w.Context()))
	return err
}

// valueText returns the value of a key, or the text of the error.
func valueText(ctx context.Context, s *app.Snapshot, key string) string {
	v, err := s.Get(ctx, []byte(key))
	if err != nil {
		return err.Error()
	}
	return string(v)
}

// contents returns all pairs that a snapshot sees, each as "key=value" with a trailing space.
func contents(ctx context.Context, s *app.Snapshot) (string, error) {
	text := ""
	for kv, err := range s.Scan(ctx) {
		if err != nil {
			return "", err
		}
		text += string(kv.Key) + "=" + string(kv.Value) + " "
	}
	return text, nil
}

// errorOf returns the error of a call that has two results.
func errorOf[T any](_ T, err error) error { return err }

// keyRange returns the range [start, end).
func keyRange(start, end string) app.KeyRange {
	return app.KeyRange{Start: []byte(start), End: []byte(end)}
}

// putAll writes the value "v" to each key.
func putAll(tx *tikvx.Txn, keys [][]byte) error {
	for _, k := range keys {
		if err := tx.Put(k, b("v")); err != nil {
			return err
		}
	}
	return nil
}

// loopError iterates over a sequence and returns its first error.
func loopError[T any](seq iter.Seq2[T, error]) error {
	for _, err := range seq {
		if err != nil {
			return err
		}
	}
	return nil
}

// put commits a transaction that writes the pairs in kv, given as key, value, key, value and so on.
func put(ctx context.Context, db *app.Client, kv ...string) error {
	return db.Update(ctx, func(_ context.Context, tx *app.Txn) error {
		for i := 0; i < len(kv); i += 2 {
			if err := tx.Put([]byte(kv[i]), []byte(kv[i+1])); err != nil {
				return err
			}
		}
		return nil
	})
}

// scanText returns the pairs of a scan as "key=value", separated by spaces.
func scanText(w *simtest.World, pairs func(func(app.KV, error) bool)) string {
	text := ""
	for kv, err := range pairs {
		require.NoError(w, err)
		text += fmt.Sprintf(" %s=%s", kv.Key, kv.Value)
	}
	return text[min(1, len(text)):]
}

// errorsOfEveryCall calls each method that can report that the transaction has lost its locks, and returns the errors
// by method.
func errorsOfEveryCall(ctx context.Context, tx *app.Txn) map[string]error {
	key := []byte("b")
	_, get := tx.Get(ctx, key)
	_, batchGet := tx.BatchGet(ctx, [][]byte{key})
	_, lock := tx.Lock(ctx, [][]byte{key})
	errs := map[string]error{
		"get": get, "batch get": batchGet, "lock": lock, "put": tx.Put(key, key), "insert": tx.Insert(key, key),
		"delete": tx.Delete(key), "delete range": tx.DeleteRange(ctx, app.PrefixRange(key)),
		"savepoint": tx.Savepoint().Rollback(),
		"statement": tx.Statement(ctx, func(context.Context) error { return nil }),
	}
	for _, err := range tx.Scan(ctx) {
		errs["scan"] = err
	}
	return errs
}

// beginAndLock begins a pessimistic transaction and locks a key. The transaction stays open.
func beginAndLock(ctx context.Context, db *app.Client, key string) (*app.Txn, error) {
	tx, err := db.Begin(ctx, app.Pessimistic())
	if err == nil {
		err = lock(ctx, tx, key)
	}
	return tx, err
}
