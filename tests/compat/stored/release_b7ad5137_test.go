package stored

// The files of release b7ad5137, in the folder of that name: three folders of continuous backups, what PD
// and the exports had of the first, the records of leases, and a fault script.

import (
	"bytes"
	"context"
	"encoding/json"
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
	"github.com/tikvx/tikvx/app/backup"
	"github.com/tikvx/tikvx/app/dump"
	"github.com/tikvx/tikvx/app/lease"
)

// newYear is when the clusters of these files began.
var newYear = time.Date(2026, time.January, 1, 0, 0, 0, 0, time.UTC)

// afterNewYear returns the timestamp that lies so many seconds after newYear.
func afterNewYear(seconds int) tikvx.Timestamp {
	return tikvx.TimestampAt(newYear.Add(time.Duration(seconds) * time.Second))
}

func fileB7ad5137(name string) string { return file(filepath.Join("b7ad5137", name)) }

func readB7ad5137(t *testing.T, name string) []byte {
	t.Helper()
	text, err := os.ReadFile(fileB7ad5137(name))
	ok(t, err)
	return text
}

// gone is the value that makes a source delete its key.
const gone = "(gone)"

// source is a cluster that began at newYear.
type source struct {
	*simtest.World
	db *tikvx.Client
}

func withSource(t *testing.T, cfg sim.Config, test func(source), opts ...tikvx.ClientOption) {
	t.Helper()
	cfg.Epoch, cfg.ClusterID = newYear.UnixMilli(), 7000000000000000001
	try(t, cfg, func(w *simtest.World, _ *tikvx.Client) {
		test(source{w, w.Client("source", append(opts, tikvx.WithEmptyValues())...)})
	})
}

// at waits for a second after newYear, and then writes keys and values, given in turn, in one transaction.
func (s source) at(second int, texts ...string) {
	now, err := s.db.Timestamp(s.Context())
	s.NoErr(err)
	time.Sleep(afterNewYear(second).Time().Sub(now.Time()))
	s.NoErr(s.db.Update(s.Context(), func(_ context.Context, tx *tikvx.Txn) (err error) {
		for i := 0; i < len(texts) && err == nil; i += 2 {
			if texts[i+1] == gone {
				err = tx.Delete([]byte(texts[i]))
			} else {
				err = tx.Put([]byte(texts[i]), []byte(texts[i+1]))
			}
		}
		return err
	}))
}

// backUp runs a backup for as long as work takes, and returns its last progress.
func (s source) backUp(dir string, opts backup.Options, work func()) (last backup.Progress) {
	opts.OnProgress = func(p backup.Progress) { last = p }
	running, stop := context.WithCancel(s.Context())
	defer stop()
	done := make(chan error, 1)
	go func() { done <- backup.Run(running, s.db, dir, opts) }()
	work()
	stop()
	s.NoErr(<-done)
	return last
}

func (s source) barriers() []tikvx.Barrier {
	state, err := s.db.Admin().GCState(s.Context())
	s.NoErr(err)
	return state.Barriers
}

// described returns what a folder can restore, in seconds after newYear.
func described(t *testing.T, dir string) string {
	t.Helper()
	s, err := backup.Inspect(t.Context(), os.DirFS(dir), backup.InspectOptions{Verify: true})
	ok(t, err)
	text := fmt.Sprintf("cluster %d, %q to %q, %d bases, %d segments, damaged %v:", s.Cluster, s.Range.Start, s.Range.End,
		s.Dumps, s.Segments, s.Damaged)
	for _, i := range s.Intervals {
		text += fmt.Sprintf(" %d-%d", i.From.Time().Unix()-newYear.Unix(), i.Through.Time().Unix()-newYear.Unix())
		if i.Mismatch {
			text += " (mismatch)"
		}
	}
	return text
}

// exported returns the pairs of a moment, as a cluster has them after a restore, or why there are none.
func exported(t *testing.T, dir string, opts backup.ExportOptions) (pairs string) {
	t.Helper()
	var text bytes.Buffer
	switch _, err := backup.Export(t.Context(), os.DirFS(dir), &text, opts); {
	case errors.Is(err, backup.ErrGap):
		return "gap"
	case errors.Is(err, backup.ErrMismatch):
		return "mismatch"
	default:
		ok(t, err)
	}
	withSource(t, sim.Config{}, func(s source) {
		_, err := dump.Load(s.Context(), s.db, &text, dump.LoadOptions{Replace: true})
		s.NoErr(err)
		snap, err := s.db.Snapshot(s.Context())
		s.NoErr(err)
		for kv, err := range snap.Scan(s.Context()) {
			s.NoErr(err)
			pairs += fmt.Sprintf("%s=%s;", kv.Key, kv.Value)
		}
	})
	return pairs
}

