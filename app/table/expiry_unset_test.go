package table_test

import (
	"context"
	"errors"
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/table"
	"github.com/tikvx/tikvx/app/tuple"
)

// byUnixEnd is byEnd without the special case, so a record whose N is unset expires in 1970.
var byUnixEnd = table.Expiring(tuple.Space(ends), func(r rec) time.Time { return time.UnixMilli(int64(r.N)) })

func insert(t recs, records ...rec) txnFunc {
	return func(ctx context.Context, tx *app.Txn) error { return t.Insert(ctx, tx, records...) }
}

// requireAmbiguous checks the error for the expiry of the record "1".
func (w world) requireAmbiguous(err error) {
	require.ErrorIs(w, err, app.ErrMisuse)
	require.ErrorContains(w, err, `can mean "unset" or "expired long ago"`)
	require.Equal(w, ids.Key("1"), w.keyOf(err))
}

// givenAmbiguous stores the record "1" with an entry for 1970 in a ready index, as earlier releases could.
func (w world) givenAmbiguous() recs {
	byN := table.Sorted(tuple.Space(ends), func(r rec) []byte { return ends.Key(int64(r.N)) })
	w.do(put(declare(byCity, byEmail, byN), rec{ID: "1", Email: "x"}, rec{ID: "2", Email: "y", N: w.in(time.Hour)}))
	return declare(byCity, byEmail, byUnixEnd)
}

func TestAmbiguousExpiryIsNotStored(t *testing.T) {
	const month = 30 * 24 * time.Hour
	run(t, func(w world) {
		for _, at := range []time.Time{
			time.Unix(0, 0), time.Unix(0, 0).Add(month), time.Time{}.Add(month), time.Unix(-1, 0),
			time.UnixMilli(time.Now().Unix()), time.UnixMilli(int64(in1980) - 1), time.Unix(math.MinInt64/3, 0),
		} {
			timed := declare(table.Expiring(tuple.Space(ends), func(r rec) time.Time {
				if r.N == 0 {
					return at
				}
				return time.Time{}
			}))
			w.requireAmbiguous(w.refuses(app.ErrMisuse, insert(timed, rec{ID: "0", N: 1}, rec{ID: "1"})))
			w.do(put(timed, rec{ID: "1", N: 1}))
			w.requireAmbiguous(w.refuses(app.ErrMisuse, put(timed, rec{ID: "1"})))
			w.requireAmbiguous(w.refuses(app.ErrMisuse, update(timed, ids.Key("1"), func(r *rec) { r.N = 0 })))
			w.do(del(timed, "1"))
		}
	})
}

func TestZeroTimeAndTimesSince1980AreNotAmbiguous(t *testing.T) {
	run(t, func(w world) {
		w.do(insert(mortal, rec{ID: "1"}, rec{ID: "2"}), update(mortal, ids.Key("2"), func(r *rec) { r.N = in1980 }))
		w.NoErr(errors.Join(mortal.Sweep(w.ctx, w.db), w.check(mortal)))
		require.Equal(w, []rec{{ID: "1"}}, w.collect(bare.Scan(w.ctx, w.snapshot(), table.Query{Range: ids.Range()})))
	})
}

// The records were stored before they had the field. The remedy is a function that returns the zero time for them.
func TestNewIndexKeepsRecordsWithoutAnExpiry(t *testing.T) {
	run(t, func(w world) {
		all := []rec{{ID: "1"}, {ID: "2"}, {ID: "3"}}
		w.do(put(bare, all...))
		w.requireAmbiguous(w.build(declare(byUnixEnd)))
		require.ErrorIs(w, declare(byUnixEnd).Sweep(w.ctx, w.db), table.ErrNotReady)

		timed := declare(byEnd)
		w.NoErr(errors.Join(w.build(timed), timed.Sweep(w.ctx, w.db), w.check(timed)))
		require.Equal(w, all, w.collect(timed.Scan(w.ctx, w.snapshot(), table.Query{Range: ids.Range()})))
	})
}

