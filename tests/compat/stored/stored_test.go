// Package stored reads files that released versions have written, and repeats the runs that they describe.
//
// A transcript can always be read. It repeats its run for as long as the client sends the same requests
// (docs/testing.md). Therefore the results that are checked here follow from decisions that do not depend on the
// client's requests: the test's own choices, and the loss of every reply.
package stored

import (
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
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/adapters/sim/explore"
	"github.com/tikvx/tikvx/adapters/sim/explore/ledger"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

func file(name string) string { return filepath.Join("testdata", name) }

func ok(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func equal(t *testing.T, what string, got, want any) {
	t.Helper()
	if got != want {
		t.Errorf("%s: %v, want %v", what, got, want)
	}
}

func add(ctx context.Context, db *tikvx.Client, key, more string) error {
	return db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
		old, err := tx.Get(ctx, []byte(key))
		if err != nil && !errors.Is(err, tikvx.ErrNotFound) {
			return err
		}
		return tx.Put([]byte(key), append(old, more...))
	})
}

func get(ctx context.Context, db *tikvx.Client, key string) string {
	v, err := db.SnapshotAt(tikvx.MaxTimestamp).Get(ctx, []byte(key))
	if err != nil {
		return err.Error()
	}
	return string(v)
}

// transcript reads a file. Written again it must have the same text.
func transcript(t *testing.T, name string, seed uint64, decisions int) *simtest.Transcript {
	t.Helper()
	tr, err := simtest.ReadTranscript(file(name))
	ok(t, err)
	equal(t, "seed of "+name, tr.Seed, seed)
	equal(t, "decisions of "+name, tr.Len(), decisions)
	text, err := os.ReadFile(file(name))
	ok(t, err)
	var kept strings.Builder
	for line := range strings.Lines(string(text)) {
		if !strings.HasPrefix(line, "#") {
			kept.WriteString(line)
		}
	}
	equal(t, "text of "+name, tr.String(), kept.String())
	return tr
}

// A run in which the test chooses what is written.
func TestChoices(t *testing.T) {
	cfg := sim.Config{Faults: sim.FaultsOf(sim.FaultSplit, sim.FaultTransfer)}
	list := ""
	test := func(w *simtest.World, db *tikvx.Client) {
		w.Go("writer", func(ctx context.Context) error {
			for range 12 {
				if err := add(ctx, db, "list", string(rune('a'+w.Choose(26)))); err != nil {
					return err
				}
			}
			return nil
		})
		w.Wait()
		list = get(w.Context(), db, "list")
	}
	r := simtest.Replay(t, cfg, transcript(t, "choices.log", 0x2a, 180), test)
	equal(t, "failures", len(r.Failures), 0)
	equal(t, "what was chosen", list, "serogfyfdwmu")
}

// A run in which no answer of a store arrives until the cluster is healed.
func TestDeaf(t *testing.T) {
	cfg := sim.Config{Faults: sim.FaultsOf(sim.FaultReplyLost)}
	var outcome tikvx.Outcome
	test := func(w *simtest.World, db *tikvx.Client) {
		w.NoErr(add(w.Context(), db, "k", "before"))
		w.Go("writer", func(ctx context.Context) error {
			ctx, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()
			outcome = tikvx.OutcomeOf(add(ctx, db, "k", ", after"))
			return nil
		})
		w.Wait()
		if got := get(w.Context(), db, "k"); got != "before" {
			w.Errorf("%s", got)
		}
	}
	r := simtest.Replay(t, cfg, transcript(t, "deaf.log", 1, 2000), test)
	equal(t, "failures", fmt.Sprint(r.Failures), "[]")
	equal(t, "outcome", outcome, tikvx.Aborted)
	if r.Counts[sim.FaultReplyLost] == 0 {
		t.Error("no answer was lost")
	}
}

