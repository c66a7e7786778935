package stored

// The files of release 16f36704, in the folder of that name.

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/serve"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/compat/tool"
)

// program is the path of the command tikvx.
var program string

func TestMain(m *testing.M) { os.Exit(tool.Main(m, &program)) }

func file16f36704(name string) string { return file(filepath.Join("16f36704", name)) }

func read(t *testing.T, name string) []byte {
	t.Helper()
	text, err := os.ReadFile(file16f36704(name))
	ok(t, err)
	return text
}

// copyOf is for commands that change their file.
func copyOf(t *testing.T, name string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	ok(t, os.WriteFile(path, read(t, name), 0o600))
	return path
}

func try(t *testing.T, cfg sim.Config, test simtest.Test) {
	t.Helper()
	for _, f := range simtest.Try(t, cfg, 1, test).Failures {
		t.Fatalf("%s\n%s", f, f.Trace)
	}
}

// served returns the flag for a new cluster. Its clock is at a day of January 2026; the files are of the first.
func served(t *testing.T, cfg sim.Config, day int) string {
	t.Helper()
	cfg.Epoch = time.Date(2026, time.January, day, 0, 0, 0, 0, time.UTC).UnixMilli()
	w, err := sim.New(cfg)
	ok(t, err)
	cluster, err := serve.Start(w, serve.Config{})
	ok(t, err)
	t.Cleanup(cluster.Close)
	return "--pd=" + cluster.PD()
}

// command expects a status of the command line, and returns its standard output.
func command(t *testing.T, status int, args ...string) []byte {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), program, args...)
	var problems bytes.Buffer
	cmd.Stderr = &problems
	out, err := cmd.Output()
	if cmd.ProcessState.ExitCode() != status {
		t.Fatalf("tikvx %s: %v, want status %d\n%s%s", strings.Join(args, " "), err, status, out, &problems)
	}
	return out
}

func objects(t *testing.T, text []byte) (all []map[string]any) {
	t.Helper()
	for line := range bytes.Lines(text) {
		var o map[string]any
		ok(t, json.Unmarshal(line, &o))
		all = append(all, o)
	}
	return all
}

// covers expects the lines of JSON that were printed then; the objects may have more members now.
func covers(t *testing.T, now, then []byte) {
	t.Helper()
	got, want := objects(t, now), objects(t, then)
	same := len(got) == len(want)
	for i := 0; same && i < len(want); i++ {
		for name, value := range want[i] {
			same = same && reflect.DeepEqual(got[i][name], value)
		}
	}
	if !same {
		t.Errorf("printed\n%swant\n%s", now, then)
	}
}

// A run of the subtest "fast" of RunBoth, with locks, in which the test chooses what is written.
func TestRelease_16f36704_Transcript(t *testing.T) {
	cfg := sim.Config{Faults: sim.FaultsOf(sim.FaultSplit, sim.FaultTransfer, sim.FaultDestroyPeer)}
	list, first := "", tikvx.Commit{}
	test := func(w *simtest.World, db *tikvx.Client) {
		w.NoErr(db.Update(w.Context(), func(_ context.Context, tx *tikvx.Txn) error {
			return tx.Put([]byte("list"), []byte(">"))
		}, tikvx.ReportCommit(&first)))
		w.Go("writer", func(ctx context.Context) error {
			for range 12 {
				letter := byte('a' + w.Choose(26))
				w.NoErr(db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
					old, err := tx.GetForUpdate(ctx, []byte("list"))
					return errors.Join(err, tx.Put([]byte("list"), append(old, letter)))
				}, tikvx.Pessimistic()))
			}
			return nil
		})
		w.Wait()
		list = get(w.Context(), db, "list")
	}
	r := simtest.Replay(t, cfg, transcript(t, "16f36704/fast.log", 0x2b, 126), test)
	equal(t, "failures", fmt.Sprint(r.Failures), "[]")
	equal(t, "mode", first.Mode, tikvx.OnePhase)
	equal(t, "what was chosen", list, ">rfppgcxfgxup")
}

// A log with a decision at each site: sites keep their names.
func TestRelease_16f36704_Sites(t *testing.T) {
	const sites = 34
	log, err := sim.ReadDecisions(bytes.NewReader(read(t, "sites.txt")))
	ok(t, err)
	replay := sim.NewReplay(log)
	for site := range sim.Site(sites) {
		equal(t, fmt.Sprint("the decision at ", site), replay.Choose(site, 100), int(site)+1)
	}
}

// Records with every kind of line that a working client writes.
func TestRelease_16f36704_Records(t *testing.T) {
	shop, report := copyOf(t, "record-shop.txt"), file16f36704("record-report.txt")
	equal(t, "the audit", string(command(t, 0, "audit", shop, report)), "audit: ok calls=15 anomalies=0\n")
	covers(t, command(t, 1, "audit", "--json", shop, report, file16f36704("record-misled.txt")), fmt.Appendf(nil,
		`{"anomaly":"lost commit","key_hash":"%.8x"}`+"\n"+`{"ok":false,"anomalies":1}`, sha256.Sum256([]byte("stock"))))

	// A later process appends to the file.
	command(t, 0, served(t, sim.Config{}, 2), "--record", shop, "put", "greeting", "hello")
	covers(t, command(t, 0, "audit", "--json", shop, report), []byte(`{"ok":true,"calls":16}`))
}