func TestCallsFailAtAStoredAmbiguousExpiry(t *testing.T) {
	run(t, func(w world) {
		timed, later := w.givenAmbiguous(), w.in(time.Hour)
		calls := []txnFunc{
			get(timed, ids.Key("1")), get(timed, emails.Key("x")),
			func(ctx context.Context, tx *app.Txn) error {
				return errorOf(timed.BatchGet(ctx, tx, [][]byte{ids.Key("2"), ids.Key("1")}))
			},
			func(ctx context.Context, tx *app.Txn) error { return timed.Check(ctx, tx) },
			insert(timed, rec{ID: "1", N: later}),
			insert(timed, rec{ID: "3", Email: "x", N: later}),
			update(timed, ids.Key("2"), func(r *rec) { r.Email = "x" }),
			update(timed, ids.Key("1"), func(r *rec) { r.City = "a" }),
		}
		for _, keys := range []app.KeyRange{ids.Range(), cities.Range(), emails.Range(), ends.Range()} {
			calls = append(calls, func(ctx context.Context, tx *app.Txn) error {
				_, _, err := timed.Page(ctx, tx, table.Query{Range: keys, Limit: 10})
				return err
			}, func(ctx context.Context, tx *app.Txn) error {
				for _, err := range timed.Scan(ctx, tx, table.Query{Range: keys}) {
					return err
				}
				return nil
			})
		}
		for _, call := range calls {
			w.requireAmbiguous(w.refuses(app.ErrMisuse, call))
		}
		w.requireAmbiguous(timed.Sweep(w.ctx, w.db))
		require.Len(w, w.stored(), 2)
		w.do(get(timed, emails.Key("y")), insert(timed, rec{ID: "3", Email: "z", N: later}))

		stored := w.data()[string(ids.Key("1"))]
		before, after, err := timed.Decode(app.Change{Key: ids.Key("1"), Previous: stored, Value: stored})
		w.NoErr(err)
		require.Equal(w, before, after)
		w.requireAmbiguous(w.repair(timed))
	})
}

// A build of a unique index deletes an expired duplicate, but not one whose expiry is ambiguous.
func TestBuildKeepsAnAmbiguousDuplicate(t *testing.T) {
	run(t, func(w world) {
		w.do(put(bare, rec{ID: "0", Email: "x", N: w.in(time.Hour)}, rec{ID: "1", Email: "x"}))
		w.requireAmbiguous(w.build(declare(byEmail, byUnixEnd)))
		w.do(get(bare, ids.Key("1")))
	})
}

func TestAmbiguousExpiryCanBeCorrected(t *testing.T) {
	for name, correct := range map[string]func(t recs, later int) (f txnFunc, records int){
		"Delete": func(t recs, _ int) (txnFunc, int) { return del(t, "1"), 1 },
		"Put":    func(t recs, later int) (txnFunc, int) { return put(t, rec{ID: "1", Email: "x", N: later}), 2 },
		"Update": func(t recs, later int) (txnFunc, int) {
			return update(t, ids.Key("1"), func(r *rec) { r.N = later }), 2
		},
		"Update to the past": func(t recs, _ int) (txnFunc, int) {
			return update(t, ids.Key("1"), func(r *rec) { r.N = in1980 }), 1
		},
		"Put that passes the unique key on": func(t recs, later int) (txnFunc, int) {
			return put(t, rec{ID: "3", Email: "x", N: later}, rec{ID: "1", N: later}), 3
		},
	} {
		t.Run(name, func(t *testing.T) {
			for _, mode := range []app.TxnOption{nil, app.Pessimistic(), app.Serializable()} {
				run(t, func(w world) {
					timed := w.givenAmbiguous()
					f, records := correct(timed, w.in(time.Hour))
					w.NoErr(w.try(f, mode))
					w.NoErr(errors.Join(w.check(timed), timed.Sweep(w.ctx, w.db)))
					require.Len(w, w.collect(timed.Scan(w.ctx, w.snapshot(), table.Query{Range: ends.Range()})), records)
				})
			}
		})
	}
}

// The index has entries for 1970, so a function that returns the zero time instead needs a repair.
func TestCorrectedFunctionKeepsTheRecords(t *testing.T) {
	run(t, func(w world) {
		w.givenAmbiguous()
		require.ErrorIs(w, mortal.Sweep(w.ctx, w.db), table.ErrCorrupt)
		w.NoErr(errors.Join(w.repair(mortal), mortal.Sweep(w.ctx, w.db), w.check(mortal)))
		w.do(get(mortal, ids.Key("1")))
	})
}
