package stored

// The files of release 9f3c49d5, in the folder of that name: a dump of three tables whose records have several keys in
// an index, what the command has printed about them, the cursors of their pages, and the transcripts of subtests.

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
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

func file9f3c49d5(name string) string { return file(filepath.Join("9f3c49d5", name)) }

func read9f3c49d5(t *testing.T, name string) []byte {
	t.Helper()
	text, err := os.ReadFile(file9f3c49d5(name))
	ok(t, err)
	return text
}

type photo struct {
	ID           int
	Tags, Labels []string `json:",omitempty"`
}

// An album is one tenant's table. Its first release has a unique index of labels, and its second adds an index of tags.
type album struct {
	ids           tuple.Of1[int]
	tags, labels  tuple.Of1[string]
	first, second *table.Table[photo]
}

func newAlbum(name string) (a album) {
	space := tuple.New(name)
	a.ids = tuple.Of1[int](space.Sub("id"))
	a.tags, a.labels = tuple.Of1[string](space.Sub("tag")), tuple.Of1[string](space.Sub("label"))
	each := func(in tuple.Of1[string], words []string) (keys [][]byte) {
		for _, word := range words {
			keys = append(keys, in.Key(word))
		}
		return keys
	}
	key := func(p photo) []byte { return a.ids.Key(p.ID) }
	byLabel := table.UniqueEach(tuple.Space(a.labels), func(p photo) [][]byte { return each(a.labels, p.Labels) })
	byTag := table.SortedEach(tuple.Space(a.tags), func(p photo) [][]byte { return each(a.tags, p.Tags) }).Later()
	a.first, a.second = table.New(tuple.Space(a.ids), key, byLabel), table.New(tuple.Space(a.ids), key, byLabel, byTag)
	return a
}

// The index of tags is ready in the first album, which has 8 photos. In the second, its build has stopped among 140
// records. In the third, its repair has stopped among the entries of 70 records, before a stray one. Both positions
// have an end. Each photo has two tags, and the first has one of them twice. Only the first four have labels.
var readyAlbum, halfAlbum, mendedAlbum = newAlbum("ready"), newAlbum("half"), newAlbum("mended")

func mount(s source, in *table.Table[photo], all ...photo) error {
	return s.db.Update(s.Context(), func(ctx context.Context, tx *tikvx.Txn) error { return in.Put(ctx, tx, all...) })
}

func (a album) found(s source, q table.Query) (ids []int) {
	for p, err := range a.second.Scan(s.Context(), s.now(), q) {
		s.NoErr(err)
		ids = append(ids, p.ID)
	}
	return ids
}

func withAlbums(t *testing.T, test func(source)) {
	text := read9f3c49d5(t, "albums.jsonl")
	withSource(t, sim.Config{}, func(s source) {
		_, err := dump.Load(s.Context(), s.db, bytes.NewReader(text), dump.LoadOptions{})
		s.NoErr(err)
		test(s)
	})
}

func TestRelease_9f3c49d5_Tables(t *testing.T) {
	withAlbums(t, func(s source) {
		ctx, a := s.Context(), readyAlbum
		s.NoErr(a.second.Check(ctx, s.now()))
		equal(t, "by the sea", fmt.Sprint(a.found(s, table.Query{Range: a.tags.With("sea").Range()})), "[0 2 4 6]")
		equal(t, "with any tag", fmt.Sprint(a.found(s, table.Query{Range: a.tags.Range()})), "[0 3 6 1 4 7 5 2]")
		for _, a := range []album{readyAlbum, halfAlbum, mendedAlbum} {
			keys := [][]byte{a.labels.Key("a2"), a.labels.Key("c2"), a.labels.Key("b2")}
			found, err := a.second.BatchGet(ctx, s.now(), keys)
			s.NoErr(err)
			equal(t, "by label", fmt.Sprint(found[0], found[1], found[2].ID), "&{2 [sea owl] [b2 a2]} <nil> 2")
			err = mount(s, a.second, photo{ID: 7, Labels: []string{"new", "b3"}})
			equal(t, "a duplicate", table.Taken(err, tuple.Space(a.labels)), true)
			equal(t, "the first release", errors.Is(mount(s, a.first, photo{ID: 7}), table.ErrOutdated), true)
		}
		s.NoErr(mount(s, a.second, photo{ID: 0, Tags: []string{"cat"}, Labels: []string{"a0"}},
			photo{ID: 7, Labels: []string{"b0"}}))
		s.NoErr(a.second.Check(ctx, s.now())) // the stored entries that these two have given up are gone
		_, _, err := halfAlbum.second.Page(ctx, s.now(), table.Query{Range: halfAlbum.tags.Range(), Limit: 1})
		equal(t, "an index that is not ready", errors.Is(err, table.ErrNotReady), true)
	})
}

