// Package undone backs up a range, and undoes a mistake while a cache follows the range. Written against b7ad5137.
package undone

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app/backup"
	"github.com/tikvx/tikvx/app/dump"
)

var users = tikvx.PrefixRange([]byte("user/"))

// write sets keys to values, given in turn. An empty value deletes its key.
func write(w *simtest.World, db *tikvx.Client, texts ...string) tikvx.Timestamp {
	var commit tikvx.Commit
	w.NoErr(db.Update(w.Context(), func(_ context.Context, tx *tikvx.Txn) (err error) {
		for i := 0; i < len(texts) && err == nil; i += 2 {
			if texts[i+1] == "" {
				err = tx.Delete([]byte(texts[i]))
			} else {
				err = tx.Put([]byte(texts[i]), []byte(texts[i+1]))
			}
		}
		return err
	}, tikvx.ReportCommit(&commit)))
	return commit.TS
}

// cache is the guide's mirror, which stops when it has reached the present.
type cache struct {
	pairs    map[string]string
	position tikvx.Timestamp
	resets   int
}

func (c *cache) expect(w *simtest.World, db *tikvx.Client, want string) {
	now, err := db.Timestamp(w.Context())
	w.NoErr(err)
	for batch, err := range db.Follow(w.Context(), users, c.position, tikvx.WithoutPrevious()) {
		if w.NoErr(err); batch.Reset {
			c.pairs = map[string]string{}
			c.resets++
		}
		for _, change := range batch.Changes {
			if change.Deleted {
				delete(c.pairs, string(change.Key))
			} else {
				c.pairs[string(change.Key)] = string(change.Value) + string(change.Previous)
			}
		}
		if c.position = batch.Through; c.position >= now {
			break
		}
	}
	if got := fmt.Sprint(c.pairs); got != want || c.resets != 1 {
		w.Errorf("the cache has %s after %d snapshots, want %s after one", got, c.resets, want)
	}
}

func TestAMistakeIsUndone(t *testing.T) {
	dir := t.TempDir()
	cfg := sim.Config{TiKV85: true, Splits: [][]byte{[]byte("user/2")}}
	result := simtest.Try(t, cfg, 1, func(w *simtest.World, db *tikvx.Client) {
		ctx := w.Context()
		write(w, db, "user/1", "Ada", "user/2", "Bob", "visits", "1")
		var c cache
		c.expect(w, db, "map[user/1:Ada user/2:Bob]")

		running, stop := context.WithCancel(ctx)
		defer stop()
		own := w.Client("backup")
		w.Go("backup", func(context.Context) error { return backup.Run(running, own, dir, backup.Options{Range: users}) })
		time.Sleep(time.Minute)
		good := write(w, db, "user/3", "Eve")
		bad := write(w, db, "user/1", "", "user/2", "?", "user/4", "?", "visits", "2")
		stop() // writes a last segment
		w.Wait()
		c.expect(w, db, "map[user/2:? user/3:Eve user/4:?]")

		status, err := backup.Inspect(ctx, os.DirFS(dir), backup.InspectOptions{Verify: true})
		if err != nil || status.Position < bad || len(status.Intervals) != 1 || status.Dumps != 1 || status.Damaged != nil {
			w.Errorf("%+v: %v", status, err)
		}
		var file, dumped bytes.Buffer
		exported, err := backup.Export(ctx, os.DirFS(dir), &file, backup.ExportOptions{At: good})
		w.NoErr(err)
		source, err := dump.Write(ctx, db, &dumped, dump.WriteOptions{Range: users, At: good})
		if err != nil || exported.Checksum != source.Checksum || exported.Keys != 3 || exported.Header.Timestamp != good {
			w.Errorf("the export is %+v, and the dump %+v: %v", exported, source, err)
		}
		_, err = backup.Export(ctx, os.DirFS(dir), &dumped, backup.ExportOptions{At: status.Position + 1})
		if !errors.Is(err, backup.ErrGap) {
			w.Errorf("an export of the future: %v", err)
		}

		r, err := dump.Load(ctx, db, &file, dump.LoadOptions{Replace: true})
		if err != nil || r.Plan != (dump.Plan{Add: 1, Change: 1, Delete: 1}) || r.Written != 2 || r.Deleted != 1 ||
			r.Existing != 1 {
			w.Errorf("%+v: %v", r, err)
		}
		c.expect(w, db, "map[user/1:Ada user/2:Bob user/3:Eve]")
		outside, err := db.Get(ctx, []byte("visits"))
		w.NoErr(err)
		if former, err := db.SnapshotAt(r.Former).Get(ctx, []byte("user/4")); string(former)+string(outside) != "?2" {
			w.Errorf("the former value is %q, and that outside the range %q: %v", former, outside, err)
		}
	})
	for _, f := range result.Failures {
		t.Errorf("%s\n%s", f, f.Trace)
	}
}
