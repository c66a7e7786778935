package stored

// The files of release eccb49a5, in the folder of that name: the folder of a backup with its settings and
// notes, a bucket with its plain copy and with encrypted copies of two other jobs, a dump of tuple keys, and a
// script of the shell. The other files are what the command has printed of these.

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app/backup"
	"github.com/tikvx/tikvx/app/dump"
	"github.com/tikvx/tikvx/app/tuple"
)

func fileEccb49a5(name string) string { return file(filepath.Join("eccb49a5", name)) }

func readEccb49a5(t *testing.T, name string) []byte {
	t.Helper()
	text, err := os.ReadFile(fileEccb49a5(name))
	ok(t, err)
	return text
}

func copyEccb49a5(t *testing.T, name string) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "copy")
	ok(t, os.CopyFS(dir, os.DirFS(fileEccb49a5(name))))
	return dir
}

// printedAs expects what the release has printed. Objects of JSON may have more members now.
func printedAs(t *testing.T, name string, now []byte) {
	t.Helper()
	if strings.HasSuffix(name, ".jsonl") {
		covers(t, now, readEccb49a5(t, name))
	} else {
		equal(t, name, string(now), string(readEccb49a5(t, name)))
	}
}

// recorded returns what the settings and the notes of a backup say, and its moments in seconds after newYear.
func recorded(t *testing.T, dir fs.FS, verify bool) string {
	t.Helper()
	s, err := backup.Inspect(t.Context(), dir, backup.InspectOptions{Verify: verify})
	ok(t, err)
	text := fmt.Sprintf("keep %v, every %v and %v, %d keys, damaged %v:",
		s.Keep, s.Every, s.DumpEvery, s.LastDumpKeys, s.Damaged)
	for _, i := range s.Intervals {
		text += fmt.Sprintf(" %d-%d", i.From.Time().Unix()-newYear.Unix(), i.Through.Time().Unix()-newYear.Unix())
		if i.Mismatch {
			text += " (mismatch)"
		}
	}
	return text
}

// pairsOf returns the pairs of an export, or why there are none.
func pairsOf(t *testing.T, dir fs.FS, opts backup.ExportOptions) (pairs string) {
	t.Helper()
	var text bytes.Buffer
	switch _, err := backup.Export(t.Context(), dir, &text, opts); {
	case errors.Is(err, backup.ErrKey):
		return "no key"
	case errors.Is(err, backup.ErrMismatch):
		return "mismatch"
	default:
		ok(t, err)
	}
	for _, row := range objects(t, text.Bytes()) {
		if row["key"] != nil {
			pairs += fmt.Sprintf("%s=%s;", row["key"], row["value"])
		}
	}
	return pairs
}

func copiesIn(t *testing.T, dir string, opts backup.ReadOptions, jobs int) []*backup.Copy {
	t.Helper()
	copies, err := backup.OpenCopies(t.Context(), bucket(dir), opts)
	if err != nil || len(copies) != jobs {
		t.Fatalf("%d copies, want %d: %v", len(copies), jobs, err)
	}
	for _, c := range copies {
		t.Cleanup(func() { ok(t, c.Close()) })
	}
	return copies
}

// The folder "noted" is of a whole cluster, so it compares the key "row". Its copy is bucket/plain.
var notedMoments = map[int]string{4: "a=1;b=1;row=1;", 13: "a=2;row=2;", 33: "a=2;c=;row=3;"}

func notedOptions(store string) backup.Options {
	return backup.Options{
		Every: 10 * time.Second, Copy: &backup.CopyOptions{Store: bucket(store), Name: "s3://bucket/plain"},
	}
}

func TestRelease_eccb49a5_Backup(t *testing.T) {
	plain := copiesIn(t, fileEccb49a5("bucket/plain"), backup.ReadOptions{}, 1)[0]
	downloaded := fileEccb49a5("bucket/plain/" + plain.Folder()) // has notes in place of backup.json and settings.json
	for name, dir := range map[string]fs.FS{
		"folder": os.DirFS(fileEccb49a5("noted")), "copy": plain, "download": os.DirFS(downloaded),
	} {
		equal(t, name, recorded(t, dir, true), "keep 720h0m0s, every 10s and 25s, 3 keys, damaged []: 1-39")
		for second, want := range notedMoments {
			at := backup.ExportOptions{At: afterNewYear(second), AcceptEarlier: true}
			equal(t, fmt.Sprint(name, " at ", second), pairsOf(t, dir, at), want)
		}
		// Inside a segment only the keys that it has not compared are exact.
		inside := backup.ExportOptions{At: afterNewYear(7), AcceptEarlier: true}
		equal(t, name+" inside a segment", pairsOf(t, dir, inside), notedMoments[4])
		inside.Range.End, inside.AcceptEarlier = []byte("d"), false
		equal(t, name+" without the compared keys", pairsOf(t, dir, inside), "a=2;")
	}
	printedAs(t, "noted-changes.txt", command(t, 0, "backup", "changes", fileEccb49a5("noted")))
	printedAs(t, "noted-changes.jsonl",
		bucket(fileEccb49a5("bucket")).command(t, 0, "backup", "changes", "s3://bucket/plain", "--json"))
}

