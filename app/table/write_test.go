package table_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/table"
	"github.com/tikvx/tikvx/app/tuple"
)

func update(t recs, key []byte, change func(*rec)) txnFunc {
	return func(ctx context.Context, tx *app.Txn) error {
		return t.Update(ctx, tx, key, func(r *rec) error { change(r); return nil })
	}
}

func TestBadWritesWriteNothing(t *testing.T) {
	stray := table.Sorted(tuple.New("stray"), func(r rec) []byte { return emails.Key(r.City) })
	errOwn := errors.New("the caller's own")
	run(t, func(w world) {
		w.refuses(app.ErrMisuse, put(declare(stray), rec{ID: "1"})) // not even the catalog
		w.do(put(full, rec{ID: "1", Email: "secret"}))
		good := rec{ID: "2", Email: "y"}
		for _, c := range []struct {
			want error
			text string
			call txnFunc
		}{
			{app.ErrMisuse, `within the space ("rec")`, func(ctx context.Context, tx *app.Txn) error {
				return full.Delete(ctx, tx, ids.Key("1"), emails.Key("secret"))
			}},
			{app.ErrMisuse, "within the space", update(full, catalogKey, func(*rec) {})},
			{app.ErrMisuse, "within the space", update(full, ids.Key("")[:0], func(*rec) {})},
			{app.ErrMisuse, `the function of the index ("stray")`, put(declare(byCity, byEmail, stray), good)},
			{app.ErrMisuse, "its field ID would not be read back", put(full, good, rec{ID: "secret\xff"})},
			{app.ErrMisuse, "its field City would not be read back", put(full, good, rec{ID: "3", City: "secret\xff"})},
			{app.ErrMisuse, "cannot change its key", update(full, ids.Key("1"), func(r *rec) { r.ID = "3" })},
			{app.ErrTooLarge, `("email"): 8009 bytes, limit 7275`, put(full, good, rec{ID: "3", Email: tooLong})},
			{app.ErrKeyExists, `unique index ("email")`, put(full, good, rec{ID: "3", Email: "y"})},
			{app.ErrNotFound, "", update(full, ids.Key("2"), func(*rec) {})},
			{table.ErrOutdated, `("rec") has the unique index ("email"); deploy code that declares it`, put(withCity, good)},
			{errOwn, "", func(ctx context.Context, tx *app.Txn) error {
				return full.Update(ctx, tx, ids.Key("1"), func(*rec) error { return errors.Join(full.Put(ctx, tx, good), errOwn) })
			}},
		} {
			err := w.refuses(c.want, c.call)
			require.ErrorContains(w, err, c.text)
			require.NotContains(w, err.Error(), "secret")
			require.True(w, app.OutcomeOf(err) == app.Aborted && !app.Retryable(err))
		}
		numbers := table.New(tuple.New("n"), func(float64) []byte { return tuple.New("n").Sub("x").Key() })
		w.refuses(app.ErrMisuse, func(ctx context.Context, tx *app.Txn) error { return numbers.Put(ctx, tx, math.NaN()) })
		require.ErrorContains(w, w.try(put(full, good), app.Pipelined()), "a Pipelined transaction cannot write a table")
	})
}

func TestPanicInUpdateWritesNothing(t *testing.T) {
	run(t, func(w world) {
		w.do(put(declare(byCity.Later()), rec{ID: "1"}))
		tx := w.begin(inOrder())
		require.Panics(w, func() { _ = update(bare, ids.Key("1"), func(*rec) { panic("own") })(w.ctx, tx) })
		require.True(w, tx.ReadOnly())
	})
}

func TestUniqueKeys(t *testing.T) {
	for _, opt := range []app.TxnOption{nil, app.Pessimistic()} {
		run(t, func(w world) {
			w.given(full, rec{ID: "1", Email: "x"}, rec{ID: "2", Email: "y"}, rec{ID: "3", Email: "z"})
			w.NoErr(w.try(put(full, rec{ID: "1", Email: "y"}, rec{ID: "2", Email: "x"}), opt))
			w.NoErr(w.try(put(full, rec{ID: "4", Email: "z"}, rec{ID: "3"}), opt))
			err := w.try(put(full, rec{ID: "5", Email: "z"}), opt)
			require.True(w, table.Taken(err, tuple.Space(emails)) && !table.Taken(err, tuple.Space(ids)), "%v", err)
			err = w.try(func(ctx context.Context, tx *app.Txn) error { return full.Insert(ctx, tx, rec{ID: "1"}) }, opt)
			require.True(w, table.Taken(err, tuple.Space(ids)) && !table.Taken(err, tuple.Space(emails)), "%v", err)
			require.False(w, table.Taken(nil, tuple.Space(ids)))
		})
	}
}

