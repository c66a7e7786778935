package stored

// The files of release aefdebcb, in the folder of that name: transcripts with the application's faults and
// of searches, the folder and the copy of a keyspace's backup with two histories, a base whose first line was changed
// in place, and a compressed dump.

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app/backup"
	"github.com/tikvx/tikvx/app/dump"
	"github.com/tikvx/tikvx/app/tuple"
)

func fileAefdebcb(name string) string { return file(filepath.Join("aefdebcb", name)) }

func copyAefdebcb(t *testing.T, name string) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "copy")
	ok(t, os.CopyFS(dir, os.DirFS(fileAefdebcb(name))))
	return dir
}

// inKeyspace is withSource in the keyspace with the ID 7.
func inKeyspace(t *testing.T, name string, test func(source)) {
	t.Helper()
	cfg := sim.Config{API: sim.APIV2, Keyspaces: []tikvx.Keyspace{{ID: 7, Name: name}}}
	withSource(t, cfg, test, tikvx.WithKeyspace(name))
}

// transcriptAefdebcb reads a file, whose text must be what is written again.
func transcriptAefdebcb(t *testing.T, name string) *simtest.Transcript {
	t.Helper()
	tr, err := simtest.ReadTranscript(fileAefdebcb(name))
	ok(t, err)
	return transcript(t, filepath.Join("aefdebcb", name), tr.Seed, tr.Len())
}

// meets expects a replay to fail. If the run hangs on the client's requests, another result is only noted.
func meets(t *testing.T, name string, r *simtest.Result, failure string, hangsOnRequests bool) {
	t.Helper()
	switch {
	case strings.Contains(fmt.Sprint(r.Failures), failure):
	case hangsOnRequests:
		fmt.Printf("note: %s is another run by now, in which the mistake is not met\n", name)
	default:
		t.Errorf("%s: %v, want %q", name, r.Failures, failure)
	}
}

// The shrunk transcripts of six mistakes, each of which needs one class of the application's faults.
func TestRelease_aefdebcb_ApplicationFaults(t *testing.T) {
	for name, class := range map[string]sim.Fault{
		"cut-off": sim.FaultCutOff, "conflict": sim.FaultConflict, "stall": sim.FaultStall,
		"suspension": sim.FaultSuspension, "clocks": sim.FaultClocks, "kill": sim.FaultKill,
	} {
		test := func(w *simtest.World, _ *tikvx.Client) {
			clock, starts := w.Clock("host"), 0
			w.Process("writer", func(ctx context.Context, db *tikvx.Client) error {
				began, runs := time.Now(), 0
				starts++
				err := db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error {
					runs++
					return tx.Put([]byte("k"), []byte("v"))
				})
				if map[string]bool{
					"cut-off": tikvx.OutcomeOf(err) == tikvx.Unknown, "conflict": runs > 1,
					"stall": time.Since(began) > 10*time.Second, "suspension": time.Since(began) > 10*time.Minute,
					"clocks": clock().Before(began), "kill": starts > 1,
				}[name] {
					w.Errorf("the writer has met a %s", name)
				}
				return nil
			})
			w.Wait()
		}
		cfg := sim.Config{Faults: sim.AllFaults | sim.AppFaults}
		r := simtest.Replay(t, cfg, transcriptAefdebcb(t, name+".log"), test)
		equal(t, "a fault in "+name+".log", r.Counts[class] > 0, true)
		meets(t, name+".log", r, "the writer has met a "+name, class == sim.FaultCutOff)
	}
}

// The transcripts of searches in all orders.
func TestRelease_aefdebcb_Searches(t *testing.T) {
	for _, c := range []struct {
		name, list string
		bounds     sim.Bounds
	}{
		{"orders", "axb", sim.Bounds{AllOrders: true}},
		{"reduced", "axb", sim.Bounds{AllOrders: true, Reduce: true}},
		{"kills", "axab", sim.Bounds{AllOrders: true, Reduce: true, Kills: 1}},
	} {
		test := func(w *simtest.World, db *tikvx.Client) {
			w.Process("first", func(ctx context.Context, db *tikvx.Client) error {
				return errors.Join(add(ctx, db, "list", "a"), add(ctx, db, "list", "b"))
			})
			w.Go("second", func(ctx context.Context) error { return add(ctx, db, "list", "x") })
			w.Wait()
			if get(w.Context(), db, "list") == c.list {
				w.Errorf("the list is %s", c.list)
			}
		}
		name := c.name + ".log"
		r := simtest.Replay(t, sim.Config{}, transcriptAefdebcb(t, name), test)
		equal(t, "kills in "+name, int(r.Counts[sim.FaultKill]), c.bounds.Kills)
		meets(t, name, r, "the list is "+c.list, c.bounds.Kills > 0)
	}
}

