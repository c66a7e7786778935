package tablemodel

import (
	"context"
	"slices"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/table"
)

// Model maps IDs to records.
type Model map[string]Record

// List returns the records that have a word for which keep is true. They are sorted by that word and then by ID, and
// each appears at its first position.
func (m Model) List(words func(Record) []string, keep func(string) bool, reverse bool) (all []Record) {
	var entries [][2]string
	for _, r := range m {
		for _, word := range words(r) {
			if keep(word) {
				entries = append(entries, [2]string{word, r.ID})
			}
		}
	}
	slices.SortFunc(entries, func(a, b [2]string) int { return slices.Compare(a[:], b[:]) })
	if reverse {
		slices.Reverse(entries)
	}
	for _, entry := range entries {
		if r := m[entry[1]]; !slices.Contains(all, r) {
			all = append(all, r)
		}
	}
	return all
}

// AnyWord keeps every word.
func AnyWord(string) bool { return true }

// AllPages follows the cursors of a query, and checks the length of each page.
func (k Kind) AllPages(ctx context.Context, t require.TestingT, r app.Reader, q table.Query) ([]Record, error) {
	var all []Record
	for {
		found, next, err := k.Table.Page(ctx, r, q)
		if err != nil {
			return nil, err
		}
		short := next != "" && len(found) < q.Limit || q.Cursor != "" && len(found) == 0
		require.False(t, len(found) > q.Limit || short && k.Table != Tagged, "a page has the wrong length")
		if all = append(all, found...); next == "" {
			return all, nil
		}
		q.Cursor = next
	}
}