// unreachable is a bucket during an outage.
type unreachable struct{ bucket }

func (unreachable) List(context.Context, string) ([]backup.Object, error) {
	return nil, errors.New("no connection")
}

// A later job continues the folder and its copy without a gap, with the recorded retention and barrier.
func TestRelease_eccb49a5_BackupIsContinued(t *testing.T) {
	dir, store := copyEccb49a5(t, "noted"), copyEccb49a5(t, "bucket/plain")
	barrier := objects(t, readEccb49a5(t, "noted/settings.json"))[0]["barrier"]
	withSource(t, sim.Config{}, func(s source) {
		s.at(35, "a", "last", "c", "", "row", "3")
		s.at(50, "c", gone) // while no job runs

		// Since copy.json names the bucket, an outage does not stop the start.
		opts := notedOptions(store)
		opts.Existing, opts.Copy.Store = true, unreachable{bucket(store)}
		s.backUp(dir, opts, func() { s.at(55) })

		opts = notedOptions(store)
		opts.DumpEvery = time.Minute // the new base is compared with the stored files
		p := s.backUp(dir, opts, func() {
			s.at(75, "d", "new")
			s.at(120)
		})
		if p.FolderGaps+p.FolderMismatches != 0 || p.Dumps != 1 || p.Barrier != barrier || p.CopyPosition != p.Position {
			s.Errorf("progress %+v", p)
		}
	})
	for name, dir := range map[string]fs.FS{
		"folder": os.DirFS(dir), "copy": copiesIn(t, store, backup.ReadOptions{}, 1)[0],
	} {
		settings, _, _ := strings.Cut(recorded(t, dir, true), ":")
		equal(t, name, settings, "keep 720h0m0s, every 10s and 1m0s, 3 keys, damaged []")
		then := backup.ExportOptions{At: afterNewYear(4), AcceptEarlier: true}
		equal(t, name+" then", pairsOf(t, dir, then), notedMoments[4])
		equal(t, name+" now", pairsOf(t, dir, backup.ExportOptions{}), "a=last;d=new;row=3;")
	}
}

// bucket/sealed has encrypted copies of two jobs whose folders are lost. The first has a mismatch, and the second is of
// an empty cluster.
func TestRelease_eccb49a5_EncryptedCopies(t *testing.T) {
	id, store := identity(t), fileEccb49a5("bucket/sealed")
	users := backup.Options{
		Range: tikvx.PrefixRange([]byte("user/")), Every: 10 * time.Second, DumpEvery: 15 * time.Second,
	}
	const first = "keep 168h0m0s, every 10s and 15s, 1 keys, damaged []: 1-1 1-20 (mismatch) 21-26"
	locked := copiesIn(t, store, backup.ReadOptions{}, 2)
	equal(t, "the first job", recorded(t, locked[0], false), first)
	equal(t, "the second job", recorded(t, locked[1], false),
		"keep 168h0m0s, every 10s and 15s, 0 keys, damaged []: 100-104")
	equal(t, "an export", pairsOf(t, locked[0], backup.ExportOptions{}), "no key")

	decrypt := func(r io.Reader) (io.Reader, error) { return age.Decrypt(r, id) }
	open := copiesIn(t, store, backup.ReadOptions{Decrypt: decrypt}, 2)[0]
	equal(t, "the verified job", recorded(t, open, true), first)
	equal(t, "its position", pairsOf(t, open, backup.ExportOptions{}), "user/1=Ada;user/3=Eve;")
	equal(t, "an earlier moment", pairsOf(t, open, backup.ExportOptions{At: afterNewYear(17)}), "mismatch")

	// The note has the mismatch too, for a copy that lacks the marker. A later job adds no plain object.
	other := copyEccb49a5(t, "bucket/sealed")
	markers, _ := filepath.Glob(filepath.Join(other, "*", "mismatch-*"))
	ok(t, os.Remove(markers[0]))
	equal(t, "without the marker", recorded(t, copiesIn(t, other, backup.ReadOptions{}, 2)[0], false), first)
	withSource(t, sim.Config{}, func(s source) {
		users.Copy = &backup.CopyOptions{Store: bucket(other), Name: "s3://bucket/sealed"}
		ctx, cancel := context.WithTimeout(s.Context(), time.Minute)
		defer cancel()
		if err := backup.Run(ctx, s.db, t.TempDir(), users); !errors.Is(err, backup.ErrEncrypted) {
			s.Errorf("a job without encryption: %v", err)
		}
	})

	s3, key, pd := bucket(fileEccb49a5("bucket")), filepath.Join(t.TempDir(), "key.txt"), served(t, sim.Config{}, 2)
	ok(t, os.WriteFile(key, []byte(id.String()+"\n"), 0o600))
	job := "s3://bucket/sealed/" + open.Folder()
	covers(t, s3.command(t, 1, "backup", "status", "s3://bucket/sealed", "--json"),
		fmt.Appendf(nil, `{"url":%q,"bases":2,"last_base_keys":1}`+"\n"+`{"bases":1,"last_base_keys":0}`, job))
	s3.command(t, 2, "backup", "export", "s3://bucket/sealed", "--identity", key) // names no job
	s3.command(t, 2, "backup", "export", job)
	s3.command(t, 0, pd, "--timeout=1m", "backup", "restore", job, "--identity", key, "--yes")
	equal(t, "the restored keys", string(command(t, 0, pd, "--timeout=1m", "scan")), "user/1\tAda\nuser/3\tEve\n")
}

