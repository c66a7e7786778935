package table_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/table"
	"github.com/tikvx/tikvx/app/tuple"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/tablemodel"
)

// slowRead starts a read of the transaction after a delay, and returns a function that waits for its end.
func (w world) slowRead(tx *app.Txn, delay time.Duration) (wait func() error) {
	w.Script("delay by=50ms verb=Get times=1")
	return background(func() error {
		time.Sleep(delay)
		return except(errorOf(tx.Get(w.ctx, []byte("x"))), app.ErrNotFound)
	})
}

// The read begins while the call reads the old record.
func TestWriteBesideAReadFailsAtOnce(t *testing.T) {
	run(t, func(w world) {
		w.given(full, rec{ID: "1", Email: "x"})
		time.Sleep(time.Second)
		w.Script("delay by=10ms verb=BatchGet")
		tx, begin := w.begin(inOrder()), time.Now()
		read := w.slowRead(tx, time.Millisecond)
		err := full.Update(w.ctx, tx, ids.Key("1"), func(*rec) error { return errors.New("the function has run") })
		require.ErrorIs(w, err, app.ErrConcurrentUse)
		require.Less(w, time.Since(begin), 20*time.Millisecond)
		w.NoErr(read())
		require.Zero(w, tx.Len())

		w.NoErr(full.Put(w.ctx, tx, rec{ID: "1", Email: "y"}))
		w.NoErr(errorOf(tx.Commit(w.ctx)))
	})
}

// The read begins after the call has written the record, and prevents both its entries and its undo.
func TestWriteInterruptedByAReadIsUndoneAfterIt(t *testing.T) {
	for _, opt := range []app.TxnOption{nil, app.Pessimistic()} {
		run(t, func(w world) {
			w.given(withCity, rec{ID: "1", City: "a"})
			var tx *app.Txn
			var read func() error
			tx = w.begin(inOrder(), opt, app.OnMemory(func(int) {
				if read == nil && tx.Len() > 1 {
					read = w.slowRead(tx, 0)
					time.Sleep(time.Millisecond)
				}
			}))
			w.NoErr(tx.Put([]byte("earlier"), []byte("kept")))
			own, begin := tx.Savepoint(), time.Now()
			require.ErrorIs(w, withCity.Put(w.ctx, tx, rec{ID: "1", City: strings.Repeat("b", 5000)}), app.ErrConcurrentUse)
			require.Less(w, time.Since(begin), 20*time.Millisecond)
			require.ErrorIs(w, errorOf(tx.Get(w.ctx, ids.Key("1"))), app.ErrConcurrentUse, "no read sees the record")
			require.ErrorIs(w, errorOf(tx.Commit(w.ctx)), app.ErrConcurrentUse)
			require.ErrorIs(w, own.Rollback(), app.ErrConcurrentUse)
			w.NoErr(read())
			require.Equal(w, 1, tx.Len())

			w.NoErr(own.Rollback())
			w.NoErr(withCity.Put(w.ctx, tx, rec{ID: "2", City: "a"}))
			w.NoErr(errorOf(tx.Commit(w.ctx)))
			found, err := w.inCity(withCity, "a")
			w.NoErr(err)
			require.Equal(w, []rec{{ID: "1", City: "a"}, {ID: "2", City: "a"}}, found)
			require.Contains(w, w.data(), "earlier")
		})
	}
}

func TestOwnRollbackBesideAReadCanBeRepeated(t *testing.T) {
	run(t, func(w world) {
		tx := w.begin(put(full, rec{ID: "1"}))
		own := tx.Savepoint()
		w.NoErr(full.Put(w.ctx, tx, rec{ID: "2"}))
		read := w.slowRead(tx, 0)
		time.Sleep(time.Millisecond)
		require.ErrorIs(w, own.Rollback(), app.ErrConcurrentUse)
		w.NoErr(read())
		w.NoErr(errorOf(tx.Written(ids.Key("2")))) // the failed rollback has changed nothing
		w.NoErr(errors.Join(own.Rollback(), errorOf(tx.Commit(w.ctx))))
		require.Equal(w, []rec{{ID: "1"}}, w.collect(full.Scan(w.ctx, w.snapshot(), table.Query{Range: ids.Range()})))
	})
}