// The transcript of a bug, as it is committed with the fix: a writer that does not look for its earlier line writes it
// twice when the answer was lost. The correct writer must pass, also when the transcript is another run by now.
func TestMistake(t *testing.T) {
	cfg := sim.Config{Faults: sim.FaultsOf(sim.FaultRequestLost, sim.FaultReplyLost)}
	test := func(forgetful bool) simtest.Test {
		return func(w *simtest.World, db *tikvx.Client) {
			w.Go("writer", func(ctx context.Context) error {
				for i := 0; i < 20; {
					name := fmt.Sprintf("%02d,", i)
					bounded, cancel := context.WithTimeout(ctx, time.Second)
					if forgetful || !strings.Contains(get(bounded, db, "list"), name) {
						if add(bounded, db, "list", name) == nil {
							i++
						}
					} else {
						i++
					}
					cancel()
				}
				return nil
			})
			w.Wait()
			if n := len(get(w.Context(), db, "list")); n != 60 {
				w.Errorf("%d lines in place of 20", n/3)
			}
		}
	}
	tr := transcript(t, "mistake.log", 0, 1)
	if r := simtest.Replay(t, cfg, tr, test(false)); r.Failed() {
		t.Error("the correct writer:", r.Failures)
	}
	if r := simtest.Replay(t, cfg, tr, test(true)); !r.Failed() {
		t.Log("mistake.log is another run by now, in which the bug does not show")
	}
}

// A log of decisions, for a world in which tasks run.
func TestDecisions(t *testing.T) {
	run := func(chooser sim.Chooser) string {
		w, err := sim.New(sim.Config{Chooser: chooser})
		ok(t, err)
		defer w.Close()
		db, _, err := embed.Tasks(w, "writer", 1)
		ok(t, err)
		list := ""
		w.Go("writer", func(*sim.Task) {
			ctx, cancel := embed.Context(w, time.Minute)
			defer cancel()
			for range 12 {
				ok(t, add(ctx, db, "list", string(rune('a'+w.Choose(sim.SiteWorkload, 26)))))
			}
			list = get(ctx, db, "list")
			ok(t, db.Close(ctx))
		})
		w.Run(w.Now().Add(time.Hour), nil)
		return list
	}
	f, err := os.Open(file("decisions.txt"))
	ok(t, err)
	defer f.Close()
	log, err := sim.ReadDecisions(f)
	ok(t, err)
	equal(t, "decisions", log.Len(), 166)
	equal(t, "what was chosen", run(sim.NewReplay(log)), "ukluqrybsqup")
}

// An input that a fuzzer has found.
func TestCorpus(t *testing.T) {
	bytes, err := os.ReadFile(file("corpus"))
	ok(t, err)
	b := sim.NewBytes(bytes)
	var chosen []int
	for range 3 {
		chosen = append(chosen, b.Choose(sim.SiteWorkload, 100), b.Choose(sim.SiteReplyLost, 2),
			b.Choose(sim.SiteDuplicate, 3), b.Choose(sim.SiteDelay, 16))
	}
	equal(t, "what the bytes choose", fmt.Sprint(chosen), "[3 0 0 15 2 0 1 1 1 0 0 0]")
}

// A path of the explorer, and its table of states.
func TestExplorer(t *testing.T) {
	writer := explore.Program{Name: "write", Ops: []explore.Op{{Kind: explore.Write, Keys: []string{"a"}}}}
	config := explore.Config{Name: "one writer", Clients: []explore.Program{writer}, Peers: 1}
	path, err := os.ReadFile(file("path.txt"))
	ok(t, err)
	wrong, err := explore.New(config).Replay(string(path))
	equal(t, "violation", wrong, "")
	if err != nil {
		t.Log("path.txt is no path any more:", err)
	}
	table, err := ledger.Read(file("states.tsv"))
	ok(t, err)
	equal(t, "names", fmt.Sprint(table.Names()), "[one writer two writers]")
	equal(t, "states", table.States("two writers"), 4699)
	equal(t, "a known number", table.Check("one writer", 12, 2), "")
	if table.Check("two writers", 4699, 38) == "" || table.Check("two writers", 1, 1) == "" ||
		table.Check("three", 1, 1) == "" {
		t.Error("numbers without explanation, wrong ones, and unknown ones are told")
	}
}
