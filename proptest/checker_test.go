package proptest

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// checker compares the results of a script's calls with a model: the history of committed transactions, and the writes
// of each open transaction.
type checker struct {
	*player
	faults     bool
	txns       map[int]*txnModel
	violations []string
	// newest is the maximum commit_ts that a call has returned.
	newest ports.Timestamp
	// attempts lists the calls that may have locked or written keys. committed holds the start_ts of each committed
	// transaction that has been checked.
	attempts  []attempt
	committed map[ports.Timestamp]bool
	// late marks the transactions that committed although Commit failed. These transactions may have taken effect at any
	// later time.
	late map[ports.Timestamp]bool
	// usedStartTS holds the timestamps at which a transaction has begun with StartAt.
	usedStartTS map[ports.Timestamp]bool
}

// checkResults returns one line for each call that returned a wrong result.
func checkResults(s *script, p *player) []string {
	waits := !s.setup.raw && slices.ContainsFunc(s.steps, func(s step) bool { return s.pessimistic() })
	if len(p.costs.violations) > 0 && !waits { // lock waits send thousands of requests, and some end with the call
		return p.costs.violations
	}
	if s.setup.raw {
		return checkRawResults(s, p)
	}
	ck := &checker{
		player: p, faults: s.hasFaults(), txns: map[int]*txnModel{}, committed: map[ports.Timestamp]bool{},
		late: map[ports.Timestamp]bool{}, usedStartTS: map[ports.Timestamp]bool{},
	}
	for i := range p.results {
		r := &p.results[i]
		if wrong := ck.checkCall(r); wrong != "" {
			ck.violations = append(ck.violations, fmt.Sprintf("call %d, %s: %s", i+1, r.step, wrong))
		}
	}
	ck.checkHistory()
	return ck.violations
}

// checkCall checks a call. It returns a description of the violation, or "" if the result is correct.
func (ck *checker) checkCall(r *result) string {
	if r.err != nil && !isDocumentedError(r.err) {
		return fmt.Sprintf("an error that no call may return: %v", r.err)
	}
	if late := r.checkDeadline(); late != "" {
		return late
	}
	switch r.step.who {
	case "cluster":
		return ""
	case "all":
		switch r.step.verb {
		case "delete-range":
			return ck.checkDeleteRange(r)
		case "draw":
			if r.err != nil {
				return r.checkError()
			}
			return ""
		}
		return ck.checkUpdate(r)
	case "newest", "old":
		return ck.checkSnapshotRead(r)
	}
	if r.ts == 0 {
		if ck.usedStartTS[r.startAt] && errors.Is(r.err, app.ErrMisuse) {
			return ""
		}
		return r.checkError()
	}
	if r.step.verb == "commit" || r.step.verb == "rollback" || r.lockFailed() {
		defer delete(ck.txns, r.txn)
	}
	if tx := ck.txns[r.txn]; tx != nil {
		if !r.step.locks() && r.isLockLost() {
			return ck.checkLockLost(r, tx)
		}
		return cmp.Or(ck.checkTxnCall(r, tx), tx.checkSize(r))
	}
	if r.startAt != 0 {
		if r.ts != r.startAt || ck.usedStartTS[r.ts] {
			return fmt.Sprintf("it begins at %d, not %d, or a second time", r.ts, r.startAt)
		}
		ck.usedStartTS[r.ts] = true
	} else if r.ts <= r.before || r.ts < ck.newest {
		return fmt.Sprintf("it reads at %d, but %d was allocated and %d committed before", r.ts, r.before, ck.newest)
	}
	if r.step.who == "now" {
		return ck.checkSnapshotRead(r)
	}
	ck.txns[r.txn] = newTxnModel(r)
	return ck.checkTxnCall(r, ck.txns[r.txn])
}

// isDocumentedError reports whether a correct client can return err.
func isDocumentedError(err error) bool {
	var e *app.Error
	return errors.Is(err, app.ErrNotFound) || errors.As(err, &e) && e.Code != app.ErrInternal && e.Code != app.ErrProtocol
}

