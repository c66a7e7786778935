package stored

// The files of release e0a78944, in the folder of that name: transcripts with a split inside a request
// and of thorough searches, and folders and copies whose records of defects have each kind of entry.

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app/backup"
	"github.com/tikvx/tikvx/app/lease"
)

func fileE0a78944(name string) string { return file(filepath.Join("e0a78944", name)) }

func copyE0a78944(t *testing.T, name string) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "copy")
	ok(t, os.CopyFS(dir, os.DirFS(fileE0a78944(name))))
	return dir
}

// transcriptE0a78944 reads a file, whose text must be what is written again.
func transcriptE0a78944(t *testing.T, name string) *simtest.Transcript {
	t.Helper()
	tr, err := simtest.ReadTranscript(fileE0a78944(name))
	ok(t, err)
	return transcript(t, filepath.Join("e0a78944", name), tr.Seed, tr.Len())
}

// A transcript with each new setting and site: they keep their names.
func TestRelease_e0a78944_Words(t *testing.T) {
	text, err := os.ReadFile(fileE0a78944("words.log"))
	ok(t, err)
	tr, err := simtest.ParseTranscript(string(text))
	ok(t, err)
	settings := func(text string) string {
		isComment := func(line string) bool { return strings.HasPrefix(line, "#") }
		return fmt.Sprint(slices.DeleteFunc(strings.Split(text, "\n"), isComment))
	}
	equal(t, "the text", settings(tr.String()), settings(string(text)))
}

// A raw batch is split, and applied in part.
func TestRelease_e0a78944_SplitRequest(t *testing.T) {
	cfg := sim.Config{RawKeys: true, Faults: sim.FaultsOf(sim.FaultSplit, sim.FaultCutOff)}
	test := func(w *simtest.World, db *tikvx.Client) {
		a, b := []byte("a"), []byte("b")
		w.Go("writer", func(ctx context.Context) error {
			_ = db.Raw().BatchPut(ctx, []tikvx.KV{{Key: a, Value: a}, {Key: b, Value: b}})
			return nil
		})
		w.Wait()
		_, first := db.Raw().Get(w.Context(), a)
		if _, second := db.Raw().Get(w.Context(), b); (first == nil) != (second == nil) {
			w.Errorf("half a batch")
		}
	}
	r := simtest.Replay(t, cfg, transcriptE0a78944(t, "split.log"), test)
	equal(t, "a split", r.Counts[sim.FaultSplit] > 0, true)
	meets(t, "split.log", r, "half a batch", true)
}

// The transcripts of searches: with a lease's operations as steps, with its expiry, and with a hold after a call.
func TestRelease_e0a78944_Searches(t *testing.T) {
	leased := func(list string) simtest.Test {
		return func(w *simtest.World, db *tikvx.Client) {
			for _, name := range []string{"a", "b"} {
				w.Go(name, func(ctx context.Context) error {
					if l, err := lease.TryAcquire(ctx, db, []byte("lock")); err == nil {
						_ = errors.Join(add(ctx, db, "list", name), add(ctx, db, "list", name), l.Release(ctx))
					}
					return nil
				})
			}
			if w.Wait(); get(w.Context(), db, "list") == list {
				w.Errorf("the mistake")
			}
		}
	}
	cached := func(w *simtest.World, db *tikvx.Client) {
		var cache error
		w.Go("reader", func(ctx context.Context) error { _, cache = db.Get(ctx, []byte("list")); return nil })
		w.Go("writer", func(ctx context.Context) error { cache = add(ctx, db, "list", "a"); return nil })
		if w.Wait(); errors.Is(cache, tikvx.ErrNotFound) {
			w.Errorf("the mistake")
		}
	}
	for _, c := range []struct {
		name   string
		bounds sim.Bounds
		test   simtest.Test
	}{
		{"revised", sim.Bounds{AllOrders: true, Reduce: true}, leased("bbaa")},
		{"expired", sim.Bounds{Thorough: true, Reduce: true, Expiries: 1}, leased("abba")},
		{"held", sim.Bounds{Thorough: true}, cached},
	} {
		name := c.name + ".log"
		r := simtest.Replay(t, sim.Config{}, transcriptE0a78944(t, name), c.test)
		meets(t, name, r, "the mistake", c.name == "expired") // the renewals of a lease are the client's requests
	}
}

func pairsAt(t *testing.T, dir fs.FS, second int) string {
	t.Helper()
	return pairsOf(t, dir, backup.ExportOptions{At: afterNewYear(second)})
}

func matching(t *testing.T, dir, pattern string) []string {
	t.Helper()
	names, err := filepath.Glob(filepath.Join(dir, pattern))
	if len(names) == 0 {
		t.Fatalf("no %s in %s: %v", pattern, dir, err)
	}
	return names
}

