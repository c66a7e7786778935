package stored

// The files of release b5bf1abb, in the folder of that name. An interrupted load leaves no file: it is
// finished from the dump and from what the cluster has.

import (
	"bytes"
	"context"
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
	"github.com/tikvx/tikvx/app/dump"
)

func fileB5bf1abb(name string) string { return file(filepath.Join("b5bf1abb", name)) }

func readB5bf1abb(t *testing.T, name string) []byte {
	t.Helper()
	text, err := os.ReadFile(fileB5bf1abb(name))
	ok(t, err)
	return text
}

// dumped are the pairs of the dumps, in the order of their keys: text, all that JSON escapes, bytes that are no text,
// and a value that TiKV stores apart.
var dumped = [][2]string{
	{"\x00", "first"},
	{"plain", "text"},
	{"quote\"\\", "tab\tline\r\n<&> \x00\x7f \u2028 grüß 😀 \U000e0001"},
	{"user/long", strings.Repeat("0123456789", 40)},
	{"user/\xff", "\x00\xfe"},
	{"\xef\xbb\xbfmark", "\xef\xbb\xbf"},
	{"\xff\xff", "last"},
}

// hasDumped expects these pairs of a cluster, and no others.
func hasDumped(t *testing.T, pairs [][2]string, args ...string) {
	t.Helper()
	want := ""
	for _, pair := range pairs {
		want += fmt.Sprintf("%x\t%x\n", pair[0], pair[1])
	}
	equal(t, "the pairs", string(command(t, 0, append([]string{"scan", "--all", "--hex"}, args...)...)), want)
}

// Dumps of transactional keys: of all, compressed, of a range whose end is no text, and of an empty range.
func TestRelease_b5bf1abb_Dumps(t *testing.T) {
	for name, pairs := range map[string][][2]string{
		"all.jsonl": dumped, "all.jsonl.gz": dumped, "range.jsonl": dumped[3:5], "empty.jsonl": nil,
	} {
		pd := served(t, sim.Config{}, 2)
		covers(t, command(t, 0, pd, "load", "--json", fileB5bf1abb(name)),
			fmt.Appendf(nil, `{"raw":false,"keys":%d,"written":%[1]d}`, len(pairs)))
		hasDumped(t, pairs, pd)
	}

	// The first line is read, too, and a dump that was cut off or changed stays refused.
	whole := readB5bf1abb(t, "range.jsonl")
	try(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		load := func(text []byte) (dump.LoadReport, error) {
			return dump.Load(w.Context(), db, bytes.NewReader(text), dump.LoadOptions{DryRun: true})
		}
		report, err := load(whole)
		w.NoErr(err)
		h := report.Header
		equal(t, "the first line", fmt.Sprintf("%d %t %q %q %s", h.Version, h.Raw, h.Range.Start, h.Range.End,
			h.Timestamp.Time().UTC().Format(time.DateOnly)), `1 false "user/" "user/\xff\x00" 2026-01-01`)
		_, err = load(whole[:bytes.LastIndex(whole, []byte("\n{"))+1])
		equal(t, "without its last line", errors.Is(err, dump.ErrIncomplete), true)
		_, err = load(bytes.Replace(whole, []byte("00fe"), []byte("00fd"), 1))
		equal(t, "with another value", errors.Is(err, dump.ErrChecksum), true)
	})
}

// A load was interrupted after some of its keys, and a later version finishes it.
func TestRelease_b5bf1abb_LoadIsFinished(t *testing.T) {
	pd := served(t, sim.Config{}, 2)
	command(t, 0, pd, "load", fileB5bf1abb("range.jsonl"))
	covers(t, command(t, 0, pd, "load", "--json", fileB5bf1abb("all.jsonl.gz")),
		[]byte(`{"keys":7,"written":5,"existing":2}`))
	hasDumped(t, dumped, pd)
}

// Dumps of raw keys, with and without their times of expiry. They are loaded a day later.
func TestRelease_b5bf1abb_RawDumps(t *testing.T) {
	cfg := sim.Config{API: sim.APIV1TTL, RawKeys: true}
	days := func(pd, key string) float64 {
		left := objects(t, command(t, 0, pd, "raw", "ttl", "--json", key))[0]["ttl_seconds"].(float64)
		return (time.Duration(left) * time.Second).Round(time.Hour).Hours() / 24
	}
	pd := served(t, cfg, 2)
	covers(t, command(t, 0, pd, "load", "--json", fileB5bf1abb("raw-ttls.jsonl")),
		[]byte(`{"raw":true,"keys":3,"written":2,"expired":1}`))
	hasDumped(t, [][2]string{{"empty", ""}, {"week", "\x00\xff"}}, pd, "--raw")
	equal(t, "the days that are left", fmt.Sprint(days(pd, "empty"), days(pd, "week")), "0 6")

	pd = served(t, cfg, 2)
	command(t, 0, pd, "load", fileB5bf1abb("raw.jsonl.gz"))
	hasDumped(t, [][2]string{{"empty", ""}, {"hour", "brief"}, {"week", "\x00\xff"}}, pd, "--raw")
	equal(t, "the days that are left", days(pd, "hour"), 0.0)
}

// The dump of a keyspace loads into another keyspace, and into a cluster without keyspaces.
func TestRelease_b5bf1abb_KeyspaceDump(t *testing.T) {
	cfg := sim.Config{API: sim.APIV2, Keyspaces: []tikvx.Keyspace{{ID: 7, Name: "shop"}, {ID: 8, Name: "copy"}}}
	for _, to := range [][]string{{served(t, cfg, 2), "--keyspace=copy"}, {served(t, sim.Config{}, 2)}} {
		command(t, 0, append(to, "load", fileB5bf1abb("keyspace.jsonl"))...)
		hasDumped(t, dumped, to...)
	}
}

// Each line of a fault script is understood, and strikes.
func TestRelease_b5bf1abb_Script(t *testing.T) {
	try(t, sim.Config{Stores: 4, Splits: [][]byte{[]byte("m")}}, func(w *simtest.World, _ *tikvx.Client) {
		w.Script(string(readB5bf1abb(t, "faults.txt")))
		for i, name := range []string{"ada", "bob", "eve", "joe"} {
			db, times := w.Client(name), 1
			if i == 0 {
				times = 20
			}
			for range times {
				_ = add(w.Context(), db, "list", "x")
			}
			w.Do(func(world *sim.World) {
				for _, store := range world.Stores() {
					world.Rejoin(store.ID)
					world.Resume(store.ID)
				}
			})
		}
		w.Do(func(world *sim.World) {
			var struck []int
			for _, line := range world.ScriptLines() {
				struck = append(struck, line.Struck)
			}
			equal(t, "how often each line has struck", fmt.Sprint(struck), "[1 2 3 1 1 1 1 1 1 1]")
			world.Heal()
		})
	})
}

// The transcript of a search that has reordered two tasks, with the transactions in its comments.
func TestRelease_b5bf1abb_Transcript(t *testing.T) {
	test := func(w *simtest.World, db *tikvx.Client) {
		for i, name := range []string{"a", "b"} {
			w.Go(name, func(ctx context.Context) error {
				time.Sleep(time.Duration(i) * time.Second)
				return add(ctx, db, "list", name)
			})
		}
		w.Wait()
		if list := get(w.Context(), db, "list"); list != "ab" {
			w.Errorf("the list is %s", list)
		}
	}
	r := simtest.Replay(t, sim.Config{}, transcript(t, "b5bf1abb/reordered.log", 0, 1), test)
	equal(t, "failures", fmt.Sprint(r.Failures), "[check: the list is ba]")
}
