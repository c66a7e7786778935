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
	"change the last": func(_, last rec, _ string) txnFunc {
		return update(everyIndex, ids.Key(last.ID), func(r *rec) { *r = rec{ID: last.ID, N: 1} })
	},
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

// lockNewer lets a rival write a record in the first run only, and locks the newest version.
func (w world) lockNewer(ctx context.Context, tx *app.Txn, runs int, id string, rival txnFunc) {
	if runs == 1 {
		w.do(rival)
	}
	w.NoErr(except(errorOf(tx.GetForUpdate(ctx, ids.Key(id))), app.ErrNotFound))
}

// Another transaction changes a record's entries, and the body then locks and writes that newer version.
func TestScanRetriesIfItsLoopLocksAMovedRecord(t *testing.T) {
	t.Parallel()
	last := loopRecord("m", loopSize-1)
	for name, c := range map[string]struct {
		keys  app.KeyRange
		id    string
		rival txnFunc
	}{
		"moved ahead":      {emails.Range(), "m000", put(everyIndex, rec{ID: "m000", Email: "z"})},
		"first tag gone":   {tags.Range(), "m000", put(everyIndex, rec{ID: "m000", City: "z"})},
		"earlier tag":      {tags.Range(), last.ID, put(everyIndex, rec{ID: last.ID, City: "a " + last.City})},
		"moved behind":     {cities.Range(), last.ID, put(everyIndex, movedTo("a", last))},
		"deleted, created": {cities.Range(), last.ID, del(everyIndex, last.ID)},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(w world) {
				all, runs := loopRecords(), 0
				all[0].City += " z"
				w.do(put(everyIndex, all...))
				w.NoErr(w.try(func(ctx context.Context, tx *app.Txn) error {
					runs++
					want, got := w.collect(everyIndex.Scan(ctx, tx, table.Query{Range: c.keys})), []rec(nil)
					for r, err := range everyIndex.Scan(ctx, tx, table.Query{Range: c.keys}) {
						if err != nil {
							require.ErrorIs(w, err, app.ErrConflict)
							return err
						}
						if len(got) == 0 {
							w.lockNewer(ctx, tx, runs, c.id, c.rival)
							w.NoErr(put(everyIndex, rec{ID: c.id})(ctx, tx))
						}
						got = append(got, r)
					}
					require.Equal(w, want, got)
					return nil
				}, app.Pessimistic()))
				require.Equal(w, 2, runs)
				w.NoErr(w.check(everyIndex))
			})
		})
	}
}

// The body locks newer versions on the current page and on a later one.
func TestScanReturnsTheNewerVersionThatItsLoopHasLocked(t *testing.T) {
	for _, keys := range []app.KeyRange{ids.Range(), cities.Range()} {
		run(t, func(w world) {
			want := loopRecords()
			w.do(put(everyIndex, want...))
			tx, err := w.db.Begin(w.ctx, app.Pessimistic())
			w.NoErr(err)
			var got []rec
			for r, err := range everyIndex.Scan(w.ctx, tx, table.Query{Range: keys}) {
				w.NoErr(err)
				if got = append(got, r); len(got) > 1 {
					continue
				}
				for _, i := range []int{2, loopSize - 1} {
					want[i].N = 7
					w.lockNewer(w.ctx, tx, 1, want[i].ID, put(everyIndex, want[i]))
				}
			}
			require.Equal(w, want, got)
			w.NoErr(tx.Rollback(w.ctx))
		})
	}
}

func TestIndexReadConflictsWithANewerLockedVersion(t *testing.T) {
	old := loopRecord("m", 0)
	newer := movedTo("z", old)
	run(t, func(w world) {
		for locked, entry := range map[string]string{
			string(ids.Key(old.ID)): old.Email, string(emails.Key(newer.Email)): newer.Email,
		} {
			w.do(put(everyIndex, old))
			tx, err := w.db.Begin(w.ctx, app.Pessimistic())
			w.NoErr(err)
			w.NoErr(errorOf(everyIndex.Get(w.ctx, tx, ids.Key(old.ID))))
			w.do(put(everyIndex, newer))
			w.NoErr(errorOf(tx.GetForUpdate(w.ctx, []byte(locked))))
			for _, r := range []app.Reader{tx, &countingReader{Reader: tx}} {
				require.ErrorIs(w, errorOf(everyIndex.Get(w.ctx, r, emails.Key(entry))), app.ErrConflict, "%T", r)
			}
			_, _, err = everyIndex.Page(w.ctx, &countingReader{Reader: tx}, table.Query{Range: emails.Range(), Limit: 9})
			require.ErrorIs(w, err, app.ErrConflict)
			w.NoErr(tx.Rollback(w.ctx))
		}
	})
}

