package stored

// The dumps of format version 1, in the folder dump-1.

import (
	"bytes"
	"os"
	"regexp"
	"testing"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app/dump"
)

// A stored dump loads, and a new dump has the same rows, count and checksum. Its last line adds the range.
func TestDumpLoadsAndIsWrittenAgain(t *testing.T) {
	stored, err := os.ReadFile(file("dump-1/transactional.jsonl"))
	ok(t, err)
	pd := served(t, sim.Config{}, 2)
	command(t, 0, "load", pd, file("dump-1/transactional.jsonl"))
	equal(t, "value", string(command(t, 0, "get", pd, "user/2")), "two\nlines, \"ü\" 😀")
	firstLine := regexp.MustCompile(`^.*\n`)
	again := command(t, 0, "dump", pd, "--prefix", "user/")
	want := string(stored[:len(stored)-len("}\n")]) + `,"from":"user/","to":"user0"}` + "\n"
	equal(t, "dump", firstLine.ReplaceAllString(string(again), ""), firstLine.ReplaceAllString(want, ""))
}

func TestRawDumpLoadsWithTimesOfExpiry(t *testing.T) {
	stored, err := os.ReadFile(file("dump-1/raw.jsonl.gz"))
	ok(t, err)
	dayBeforeExpiry := time.Date(2099, time.December, 31, 0, 0, 0, 0, time.UTC)
	try(t, sim.Config{API: sim.APIV1TTL, Epoch: dayBeforeExpiry.UnixMilli()}, func(w *simtest.World, db *tikvx.Client) {
		report, err := dump.Load(w.Context(), db, bytes.NewReader(stored), dump.LoadOptions{})
		w.NoErr(err)
		ttl, err := db.Raw().TTL(w.Context(), []byte("session"))
		w.NoErr(err)
		if report.Written != 2 || report.Expired != 1 || ttl.Round(time.Minute) != 24*time.Hour {
			w.Errorf("report %+v, TTL %v", report, ttl)
		}
	})
}

func TestRelease_16f36704_ExportLoads(t *testing.T) {
	pd := served(t, sim.Config{}, 2)
	command(t, 0, "load", pd, file16f36704("scan.json"))
	equal(t, "export", string(command(t, 0, "scan", pd, "--all", "--json")), string(read(t, "scan.json")))
}
