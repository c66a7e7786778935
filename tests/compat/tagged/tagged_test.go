// Package tagged keeps articles with tags and several slugs in a table, follows their changes, and writes from afar a
// key that many read. Written against 9f3c49d5.
package tagged

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app/table"
	"github.com/tikvx/tikvx/app/tuple"
	"github.com/tikvx/tikvx/ports"
)

type article struct {
	ID          int
	Tags, Slugs string // words
}

var (
	space = tuple.New("articles")
	ids   = tuple.Of1[int](space.Sub("id"))
	tags  = tuple.Of1[string](space.Sub("tag"))
	slugs = tuple.Of1[string](space.Sub("slug"))

	articles = table.New(tuple.Space(ids), func(a article) []byte { return ids.Key(a.ID) },
		table.SortedEach(tuple.Space(tags), func(a article) [][]byte { return keysOf(tags, a.Tags) }),
		table.UniqueEach(tuple.Space(slugs), func(a article) [][]byte { return keysOf(slugs, a.Slugs) }))
)

func keysOf(in tuple.Of1[string], words string) [][]byte {
	keys := [][]byte{nil} // which is ignored
	for word := range strings.FieldsSeq(words) {
		keys = append(keys, in.Key(word))
	}
	return keys
}

type world struct {
	*simtest.World
	db *tikvx.Client
}

func try(t *testing.T, test func(world)) {
	result := simtest.Try(t, sim.Config{}, 1, func(w *simtest.World, db *tikvx.Client) { test(world{w, db}) })
	for _, f := range result.Failures {
		t.Error(f)
	}
}

func (w world) equal(what string, got any, want string) {
	if fmt.Sprint(got) != want {
		w.Errorf("%s: %v, want %s", what, got, want)
	}
}

func (w world) now() *tikvx.Snapshot {
	s, err := w.db.Snapshot(w.Context())
	w.NoErr(err)
	return s
}

func (w world) put(all ...article) error {
	return w.db.Update(w.Context(), func(ctx context.Context, tx *tikvx.Txn) error {
		return articles.Put(ctx, tx, all...)
	})
}

func (w world) found(r tikvx.Reader, q table.Query) (list []int) {
	for a, err := range articles.Scan(w.Context(), r, q) {
		w.NoErr(err)
		list = append(list, a.ID)
	}
	return list
}

func TestTags(t *testing.T) {
	try(t, func(w world) {
		ctx := w.Context()
		w.NoErr(articles.Build(ctx, w.db, table.BuildOptions{}))
		w.NoErr(w.put(article{1, "go db go", "one first"}, article{2, "art db", "two"},
			article{3, "", ""}, article{4, "zoo", ""}))
		w.equal("one tag", w.found(w.now(), table.Query{Range: tags.With("db").Range()}), "[1 2]")
		w.equal("any tag", w.found(w.now(), table.Query{Range: tags.Range()}), "[2 1 4]")
		w.equal("backwards", w.found(w.now(), table.Query{Range: tags.Range(), Reverse: true, Limit: 2}), "[4 1]")
		w.equal("all", w.found(w.now(), table.Query{Range: ids.Range()}), "[1 2 3 4]")

		var paged []int // a page can be short, or empty, before the last
		for q, s := (table.Query{Range: tags.Range(), Limit: 1}), w.now(); ; {
			page, next, err := articles.Page(ctx, s, q)
			w.NoErr(err)
			for _, a := range page {
				paged = append(paged, a.ID)
			}
			if q.Cursor = next; next == "" {
				break
			}
		}
		w.equal("page by page", paged, "[2 1 4]")

		got, err := articles.BatchGet(ctx, w.now(),
			[][]byte{slugs.Key("first"), ids.Key(9), ids.Key(2), slugs.Key("one"), slugs.Key("six")})
		w.NoErr(err)
		w.equal("a batch", fmt.Sprint(len(got), got[0].ID, got[1], got[2].ID, got[3].ID, got[4]), "5 1 <nil> 2 1 <nil>")
		_, err = articles.BatchGet(ctx, w.now(), [][]byte{tags.Key("db")})
		w.equal("a batch by tag", errors.Is(err, tikvx.ErrMisuse), "true")

		w.equal("a slug that is taken", table.Taken(w.put(article{3, "", "three first"}), tuple.Space(slugs)), "true")
		w.NoErr(w.put(article{1, "go", "one two"}, article{2, "art db", "first"})) // a swap
		w.equal("a tag that is given up", w.found(w.now(), table.Query{Range: tags.With("db").Range()}), "[2]")

		many := article{ID: 5}
		for i := range 1000 {
			many.Tags += fmt.Sprint(" t", i)
		}
		w.NoErr(w.put(many))
		w.equal("a thousand tags", w.found(w.now(), table.Query{Range: tags.Range()}), "[2 1 5 4]")
		w.NoErr(articles.Check(ctx, w.now()))
	})
}

