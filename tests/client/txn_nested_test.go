package client_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
)

const nestedText = "conflicts with a transaction that it commits itself"

// loggingClient opens another client with a default timeout of a second, and returns it with its log.
func (c *cluster) loggingClient(name string, opts ...app.ClientOption) (*app.Client, *strings.Builder) {
	log := new(strings.Builder)
	own := []app.ClientOption{app.WithLogger(slog.New(slog.NewTextHandler(log, nil))), app.WithDefaultTimeout(time.Second)}
	db, _ := c.client(name, append(own, opts...)...)
	return db, log
}

// nestingUpdate runs an Update for at most a second. Its function reads "k", calls helper, and writes "k".
func (c *cluster) nestingUpdate(db *app.Client, helper func(context.Context) error, opts ...app.TxnOption) (err error) {
	c.do(func(context.Context) {
		ctx, cancel := embed.Context(c.w, time.Second)
		defer cancel()
		err = db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
			if _, err := tx.Get(ctx, b("k")); err != nil {
				return err
			}
			if err := helper(ctx); err != nil {
				return err
			}
			return putPairs(tx, "k=outer")
		}, opts...)
	})
	return err
}

func TestNestedUpdateOnTheSameKeyWarnsOnceAndIsNamed(t *testing.T) {
	t.Parallel()
	for name, opts := range map[string][]app.TxnOption{
		"optimistic": nil, "pessimistic": {app.Pessimistic()}, "serializable": {app.Serializable()},
	} {
		c := newCluster(t)
		c.put("k=0")
		for _, client := range []string{"first", "second"} {
			db, log := c.loggingClient(client)
			for _, helper := range []func(context.Context) error{
				func(ctx context.Context) error { return update(ctx, db, "k=inner") },
				func(ctx context.Context) error { return update(ctx, c.db, "k=another client") },
				func(ctx context.Context) error {
					tx, err := db.Begin(ctx)
					if err != nil {
						return err
					}
					return errors.Join(putPairs(tx, "k=begun"), errorOf(tx.Commit(ctx)))
				},
			} {
				err := c.nestingUpdate(db, helper, opts...)
				require.ErrorContains(t, err, nestedText, name)
				require.ErrorIs(t, err, app.ErrConflict, name)
				require.True(t, app.Retryable(err), name)
				require.Equal(t, 1, strings.Count(log.String(), nestedText), name)
			}
			require.Contains(t, log.String(), "txn_nested_test.go")
		}
	}
}

// A conflict that the client finds itself names no transaction.
func TestNestedUpdateIsNamedAfterFailedValidationsAndLockCalls(t *testing.T) {
	t.Parallel()
	get := func(ctx context.Context, tx *app.Txn) error { return errorOf(tx.Get(ctx, b("k"))) }
	scan := func(ctx context.Context, tx *app.Txn) error { return loopError(tx.Scan(ctx, app.Prefix(b("k")))) }
	write := func(_ context.Context, tx *app.Txn) error { return putPairs(tx, "other=1") }
	lockKey := func(ctx context.Context, tx *app.Txn) error { return fmt.Errorf("lock: %w", lock(ctx, tx, "k")) }
	cancelledByLock := func(ctx context.Context, tx *app.Txn) error {
		group, cancel := context.WithCancelCause(ctx)
		cancel(lock(ctx, tx, "k"))
		return get(group, tx)
	}
	for name, test := range map[string]struct {
		before, after func(context.Context, *app.Txn) error
		option        app.TxnOption
	}{
		"get": {get, write, app.Serializable()}, "scan": {scan, write, app.Serializable()},
		"lock": {get, lockKey, app.Pessimistic()}, "cancelled": {get, cancelledByLock, app.Pessimistic()},
	} {
		c := newCluster(t)
		c.put("k=0")
		db, log := c.loggingClient("nesting")
		runs := 0
		c.do(func(context.Context) {
			err := db.Update(context.Background(), func(ctx context.Context, tx *app.Txn) error {
				runs++
				require.NoError(t, test.before(ctx, tx))
				require.NoError(t, update(ctx, db, fmt.Sprint("k=", runs)))
				return test.after(ctx, tx)
			}, test.option)
			require.ErrorContains(t, err, nestedText, name)
			require.ErrorIs(t, err, app.ErrConflict, name)
		})
		require.Contains(t, log.String(), nestedText, name)
	}
}

// The innermost Update commits with the context of a middle Update that is being retried, too.
func TestNestedUpdateIsFoundThroughAnotherUpdate(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.put("k=0")
	db, _ := c.loggingClient("nesting")
	require.ErrorContains(t, c.nestingUpdate(db, func(ctx context.Context) error {
		runs := 0
		return db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
			runs++
			if runs == 1 {
				return errors.Join(update(ctx, db, "middle=inner"), putPairs(tx, "middle=1"))
			}
			return update(ctx, db, "k=inner")
		})
	}), nestedText)
}

func TestNestedUpdateLeavesTheFunctionsErrorUnchanged(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.put("k=0")
	db, log := c.loggingClient("nesting")
	runs, own := 0, fmt.Errorf("giving up: %w", app.ErrConflict)
	require.Same(t, own, c.nestingUpdate(db, func(ctx context.Context) error {
		runs++
		if runs == 4 {
			return own
		}
		return update(ctx, db, "k=inner")
	}))
	require.Contains(t, log.String(), nestedText, "three runs suffice")
}

// A rival, which does not use the function's context, causes conflicts in the first six runs. The function's own Update
// writes another key, except in one run.
func TestHarmlessNestedUpdatesGetNoWarning(t *testing.T) {
	t.Parallel()
	for _, option := range []app.TxnOption{app.TwoPhaseOnly(), app.Pessimistic(), app.Serializable()} {
		for _, once := range []int{0, 1, 4} {
			c := newCluster(t)
			c.put("k=0")
			db, log := c.loggingClient("nesting")
			runs := 0
			require.NoError(t, c.nestingUpdate(db, func(ctx context.Context) error {
				runs++
				switch {
				case runs == once:
					return update(ctx, db, "k=initialized")
				case runs <= 6:
					require.NoError(t, update(context.Background(), db, "k=rival"))
				}
				return update(ctx, db, "audit=1")
			}, option))
			require.Equal(t, 7, runs)
			require.Empty(t, log.String())
		}
	}
}

// A simulated run repeats only if its context cancels derived contexts at once, and not on another goroutine.
func TestRetriedFunctionKeepsSynchronousCancellation(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.do(func(context.Context) {
		ctx, cancel := embed.Context(c.w, time.Second)
		defer cancel()
		runs := 0
		require.ErrorIs(t, c.db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
			runs++
			if runs == 1 {
				return errors.Join(update(ctx, c.db, "k=inner"), putPairs(tx, "k=outer"))
			}
			derived, stop := context.WithCancel(ctx)
			defer stop()
			cancel()
			return derived.Err()
		}), context.Canceled)
	})
}
