package stored

// The files of release 71fc77bb, in the folder of that name. Its dumps still have version 1.

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

func file71fc77bb(name string) string { return file(filepath.Join("71fc77bb", name)) }

func read71fc77bb(t *testing.T, name string) []byte {
	t.Helper()
	text, err := os.ReadFile(file71fc77bb(name))
	ok(t, err)
	return text
}

// A dump with an empty transactional value loads without a flag.
func TestRelease_71fc77bb_EmptyValue(t *testing.T) {
	pd := served(t, sim.Config{TiKV85: true}, 2)
	covers(t, command(t, 0, pd, "load", "--json", file71fc77bb("empty-value.jsonl")), []byte(`{"keys":2,"written":2}`))
	hasDumped(t, [][2]string{{"empty", ""}, {"full", "text"}}, pd)
}

// A dump with the empty raw key loads without a flag.
func TestRelease_71fc77bb_EmptyKey(t *testing.T) {
	pd := served(t, sim.Config{API: sim.APIV1TTL, RawKeys: true}, 2)
	covers(t, command(t, 0, pd, "load", "--json", file71fc77bb("empty-key.jsonl")),
		[]byte(`{"raw":true,"keys":2,"written":2}`))
	hasDumped(t, [][2]string{{"", "root"}, {"a", ""}}, pd, "--raw")
}

func TestRelease_71fc77bb_Script(t *testing.T) {
	try(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		w.Script(string(read71fc77bb(t, "faults.txt")))
		for _, key := range []string{"other", "home", "my key", "\x00\xff"} {
			w.NoErr(add(w.Context(), db, key, "x"))
		}
		w.Do(func(world *sim.World) {
			var struck []int
			for _, line := range world.ScriptLines() {
				struck = append(struck, line.Struck)
			}
			equal(t, "how often each line has struck", fmt.Sprint(struck), "[1 1 2 0]")
		})
	})
}

// The position of a watch is a timestamp, here in decimal digits as the command prints it. A later version resumes
// there.
func TestRelease_71fc77bb_WatchPosition(t *testing.T) {
	try(t, sim.Config{Epoch: 1767225600000}, func(w *simtest.World, db *tikvx.Client) {
		ctx := w.Context()
		next := func(after tikvx.Timestamp) tikvx.WatchBatch {
			for batch, err := range db.Watch(ctx, tikvx.PrefixRange([]byte("k")), after) {
				if w.NoErr(err); len(batch.Changes) > 0 {
					return batch
				}
			}
			return tikvx.WatchBatch{}
		}
		start, err := db.Timestamp(ctx)
		w.NoErr(errors.Join(err, add(ctx, db, "k", "before")))
		next(start)
		position, err := strconv.ParseUint(string(bytes.TrimSpace(read71fc77bb(t, "position.txt"))), 10, 64)
		w.NoErr(err)
		time.Sleep(time.Minute)
		w.NoErr(add(ctx, db, "k", ", after"))
		var seen []string
		for _, c := range next(tikvx.Timestamp(position)).Changes {
			seen = append(seen, string(c.Value))
		}
		equal(t, "the changes after the position", strings.Join(seen, "; "), "before, after")
	})
}
