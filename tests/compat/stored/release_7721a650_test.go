package stored

// The files of release 7721a650, in the folder of that name: a dump of four tables, what the command has printed about
// them, the cursors of their pages, and a transcript with yields at locks and delayed signals.

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app/dump"
	"github.com/tikvx/tikvx/app/table"
	"github.com/tikvx/tikvx/app/tuple"
)

func file7721a650(name string) string { return file(filepath.Join("7721a650", name)) }

func read7721a650(t *testing.T, name string) []byte {
	t.Helper()
	text, err := os.ReadFile(file7721a650(name))
	ok(t, err)
	return text
}

type book struct {
	ID   int
	Code string `json:",omitempty"`
	Year int
}

// A library is one tenant's table. Its first release has a unique index of codes, and its second adds one of years.
type library struct {
	ids, years    tuple.Of1[int]
	codes         tuple.Of1[string]
	first, second *table.Table[book]
}

func newLibrary(name string) (l library) {
	space := tuple.New(name)
	l.ids, l.years = tuple.Of1[int](space.Sub("id")), tuple.Of1[int](space.Sub("year"))
	l.codes = tuple.Of1[string](space.Sub("code"))
	key := func(b book) []byte { return l.ids.Key(b.ID) }
	byCode := table.Unique(tuple.Space(l.codes), func(b book) []byte {
		if b.Code == "" {
			return nil
		}
		return l.codes.Key(b.Code)
	})
	byYear := table.Sorted(tuple.Space(l.years), func(b book) []byte { return l.years.Key(b.Year) }).Later()
	l.first, l.second = table.New(tuple.Space(l.ids), key, byCode), table.New(tuple.Space(l.ids), key, byCode, byYear)
	return l
}

// The index of years is ready in the first library, half built in the second, waits in the third, and is optional in
// the fourth. The second has 200 books, and the others have 12.
var (
	built, halfBuilt  = newLibrary("built"), newLibrary("half")
	waiting, optional = newLibrary("waiting"), newLibrary("København")
)

func shelve(s source, to *table.Table[book], all ...book) error {
	return s.db.Update(s.Context(), func(ctx context.Context, tx *tikvx.Txn) error { return to.Put(ctx, tx, all...) })
}

func (s source) now() *tikvx.Snapshot {
	snapshot, err := s.db.Snapshot(s.Context())
	s.NoErr(err)
	return snapshot
}

// withLibraries loads the dump into a cluster whose clock is behind that of the dump.
func withLibraries(t *testing.T, test func(source)) {
	text := read7721a650(t, "libraries.jsonl")
	withSource(t, sim.Config{}, func(s source) {
		_, err := dump.Load(s.Context(), s.db, bytes.NewReader(text), dump.LoadOptions{})
		s.NoErr(err)
		test(s)
	})
}

func TestRelease_7721a650_Tables(t *testing.T) {
	withLibraries(t, func(s source) {
		ctx := s.Context()
		for _, l := range []library{built, halfBuilt, waiting, optional} {
			b, err := l.second.Get(ctx, s.now(), l.codes.Key("c10"))
			equal(t, "by code", fmt.Sprint(b, err), "{10 c10 1992} <nil>")
			equal(t, "a duplicate", table.Taken(shelve(s, l.second, book{1, "c5", 2000}), tuple.Space(l.codes)), true)
		}
		s.NoErr(errors.Join(built.second.Check(ctx, s.now()), optional.second.Check(ctx, s.now())))
		for _, l := range []library{built, halfBuilt, waiting} {
			equal(t, "the first release", errors.Is(shelve(s, l.first, book{ID: 1}), table.ErrOutdated), true)
		}
		s.NoErr(shelve(s, optional.first, book{ID: 1}))
		for _, l := range []library{halfBuilt, waiting, optional} {
			_, _, err := l.second.Page(ctx, s.now(), table.Query{Range: l.years.Range(), Limit: 1})
			equal(t, "an index that is not ready", errors.Is(err, table.ErrNotReady), true)
		}
	})
}

// A later release continues both builds. One needs no further wait, and examines no book again. The other must wait.
func TestRelease_7721a650_BuildsAreContinued(t *testing.T) {
	withLibraries(t, func(s source) {
		finish := func(l library) (examined int, took time.Duration) {
			began := time.Now()
			count := func(p table.Progress) { examined = p.Examined }
			s.NoErr(l.second.Build(s.Context(), s.db, table.BuildOptions{OnProgress: count}))
			s.NoErr(l.second.Check(s.Context(), s.now()))
			return examined, time.Since(began)
		}
		// These books are on both sides of the build's position.
		s.NoErr(shelve(s, halfBuilt.second, book{ID: 3, Year: 1800}, book{ID: 199, Year: 1800}))
		if examined, took := finish(halfBuilt); examined != 72 || took > 30*time.Second {
			s.Errorf("the half-done build has examined %d books in %v", examined, took)
		}
		page, _, err := halfBuilt.second.Page(s.Context(), s.now(), table.Query{Range: halfBuilt.years.Range(), Limit: 3})
		equal(t, "the oldest books", fmt.Sprint(page, err), "[{3  1800} {199  1800} {0 c0 1990}] <nil>")
		if _, took := finish(waiting); took < time.Minute {
			s.Errorf("the waiting build has taken %v", took)
		}
	})
}

// The file has a line for each query: the cursor after its first page.
func TestRelease_7721a650_Cursors(t *testing.T) {
	queries := []table.Query{
		{Range: built.ids.Range(), Limit: 3}, {Range: built.years.Range(), Limit: 4},
		{Range: built.years.Range(), Limit: 2, Reverse: true}, {Range: built.codes.Range(), Limit: 2},
	}
	following := []string{
		"[{3  1993} {4  1990} {5 c5 1991}]", "[{5 c5 1991} {9  1991} {2  1992} {6  1992}]",
		"[{3  1993} {10 c10 1992}]", "[{5 c5 1991}]",
	}
	withLibraries(t, func(s source) {
		cursors := strings.Fields(string(read7721a650(t, "cursors.txt")))
		for i, q := range queries {
			q.Cursor = cursors[i]
			page, _, err := built.second.Page(s.Context(), s.now(), q)
			s.NoErr(err)
			equal(t, "the page after "+q.Cursor, fmt.Sprint(page), following[i])
		}
	})
}

func TestRelease_7721a650_Command(t *testing.T) {
	pd := served(t, sim.Config{}, 2)
	command(t, 0, pd, "load", file7721a650("libraries.jsonl"))
	var now []byte
	for _, name := range []string{"built", "half", "waiting", "København"} {
		now = append(now, command(t, 0, pd, "table", `("`+name+`", "id")`, "--json")...)
	}
	covers(t, now, read7721a650(t, "indexes.json"))
	command(t, 0, pd, "table", "drop-index", `("half", "id")`, `("half", "year")`, "--yes")
	command(t, 1, pd, "table", "drop-index", `("half", "id")`, `("half", "year")`, "--yes")
	equal(t, "the indexes that are left", len(objects(t, command(t, 0, pd, "table", `("half", "id")`, "--json"))), 1)
}

// The modes of a run keep their names.
func TestRelease_7721a650_Words(t *testing.T) {
	const words = "seed 0xb\nruntime seeded\nlocks yield\nsignals delayed\nhost-close 0=1\n"
	tr, err := simtest.ReadTranscript(file7721a650("words.log"))
	ok(t, err)
	if !strings.HasSuffix(tr.String(), words) || tr.Len() != 1 {
		t.Errorf("%d decisions:\n%s", tr.Len(), tr)
	}
}