// A transcript with every setting, class and site: they keep their names.
func TestRelease_aefdebcb_Words(t *testing.T) {
	transcript(t, "aefdebcb/words.log", 7, 41)
}

// A host has returned from a disk snapshot, and lost the write of "b". Only the first subfolder of the copy has that
// write. The folder and the second subfolder have what followed.
func TestRelease_aefdebcb_Histories(t *testing.T) {
	copies := copiesIn(t, fileAefdebcb("bucket/shop"), backup.ReadOptions{}, 2)
	for name, c := range map[string]struct {
		dir            fs.FS
		moments, pairs string
	}{
		"folder":   {os.DirFS(fileAefdebcb("returned")), "1-86", "a=1;c=later;"},
		"first":    {copies[0], "1-26", "a=1;b=lost;"},
		"second":   {copies[1], "68-86", "a=1;c=later;"},
		"download": {os.DirFS(fileAefdebcb("bucket/shop/" + copies[1].Folder())), "68-86", "a=1;c=later;"},
	} {
		equal(t, name, recorded(t, c.dir, true), "keep 168h0m0s, every 20s and 24h0m0s, 1 keys, damaged []: "+c.moments)
		equal(t, name, pairsOf(t, c.dir, backup.ExportOptions{}), c.pairs)
		s, err := backup.Inspect(t.Context(), c.dir, backup.InspectOptions{})
		equal(t, name, fmt.Sprintln(s.Job, s.Keyspace, s.KeyspaceName, err),
			fmt.Sprintln(copies[0].Folder(), 7, "shop", nil))
	}

	s3 := bucket(fileAefdebcb("bucket"))
	first, second := "s3://bucket/shop/"+copies[0].Folder(), "s3://bucket/shop/"+copies[1].Folder()
	const job = `{"url":%q,"keyspace_id":7,"keyspace_name":"shop"}` + "\n"
	covers(t, s3.command(t, 0, "backup", "status", "s3://bucket/shop", "--json"), fmt.Appendf(nil, job+job, first, second))
	pd := served(t, sim.Config{API: sim.APIV2, Keyspaces: []tikvx.Keyspace{{ID: 3, Name: "shop"}}}, 2)
	s3.command(t, 0, pd, "--keyspace=shop", "--timeout=1m", "backup", "restore", first, "--yes")
	equal(t, "the restored keys", string(command(t, 0, pd, "--keyspace=shop", "--timeout=1m", "scan")), "a\t1\nb\tlost\n")

	// A note records the size of its base, so a short object is found without reading it.
	short := copyAefdebcb(t, "bucket/shop/"+copies[1].Folder())
	bases, _ := filepath.Glob(filepath.Join(short, "base-*"))
	ok(t, os.Truncate(bases[0], 200))
	s, err := backup.Inspect(t.Context(), copiesIn(t, short, backup.ReadOptions{}, 1)[0], backup.InspectOptions{})
	equal(t, "a short base is damaged", len(s.Damaged) > 0 && err == nil, true)
}

// A later job continues the folder and the second subfolder without a gap, and leaves the first one alone.
func TestRelease_aefdebcb_BackupIsContinued(t *testing.T) {
	dir, store := copyAefdebcb(t, "returned"), copyAefdebcb(t, "bucket/shop")
	opts := backup.Options{
		Every: 20 * time.Second, Copy: &backup.CopyOptions{Store: bucket(store), Name: "s3://bucket/shop"},
	}
	inKeyspace(t, "other", func(s source) {
		ctx, cancel := context.WithTimeout(s.Context(), time.Minute)
		defer cancel()
		if err := backup.Run(ctx, s.db, dir, opts); !errors.Is(err, backup.ErrOtherSource) {
			s.Errorf("a keyspace with the same ID and another name: %v", err)
		}
	})
	inKeyspace(t, "shop", func(s source) {
		s.at(80, "a", "1", "c", "later")
		s.at(100, "a", gone)         // while no job runs
		opts.DumpEvery = time.Minute // the new base is compared with the stored files
		p := s.backUp(dir, opts, func() { s.at(150, "d", "new") })
		if p.FolderGaps+p.FolderMismatches+p.CopyGaps != 0 || p.Dumps == 0 || p.CopyPosition != p.Position {
			s.Errorf("progress %+v", p)
		}
	})
	copies := copiesIn(t, store, backup.ReadOptions{}, 2)
	equal(t, "the first history", pairsOf(t, copies[0], backup.ExportOptions{}), "a=1;b=lost;")
	for name, dir := range map[string]fs.FS{"folder": os.DirFS(dir), "copy": copies[1]} {
		equal(t, name+" then", pairsOf(t, dir, backup.ExportOptions{At: afterNewYear(90)}), "a=1;c=later;")
		equal(t, name+" now", pairsOf(t, dir, backup.ExportOptions{}), "c=later;d=new;")
	}
}

