package proptest

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// TestConcurrent runs transactions of every kind at the same time on a few keys, and judges what their callers were
// told by the versions in the stores.
func TestConcurrent(t *testing.T) {
	var failed *workload
	defer func() {
		if failed != nil {
			failed.reduce(&failed.callers)
			r := runWorkload(failed)
			t.Logf("reduced:\n%s\nin this history:\n%s", strings.Join(r.judge(), "\n"), r)
		}
	}()
	rapid.Check(t, func(t *rapid.T) {
		w := rapid.Custom(drawWorkload).Draw(t, "workload")
		if wrong := runWorkload(w).judge(); len(wrong) > 0 {
			failed = w
			t.Fatal(strings.Join(wrong, "\n"))
		}
	})
}

// reduce removes callers and calls without which the workload still fails. rapid leaves many, since they are drawn in
// groups. The calls of a recipe stay, and so does the end of a transaction.
func (w *workload) reduce(list *[]action) {
	for i := len(*list) - 1; i >= 0; i-- {
		all := *list
		if all[i].verb == "commit" || all[i].verb == "rollback" {
			continue
		}
		if *list = slices.Delete(slices.Clone(all), i, i+1); len(runWorkload(w).judge()) > 0 {
			continue
		}
		if *list = all; w.recipe == nil {
			w.reduce(&all[i].body)
		}
	}
}

// hotKeys are all keys of a workload.
var hotKeys = []string{"a", "b", "c", "d"}

// same is the value that keys have at first, and that many writes repeat.
const same = "same"

// workload is a cluster, and callers that run concurrently.
type workload struct {
	setup setup
	// present are the keys that exist at first.
	present []string
	// callers are transactions ("begin") and operators ("abort").
	callers []action
	// recipe is what all transactions follow, nil if they make any calls.
	recipe *recipe
}

// GoString keeps rapid from printing the callers, which the history shows.
func (w *workload) GoString() string { return w.setup.String() }

// action is a call after a pause. Beside options its flags are:
//
//	must             an error ends the statement or the transaction; without it the caller goes on
//	present, absent  so does a read that finds its key otherwise
//	first, again     the call is made only in the first run of its statement, or only in later ones
//	fail             the function of the statement returns an error
type action struct {
	step
	pause time.Duration
	// body are the calls of a transaction or a statement.
	body []action
}

// event is a call that has returned, or the beginning of a statement's run ("run").
type event struct {
	step
	// txn is the start timestamp of the transaction that the call belongs to, or asks about.
	txn          ports.Timestamp
	began, ended ports.Instant
	err          error
	// pairs are what the call has returned. A key without a value has [exists].
	pairs  map[string]string
	commit app.Commit
	// reads is the read timestamp that the transaction reports after the call.
	reads ports.Timestamp
	// before and after are the commit timestamps of the newest stored versions of the call's keys.
	before, after map[string]ports.Timestamp
}

// exists stands for a value that a call has not returned.
const exists = "?"

// String returns the history: a line for each call, in the order in which they returned, and the stores' records.
func (r *run) String() string {
	lines := []string{fmt.Sprintf("%s; present %v", r.setup, r.present)}
	reads := map[ports.Timestamp]ports.Timestamp{}
	for _, e := range r.events {
		line := fmt.Sprintf("%9.1f +%-7.1f %s", float64(e.began)/1e6, float64(e.ended-e.began)/1e6, e.step)
		if e.pairs != nil {
			line += " → " + strings.TrimPrefix(fmt.Sprint(e.pairs), "map")
		}
		if e.err != nil {
			line += fmt.Sprintf(" → %.110v", e.err)
		}
		if e.commit.TS != 0 {
			line += fmt.Sprintf(" → %s at %s", e.commit.Mode, short(e.commit.TS))
		}
		if e.reads != 0 && e.reads != reads[e.txn] {
			line += ", reads at " + short(e.reads)
			reads[e.txn] = e.reads
		}
		lines = append(lines, line)
	}
	kinds := map[ports.LockKind]string{ports.KindPut: "put", ports.KindDelete: "delete", ports.KindLock: "lock"}
	for _, k := range hotKeys {
		var records []string
		for _, w := range r.records[k] {
			records = append(records, fmt.Sprintf("%s %s by %s", short(w.CommitTS), kinds[w.Kind], r.names[w.StartTS]))
		}
		lines = append(lines, k+": "+strings.Join(records, ", "))
	}
	return strings.Join(slices.DeleteFunc(lines, func(l string) bool { return strings.HasSuffix(l, ": ") }), "\n")
}

// epoch is the physical time of PD when a simulated cluster starts.
var epoch = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC).UnixMilli()

// short returns a timestamp as milliseconds since the start of the cluster and its logical part.
func short(ts ports.Timestamp) string {
	if ts == 0 {
		return "0"
	}
	return fmt.Sprintf("%d.%d", ts.Physical()-epoch, ts&(1<<ports.LogicalBits-1))
}