// "returned" has recorded a rollback, which lost the key "b". In "forgotten" that record was damaged, and a job has
// replaced it. Neither exports the lost time unasked, also after a later job has continued it.
func TestRelease_e0a78944_Rollback(t *testing.T) {
	for _, name := range []string{"returned", "forgotten"} {
		dir, store := copyE0a78944(t, name), copyE0a78944(t, "bucket/shop")
		equal(t, name, pairsAt(t, os.DirFS(dir), 22), "mismatch")
		equal(t, name+", accepted",
			pairsOf(t, os.DirFS(dir), backup.ExportOptions{At: afterNewYear(22), AcceptMismatch: true}), "a=1;")
		opts := backup.Options{
			Every: 20 * time.Second, Copy: &backup.CopyOptions{Store: bucket(store), Name: "s3://bucket/shop"},
		}
		inKeyspace(t, "shop", func(s source) {
			s.at(80, "a", "1", "c", "later")
			s.at(100)
			p := s.backUp(dir, opts, func() { s.at(130, "d", "new") })
			if p.FolderMismatches == 0 || p.FolderGaps+p.CopyGaps != 0 || p.CopyPosition != p.Position {
				s.Errorf("%s: progress %+v", name, p)
			}
		})
		copies := copiesIn(t, store, backup.ReadOptions{}, 2)
		equal(t, name+", continued", pairsAt(t, os.DirFS(dir), 22), "mismatch")
		equal(t, name+", now", pairsOf(t, os.DirFS(dir), backup.ExportOptions{}), "a=1;c=later;d=new;")
		equal(t, "the first history", pairsAt(t, copies[0], 22), "a=1;b=lost;")
		equal(t, "the second history", pairsOf(t, copies[1], backup.ExportOptions{}), "a=1;c=later;d=new;")
	}
	dir := copyE0a78944(t, "returned")
	equal(t, "before the rollback", pairsAt(t, os.DirFS(dir), 5), "a=1;")
	command(t, 1, "backup", "status", dir)
	ok(t, os.Remove(matching(t, dir, "defects-*")[0])) // subfolder.json says that there was one
	equal(t, "without the record", pairsAt(t, os.DirFS(dir), 22), "mismatch")
}

// segmentAt returns the path of the segment that has a second.
func segmentAt(t *testing.T, dir string, second int) string {
	t.Helper()
	names := matching(t, dir, "changes-*")
	i, _ := slices.BinarySearch(names, filepath.Join(dir, fmt.Sprintf("changes-%020d", uint64(afterNewYear(second)))))
	return names[i-1]
}

// The record of "flawed" has a mismatch, a damaged segment of the folder, and a later, short one of the copy.
func TestRelease_e0a78944_Damage(t *testing.T) {
	dir, objects := copyE0a78944(t, "flawed"), matching(t, fileE0a78944("bucket/flawed"), "*")[0]
	copied := copiesIn(t, fileE0a78944("bucket/flawed"), backup.ReadOptions{}, 1)[0]
	damaged := func(dir fs.FS) (names string) {
		s, err := backup.Inspect(t.Context(), dir, backup.InspectOptions{})
		ok(t, err)
		for _, defect := range s.Damaged {
			names += defect.Name
		}
		return names
	}
	equal(t, "damaged in the folder", damaged(os.DirFS(dir)), filepath.Base(segmentAt(t, dir, 24)))
	equal(t, "damaged in the copy", damaged(copied), filepath.Base(segmentAt(t, objects, 34)))
	equal(t, "the copy of the damaged file", pairsAt(t, copied, 24), "k1=2;")

	whole, err := os.ReadFile(segmentAt(t, objects, 24))
	ok(t, errors.Join(err, os.WriteFile(segmentAt(t, dir, 24), whole, 0o644)))
	equal(t, "damaged after the repair", damaged(os.DirFS(dir)), "")
	equal(t, "the repaired folder", pairsAt(t, os.DirFS(dir), 40), "k1=3;")

	// The entry of a mismatch outlasts its marker and its base.
	later := slices.Concat(matching(t, dir, "base-*")[1:], matching(t, dir, "backup-*")[1:])
	for _, name := range append(matching(t, dir, "mismatch-*"), later...) {
		ok(t, os.Remove(name))
	}
	equal(t, "the mismatch", pairsAt(t, os.DirFS(dir), 17), "mismatch")
}

// The bucket of "outage" was down for longer than the retention. A later job still counts that gap.
func TestRelease_e0a78944_Gap(t *testing.T) {
	dir, store := copyE0a78944(t, "outage"), copyE0a78944(t, "bucket/outage")
	opts := backup.Options{
		Range: tikvx.PrefixRange([]byte("k")), Every: time.Minute, DumpEvery: 50 * time.Second, Keep: 50 * time.Second,
		Copy: &backup.CopyOptions{Store: bucket(store), Name: "s3://bucket/outage"},
	}
	withSource(t, sim.Config{}, func(s source) {
		s.at(190, "k", "2")
		s.at(220)
		if p := s.backUp(dir, opts, func() { s.at(225, "k", "3") }); p.CopyGaps != 1 || p.FolderGaps != 0 {
			s.Errorf("progress %+v", p)
		}
	})
	copied := copiesIn(t, store, backup.ReadOptions{}, 1)[0]
	equal(t, "before and after the gap", pairsAt(t, copied, 3)+pairsAt(t, copied, 222), "k=1;k=2;")
}
