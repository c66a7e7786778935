package embed_test

import (
	"context"
	"maps"
	"reflect"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
)

// txnCalls has a call of each method of a transaction, about one key.
func txnCalls(ctx context.Context, key []byte) map[string]func(*app.Txn) error {
	keys := [][]byte{key}
	return map[string]func(*app.Txn) error{
		"AssertAbsent":      func(tx *app.Txn) error { return tx.AssertAbsent(key) },
		"AssertExists":      func(tx *app.Txn) error { return tx.AssertExists(key) },
		"BatchGet":          func(tx *app.Txn) error { _, err := tx.BatchGet(ctx, keys); return err },
		"BatchGetForUpdate": func(tx *app.Txn) error { _, err := tx.BatchGetForUpdate(ctx, keys); return err },
		"Commit":            func(tx *app.Txn) error { _, err := tx.Commit(ctx); return err },
		"Delete":            func(tx *app.Txn) error { return tx.Delete(key) },
		"DeleteRange":       func(tx *app.Txn) error { return tx.DeleteRange(ctx, app.KeyRange{Start: key}) },
		"Flush":             func(tx *app.Txn) error { return tx.Flush(ctx) },
		"Get":               func(tx *app.Txn) error { _, err := tx.Get(ctx, key); return err },
		"GetForUpdate":      func(tx *app.Txn) error { _, err := tx.GetForUpdate(ctx, key); return err },
		"ID":                func(tx *app.Txn) error { _, err := tx.ID(); return err },
		"Insert":            func(tx *app.Txn) error { return tx.Insert(key, key) },
		"Iterator":          func(tx *app.Txn) error { it := tx.Iterator(ctx); it.Next(); it.Close(); return it.Err() },
		"Len":               func(tx *app.Txn) error { tx.Len(); return nil },
		"Lock":              func(tx *app.Txn) error { _, err := tx.Lock(ctx, keys); return err },
		"Put":               func(tx *app.Txn) error { return tx.Put(key, key) },
		"Rollback":          func(tx *app.Txn) error { return tx.Rollback(ctx) },
		"Savepoint":         func(tx *app.Txn) error { return tx.Savepoint().Rollback() },
		"Scan": func(tx *app.Txn) (err error) {
			for _, err = range tx.Scan(ctx) {
				tx.Len()
			}
			return err
		},
		"Size":      func(tx *app.Txn) error { tx.Size(); return nil },
		"StartTS":   func(tx *app.Txn) error { tx.StartTS(); return nil },
		"Statement": func(tx *app.Txn) error { return tx.Statement(ctx, func(context.Context) error { return nil }) },
	}
}

// A transaction makes parts of its state when they are first needed. Any two calls and a commit, in each kind of
// transaction, end without a panic or an internal error.
func TestAnyTwoCallsOfATransaction(t *testing.T) {
	kinds := map[string]app.TxnOption{"optimistic": nil, "pessimistic": app.Pessimistic(), "pipelined": app.Pipelined()}
	for kind, option := range kinds {
		alone(t, sim.Config{}, func(ctx context.Context, db *app.Client, _ *sim.Task, _ *sim.World) {
			calls := txnCalls(ctx, []byte("k"))
			names := slices.Sorted(maps.Keys(calls))
			require.Len(t, names, reflect.TypeFor[*app.Txn]().NumMethod(), "a method has no call")
			for _, first := range names {
				for _, second := range names {
					tx, err := db.Begin(ctx, option)
					require.NoError(t, err)
					for _, name := range []string{first, second, "Commit", "Rollback"} {
						require.NotErrorIs(t, calls[name](tx), app.ErrInternal, "%s: %s, %s", kind, first, second)
					}
				}
			}
		})
	}
}