func TestAdvanceFailsAfterAnUnlockedWrite(t *testing.T) {
	run(t, func(w world) {
		w.given(full, rec{ID: "1", Email: "x"})
		tx := w.begin(inOrder(put(full, rec{ID: "1", Email: "y"}), becomePessimistic))
		w.do(put(full, rec{ID: "1", Email: "z"}))
		err := advance(w.ctx, tx)
		require.ErrorIs(w, err, app.ErrMisuse)
		require.ErrorContains(w, err, "set Pessimistic before the first write to a table")
		require.Equal(w, ids.Key("1"), w.keyOf(err))
		require.ErrorIs(w, errorOf(tx.Commit(w.ctx)), app.ErrConflict)
	})
}

// A newer LockAt would replace the check for the rival's write, as Advance would.
func TestLockAtFailsAfterAnUnlockedWrite(t *testing.T) {
	run(t, func(w world) {
		w.given(full, rec{ID: "1", Email: "x"})
		tx := w.begin(inOrder(put(full, rec{ID: "1", Email: "y"}), becomePessimistic))
		w.do(put(full, rec{ID: "1", Email: "z"}))
		lockAt := func(key []byte, at ports.Timestamp) error {
			return errorOf(tx.Lock(w.ctx, [][]byte{key}, app.LockAt(at)))
		}
		now := w.snapshot().TS()
		require.ErrorIs(w, lockAt(ids.Key("1"), now), app.ErrMisuse)
		require.ErrorIs(w, lockAt(ids.Key("1"), tx.StartTS()), app.ErrConflict)
		w.NoErr(errors.Join(lockAt(ids.Key("2"), now), tx.Rollback(w.ctx)))
	})
}

// The first run is too slow, and a rival takes its expired lock. A read after Advance would meet a mismatch.
func TestMismatchAfterTheLocksHaveExpiredIsRetried(t *testing.T) {
	run(t, func(w world) {
		w.given(full, rec{ID: "1", City: "a"})
		runs := 0
		ctx, cancel := context.WithTimeout(w.ctx, time.Hour)
		defer cancel()
		w.NoErr(w.db.Update(ctx, inOrder(put(full, rec{ID: "1", City: "b"}), func(context.Context, *app.Txn) error {
			if runs++; runs == 1 {
				time.Sleep(100 * time.Second)
				w.do(put(full, rec{ID: "1", City: "c"}))
			}
			return nil
		}, advance, func(ctx context.Context, tx *app.Txn) error { return full.Check(ctx, tx) }), app.Pessimistic()))
		require.Equal(w, 2, runs)
	})
}

func TestCorrectProgramsCanBecomePessimisticLate(t *testing.T) {
	write := put(full, rec{ID: "1", Email: "y"})
	for name, f := range map[string]txnFunc{
		"without Advance":        inOrder(write, becomePessimistic, put(full, rec{ID: "2"})),
		"before the first write": inOrder(becomePessimistic, write, advance),
		"with a second write":    inOrder(write, becomePessimistic, write, advance),
		"with a lock of its own": inOrder(write, becomePessimistic, func(ctx context.Context, tx *app.Txn) error {
			return errorOf(tx.Lock(ctx, [][]byte{ids.Key("1")}))
		}, advance),
		"after a failed write": inOrder(func(ctx context.Context, tx *app.Txn) error {
			return except(full.Insert(ctx, tx, rec{ID: "1"}), app.ErrKeyExists)
		}, becomePessimistic, advance, write),
		"after an undone write": inOrder(func(ctx context.Context, tx *app.Txn) error {
			s := tx.Savepoint()
			return errors.Join(write(ctx, tx), s.Rollback())
		}, becomePessimistic, advance, write),
		"after a plain write with CommitWithin": inOrder(func(_ context.Context, tx *app.Txn) error {
			return tx.Configure(app.CommitWithin(time.Minute))
		}, bypass([]byte("k"), "v"), becomePessimistic, advance, write),
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(w world) {
				w.given(full, rec{ID: "1", Email: "x"})
				w.NoErr(errorOf(w.begin(f).Commit(w.ctx)))
				w.NoErr(errorOf(full.Get(w.ctx, w.snapshot(), emails.Key("y"))))
			})
		})
	}
}

