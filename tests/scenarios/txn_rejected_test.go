package scenarios_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/app"
)

const rejectedText = "has committed without a write that was rejected"

// loggingClient opens another client, and returns it with its log.
func (c *cluster) loggingClient(name string, opts ...app.ClientOption) (*app.Client, *strings.Builder) {
	log := new(strings.Builder)
	db, _ := c.client(name, append(opts, app.WithLogger(slog.New(slog.NewTextHandler(log, nil))))...)
	return db, log
}

func TestCommitAfterARejectedWriteWarnsOnce(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		write func(*app.Txn) error
		code  app.Code
	}{
		"empty value": {func(tx *app.Txn) error { return tx.Put(b("secret"), nil) }, app.ErrMisuse},
		"insert":      {func(tx *app.Txn) error { return tx.Insert(b("secret"), nil) }, app.ErrMisuse},
		"large key":   {func(tx *app.Txn) error { return tx.Delete(b(strings.Repeat("secret", 9000))) }, app.ErrTooLarge},
		"one of two is repeated": {func(tx *app.Txn) error {
			return errors.Join(tx.Put(b("a"), nil), tx.Put(b("secret"), nil), tx.Delete(b("a")))
		}, app.ErrMisuse},
		"before a savepoint": {func(tx *app.Txn) error {
			return errors.Join(tx.Put(b("secret"), nil), tx.Savepoint().Rollback())
		}, app.ErrMisuse},
	} {
		c := newCluster(t)
		for _, others := range [][]string{nil, {"order=1"}} {
			db, log := c.loggingClient(name)
			for range 2 {
				c.must(func(ctx context.Context) error {
					return db.Update(ctx, func(_ context.Context, tx *app.Txn) error {
						require.ErrorIs(t, test.write(tx), test.code, name)
						return putPairs(tx, others...)
					})
				})
				require.Equal(t, 1, strings.Count(log.String(), rejectedText), name)
			}
			require.Contains(t, log.String(), "txn_rejected_test.go")
			require.NotContains(t, log.String(), "secret")
		}
		require.Equal(t, "1", c.newest("order"))
	}
}

// An importer writes the rows that fit, and leaves the others for its next transaction.
func TestFullTransactionGetsNoWarning(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	db, log := c.loggingClient("importer", app.WithLimits(app.Limits{Txn: 2000, Entry: 1000, Key: 100}))
	fill := func(last string) {
		c.must(func(ctx context.Context) error {
			return db.Update(ctx, func(_ context.Context, tx *app.Txn) error {
				var err error
				for n := range 100 {
					err = tx.Put(fmt.Append(nil, n), make([]byte, 300))
				}
				require.ErrorIs(t, err, app.ErrTooLarge)
				_ = putPairs(tx, last)
				return nil
			})
		})
	}
	fill("position=1")
	require.Empty(t, log.String())
	fill("position=")
	require.Contains(t, log.String(), rejectedText)
	require.NotContains(t, log.String(), "too large", "the warning names the write whose error was ignored")
}

func TestCommitAfterAConcurrentWriteWarns(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	db, log := c.loggingClient("writer")
	tx := c.begin(db, "order=1")
	c.await(
		c.start(func(ctx context.Context) { require.ErrorIs(t, errorOf(tx.Get(ctx, b("k"))), app.ErrNotFound) }),
		c.start(func(context.Context) { require.ErrorIs(t, putPairs(tx, "index=1"), app.ErrConcurrentUse) }),
	)
	require.NoError(t, errorOf(c.commit(tx)))
	require.Contains(t, log.String(), rejectedText)
}

func TestHandledRejectionsGetNoWarning(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	db, log := c.loggingClient("writer")
	for name, handle := range map[string]func(context.Context, *app.Txn) error{
		"another write of the key": func(_ context.Context, tx *app.Txn) error {
			require.Error(t, tx.Put(b("a"), nil))
			require.NoError(t, tx.Delete(b("a")))
			require.Error(t, tx.Put(b("b"), nil))
			return putPairs(tx, "b=default")
		},
		"savepoint": func(_ context.Context, tx *app.Txn) error {
			savepoint := tx.Savepoint()
			require.Error(t, tx.Put(b("a"), nil))
			return savepoint.Rollback()
		},
		"failed statement": func(ctx context.Context, tx *app.Txn) error {
			require.Error(t, tx.Statement(ctx, func(context.Context) error { return tx.Put(b("a"), nil) }))
			return nil
		},
		"duplicate": func(_ context.Context, tx *app.Txn) error {
			require.ErrorIs(t, tx.Insert(b("order"), b("2")), app.ErrKeyExists)
			return nil
		},
	} {
		c.must(func(ctx context.Context) error {
			return db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
				return errors.Join(putPairs(tx, "order=1"), handle(ctx, tx))
			}, app.Pessimistic())
		})
		require.Empty(t, log.String(), name)
	}
	c.do(func(ctx context.Context) { require.ErrorIs(t, update(ctx, db, "order=2", "a="), app.ErrMisuse) })
	tx := c.begin(db, "order=3")
	require.Error(t, tx.Put(b("a"), nil))
	c.put("order=4")
	require.ErrorIs(t, errorOf(c.commit(tx)), app.ErrConflict)
	require.Empty(t, log.String(), "these transactions have not committed")
}