func hasMoments(t *testing.T, dir string, moments map[int]string) {
	t.Helper()
	for second, want := range moments {
		got := exported(t, dir, backup.ExportOptions{At: afterNewYear(second), AcceptEarlier: true})
		what := fmt.Sprintf("%s at second %d", filepath.Base(dir), second)
		equal(t, what, fmt.Sprintf("%q", got), fmt.Sprintf("%q", want))
	}
}

func copyFolder(t *testing.T, name string) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), name)
	ok(t, os.CopyFS(dir, os.DirFS(fileB7ad5137(name))))
	return dir
}

// The folder "items" has two bases and exact segments, with all that JSON escapes, bytes that are no text, and an
// empty value.
var (
	items = backup.Options{
		Range: tikvx.KeyRange{Start: []byte("item/"), End: []byte("item0\xff")}, Every: 10 * time.Second,
	}
	escapes     = "tab\tline\r\n\"\\<&> \x00 \u2028 grüß 😀"
	itemMoments = map[int]string{
		0:  "gap",
		4:  "item/a=1;item/b=2;",
		17: "item/a=" + escapes + ";item/c=;item/\xff=\x00\xfe;", // inside a segment, between two commits
		40: "item/a=last;item/b=again;item/c=;",
		99: "gap",
	}
)

func TestRelease_b7ad5137_Backup(t *testing.T) {
	dir := fileB7ad5137("items")
	equal(t, "the folder", described(t, dir),
		`cluster 7000000000000000001, "item/" to "item0\xff", 2 bases, 6 segments, damaged []: 1-44`)
	hasMoments(t, dir, itemMoments)
	for _, second := range []int{4, 17, 40} {
		name := fmt.Sprintf("items-at-%d.jsonl", second)
		now := command(t, 0, "backup", "export", dir, "--at", fmt.Sprint(uint64(afterNewYear(second))))
		_, rows, _ := bytes.Cut(readB7ad5137(t, name), []byte("\n")) // a later version may write another first line
		_, now, _ = bytes.Cut(now, []byte("\n"))
		covers(t, now, rows)
		command(t, 0, "load", "--verify", fileB7ad5137(name))
	}

	// The older base with all segments has the newest moment too, and so has the newer base without the files
	// before it.
	bases, _ := filepath.Glob(filepath.Join(dir, "base-*"))
	for _, base := range bases {
		dir := copyFolder(t, "items")
		ok(t, os.Remove(filepath.Join(dir, filepath.Base(base))))
		equal(t, "without "+filepath.Base(base), exported(t, dir, backup.ExportOptions{}), itemMoments[40])
	}
}

// A later job continues the folder without a gap: with the barrier that the release has left in PD, and after that
// has expired.
func TestRelease_b7ad5137_BackupIsContinued(t *testing.T) {
	var left []tikvx.Barrier
	ok(t, json.Unmarshal(readB7ad5137(t, "items-barriers.json"), &left))
	for _, barriers := range [][]tikvx.Barrier{left, nil} {
		dir := copyFolder(t, "items")
		withSource(t, sim.Config{}, func(s source) {
			s.at(40, "item/a", "last", "item/b", "again", "item/c", "")
			s.at(60, "item/c", gone) // while no job runs
			for _, b := range barriers {
				s.NoErr(s.db.Admin().SetBarrier(s.Context(), b))
			}
			opts := items
			opts.DumpEvery = time.Minute // the new base is compared with the stored files
			p := s.backUp(dir, opts, func() {
				s.at(70, "item/d", "new")
				s.at(120)
			})
			now := s.barriers()
			if p.Gaps != 0 || p.Mismatches != 0 || p.Dumps != 1 ||
				len(now) != 1 || now[0].Name != left[0].Name || now[0].TS != p.Position {
				s.Errorf("progress %+v, barriers %+v", p, now)
			}
		})
		hasMoments(t, dir, map[int]string{
			4: itemMoments[4], 17: itemMoments[17], 55: itemMoments[40],
			65: "item/a=last;item/b=again;", 115: "item/a=last;item/b=again;item/d=new;",
		})
	}
}