// A rival wants the key before the holder's call, or between that call and its commit.
func TestRejectedInsertDoesNotAbortAPessimisticDelete(t *testing.T) {
	for _, k := range tablemodel.Kinds {
		run(t, func(w world) {
			w.given(k.Table, rec{ID: "1", Email: "x"})
			signUp := func() error { return w.try(put(k.Table, rec{ID: "2", Email: "x"}), app.Pessimistic()) }
			tx := w.begin(func(ctx context.Context, tx *app.Txn) error {
				return errorOf(k.Table.Get(ctx, tx, ids.Key("1")))
			}, app.Pessimistic())
			require.ErrorIs(w, signUp(), app.ErrKeyExists)
			w.NoErr(del(k.Table, "1")(w.ctx, tx))
			rival := background(signUp)
			time.Sleep(time.Second)
			w.NoErr(errorOf(tx.Commit(w.ctx)))
			w.NoErr(rival())
		})
	}
}

// Each transaction locks the key that the other one wants.
func TestPessimisticRivalsForEachOthersKeysEnd(t *testing.T) {
	run(t, func(w world) {
		w.given(full, rec{ID: "1", Email: "x"}, rec{ID: "2", Email: "y"})
		pause := func(context.Context, *app.Txn) error { time.Sleep(10 * time.Millisecond); return nil }
		begin := time.Now()
		other := background(func() error {
			return w.try(inOrder(put(full, rec{ID: "1", Email: "y"}), pause), app.Pessimistic())
		})
		require.ErrorIs(w, w.try(inOrder(put(full, rec{ID: "2", Email: "x"}), pause), app.Pessimistic()), app.ErrKeyExists)
		require.ErrorIs(w, other(), app.ErrKeyExists)
		require.Less(w, time.Since(begin), time.Second)
	})
}

func TestDuplicateNamesItsIndex(t *testing.T) {
	duplicate := put(full, rec{ID: "2", Email: "secret"})
	for _, c := range []struct {
		f    txnFunc
		opts []app.TxnOption
	}{
		{duplicate, nil},
		{duplicate, []app.TxnOption{app.Pessimistic()}},
		{duplicate, []app.TxnOption{app.Serializable()}},
		{inOrder(duplicate, advance), []app.TxnOption{app.Pessimistic()}},
		{inOrder(duplicate, del(full, "2")), []app.TxnOption{app.Pessimistic()}},
	} {
		run(t, func(w world) {
			w.do(put(full, rec{ID: "1", Email: "secret"}), bypass([]byte("k"), "v"))
			err := w.try(c.f, c.opts...)
			require.True(w, table.Taken(err, tuple.Space(emails)), "%v", err)
			require.ErrorContains(w, err, `two records have the same key in the unique index ("email")`)
			require.NotContains(w, err.Error(), "secret")

			err = w.try(inOrder(put(full, rec{ID: "2", Email: "y"}), func(_ context.Context, tx *app.Txn) error {
				return tx.Insert([]byte("k"), []byte("v"))
			}), c.opts...)
			require.ErrorIs(w, err, app.ErrKeyExists)
			require.NotContains(w, err.Error(), "index")
		})
	}
}
