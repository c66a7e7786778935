package embed_test

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
)

// TestManyStatements: a statement sends a few requests, however many before it have read at other moments, as those do
// that follow a failure.
func TestManyStatements(t *testing.T) {
	const n, most = 200, 5
	holding(t, nil, func(ctx context.Context, h *holdingTest) error {
		requests := countRequests(h.w, "counted")
		db, _, err := embed.Tasks(h.w, "counted", 3)
		if err != nil {
			return err
		}
		err = db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
			for i := range n {
				key := fmt.Sprint("k", i)
				err := tx.Statement(ctx, func(ctx context.Context) error {
					_, err := tx.BatchGet(ctx, [][]byte{[]byte(key)})
					if err := errors.Join(err, lock(ctx, tx, key)); err != nil || i%2 == 0 {
						return err
					}
					return errGivenUp
				})
				if err != nil && !errors.Is(err, errGivenUp) {
					return err
				}
			}
			return nil
		}, app.Pessimistic())
		if err == nil && requests.total() > n*most {
			err = fmt.Errorf("%d statements have sent %d requests", n, requests.total())
		}
		return err
	})
}

// TestValueThatReturns: a key has its first value again when it is locked. That is a conflict if a statement has seen
// another one in between, in whatever way.
func TestValueThatReturns(t *testing.T) {
	key := []byte("k")
	for name, see := range map[string]func(ctx context.Context, tx *app.Txn) error{
		"get": func(ctx context.Context, tx *app.Txn) error {
			_, err := tx.Get(ctx, key)
			return err
		},
		"batch get": func(ctx context.Context, tx *app.Txn) error {
			_, err := tx.BatchGet(ctx, [][]byte{key})
			return err
		},
		"get for update": func(ctx context.Context, tx *app.Txn) error {
			_, err := tx.GetForUpdate(ctx, key)
			return err
		},
		"scan": func(ctx context.Context, tx *app.Txn) error {
			for _, err := range tx.Scan(ctx) {
				if err != nil {
					return err
				}
			}
			return nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			calm(t, func(ctx context.Context, w *simtest.World, db *app.Client) {
				require.NoError(w, write(ctx, db, "a", "1", "k", "1"))
				tx, err := db.Begin(ctx, app.Pessimistic())
				require.NoError(w, err)
				_, err = tx.Get(ctx, key)
				require.NoError(w, err)
				require.NoError(w, write(ctx, db, "k", "2"))
				_, err = tx.GetForUpdate(ctx, []byte("a")) // the statement reads at a later moment
				require.NoError(w, err)
				require.ErrorIs(w, tx.Statement(ctx, func(ctx context.Context) error {
					return errorsOr(see(ctx, tx), errGivenUp)
				}), errGivenUp)
				require.NoError(w, write(ctx, db, "k", "1"))
				require.ErrorIs(w, lock(ctx, tx, "k"), app.ErrConflict)
				require.NoError(w, tx.Rollback(ctx))
			})
		})
	}
}
