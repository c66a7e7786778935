package table_test

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/table"
	"github.com/tikvx/tikvx/app/tuple"
)

type stay struct{ Guest, Room string }

var (
	staySpace   = tuple.New("stay")
	stayGuests  = tuple.Of1[string](staySpace.Sub("id"))
	stayRooms   = tuple.Of1[string](staySpace.Sub("room"))
	stays       = table.Define[stay](staySpace, table.ID(stayGuests, "Guest"), table.On(stayRooms, "Room"))
	errOccupied = errors.New("the room is occupied")
)

// checkIn has write skew, unless the transaction is serializable.
func checkIn(ctx context.Context, tx *app.Txn, guest string) error {
	room := table.Query{Range: stayRooms.With("7").Range(), Limit: 1}
	if others, _, err := stays.Page(ctx, tx, room); err != nil {
		return err
	} else if len(others) > 0 {
		return errOccupied
	}
	if err := stays.Insert(ctx, tx, stay{guest, "7"}); err != nil {
		return err
	}
	_, _, err := stays.Page(ctx, tx, room) // the index must stay ready
	return err
}

func checkInWithUpdate(ctx context.Context, db *app.Client, guest string, opts ...app.TxnOption) error {
	return db.Update(ctx, func(ctx context.Context, tx *app.Txn) error { return checkIn(ctx, tx, guest) }, opts...)
}

func checkInWithBegin(ctx context.Context, db *app.Client, guest string, opts ...app.TxnOption) error {
	tx, err := db.Begin(ctx, opts...)
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback(ctx) }()
	if err := checkIn(ctx, tx, guest); err != nil {
		return err
	}
	_, err = tx.Commit(ctx)
	return err
}

func TestSimulatedFirstWritesShowTheirWriteSkew(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		run  func(context.Context, *app.Client, string, ...app.TxnOption) error
		opts []app.TxnOption
		most int
	}{
		"Update":              {checkInWithUpdate, nil, 2},
		"Begin":               {checkInWithBegin, nil, 2},
		"pessimistic Begin":   {checkInWithBegin, []app.TxnOption{app.Pessimistic()}, 2},
		"serializable Update": {checkInWithUpdate, []app.TxnOption{app.Serializable()}, 1},
		"serializable Begin":  {checkInWithBegin, []app.TxnOption{app.Serializable()}, 1},
	} {
		most := 0
		test := func(w *simtest.World, db *app.Client) {
			var admitted [2]int
			for i, guest := range []string{"ada", "bob"} {
				w.Go(guest, func(ctx context.Context) error {
					if c.run(ctx, db, guest, c.opts...) == nil {
						admitted[i] = 1
					}
					return nil
				})
			}
			w.Wait()
			most = max(most, admitted[0]+admitted[1])
		}
		t.Run(name+" with seeds", func(t *testing.T) {
			for seed := range uint64(3) {
				require.Empty(t, simtest.Try(t, sim.Config{}, seed+1, test).Failures, fmt.Sprint("seed ", seed+1))
			}
			require.Equal(t, c.most, most)
		})
		t.Run(name+" in all orders", func(t *testing.T) {
			most = 0
			simtest.Exhaust(t, sim.Config{}, sim.Bounds{AllOrders: true, Reduce: true}, test)
			require.Equal(t, c.most, most)
		})
	}
}

func TestInterleavedFirstWritesShowTheirWriteSkew(t *testing.T) {
	t.Parallel()
	result := simtest.Try(t, sim.Config{}, 1, func(w *simtest.World, db *app.Client) {
		ctx := w.Context()
		first, err := db.Begin(ctx)
		w.NoErr(err)
		second, err := db.Begin(ctx)
		w.NoErr(err)
		w.NoErr(checkIn(ctx, first, "ada"))
		w.NoErr(checkIn(ctx, second, "bob"))
		for _, tx := range []*app.Txn{first, second} {
			_, err := tx.Commit(ctx)
			w.NoErr(err)
		}
		s, err := db.Snapshot(ctx)
		w.NoErr(err)
		w.NoErr(stays.Check(ctx, s))
	})
	require.Empty(t, result.Failures)
}