// A program has died in a flashback before it closed a region, and a later version resumes the job. The cluster has
// only the job's barrier, which is stored beside it.
func TestRelease_16f36704_FlashbackIsResumed(t *testing.T) {
	prices := tikvx.PrefixRange([]byte("price/"))
	// past writes the history that the cluster had when the job was stored.
	past := func(w *simtest.World, db *tikvx.Client) {
		w.NoErr(add(w.Context(), db, "price/tea", "10"))
		time.Sleep(time.Minute)
		_, err := db.Timestamp(w.Context())
		w.NoErr(err)
		time.Sleep(time.Minute)
		w.NoErr(errors.Join(add(w.Context(), db, "price/tea", "00"), add(w.Context(), db, "stock/tea", "5")))
		time.Sleep(time.Minute)
	}
	var job tikvx.FlashbackJob
	var barriers []tikvx.Barrier
	ok(t, json.Unmarshal(read(t, "flashback-job.json"), &job))
	ok(t, json.Unmarshal(read(t, "flashback-barriers.json"), &barriers))
	if !reflect.DeepEqual(job.Range, prices) || job.Phase != app.FlashbackPreparing ||
		job.Cluster != sim.ClusterID || job.To >= job.StartTS {
		t.Errorf("%+v", job)
	}
	try(t, sim.Config{Epoch: 1767225600000}, func(w *simtest.World, db *tikvx.Client) {
		past(w, db)
		time.Sleep(time.Minute)
		for _, b := range barriers {
			w.NoErr(db.Admin().SetBarrier(w.Context(), b))
		}
		save := tikvx.SaveFlashback(func(tikvx.FlashbackJob) error { return nil })
		_, err := db.Admin().ResumeFlashback(w.Context(), job, save)
		w.NoErr(err)
		equal(t, "the price", get(w.Context(), db, "price/tea"), "10")
		equal(t, "the stock", get(w.Context(), db, "stock/tea"), "5")
		state, err := db.Admin().GCState(w.Context())
		w.NoErr(err)
		for _, b := range state.Barriers {
			if strings.HasPrefix(b.Name, "flashback-") && b.TTL > time.Hour {
				w.Errorf("a barrier is left: %+v", b)
			}
		}
	})
}

// The file that the command flashback leaves: its job is not run again, and --end takes it.
func TestRelease_16f36704_FlashbackHasEnded(t *testing.T) {
	pd, path := served(t, sim.Config{}, 2), copyOf(t, "flashback-ended.json")
	command(t, 0, pd, "put", "price/tea", "12")
	command(t, 2, pd, "flashback", "--job", path)
	command(t, 0, pd, "flashback", "--job", path, "--end")
	equal(t, "the price", string(command(t, 0, pd, "get", "price/tea")), "12")
}

// Transaction IDs, as a program notes them before it commits: one without a keyspace, one with. Neither is committed.
func TestRelease_16f36704_TransactionIDs(t *testing.T) {
	cfg := sim.Config{Keyspaces: []ports.Keyspace{{ID: 7, Name: "eu-shop"}}}
	pd, lines := served(t, cfg, 2), strings.Fields(string(read(t, "transactions.txt")))
	for i, keyspace := range []string{"", "eu-shop"} {
		id, err := tikvx.ParseTxnID(lines[i])
		ok(t, err)
		equal(t, "the day", id.StartTS.Time().UTC().Format(time.DateOnly), "2026-01-01")
		equal(t, "the primary key", string(id.Primary), "order-\xff")
		equal(t, "the keyspace", id.Keyspace, keyspace)
		equal(t, "the text", id.String(), lines[i])
		equal(t, "the outcome", string(command(t, 1, pd, "outcome", lines[i])), "aborted\n")
	}
}

// An export is put into a new cluster, which then has the same export and the same checksum.
func TestRelease_16f36704_Export(t *testing.T) {
	put := func(pd string, key, value []byte) {
		command(t, 0, pd, "put", "--raw", "--key-format=hex", "--value-format=hex",
			hex.EncodeToString(key), hex.EncodeToString(value))
	}
	export := func(pd string) map[string][]byte {
		return map[string][]byte{
			"scan.json":     command(t, 0, pd, "scan", "--raw", "--all", "--json"),
			"scan.hex":      command(t, 0, pd, "scan", "--raw", "--all", "--hex"),
			"checksum.json": command(t, 0, pd, "raw", "checksum", "--json"),
		}
	}
	pd := served(t, sim.Config{RawKeys: true, Splits: [][]byte{[]byte("p")}}, 2)
	member := func(o map[string]any, name string) []byte {
		if text, is := o[name].(string); is {
			return []byte(text)
		}
		b, err := hex.DecodeString(o[name+"_hex"].(string))
		ok(t, err)
		return b
	}
	for _, o := range objects(t, read(t, "scan.json")) {
		put(pd, member(o, "key"), member(o, "value"))
	}
	now := export(pd)
	covers(t, now["scan.json"], read(t, "scan.json"))
	covers(t, now["checksum.json"], read(t, "checksum.json"))
	equal(t, "scan --hex", string(now["scan.hex"]), string(read(t, "scan.hex")))
}