// A sorted index without elements of its own lists a subset of the records.
func TestIndexOfASubset(t *testing.T) {
	positive := tuple.New("positive")
	subset := declare(table.Sorted(positive, func(r rec) []byte {
		if r.N > 0 {
			return positive.Key()
		}
		return nil
	}))
	run(t, func(w world) {
		w.do(put(subset, rec{ID: "2", N: 1}, rec{ID: "3"}, rec{ID: "1", N: 2}))
		found, _, err := subset.Page(w.ctx, w.snapshot(), table.Query{Range: positive.Range(), Limit: 9})
		w.NoErr(errors.Join(err, w.check(subset)))
		require.Equal(w, []rec{{ID: "1", N: 2}, {ID: "2", N: 1}}, found)
	})
}

func TestPessimisticWritersWaitInsteadOfRetrying(t *testing.T) {
	run(t, func(w world) {
		w.do(put(withCity, rec{ID: "1"}))
		attempts := 0
		for i := range 16 {
			w.Go(fmt.Sprint(i), func(context.Context) error {
				return w.try(update(withCity, ids.Key("1"), func(r *rec) { r.N++; attempts++ }), app.Pessimistic())
			})
		}
		w.Wait()
		require.Equal(w, 16, attempts)
	})
}

// A tenant signs up during a deployment, and its first request reaches a new process.
func TestNewTableDuringDeployment(t *testing.T) {
	run(t, func(w world) {
		v1, v2 := withEmail, declare(byEmail, byCity.Later())
		w.given(v2, rec{ID: "1", City: "a"})
		w.NoErr(errorOf(w.inCity(v2, "a")))
		w.refuses(table.ErrOutdated, put(bare, rec{ID: "2"}))
		w.do(put(v1, rec{ID: "1", City: "b"}), put(v2, rec{ID: "3", City: "b"}))
		require.ErrorIs(w, errorOf(w.inCity(v2, "b")), table.ErrNotReady)
		w.NoErr(w.build(v2))
		w.requireReady("city")
		w.refuses(table.ErrOutdated, put(v1, rec{ID: "2"}))
	})
}

// An old writer's prewrite is delayed until around the end of the wait, in each commit mode.
func TestLatePrewrite(t *testing.T) {
	outcomes := map[app.Outcome]int{}
	for _, opts := range [][]app.TxnOption{
		nil, {app.CausalConsistency()}, {app.TwoPhaseOnly()}, {app.Pessimistic(), app.CausalConsistency()},
		{app.Serializable()},
	} {
		for _, other := range []txnFunc{inOrder(), bypass([]byte("z"), "in another region")} {
			for _, delay := range []string{"50ms", "150ms", "300ms", "2s"} {
				runOn(t, sim.Config{Splits: [][]byte{[]byte("s")}}, func(w world) {
					w.given(bare, rec{ID: "1", City: "a"})
					tx := w.with("old").begin(inOrder(put(bare, rec{ID: "2", City: "o"}), other), opts...)
					w.Script("delay by=" + delay + " verb=Prewrite client=old times=1")
					commit := background(func() error {
						time.Sleep(59900 * time.Millisecond)
						return errorOf(tx.Commit(w.ctx))
					})
					w.NoErr(w.build(withCity))
					err := commit()
					w.NoErr(except(err, app.ErrTxnTooOld, app.ErrConflict)) // a serializable writer has read the old catalog
					outcomes[app.OutcomeOf(err)]++
					w.requireReady("city")
				})
			}
		}
	}
	require.Equal(t, map[app.Outcome]int{app.Committed: 8, app.Aborted: 32}, outcomes)
}

// The decoder destroys its input, as one that decrypts in place does.
func TestDecoderOwnsItsInput(t *testing.T) {
	wiping := full.WithCodec(func(r rec) ([]byte, error) { return json.Marshal(r) }, func(value []byte) (r rec, _ error) {
		defer clear(value)
		return r, json.Unmarshal(value, &r)
	})
	run(t, func(w world) {
		w.do(put(wiping, rec{ID: "1", City: "a"}), update(wiping, ids.Key("1"), func(r *rec) { r.City = "b" }))
		w.requireReady("city")
		found, err := w.inCity(wiping, "b")
		w.NoErr(err)
		require.Len(w, found, 1)
	})
}