// checkDeadline checks that the call returned no later than its deadline or cancellation.
func (r *result) checkDeadline() string {
	allowed := r.step.timeout()
	if r.step.cancel > 0 {
		allowed = min(allowed, r.step.cancel)
	}
	if took := r.ended.Sub(r.began); took > allowed+time.Millisecond {
		return fmt.Sprintf("it returned after %s", took)
	}
	return ""
}

// checkError accepts only the error of a call that had a short deadline or was cancelled early.
func (r *result) checkError() string {
	if r.step.within > 0 && errors.Is(r.err, app.ErrUnavailable) ||
		r.step.cancel > 0 && errors.Is(r.err, app.ErrCancelled) {
		return ""
	}
	return fmt.Sprintf("failed: %v", r.err)
}

// checkRead compares the result of a read with data, the contents of its snapshot.
func (ck *checker) checkRead(r *result, data map[string]string) string {
	if r.step.verb == "scan" {
		return r.checkScan(data)
	}
	var want []app.KV
	for _, k := range slices.Compact(slices.Sorted(slices.Values(r.step.args))) {
		if v, found := data[k]; found {
			want = append(want, app.KV{Key: []byte(k), Value: []byte(v)})
		}
	}
	absent := errors.Is(r.err, app.ErrNotFound)
	switch {
	case r.err != nil && !absent:
		return r.checkError()
	case r.step.verb == "get" && absent != (len(want) == 0):
		return fmt.Sprintf("%v, not %s", r.err, formatPairs(want))
	}
	return r.diff(want)
}

// checkScan checks a scan. A failed scan must have returned a prefix of the expected pairs.
func (r *result) checkScan(data map[string]string) string {
	s := &r.step
	var want []app.KV
	for _, k := range slices.Sorted(maps.Keys(data)) {
		if !s.covers(k) {
			continue
		}
		kv := app.KV{Key: []byte(k)}
		if !s.has("keys-only") {
			kv.Value = []byte(data[k])
		}
		want = append(want, kv)
	}
	if s.has("reverse") {
		slices.Reverse(want)
	}
	if s.limit > 0 {
		want = want[:min(len(want), s.limit)]
	}
	switch {
	case s.invalidRange() && errors.Is(r.err, app.ErrMisuse):
		return ""
	case s.invalidRange() && r.err == nil:
		return "the range ends before it starts"
	case r.err != nil:
		if wrong := r.checkError(); wrong != "" {
			return wrong
		}
		want = want[:min(len(want), len(r.pairs))]
	}
	return r.diff(want)
}

func (r *result) diff(want []app.KV) string {
	if got, want := formatPairs(r.pairs), formatPairs(want); got != want {
		return fmt.Sprintf("%s, not %s", got, want)
	}
	return ""
}

func formatPairs(pairs []app.KV) string {
	var list []string
	for _, kv := range pairs {
		list = append(list, fmt.Sprintf("%q=%q", kv.Key, kv.Value))
	}
	return "[" + strings.Join(list, " ") + "]"
}

// committedBefore returns the commits of the calls that precede r. Timestamps cannot decide this: a commit that does
// not fetch commit_ts from PD can have a smaller commit_ts than earlier calls.
func (ck *checker) committedBefore(r *result) history {
	var before history
	for _, c := range ck.history {
		if ck.committed[c.start] || c.start <= r.after && !slices.Contains(ck.startTimestamps, c.start) {
			before = append(before, c)
		}
	}
	return before
}

// checkReadNewest checks a read at the maximum timestamp. A commit that continues in the background can take effect
// after the read.
func (ck *checker) checkReadNewest(r *result) string {
	before := ck.committedBefore(r)
	wrong := ck.checkRead(r, before.at(ports.MaxTimestamp))
	last := before.last(r.step.args[0], ports.MaxTimestamp)
	if wrong != "" && last != nil && (ck.late[last.start] || !ck.committed[last.start]) {
		return ck.checkRead(r, before.at(last.ts-1))
	}
	return wrong
}
