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

// TestConcurrent runs transactions of every kind concurrently on a few keys, and checks their results against the MVCC
// versions in the stores.
func TestConcurrent(t *testing.T) { rapid.Check(t, workloadProperty(t, drawWorkload)) }

// workloadProperty returns the property that a drawn workload violates no guarantee. When the test ends, it logs the
// last failed workload in reduced form.
func workloadProperty(t *testing.T, draw func(*rapid.T) *workload) func(*rapid.T) {
	var failed *workload
	t.Cleanup(func() {
		if failed != nil {
			failed.shrink(&failed.callers)
			r := runWorkload(failed)
			t.Logf("reduced:\n%s\nin this history:\n%s", strings.Join(r.check(), "\n"), r)
		}
	})
	return func(t *rapid.T) {
		w := rapid.Custom(draw).Draw(t, "workload")
		if wrong := runWorkload(w).check(); len(wrong) > 0 {
			failed = w
			t.Fatal(strings.Join(wrong, "\n"))
		}
	}
}

// shrink removes the callers and calls that the failure does not need. rapid's own shrinking leaves many such calls,
// because calls are generated in groups. shrink keeps the calls of a recipe, and each commit or rollback.
func (w *workload) shrink(list *[]action) {
	for i := len(*list) - 1; i >= 0; i-- {
		all := *list
		if all[i].verb == "commit" || all[i].verb == "rollback" {
			continue
		}
		if *list = slices.Delete(slices.Clone(all), i, i+1); len(runWorkload(w).check()) > 0 {
			continue
		}
		if *list = all; w.recipe == nil {
			w.shrink(&all[i].body)
		}
	}
}

// hotKeys are the only keys that a workload uses.
var hotKeys = []string{"a", "b", "c", "d"}

// initialValue is the value of every loaded key. Many writes write it again.
const initialValue = "same"

// workload is a cluster, and callers that run concurrently.
type workload struct {
	setup setup
	// present lists the keys that exist at the start.
	present []string
	// callers are transactions ("begin") and operators ("abort").
	callers []action
	// recipe is the locking recipe that all transactions follow, or nil if their calls are arbitrary.
	recipe *recipe
}

// GoString stops rapid from printing the callers, because the history shows them.
func (w *workload) GoString() string { return w.setup.String() }

// action is a call that is made after a delay. Its flags are the call's options, and these:
//
//	must             an error ends the statement or the transaction; without it the caller continues
//	present, absent  a read that contradicts the flag ends it, too
//	first, again     the call is made only in the first run of its statement, or only in later ones
//	fail             the function of the statement returns an error
//	at               the lock call has LockAt, with a new timestamp
type action struct {
	step
	delay time.Duration
	// body holds the calls of a transaction, a statement, or the loop of a scan.
	body []action
}

// event is a finished call, or the start of one run of a statement (verb "run").
type event struct {
	step
	// txn is the start_ts of the transaction that makes the call, or whose outcome the call queries.
	txn          ports.Timestamp
	began, ended ports.Instant
	err          error
	// pairs are the pairs that the call returned. A key that was returned without its value maps to [unknownValue].
	pairs  map[string]string
	commit app.Commit
	// readTS is the transaction's read timestamp after the call.
	readTS ports.Timestamp
	// allocated is PD's newest timestamp after the call. It can be ahead of the clock.
	allocated ports.Timestamp
	// before and after hold the commit_ts of each key's newest stored version, at the start and the end of the call.
	before, after map[string]ports.Timestamp
	// lockTS is the timestamp of LockAt. lease is the lease of a transaction that begins, or nil.
	lockTS ports.Timestamp
	lease  *lease
}

// unknownValue is the placeholder for the value of a key that exists, when the call did not return the value.
const unknownValue = "?"

// String returns the history: one line per call in order of completion, followed by the stores' write records.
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
			line += fmt.Sprintf(" → %s at %s", e.commit.Mode, formatTS(e.commit.TS))
		}
		if e.readTS != 0 && e.readTS != reads[e.txn] {
			line += ", reads at " + formatTS(e.readTS)
			reads[e.txn] = e.readTS
		}
		lines = append(lines, line)
	}
	kinds := map[ports.LockKind]string{ports.KindPut: "put", ports.KindDelete: "delete", ports.KindLock: "lock"}
	for _, k := range hotKeys {
		var records []string
		for _, w := range r.records[k] {
			records = append(records, fmt.Sprintf("%s %s by %s", formatTS(w.CommitTS), kinds[w.Kind], r.names[w.StartTS]))
		}
		lines = append(lines, k+": "+strings.Join(records, ", "))
	}
	return strings.Join(slices.DeleteFunc(lines, func(l string) bool { return strings.HasSuffix(l, ": ") }), "\n")
}

// epoch is the physical time of PD when a simulated cluster starts.
var epoch = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC).UnixMilli()

// formatTS formats a timestamp as milliseconds since the start of the cluster, followed by its logical part.
func formatTS(ts ports.Timestamp) string {
	if ts == 0 {
		return "0"
	}
	return fmt.Sprintf("%d.%d", ts.Physical()-epoch, ts&(1<<ports.LogicalBits-1))
}