// The folder "troubled" is of a whole cluster, so its segments are not exact. It has a mismatch, a gap, and a base
// that is unchecked because a segment was away.
func TestRelease_b7ad5137_TroubledBackup(t *testing.T) {
	dir := fileB7ad5137("troubled")
	equal(t, "the folder", described(t, dir),
		`cluster 7000000000000000001, "" to "", 4 bases, 8 segments, damaged []: 1-1 1-20 (mismatch) 21-26 1010-1036`)
	hasMoments(t, dir, map[int]string{7: "mismatch", 24: "a=2;row=2;", 500: "gap", 1028: "a=3;row=2;", 1034: "a=3;"})
	equal(t, "the newest moment after a gap", exported(t, dir, backup.ExportOptions{}), "gap")
	accepted := backup.ExportOptions{At: afterNewYear(7), AcceptMismatch: true, AcceptEarlier: true}
	equal(t, "a moment inside a segment", exported(t, dir, accepted), "a=1;b=1;row=1;")
	command(t, 1, "backup", "status", dir)

	// The base has the mismatch too, for a copy that lacks the marker.
	dir = copyFolder(t, "troubled")
	markers, _ := filepath.Glob(filepath.Join(dir, "mismatch-*"))
	ok(t, os.Remove(markers[0]))
	hasMoments(t, dir, map[int]string{7: "mismatch"})
}

// The folder "tenant" is of a keyspace, and only that keyspace continues it.
func TestRelease_b7ad5137_KeyspaceBackup(t *testing.T) {
	cfg := sim.Config{API: sim.APIV2, Keyspaces: []tikvx.Keyspace{{ID: 7, Name: "shop"}, {ID: 8, Name: "copy"}}}
	dir := copyFolder(t, "tenant")
	withSource(t, cfg, func(s source) {
		s.at(1, "a", "1", "row", "2")
		s.at(20, "a", gone)
		other := s.Client("other", tikvx.WithKeyspace("copy"))
		if err := backup.Run(s.Context(), other, dir, backup.Options{}); !errors.Is(err, backup.ErrOtherSource) {
			s.Errorf("a job of another keyspace: %v", err)
		}
		s.backUp(dir, backup.Options{}, func() { s.at(30) })
	}, tikvx.WithKeyspace("shop"))
	hasMoments(t, dir, map[int]string{4: "a=1;", 15: "a=1;row=2;", 25: "row=2;"})
}

// The records of leases, as a dump has them: renewed and with a value, with bytes that are no text, and expired.
func TestRelease_b7ad5137_Leases(t *testing.T) {
	withSource(t, sim.Config{}, func(s source) {
		ctx, ada := s.Context(), []byte("members/ada")
		s.at(20)
		_, err := dump.Load(ctx, s.db, bytes.NewReader(readB7ad5137(t, "leases.jsonl")), dump.LoadOptions{})
		s.NoErr(err)
		snap, err := s.db.Snapshot(ctx)
		s.NoErr(err)
		var holders []string
		for h, err := range lease.List(ctx, snap, []byte("members/")) {
			s.NoErr(err)
			holders = append(holders, fmt.Sprintf("%q %q %d %d", h.Key, h.Value, h.Token, h.Expires))
		}
		equal(t, "the holders", strings.Join(holders, ", "),
			`"members/ada" "room 1" 463267587948806144 463267603332464640, `+
				`"members/\xff" "\x00\xfe" 463267587948806146 463290237190406146`)

		// A holder of that release keeps its lease until the expiry, and no longer.
		old, err := lease.Get(ctx, snap, ada)
		s.NoErr(err)
		l, err := lease.Acquire(ctx, s.db, ada)
		s.NoErr(err)
		if wait := l.Token().Time().Sub(old.Expires.Time()); l.Token() <= old.Expires || wait > 5*time.Second {
			s.Errorf("the successor began %v after the expiry", wait)
		}
		pruned, err := lease.Prune(ctx, s.db, []byte("members/"))
		s.NoErr(errors.Join(err, l.Release(ctx)))
		equal(t, "pruned records", pruned, 1)
	})
}

func TestRelease_b7ad5137_Script(t *testing.T) {
	withSource(t, sim.Config{}, func(s source) {
		ctx, ada := s.Context(), s.Client("ada")
		s.Script(string(readB7ad5137(t, "faults.txt")))
		var passed []time.Duration
		for _, key := range []string{"paused", "ahead", "back"} {
			before, err := s.db.Timestamp(ctx)
			s.NoErr(errors.Join(err, add(ctx, ada, key, "x")))
			time.Sleep(20 * time.Second)
			after, err := s.db.Timestamp(ctx)
			s.NoErr(err)
			passed = append(passed, after.Time().Sub(before.Time()).Round(5*time.Second))
		}
		equal(t, "PD's time for each write and 20 s", fmt.Sprint(passed), "[30s 1h0m20s 15s]")
	})
}
