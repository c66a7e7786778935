package table_test

import (
	"context"
	"fmt"
	"os"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/table"
)

// loopSize is more than one page of a scan.
const loopSize = 260

// loopRecord returns a record whose keys all begin with the given letter. Its City is two tags.
func loopRecord(letter string, i int) rec {
	word := fmt.Sprintf("%s%03d", letter, i)
	return rec{ID: word, Email: word, City: word + " " + word + "x"}
}

func loopRecords() (all []rec) {
	for i := range loopSize {
		all = append(all, loopRecord("m", i))
	}
	return all
}

// movedTo returns the record with index keys that begin with the given letter.
func movedTo(letter string, r rec) rec {
	r.Email, r.City = letter+r.Email, letter+r.City
	return r
}

// countingReader is an application's wrapper of a reader.
type countingReader struct {
	app.Reader
	batchGets int
}

func (r *countingReader) BatchGet(ctx context.Context, keys [][]byte) (app.Pairs, error) {
	r.batchGets++
	return r.Reader.BatchGet(ctx, keys)
}

var everyIndex = declare(byCity, byEmail, byTag)

// loopBodies return the write for a record r. ahead begins the keys that the loop has yet to pass, and last is the
// record that the loop finds last.
var loopBodies = map[string]func(r, last rec, ahead string) txnFunc{
	"move": func(r, _ rec, ahead string) txnFunc { return put(everyIndex, movedTo(ahead, r)) },
	"copy": func(r, _ rec, ahead string) txnFunc {
		r.ID = ahead + r.ID
		return put(everyIndex, movedTo(ahead, r))
	},
	"delete":          func(r, _ rec, _ string) txnFunc { return del(everyIndex, r.ID) },
	"delete the last": func(_, last rec, _ string) txnFunc { return del(everyIndex, last.ID) },
	"change the last": func(_, last rec, _ string) txnFunc { return put(everyIndex, rec{ID: last.ID, N: 1}) },
}

// Only a sample of the combinations runs without TIKVX_FULL_SIZE.
func TestLargeScanHidesTheWritesOfItsLoop(t *testing.T) {
	t.Parallel()
	ranges := map[string]app.KeyRange{
		"table": ids.Range(), "sorted": cities.Range(), "unique": emails.Range(), "tags": tags.Range(),
	}
	modes := map[string]app.TxnOption{
		"optimistic": nil, "pessimistic": app.Pessimistic(), "serializable": app.Serializable(),
	}
	sample := []string{
		"table/optimistic/copy/reverse=false", "sorted/optimistic/move/reverse=false",
		"unique/pessimistic/delete the last/reverse=true", "tags/serializable/change the last/reverse=false",
	}
	for index, keys := range ranges {
		for mode, option := range modes {
			for body, write := range loopBodies {
				for _, reverse := range []bool{false, true} {
					name := fmt.Sprintf("%s/%s/%s/reverse=%t", index, mode, body, reverse)
					if os.Getenv("TIKVX_FULL_SIZE") == "" && !slices.Contains(sample, name) {
						continue
					}
					t.Run(name, func(t *testing.T) {
						run(t, func(w world) { w.requireHiddenWrites(table.Query{Range: keys, Reverse: reverse}, option, write) })
					})
				}
			}
		}
	}
}

func (w world) requireHiddenWrites(q table.Query, mode app.TxnOption, write func(r, last rec, ahead string) txnFunc) {
	want, ahead := loopRecords(), "z"
	w.do(put(everyIndex, want...))
	if q.Reverse {
		slices.Reverse(want)
		ahead = "a"
	}
	w.NoErr(w.try(func(ctx context.Context, tx *app.Txn) error {
		var got []rec
		for r, err := range everyIndex.Scan(ctx, tx, q) {
			w.NoErr(err)
			got = append(got, r)
			require.LessOrEqual(w, len(got), loopSize)
			w.NoErr(write(r, want[loopSize-1], ahead)(ctx, tx))
		}
		require.Equal(w, want, got)
		return nil
	}, mode))
	w.NoErr(w.check(everyIndex))
}