// Before its loop, the transaction moves a record of which it has locked a newer version. That is a conflict only if
// the other transaction has moved the record, too.
func TestScanAfterAWriteOverANewerLockedVersion(t *testing.T) {
	last := loopRecord("m", loopSize-1)
	counted := last
	counted.N = 1
	for rival, want := range map[rec]error{counted: nil, movedTo("y", last): app.ErrConflict} {
		run(t, func(w world) {
			w.do(put(everyIndex, loopRecords()...))
			tx := w.begin(func(ctx context.Context, tx *app.Txn) error {
				return errorOf(everyIndex.Get(ctx, tx, ids.Key("m000")))
			}, app.Pessimistic())
			w.lockNewer(w.ctx, tx, 1, last.ID, put(everyIndex, rival))
			w.NoErr(put(everyIndex, movedTo("z", rival))(w.ctx, tx))
			var got rec
			var err error
			for got, err = range everyIndex.Scan(w.ctx, tx, table.Query{Range: cities.Range()}) {
			}
			require.ErrorIs(w, err, want)
			if want == nil {
				require.Equal(w, movedTo("z", rival), got)
			}
			w.NoErr(tx.Rollback(w.ctx))
		})
	}
}

// The transaction locks a newer version of a record, and may write it. If that version has a new first tag, the index
// at the read timestamp lacks the only entry at which a loop would return the record.
func TestScanOmitsNoRecordThatWasLockedBeforeIt(t *testing.T) {
	run(t, func(w world) {
		w.do(put(everyIndex, loopRecords()...))
		for _, c := range []struct {
			i      int
			tag    string
			writes bool
			want   error
		}{
			{3, "a", false, app.ErrConflict},
			{3, "z", false, nil},
			{loopSize - 1, "a", true, app.ErrConflict},
			{127, "z", true, nil}, // its tags are on two pages,
		} {
			newer := loopRecord("m", c.i)
			w.do(put(everyIndex, newer))
			tx := w.begin(func(ctx context.Context, tx *app.Txn) error {
				return errorOf(everyIndex.Get(ctx, tx, ids.Key("m000")))
			}, app.Pessimistic())
			newer.City += " " + c.tag
			w.lockNewer(w.ctx, tx, 1, newer.ID, put(everyIndex, newer))
			if c.writes {
				newer.N++
				w.NoErr(put(everyIndex, newer)(w.ctx, tx))
			}
			var got []rec
			var err error
			for r, failure := range everyIndex.Scan(w.ctx, tx, table.Query{Range: tags.Range()}) {
				got, err = append(got, r), failure
			}
			require.ErrorIs(w, err, c.want, "%+v", c)
			if c.want == nil {
				require.Len(w, got, loopSize)
				require.Contains(w, got, newer)
			}
			w.NoErr(tx.Rollback(w.ctx))
		}
	})
}

func TestLockedRecordThatLacksItsEntryIsCorrupt(t *testing.T) {
	run(t, func(w world) {
		r := loopRecord("m", 0)
		w.do(put(everyIndex, r))
		w.do(func(_ context.Context, tx *app.Txn) error { return tx.Put(emails.Key("z"), ids.Key(r.ID)) })
		require.ErrorIs(w, w.try(func(ctx context.Context, tx *app.Txn) error {
			w.NoErr(errorOf(tx.GetForUpdate(ctx, ids.Key(r.ID))))
			return errorOf(everyIndex.Get(ctx, tx, emails.Key("z")))
		}, app.Pessimistic()), table.ErrCorrupt)
		require.ErrorIs(w, w.try(func(ctx context.Context, tx *app.Txn) error {
			return errorOf(everyIndex.Get(ctx, tx, emails.Key("z")))
		}, app.Pipelined()), table.ErrCorrupt, "a transaction that cannot scan")
	})
}

// The body can advance the transaction, or even commit it, without a new request for the current page.
func TestScanReadsAPageBeforeItsLoopRuns(t *testing.T) {
	run(t, func(w world) {
		want := loopRecords()[:3]
		w.do(put(everyIndex, want...))
		tx, err := w.db.Begin(w.ctx, app.Pessimistic())
		w.NoErr(err)
		var got []rec
		for r, err := range everyIndex.Scan(w.ctx, tx, table.Query{Range: ids.Range()}) {
			w.NoErr(err)
			switch got = append(got, r); len(got) {
			case 1:
				w.do(put(everyIndex, loopRecord("z", 0)))
				w.NoErr(advance(w.ctx, tx))
			case 2:
				w.NoErr(errorOf(tx.Commit(w.ctx)))
			}
		}
		require.Equal(w, want, got)
	})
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

// The loop drops the conflict of its first attempt, in which it has locked a newer version of a record.
func TestUpdateRetriesIfALoopIgnoresAConflict(t *testing.T) {
	run(t, func(w world) {
		w.do(put(full, rec{ID: "1", City: "a"}))
		runs := 0
		var got []rec
		w.NoErr(w.try(func(ctx context.Context, tx *app.Txn) error {
			runs, got = runs+1, nil
			w.NoErr(get(full, ids.Key("1"))(ctx, tx))
			w.lockNewer(ctx, tx, runs, "1", put(full, rec{ID: "1", City: "b"}))
			for r := range full.Scan(ctx, tx, table.Query{Range: cities.Range()}) {
				got = append(got, r)
			}
			return nil
		}, app.Pessimistic()))
		require.Equal(w, 2, runs)
		require.Equal(w, []rec{{ID: "1", City: "b"}}, got)
	})
}
