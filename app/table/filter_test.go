package table_test

import (
	"context"
	"fmt"
	"math"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/table"
)

func anyRecord(rec) bool { return true }

func oneIn(n int) func(rec) bool { return func(r rec) bool { return r.N%n == n-1 } }

func filtered(all []rec, keep func(rec) bool) (kept []rec) {
	for _, r := range all {
		if keep(r) {
			kept = append(kept, r)
		}
	}
	return kept
}

// filteredPages follows the cursors of PageWhere. A short page that is not the last must end at the bound.
func (w world) filteredPages(t recs, r app.Reader, q table.Query, keep func(rec) bool) (pages [][]rec) {
	for {
		found, next, err := t.PageWhere(w.ctx, r, q, keep)
		w.NoErr(err)
		require.LessOrEqual(w, len(found), q.Limit)
		pages = append(pages, found)
		if next == "" {
			return pages
		}
		if len(found) < q.Limit {
			_, bound, err := t.Page(w.ctx, r, table.Query{
				Range: q.Range, Reverse: q.Reverse, Cursor: q.Cursor, Limit: q.Limit + 1020,
			})
			w.NoErr(err)
			require.Equal(w, bound, next)
		}
		q.Cursor = next
	}
}

// numbered stores n records, whose N is their position in the table.
func (w world) numbered(t recs, n int, city string) (all []rec) {
	for i := range n {
		all = append(all, rec{ID: fmt.Sprintf("%06d", i), City: city, N: i})
	}
	w.do(put(t, all...))
	w.NoErr(w.check(t)) // it resolves the locks
	return all
}

// Each record has two keys in the index, so the second half of its range yields nothing.
func TestFilteredPagesOfALargeRange(t *testing.T) {
	run(t, func(w world) {
		all := w.numbered(tagged, 600, "a b")
		s := w.snapshot()
		for _, c := range []struct{ limit, oneIn int }{{1, 300}, {2, 128}, {255, 2}, {math.MaxInt, 7}, {3, 1000}} {
			for _, reverse := range []bool{false, true} {
				want := filtered(all, oneIn(c.oneIn))
				if reverse {
					slices.Reverse(want)
				}
				q := table.Query{Range: tags.Range(), Limit: c.limit, Reverse: reverse}
				require.Equal(w, want, slices.Concat(w.filteredPages(tagged, s, q, oneIn(c.oneIn))...), "%v", c)
			}
		}
	})
}

func TestRequestsOfAFilteredPage(t *testing.T) {
	run(t, func(w world) {
		all := w.numbered(withCity, 1100, "a")
		s, requests := w.snapshot(), 0
		w.onRequests(func(*sim.Exchange) { requests++ })
		for _, c := range []struct{ oneIn, records, examined, requests int }{
			{1, 20, 20, 2}, {2, 20, 40, 4}, {50, 20, 1000, 10}, {100, 10, 1040, 10}, {2000, 0, 1040, 10},
		} {
			examined := 0
			requests = 0
			q := table.Query{Range: cities.Range(), Limit: 20}
			found, next, err := withCity.PageWhere(w.ctx, s, q, func(r rec) bool {
				examined++
				return oneIn(c.oneIn)(r)
			})
			w.NoErr(err)
			require.NotNil(w, found)
			require.Equal(w, []int{c.records, c.examined, c.requests}, []int{len(found), examined, requests})

			q.Cursor = next
			found, _, err = withCity.Page(w.ctx, s, q)
			w.NoErr(err)
			require.Equal(w, all[examined:examined+20], found, "Page continues after the last examined record")
		}

		for limit, want := range map[int]int{255: 2, 256: 3} {
			requests = 0
			_, _, err := withCity.Page(w.ctx, s, table.Query{Range: cities.Range(), Limit: limit})
			w.NoErr(err)
			require.Equal(w, want, requests)
		}
	})
}

func TestFilteredPageFailsAsAWhole(t *testing.T) {
	run(t, func(w world) {
		w.numbered(withCity, 5, "a")
		q := table.Query{Range: cities.Range(), Limit: 2}
		_, _, err := withCity.PageWhere(w.ctx, w.snapshot(), q, nil)
		require.ErrorIs(w, err, app.ErrMisuse)
		_, _, err = withCity.PageWhere(w.ctx, nil, q, anyRecord)
		require.ErrorIs(w, err, app.ErrMisuse)

		ctx, cancel := context.WithCancel(w.ctx)
		defer cancel()
		found, next, err := withCity.PageWhere(ctx, w.snapshot(), q, func(r rec) bool {
			cancel()
			return r.N == 0
		})
		require.ErrorIs(w, err, app.ErrCancelled)
		require.True(w, found == nil && next == "")
	})
}

// The record after those that PageWhere may read cannot be decoded, so a longer step would fail.
func TestFilteredPageThatIsOverHalfFullReadsAShortStep(t *testing.T) {
	run(t, func(w world) {
		all := w.numbered(withCity, 100, "a")
		w.do(bypass(ids.Key(all[60].ID), "no JSON"))
		for _, keys := range []app.KeyRange{ids.Range(), cities.Range()} {
			for rejected, want := range map[int]error{1: nil, 9: nil, 10: table.ErrCorrupt} {
				keep := func(r rec) bool { return r.N >= rejected }
				found, _, err := withCity.PageWhere(w.ctx, w.snapshot(), table.Query{Range: keys, Limit: 20}, keep)
				require.ErrorIs(w, err, want)
				if want == nil {
					require.Equal(w, all[rejected:rejected+20], found)
				}
			}
		}
	})
}

func TestFilteredPageReadsFullStepsAfterAShortOne(t *testing.T) {
	run(t, func(w world) {
		w.numbered(withCity, 900, "a")
		examined := 0
		_, next, err := withCity.PageWhere(w.ctx, w.snapshot(), table.Query{Range: cities.Range(), Limit: 20},
			func(r rec) bool {
				examined++
				return r.N < 19
			})
		w.NoErr(err)
		require.NotEmpty(w, next)
		require.Equal(w, 20+40+3*255, examined)
	})
}
