package stored

// The files of release 186a8c80, in the folder of that name: a backup whose base has several gzip members, a compressed
// export of it, which has several too, and the transcript of a search that has resolved the locks of a killed commit.

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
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
)

func file186a8c80(name string) string { return file(filepath.Join("186a8c80", name)) }

// The folder "pages" begins with 1.3 MB. Rows cross the borders of its members, and one is longer than a member.
var pages = backup.Options{
	Range: tikvx.KeyRange{Start: []byte("page/"), End: []byte("page0")}, Every: 10 * time.Second,
}

// pagesAt returns the keys and values of that folder, in turn.
func pagesAt(second int) (texts []string) {
	for i := range 80 {
		value := strings.Repeat(fmt.Sprintf("%d ü\n", i), 1500)
		switch {
		case i == 40:
			value = strings.Repeat("long", 140_000)
		case i == 7 && second >= 5:
			value = "short"
		case i == 79 && second >= 15:
			continue
		}
		texts = append(texts, fmt.Sprintf("page/%02d", i), value)
	}
	return texts
}

func samePages(t *testing.T, what, pairs string, texts []string) {
	t.Helper()
	var want strings.Builder
	for i := 0; i < len(texts); i += 2 {
		fmt.Fprintf(&want, "%s=%s;", texts[i], texts[i+1])
	}
	equal(t, what+" has the right pairs", pairs == want.String(), true)
}

func membersOf(t *testing.T, path string) (n int) {
	t.Helper()
	zipped, err := os.ReadFile(path)
	ok(t, err)
	for rest := bytes.NewReader(zipped); rest.Len() > 0; n++ {
		member, err := gzip.NewReader(rest)
		ok(t, err)
		member.Multistream(false)
		_, err = io.Copy(io.Discard, member)
		ok(t, err)
	}
	return n
}

func TestRelease_186a8c80_Backup(t *testing.T) {
	dir := file186a8c80("pages")
	bases, err := filepath.Glob(filepath.Join(dir, "base-*"))
	ok(t, err)
	equal(t, "the members of the base", membersOf(t, bases[0]), 4)
	equal(t, "the folder", described(t, dir),
		`cluster 7000000000000000001, "page/" to "page0", 1 bases, 4 segments, damaged []: 1-24`)
	for _, second := range []int{4, 6, 16} {
		pairs := exported(t, dir, backup.ExportOptions{At: afterNewYear(second)})
		samePages(t, fmt.Sprint("second ", second), pairs, pagesAt(second))
	}
}

// A later job continues the folder without a gap, and its new base agrees with the stored one.
func TestRelease_186a8c80_BackupIsContinued(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "pages")
	ok(t, os.CopyFS(dir, os.DirFS(file186a8c80("pages"))))
	var left []tikvx.Barrier
	text, err := os.ReadFile(file186a8c80("pages-barriers.json"))
	ok(t, errors.Join(err, json.Unmarshal(text, &left)))
	withSource(t, sim.Config{}, func(s source) {
		s.at(20, pagesAt(20)...)
		s.NoErr(s.db.Admin().SetBarrier(s.Context(), left[0]))
		s.at(30, "page/80", "new") // while no job runs
		opts := pages
		opts.DumpEvery = time.Minute
		if p := s.backUp(dir, opts, func() { s.at(90) }); p.Gaps != 0 || p.Mismatches != 0 || p.Dumps != 1 {
			s.Errorf("progress %+v", p)
		}
	})
	pairs := exported(t, dir, backup.ExportOptions{At: afterNewYear(85)})
	samePages(t, "second 85", pairs, append(pagesAt(85), "page/80", "new"))
}

// A base that ends after a whole member is still a valid gzip file, and must count as damaged.
func TestRelease_186a8c80_BaseWithoutItsLastMember(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "pages")
	ok(t, os.CopyFS(dir, os.DirFS(file186a8c80("pages"))))
	bases, err := filepath.Glob(filepath.Join(dir, "base-*"))
	ok(t, err)
	zipped, err := os.ReadFile(bases[0])
	ok(t, err)
	ok(t, os.WriteFile(bases[0], zipped[:bytes.LastIndex(zipped, []byte("\x1f\x8b\x08\x00"))], 0o644))
	equal(t, "the members that are left", membersOf(t, bases[0]), 3)
	_, err = backup.Export(t.Context(), os.DirFS(dir), io.Discard, backup.ExportOptions{At: afterNewYear(6)})
	equal(t, "damaged", errors.Is(err, backup.ErrDamaged), true)
}

func TestRelease_186a8c80_Export(t *testing.T) {
	path := file186a8c80("pages-at-16.jsonl.gz")
	equal(t, "several members", membersOf(t, path) > 2, true)
	command(t, 0, "load", "--verify", path)
	zipped, err := os.ReadFile(path)
	ok(t, err)
	var pairs strings.Builder
	withSource(t, sim.Config{}, func(s source) {
		_, err := dump.Load(s.Context(), s.db, bytes.NewReader(zipped), dump.LoadOptions{})
		s.NoErr(err)
		for kv, err := range s.now().Scan(s.Context()) {
			s.NoErr(err)
			fmt.Fprintf(&pairs, "%s=%s;", kv.Key, kv.Value)
		}
	})
	samePages(t, "the export", pairs.String(), pagesAt(16))
}

// mistakenClerk takes a conflict for the sign of another sale, although only a killed commit has left it.
func mistakenClerk(w *simtest.World, db *tikvx.Client) {
	starts, runs := 0, 0
	w.Go("clerk", func(ctx context.Context) error {
		return db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
			_, err := tx.Get(ctx, []byte("seat"))
			if runs++; runs > 1 && errors.Is(err, tikvx.ErrNotFound) {
				w.Errorf("a conflict without a sale")
			}
			return tx.Put([]byte("seat"), []byte("clerk"))
		})
	})
	w.Process("kiosk", func(ctx context.Context, db *tikvx.Client) error {
		if starts++; starts > 1 {
			return nil
		}
		return db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error {
			return tx.Put([]byte("seat"), []byte("kiosk"))
		})
	})
	w.Wait()
}

func TestRelease_186a8c80_Transcript(t *testing.T) {
	stored, err := simtest.ReadTranscript(file186a8c80("resolved.log"))
	ok(t, err)
	if !strings.Contains(stored.String(), "\nlocks resolved at kills\n") {
		t.Fatalf("resolved.log is read as\n%s", stored)
	}
	// go test replays it without this line. The run does not depend on Go's runtime.
	plain, err := simtest.ParseTranscript(strings.Replace(stored.String(), "\nruntime seeded\n", "\n", 1))
	ok(t, err)
	r := simtest.Replay(t, sim.Config{}, plain, mistakenClerk)
	equal(t, "the kills", r.Counts[sim.FaultKill] == 1, true)
	meets(t, "resolved.log", r, "a conflict without a sale", true)
}