// A later release continues the build and the repair. It needs no further wait, and examines nothing again.
func TestRelease_9f3c49d5_BuildsAreContinued(t *testing.T) {
	withAlbums(t, func(s source) {
		finish := func(a album, atMost int) {
			began, examined := time.Now(), 0
			count := func(p table.Progress) { examined = p.Examined }
			s.NoErr(a.second.Build(s.Context(), s.db, table.BuildOptions{OnProgress: count}))
			s.NoErr(a.second.Check(s.Context(), s.now()))
			if took := time.Since(began); examined > atMost || took > 30*time.Second {
				s.Errorf("a continued build has examined %d keys in %v", examined, took)
			}
		}
		rare := []string{"bat"} // before the position, between it and its end, and after the end
		s.NoErr(mount(s, halfAlbum.second,
			photo{ID: 5, Tags: rare}, photo{ID: 135, Tags: rare}, photo{ID: 500, Tags: rare}))
		finish(halfAlbum, 13)
		bats := halfAlbum.found(s, table.Query{Range: halfAlbum.tags.With("bat").Range()})
		equal(t, "the bats", fmt.Sprint(bats), "[5 135 500]")
		equal(t, "all photos", len(halfAlbum.found(s, table.Query{Range: halfAlbum.tags.Range()})), 141)

		equal(t, "before the repair", errors.Is(mendedAlbum.second.Check(s.Context(), s.now()), table.ErrCorrupt), true)
		finish(mendedAlbum, 13+70)
	})
}

// The file has a line for each query: the cursor after its first page. No record of that page comes again.
func TestRelease_9f3c49d5_Cursors(t *testing.T) {
	a := readyAlbum
	queries := []table.Query{
		{Range: a.tags.Range(), Limit: 4}, {Range: a.tags.Range(), Limit: 3, Reverse: true},
		{Range: a.labels.Range(), Limit: 3},
	}
	following := []string{"[4 7 5 2]", "[0 5 7 3 1]", "[3]"}
	withAlbums(t, func(s source) {
		cursors := strings.Fields(string(read9f3c49d5(t, "cursors.txt")))
		for i, q := range queries {
			q.Cursor, q.Limit = cursors[i], 0
			equal(t, "the records after "+q.Cursor, fmt.Sprint(a.found(s, q)), following[i])
		}
	})
}

func TestRelease_9f3c49d5_Command(t *testing.T) {
	pd := served(t, sim.Config{}, 2)
	command(t, 0, pd, "load", file9f3c49d5("albums.jsonl"))
	var now []byte
	for _, name := range []string{"ready", "half", "mended"} {
		now = append(now, command(t, 0, pd, "table", `("`+name+`", "id")`, "--json")...)
	}
	covers(t, now, read9f3c49d5(t, "indexes.json"))
}

// copyTranscripts copies the stored transcripts to testdata/sim in a new working directory. cmd/simtest has written
// them, so they name their architecture.
func copyTranscripts(t *testing.T) {
	stored, err := filepath.Abs(file9f3c49d5("sim"))
	ok(t, err)
	t.Chdir(t.TempDir())
	sims := filepath.Join("testdata", "sim")
	ok(t, os.CopyFS(sims, os.DirFS(stored)))
	ok(t, filepath.WalkDir(sims, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		tr, err := simtest.ReadTranscript(path)
		ok(t, err)
		if !strings.Contains(tr.String(), "\nruntime seeded\n") ||
			!strings.Contains(tr.String(), "\narchitecture amd64\n") {
			t.Errorf("%s is read as\n%s", path, tr)
		}
		text, err := os.ReadFile(path)
		ok(t, err)
		// go test replays the copy without this line. The test's choice does not depend on Go's runtime.
		return os.WriteFile(path, bytes.Replace(text, []byte("\nruntime seeded\n"), []byte("\n"), 1), 0o644)
	}))
}

// Each subtest replays its own file and no other, although its name is no portable file name. Only the file of the
// n-th has a seed from 1000 n, and opens door n. The release has named the files' folder after this test, which must
// therefore keep its name.
func TestTwelfthTranscripts(t *testing.T) {
	copyTranscripts(t)
	for i, name := range []string{"floor:1", "aux", "notes.log", "Hall", "hall"} {
		t.Run(name, func(t *testing.T) {
			own, replayed := i+1, false
			simtest.Run(t, sim.Config{}, func(w *simtest.World, _ *tikvx.Client) {
				door := 0
				w.Go("guest", func(context.Context) error {
					door = w.Choose(6)
					return nil
				})
				w.Wait()
				switch {
				case w.Seed() < 1000:
				case door != own || w.Seed()/1000 != uint64(own):
					w.Errorf("seed %d opens door %d", w.Seed(), door)
				default:
					replayed = true
				}
			})
			if !replayed {
				t.Error("the transcript was not replayed")
			}
		})
	}
}
