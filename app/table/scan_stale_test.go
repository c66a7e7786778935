package table_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/table"
)

func increment(id string) txnFunc { return update(withCity, ids.Key(id), func(r *rec) { r.N++ }) }

// forEach returns a function that runs a loop over the keys, through the reader that wrap returns.
func forEach(keys app.KeyRange, wrap func(*app.Txn) app.Reader, body func(rec) txnFunc) txnFunc {
	return func(ctx context.Context, tx *app.Txn) error {
		// The loop has a Table of its own, as in a program that declares a tenant's table for each call.
		for r, err := range declare(byCity).Scan(ctx, wrap(tx), table.Query{Range: keys}) {
			if err == nil {
				err = body(r)(ctx, tx)
			}
			if err != nil {
				return err
			}
		}
		return nil
	}
}

func unwrapped(tx *app.Txn) app.Reader { return tx }

func wrapped(tx *app.Txn) app.Reader { return &countingReader{Reader: tx} }

// The first turn writes the record "b", and the second gets its old value.
func TestLoopCannotDiscardItsEarlierWrite(t *testing.T) {
	a, b := rec{ID: "a", City: "a"}, rec{ID: "b", City: "b"}
	counted := func(n int) []rec { return []rec{a, {ID: "b", City: "b", N: n}} }
	var s app.Savepoint
	save := func(_ context.Context, tx *app.Txn) error { s = tx.Savepoint(); return nil }
	undo := func(context.Context, *app.Txn) error { return s.Rollback() }
	saved := inOrder(save, increment("b"))
	undone := inOrder(saved, undo)
	insertB := func(ctx context.Context, tx *app.Txn) error { return withCity.Insert(ctx, tx, b) }
	innerLoop := forEach(ids.Range(), unwrapped, func(rec) txnFunc { return inOrder() })
	cases := map[string]struct {
		first, second txnFunc
		// want is nil if the second turn is rejected.
		want []rec
	}{
		"put":                       {increment("b"), put(withCity, b), nil},
		"put among others":          {increment("b"), put(withCity, a, b), nil},
		"put after an update":       {increment("b"), inOrder(increment("b"), put(withCity, b)), nil},
		"put after an inner loop":   {increment("b"), inOrder(innerLoop, put(withCity, b)), nil},
		"put of a deleted record":   {del(withCity, "b"), put(withCity, b), nil},
		"delete":                    {increment("b"), del(withCity, "b"), nil},
		"update":                    {increment("b"), increment("b"), counted(2)},
		"second delete":             {del(withCity, "b"), del(withCity, "b"), []rec{a}},
		"put of another record":     {inOrder(increment("a"), increment("b")), put(withCity, a), counted(1)},
		"put after an equal value":  {put(withCity, b), put(withCity, counted(5)[1]), counted(5)},
		"put after an undone write": {undone, put(withCity, counted(5)[1]), counted(5)},
		"two writes in one turn":    {inOrder(), inOrder(increment("b"), put(withCity, counted(5)[1])), counted(5)},

		"insert of a deleted record":      {del(withCity, "b"), insertB, nil},
		"delete and insert in one turn":   {inOrder(), inOrder(del(withCity, "b"), insertB), counted(0)},
		"rollback of both turns":          {saved, inOrder(increment("b"), undo, put(withCity, b)), counted(0)},
		"rollback of the second turn":     {increment("b"), inOrder(undone, put(withCity, b)), nil},
		"rollback between its own writes": {inOrder(), inOrder(increment("b"), undone, put(withCity, b)), counted(0)},
	}
	run(t, func(w world) {
		for name, c := range cases {
			body := func(r rec) txnFunc { return map[string]txnFunc{"a": c.first, "b": c.second}[r.ID] }
			for _, loop := range []txnFunc{forEach(ids.Range(), unwrapped, body), forEach(cities.Range(), wrapped, body)} {
				w.do(put(withCity, a, b))
				err := w.try(loop)
				if c.want == nil {
					require.ErrorIs(w, err, app.ErrMisuse, name)
					require.ErrorContains(w, err, "use Update", name)
					continue
				}
				require.NoError(w, err, name)
				w.do(func(ctx context.Context, tx *app.Txn) error {
					require.Equal(w, c.want, w.collect(withCity.Scan(ctx, tx, table.Query{Range: ids.Range()})), name)
					return nil
				})
			}
		}
	})
}

func TestLoopCannotRestoreAWriteThatItHasRolledBack(t *testing.T) {
	run(t, func(w world) {
		w.do(put(withCity, rec{ID: "a"}, rec{ID: "b"}), func(ctx context.Context, tx *app.Txn) error {
			s := tx.Savepoint()
			err := inOrder(increment("b"), forEach(ids.Range(), unwrapped, func(r rec) txnFunc {
				if r.ID == "a" {
					w.NoErr(s.Rollback())
				}
				return put(withCity, r)
			}))(ctx, tx)
			require.ErrorIs(w, err, app.ErrMisuse)
			require.Equal(w, ids.Key("b"), w.keyOf(err))
			return nil
		})
	})
}

func TestStaleRecordOnALaterPageCanBeWrittenAfterTheLoop(t *testing.T) {
	run(t, func(w world) {
		all := loopRecords()
		last := all[loopSize-1]
		w.do(put(withCity, all...), func(ctx context.Context, tx *app.Txn) error {
			err := forEach(cities.Range(), unwrapped, func(r rec) txnFunc {
				switch r {
				case all[0]:
					return increment(last.ID)
				case last:
					return put(withCity, r)
				}
				return inOrder()
			})(ctx, tx)
			require.ErrorIs(w, err, app.ErrMisuse)
			return del(withCity, last.ID)(ctx, tx)
		})
	})
}

// Each turn moves its record onto the key of the next one, which must still appear with its old value.
func TestLoopShiftsAList(t *testing.T) {
	run(t, func(w world) {
		w.do(put(withCity, rec{ID: "a", N: 1}, rec{ID: "aa", N: 2}, rec{ID: "aaa", N: 3}))
		w.do(forEach(ids.Range(), unwrapped, func(r rec) txnFunc {
			r.ID += "a"
			return put(withCity, r)
		}), put(withCity, rec{ID: "a"}), func(ctx context.Context, tx *app.Txn) error {
			want := []rec{{ID: "a"}, {ID: "aa", N: 1}, {ID: "aaa", N: 2}, {ID: "aaaa", N: 3}}
			require.Equal(w, want, w.collect(withCity.Scan(ctx, tx, table.Query{Range: ids.Range()})))
			return nil
		})
	})
}

// A program that has removed a field must be able to remove its stored values, which may be secrets.
func TestUpdateDropsUnknownMembers(t *testing.T) {
	run(t, func(w world) {
		w.do(bypass(ids.Key("a"), `{"ID":"a","Password":"secret"}`))
		w.do(update(bare, ids.Key("a"), func(r *rec) { r.N = 1 }), func(ctx context.Context, tx *app.Txn) error {
			stored, err := tx.Get(ctx, ids.Key("a"))
			require.JSONEq(w, `{"ID":"a","N":1}`, string(stored))
			return err
		})
	})
}