// elements returns the keys of values, which must parse to the same values, with their positions as values.
func elements[A tuple.Element](t *testing.T, name string, values ...A) (pairs []string) {
	t.Helper()
	space := tuple.Of1[A](tuple.New(name))
	for i, v := range values {
		parsed, err := space.Parse(space.Key(v))
		ok(t, err)
		equal(t, name, fmt.Sprint(parsed), fmt.Sprint(v))
		pairs = append(pairs, string(space.Key(v)), fmt.Sprint(i))
	}
	return pairs
}

// Each type of element has the bytes, the order and the notation that it had.
func TestRelease_eccb49a5_Tuples(t *testing.T) {
	orders := tuple.Of2[string, uint64](tuple.New("shop").Sub("order"))
	ascending := slices.Concat(
		elements(t, "bool", false, true),
		elements(t, "bytes", []byte{}, []byte{0}, []byte{0, 0xff}, []byte("a"), []byte{0xff}),
		elements(t, "float", math.Inf(-1), -1.5, math.Copysign(0, -1), 0, 5e-324, 1, 1e300, math.Inf(1)),
		elements[int64](t, "int", math.MinInt64, -65536, -256, -255, -1, 0, 1, 255, 256, math.MaxInt64),
		[]string{
			string(tuple.New("shop").Key()), "open",
			string(orders.Key("ada", 7)), "book", string(orders.Key("ada", 300)), "lamp",
			string(orders.Key("ada\x00x", 1)), "pen", string(orders.Key("bob", 1)), "cup",
		},
		elements(t, "string", "", "\x00", "a", "a\x00", escapes, "\xff"),
		elements[uint64](t, "uint", 0, 1<<63, math.MaxUint64),
		elements(t, "uuid", [16]byte{}, [16]byte{0: 0x12, 15: 0xff}),
		[]string{string(tuple.Of4[int8, bool, []byte, float64](tuple.New("wide")).Key(-7, true, nil, 0.25)), "four"},
	)
	withSource(t, sim.Config{}, func(s source) {
		_, err := dump.Load(s.Context(), s.db, bytes.NewReader(readEccb49a5(t, "tuples.jsonl")), dump.LoadOptions{})
		s.NoErr(err)
		snap, err := s.db.Snapshot(s.Context())
		s.NoErr(err)
		var stored []string
		for kv, err := range snap.Scan(s.Context()) {
			s.NoErr(err)
			stored = append(stored, string(kv.Key), string(kv.Value))
		}
		equal(t, "the stored pairs", fmt.Sprintf("%q", stored), fmt.Sprintf("%q", ascending))
	})
	// A backup's folder records its range, so the bounds are stored data too.
	equal(t, "ranges", fmt.Sprintf("%q %q", tuple.New("shop").Range().End, orders.Range().Start),
		`"\x02shop\x00\xff" "\x02shop\x00\x02order\x00\x00"`)
}

func TestRelease_eccb49a5_Shell(t *testing.T) {
	pd := served(t, sim.Config{}, 2)
	shell := func(status int, script []byte) []byte {
		t.Helper()
		var problems bytes.Buffer
		cmd := exec.CommandContext(t.Context(), program, pd, "--timeout=1m", "shell")
		cmd.Stdin, cmd.Stderr = bytes.NewReader(script), &problems
		out, err := cmd.Output()
		if cmd.ProcessState.ExitCode() != status {
			t.Fatalf("%v, want status %d\n%s%s", err, status, out, &problems)
		}
		return out
	}
	command(t, 0, pd, "--timeout=1m", "load", fileEccb49a5("tuples.jsonl"))
	printedAs(t, "tuples.txt", command(t, 0, pd, "--timeout=1m", "scan", "--key-format=tuple"))
	var checks []byte // what was printed names the same keys
	for line := range bytes.Lines(readEccb49a5(t, "tuples.txt")) {
		checks = append(append(checks, "expect "...), line...)
	}
	shell(0, checks)
	printedAs(t, "shell-output.txt", shell(0, readEccb49a5(t, "shell.txt")))
	shell(1, readEccb49a5(t, "shell.txt")) // it has committed, so its first expect fails
}