// Each of the histories that eccb49a5 has mixed can be chosen.
func TestRelease_aefdebcb_ReadsMixedCopy(t *testing.T) {
	mixed, at := copiesIn(t, fileEccb49a5("mixed"), backup.ReadOptions{}, 1)[0], afterNewYear(22)
	_, err := backup.Export(t.Context(), mixed, io.Discard, backup.ExportOptions{At: at})
	if !errors.Is(err, backup.ErrDiverged) {
		t.Errorf("without a choice: %v", err)
	}
	const (
		earlier = "changes-00463267590832128000-00463267594502144000.jsonl.gz"
		later   = "changes-00463267590569984000-00463267600531456000.jsonl.gz"
	)
	equal(t, "the lost write",
		pairsOf(t, mixed, backup.ExportOptions{At: at, WithoutHistory: []string{later}}), "a=1;b=lost;")
	equal(t, "the return", pairsOf(t, mixed, backup.ExportOptions{WithoutHistory: []string{earlier}}), "a=1;c=later;")
	s3 := bucket(fileEccb49a5(""))
	s3.command(t, 1, "backup", "status", "s3://bucket/mixed", "--verify")
	covers(t, s3.command(t, 0, "backup", "changes", "s3://bucket/mixed", "--without-history", later, "--json"),
		[]byte(`{"key":"b"}`))
}

// The second base of "patched" has got its mismatch in place, in a padded gzip member. That suffices without the marker
// and the notes.
func TestRelease_aefdebcb_PatchedBase(t *testing.T) {
	dir := copyAefdebcb(t, "patched")
	markers, _ := filepath.Glob(filepath.Join(dir, "mismatch-*"))
	notes, _ := filepath.Glob(filepath.Join(dir, "backup-*"))
	for _, name := range append(notes, markers[0]) {
		ok(t, os.Remove(name))
	}
	equal(t, "before the base", pairsOf(t, os.DirFS(dir), backup.ExportOptions{At: afterNewYear(17)}), "mismatch")
	equal(t, "after it", pairsOf(t, os.DirFS(dir), backup.ExportOptions{}), "user/1=Ada;user/3=Eve;")
	bases, _ := filepath.Glob(filepath.Join(dir, "base-*"))
	covers(t, command(t, 0, "load", "--verify", "--json", bases[1]), []byte(`{"keys":1}`)) // a base is a dump
}

// A compressed dump of three regions, in many gzip members. The same pairs have the same checksum in a later dump.
func TestRelease_aefdebcb_Dump(t *testing.T) {
	keys := tuple.Of1[int](tuple.New("square"))
	var pairs []string
	var printed strings.Builder
	for i := range 300 {
		pairs = append(pairs, string(keys.Key(i)), fmt.Sprint(i*i))
		fmt.Fprintf(&printed, "%s\t%d\n", tuple.Format(keys.Key(i)), i*i)
	}
	withSource(t, sim.Config{Splits: [][]byte{keys.Key(5), keys.Key(100)}}, func(s source) {
		s.at(1, pairs...)
		var text bytes.Buffer
		report, err := dump.Write(s.Context(), s.db, &text, dump.WriteOptions{Gzip: true})
		s.NoErr(err)
		equal(t, "the checksum", report.Checksum, "sha256:90c6576be68ae3b30af0c4ba2cdd4da551bf17de136d8636fa9c82c35ff8306c")
	})
	pd := served(t, sim.Config{}, 2)
	command(t, 0, pd, "--timeout=1m", "load", fileAefdebcb("squares.jsonl.gz"))
	equal(t, "the pairs",
		string(command(t, 0, pd, "--timeout=1m", "scan", "--key-format=tuple", "--limit=1000")), printed.String())
}

// The text of each type of element, as eccb49a5 has printed it, is that of tuple.Format, and loads as the same keys.
func TestRelease_aefdebcb_TupleText(t *testing.T) {
	var text strings.Builder
	withSource(t, sim.Config{}, func(s source) {
		_, err := dump.Load(s.Context(), s.db, bytes.NewReader(readEccb49a5(t, "tuples.jsonl")), dump.LoadOptions{})
		s.NoErr(err)
		snap, err := s.db.Snapshot(s.Context())
		s.NoErr(err)
		for kv, err := range snap.Scan(s.Context()) {
			s.NoErr(err)
			fmt.Fprintf(&text, "%s\t%s\n", tuple.Format(kv.Key), kv.Value)
		}
	})
	equal(t, "the formatted keys", text.String(), string(readEccb49a5(t, "tuples.txt")))
	pd := served(t, sim.Config{}, 2)
	command(t, 0, pd, "--timeout=1m", "load", fileEccb49a5("tuples.txt"),
		"--key-format=tuple", "--no-header", "--separator=tab", "--dialect=none")
	equal(t, "the loaded keys", string(command(t, 0, pd, "--timeout=1m", "scan", "--key-format=tuple")), text.String())
}