// A loop over more than one page changes the records that it finds.
func TestRetagging(t *testing.T) {
	try(t, func(w world) {
		var all []article
		for i := range 600 {
			all = append(all, article{ID: i, Tags: "draft"})
		}
		w.NoErr(w.put(all...))
		w.NoErr(w.db.Update(w.Context(), func(ctx context.Context, tx *tikvx.Txn) error {
			for a, err := range articles.Scan(ctx, tx, table.Query{Range: tags.With("draft").Range(), Limit: 500}) {
				if err != nil {
					return err
				}
				a.Tags = "public"
				if err := articles.Put(ctx, tx, a); err != nil {
					return err
				}
			}
			return nil
		}))
		drafts := w.found(w.now(), table.Query{Range: tags.With("draft").Range()})
		w.equal("the drafts", fmt.Sprint(len(drafts), drafts[0]), "100 500")
	})
}

func TestChanges(t *testing.T) {
	try(t, func(w world) {
		ctx := w.Context()
		since, err := w.db.Timestamp(ctx)
		w.NoErr(errors.Join(err, w.put(article{1, "go", "one"}), w.put(article{1, "db", "one"})))
		w.NoErr(w.db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
			return articles.Delete(ctx, tx, ids.Key(1))
		}))
		var seen []string
		for batch, err := range w.db.Watch(ctx, space.Range(), since) { // with the catalog and the entries
			w.NoErr(err)
			for _, c := range batch.Changes {
				before, after, err := articles.Decode(c)
				if w.NoErr(err); before != nil || after != nil {
					seen = append(seen, fmt.Sprint(before, after))
				}
			}
			if len(seen) >= 3 {
				break
			}
		}
		w.equal("the changes", seen, "[<nil> &{1 go one} &{1 go one} &{1 db one} &{1 db one} <nil>]")
		_, _, err = articles.Decode(tikvx.Change{Key: ids.Key(1), Value: []byte("?")})
		w.equal("a damaged record", errors.Is(err, table.ErrCorrupt), "true")
	})
}

// The editor is 30 ms away, and the front page is read every 10 ms.
func TestDistantEditor(t *testing.T) {
	try(t, func(w world) {
		front, editor := []byte("front"), w.Client("editor")
		w.Intercept(ports.VerbNone, func(x *sim.Exchange) {
			if x.Client == "editor" {
				x.Delay(30 * time.Millisecond)
			}
		})
		reading, stop := context.WithCancel(w.Context())
		defer stop()
		w.Go("reader", func(context.Context) error {
			for ; reading.Err() == nil; time.Sleep(10 * time.Millisecond) {
				if _, err := w.now().Get(w.Context(), front); err != nil && !errors.Is(err, tikvx.ErrNotFound) {
					return err
				}
			}
			return nil
		})
		commit := func(value string, opts ...tikvx.TxnOption) error {
			ctx, cancel := context.WithTimeout(w.Context(), 2*time.Second)
			defer cancel()
			tx, err := editor.Begin(ctx, opts...)
			w.NoErr(errors.Join(err, tx.Put(front, []byte(value))))
			_, err = tx.Commit(ctx)
			return err
		}
		w.NoErr(commit("blocking", tikvx.BlockReaders()))
		w.NoErr(commit("locking", tikvx.BlockReaders(), tikvx.Pessimistic()))
		want := "plain" // a plain commit may be starved, but knows its outcome
		if err := commit(want); err != nil {
			want = "locking"
			w.equal("a starved commit",
				tikvx.OutcomeOf(err) == tikvx.Aborted && errors.Is(err, tikvx.ErrUnavailable), "true")
		}
		value, err := w.db.Get(w.Context(), front)
		w.equal("the front page", fmt.Sprintf("%s %v", value, err), want+" <nil>")
		w.NoErr(editor.Update(w.Context(), func(_ context.Context, tx *tikvx.Txn) error {
			return tx.Put(front, []byte("updated"))
		}))
		stop()
		w.Wait()
	})
}
