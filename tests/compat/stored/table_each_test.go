package stored

// The file "table/posts.jsonl" is a dump from the version that introduced SortedEach and UniqueEach. Its table has two
// ready indexes, and the posts {1, [go, db, go], [first, 1st]}, {2, [db], [second]} and {3, [], []}.

import (
	"fmt"
	"os"
	"testing"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app/dump"
	"github.com/tikvx/tikvx/app/table"
	"github.com/tikvx/tikvx/app/tuple"
)

type blogPost struct {
	ID          int
	Tags, Slugs []string
}

var (
	postIDs   = tuple.Of1[int](tuple.New("posts").Sub("id"))
	postTags  = tuple.Of1[string](tuple.New("posts").Sub("tag"))
	postSlugs = tuple.Of1[string](tuple.New("posts").Sub("slug"))

	posts = table.New(tuple.Space(postIDs), func(p blogPost) []byte { return postIDs.Key(p.ID) },
		table.SortedEach(tuple.Space(postTags), func(p blogPost) [][]byte { return keysOfEach(postTags, p.Tags) }),
		table.UniqueEach(tuple.Space(postSlugs), func(p blogPost) [][]byte { return keysOfEach(postSlugs, p.Slugs) }))
)

func keysOfEach(space tuple.Of1[string], words []string) (keys [][]byte) {
	for _, word := range words {
		keys = append(keys, space.Key(word))
	}
	return keys
}

func TestStoredTableHasSeveralKeysForARecord(t *testing.T) {
	f, err := os.Open(file("table/posts.jsonl"))
	ok(t, err)
	defer f.Close()
	try(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		ctx := w.Context()
		_, err := dump.Load(ctx, db, f, dump.LoadOptions{})
		w.NoErr(err)
		s, err := db.Snapshot(ctx)
		w.NoErr(err)
		w.NoErr(posts.Check(ctx, s))

		var ids []int
		for p, err := range posts.Scan(ctx, s, table.Query{Range: postTags.Range()}) {
			w.NoErr(err)
			ids = append(ids, p.ID)
		}
		equal(t, "the posts with a tag", fmt.Sprint(ids), "[1 2]")
		found, err := posts.BatchGet(ctx, s, [][]byte{postSlugs.Key("1st"), postSlugs.Key("third")})
		w.NoErr(err)
		equal(t, "by slug", fmt.Sprint(found[0], found[1]), "&{1 [go db go] [first 1st]} <nil>")
		err = putRecord(w, db, posts, blogPost{ID: 3, Slugs: []string{"third", "first"}})
		equal(t, "a duplicate", table.Taken(err, tuple.Space(postSlugs)), true)

		w.NoErr(putRecord(w, db, posts, blogPost{ID: 1, Tags: []string{"db"}}))
		s, err = db.Snapshot(ctx)
		w.NoErr(err)
		w.NoErr(posts.Check(ctx, s))
	})
}