// The writes before the loop are visible on each page, also if the body replaces them, or undoes them.
func TestScanShowsTheWritesBeforeItsLoop(t *testing.T) {
	for _, keys := range []app.KeyRange{ids.Range(), tags.Range()} {
		run(t, func(w world) {
			all := loopRecords()
			w.do(put(everyIndex, all...))
			w.do(func(ctx context.Context, tx *app.Txn) error {
				q := table.Query{Range: keys, Limit: 1}
				_, cursor, err := everyIndex.Page(ctx, tx, q)
				w.NoErr(err)
				q.Cursor, q.Limit = cursor, loopSize-2

				before := tx.Savepoint()
				all[loopSize-1].N = 1
				w.NoErr(inOrder(put(everyIndex, all[loopSize-1], loopRecord("z", 0)), del(everyIndex, all[258].ID))(ctx, tx))
				var got []rec
				for r, err := range everyIndex.Scan(ctx, tx, q) {
					w.NoErr(err)
					if len(got) == 0 {
						w.NoErr(before.Rollback())
					}
					got = append(got, r)
				}
				require.Equal(w, slices.Concat(all[1:258], all[259:]), got)
				return nil
			})
		})
	}
}

func TestScanHidesWritesThroughAWrappedTransaction(t *testing.T) {
	run(t, func(w world) {
		want := loopRecords()
		w.do(put(everyIndex, want...), func(ctx context.Context, tx *app.Txn) error {
			wrapped, q := &countingReader{Reader: tx}, table.Query{Range: cities.Range()}
			require.Equal(w, want, w.collect(everyIndex.Scan(ctx, wrapped, q)))
			require.Equal(w, 2, wrapped.batchGets)

			var got []rec
			for r, err := range everyIndex.Scan(ctx, wrapped, q) {
				w.NoErr(err)
				got = append(got, r)
				w.NoErr(del(everyIndex, want[loopSize-1].ID)(ctx, tx))
			}
			require.Equal(w, want, got)
			return nil
		})
	})
}

// Another transaction moves the first record to the end, and the body then locks and writes that newer version.
func TestScanReturnsARecordOnceIfItsLoopLocksANewerVersion(t *testing.T) {
	for _, keys := range []app.KeyRange{emails.Range(), tags.Range()} {
		run(t, func(w world) {
			want := loopRecords()
			want[0].City += " z"
			w.do(put(everyIndex, want...))
			w.NoErr(w.try(func(ctx context.Context, tx *app.Txn) error {
				var got []rec
				for r, err := range everyIndex.Scan(ctx, tx, table.Query{Range: keys}) {
					w.NoErr(err)
					if len(got) == 0 {
						w.do(put(everyIndex, rec{ID: r.ID, Email: "z", City: "z"}))
						w.NoErr(errorOf(tx.GetForUpdate(ctx, ids.Key(r.ID))))
						w.NoErr(put(everyIndex, rec{ID: r.ID, City: "z"})(ctx, tx))
					}
					got = append(got, r)
				}
				require.Equal(w, want, got)
				return nil
			}, app.Pessimistic()))
		})
	}
}

// The commit also validates the records of a page that was read beside the body's writes.
func TestSerializableScanConflictsWithAChangeOnALaterPage(t *testing.T) {
	run(t, func(w world) {
		all := loopRecords()
		w.do(put(everyIndex, all...))
		tx := w.begin(func(ctx context.Context, tx *app.Txn) error {
			for _, err := range everyIndex.Scan(ctx, tx, table.Query{Range: cities.Range()}) {
				w.NoErr(err)
				w.NoErr(del(everyIndex, all[loopSize-1].ID)(ctx, tx))
			}
			return nil
		}, app.Serializable())
		all[loopSize-2].N = 1
		w.do(put(everyIndex, all[loopSize-2]))
		require.ErrorIs(w, errorOf(tx.Commit(w.ctx)), app.ErrConflict)
	})
}
