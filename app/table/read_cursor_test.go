package table_test

import (
	"encoding/base64"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/table"
	"github.com/tikvx/tikvx/app/tuple"
)

// pages follows the cursors of a query.
func (w world) pages(q table.Query, read func(table.Query) ([]rec, string, error)) (pages [][]rec) {
	for more := true; more; more = q.Cursor != "" {
		page, next, err := read(q)
		w.NoErr(err)
		pages, q.Cursor = append(pages, page), next
	}
	return pages
}

func TestCursorsThatNoPageOfTheQueryGave(t *testing.T) {
	run(t, func(w world) {
		for _, city := range []string{"a", "a\x00", "b"} {
			w.do(put(withCity, rec{ID: city + "1", City: city}, rec{ID: city + "2", City: city}))
		}
		page := func(r app.KeyRange, cursor string) ([]rec, string, error) {
			return withCity.Page(w.ctx, w.snapshot(), table.Query{Range: r, Limit: 1, Cursor: cursor})
		}
		after := func(r app.KeyRange) string {
			_, next, err := page(r, "")
			w.NoErr(err)
			return next
		}
		a, b := cities.With("a").Range(), cities.With("b").Range()
		ofA := after(a)
		require.Equal(t, "_wkCY2l0eQACYQACYTEA", ofA[:20], "the format is stored")
		wrong := []string{after(b), after(cities.With("a\x00").Range()), ofA + "A"}
		for i := 1; i < len(ofA); i++ {
			wrong = append(wrong, ofA[:i], ofA[i:], ofA[:i]+string(ofA[i]^1)+ofA[i+1:])
		}
		for _, cursor := range wrong {
			_, _, err := page(a, cursor)
			require.ErrorIs(w, err, table.ErrCursor, cursor)
		}
		_, _, err := page(b, ofA)
		require.ErrorIs(w, err, table.ErrCursor)

		entries := tuple.Of2[string, string](cities)
		bareKey := base64.RawURLEncoding.EncodeToString(entries.Key("a", "a1")) // as earlier releases returned it
		window := after(cities.Range(tuple.From("a"), tuple.Before("a\x00b")))
		for name, c := range map[string]struct {
			next         app.KeyRange
			cursor, want string
		}{
			"the same range":            {a, ofA, "a2"},
			"a bare key":                {a, bareKey, "a2"},
			"narrowed within the owner": {entries.With("a").Range(tuple.From("a2")), ofA, "a2"},
			"widened":                   {cities.Range(), ofA, "a2"},
			"narrowed to an owner":      {b, after(cities.Range()), "b1"},
			"narrowed to a longer name": {cities.With("a\x00").Range(), window, "a\x001"},
			"moved beyond its old end":  {cities.Range(tuple.From("b"), tuple.Before("c")), window, "b1"},
		} {
			found, _, err := page(c.next, c.cursor)
			require.NoError(w, err, name)
			require.Equal(w, c.want, found[0].ID, name)
		}
	})
}
