package app

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

// valueFunc is a function of UpdateValue or BatchValue.
type valueFunc = func(context.Context, *Txn) (int, error)

// forEachValueCall runs a test with UpdateValue and with BatchValue.
func forEachValueCall(
	t *testing.T, test func(t *testing.T, c *cluster, db *Client, call func(context.Context, valueFunc) (int, error)),
) {
	t.Run("UpdateValue", func(t *testing.T) {
		withCluster(t, func(t *testing.T, c *cluster, db *Client) {
			test(t, c, db, func(ctx context.Context, fn valueFunc) (int, error) { return db.UpdateValue(ctx, fn) })
		})
	})
	t.Run("BatchValue", func(t *testing.T) {
		withCluster(t, func(t *testing.T, c *cluster, db *Client) { test(t, c, db, db.BatchValue[int]) })
	})
}

// Each caller gets the number that its committed run has written, although other runs were repeated or dropped.
func TestValueIsThatOfTheCommittedRun(t *testing.T) {
	forEachValueCall(t, func(t *testing.T, _ *cluster, db *Client, call func(context.Context, valueFunc) (int, error)) {
		const callers = 20
		var places, runs [callers]int
		var wg sync.WaitGroup
		for i := range callers {
			wg.Go(func() {
				var err error
				places[i], err = call(t.Context(), func(ctx context.Context, tx *Txn) (int, error) {
					runs[i]++
					queue, err := tx.Get(ctx, b("queue"))
					if err != nil && !errors.Is(err, ErrNotFound) {
						return -1, err
					}
					return len(queue), tx.Put(b("queue"), append(queue, byte(i)))
				})
				assert.NoError(t, err)
			})
		}
		wg.Wait()
		queue, err := db.Get(t.Context(), b("queue"))
		require.NoError(t, err)
		require.Len(t, queue, callers)
		for place, caller := range queue {
			require.Equal(t, place, places[caller])
		}
		require.Greater(t, slices.Max(runs[:]), 1, "no run was repeated")
	})
}

func TestValueIsZeroWithAnError(t *testing.T) {
	forEachValueCall(t, func(t *testing.T, c *cluster, db *Client, call func(context.Context, valueFunc) (int, error)) {
		put(t, db, "taken=1")
		own := errors.New("no")
		n, err := call(t.Context(), func(context.Context, *Txn) (int, error) { return 1, own })
		require.Same(t, own, err)
		require.Zero(t, n)

		n, err = call(t.Context(), func(_ context.Context, tx *Txn) (int, error) { return 1, tx.Insert(b("taken"), b("2")) })
		require.ErrorIs(t, err, ErrKeyExists)
		require.Zero(t, n)

		n, err = call(t.Context(), nil)
		require.ErrorIs(t, err, ErrMisuse)
		require.Zero(t, n)

		require.PanicsWithValue(t, own, func() {
			_, _ = call(t.Context(), func(context.Context, *Txn) (int, error) { panic(own) })
		})

		c.setBehavior(func(r ports.Request) behavior {
			if r.Verb() == ports.VerbCommit {
				return hung
			}
			return served
		})
		defer c.setBehavior(nil)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		n, err = call(ctx, func(_ context.Context, tx *Txn) (int, error) { return 1, tx.Put(b("k"), b("v")) })
		require.Equal(t, Unknown, OutcomeOf(err))
		require.Zero(t, n)
	})
}

func TestUpdateValuePassesItsOptions(t *testing.T) {
	withCluster(t, func(t *testing.T, _ *cluster, db *Client) {
		isPessimistic, err := db.UpdateValue(t.Context(), func(_ context.Context, tx *Txn) (bool, error) {
			return tx.IsPessimistic(), nil
		}, Pessimistic())
		require.NoError(t, err)
		require.True(t, isPessimistic)
	})
}

func TestViewValue(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		put(t, db, "k=v")
		value, err := db.ViewValue(t.Context(), func(ctx context.Context, s *Snapshot) ([]byte, error) {
			if _, err := s.Get(ctx, b("k")); err != nil {
				return nil, err
			}
			sent := c.count()
			defer func() { assert.Equal(t, sent, c.count(), "the option was not passed") }()
			return s.Get(ctx, b("k"))
		}, CacheReads())
		require.NoError(t, err)
		require.Equal(t, b("v"), value)

		_, err = db.ViewValue[int](t.Context(), nil)
		require.ErrorIs(t, err, ErrMisuse)

		n, err := db.ViewValue(t.Context(), func(ctx context.Context, s *Snapshot) (n int, _ error) {
			for range s.Scan(ctx, Limit(-1)) {
				n++
			}
			return n, nil
		})
		require.ErrorIs(t, err, ErrMisuse, "the scan's error was ignored")
		require.Zero(t, n)
	})
}
