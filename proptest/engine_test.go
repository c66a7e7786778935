package proptest

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// engineCalls lists the calls that query engines make.
var engineCalls = []call{
	{"txn", "put", "kv"}, {"txn", "put", "kv"}, {"txn", "delete", "k"}, {"txn", "savepoint", ""},
	{"txn", "mark", "ka"}, {"txn", "mark", "ka"}, {"txn", "mark", "ka"}, {"txn", "release", "n"},
	{"txn", "writes", "r"}, {"txn", "writes-since", "n"}, {"txn", "writes-before", "rn"}, {"txn", "exists", "kp"},
	{"txn", "advance", "p"}, {"txn", "advance", "p"}, {"txn", "get", "kp"}, {"txn", "begin", "e"}, {"txn", "begin", "e"},
}

// engine generates scripts that combine the calls of query engines with all others.
var engine = scriptGenerator{
	calls: slices.Concat(calls, lockCalls, engineCalls, engineCalls), txns: []string{"a", "p1", "p1", "p1", "p2"},
	faults: sim.AllFaults,
}

// TestEngineCalls is like TestLocks, but adds the calls of query engines.
func TestEngineCalls(t *testing.T) {
	divideChecks(t, 4)
	rapid.Check(t, func(t *rapid.T) { check(t, engine.script(t), nil) })
}

// divideChecks makes rapid generate an n-th of the usual number of cases until the test ends. The test must not run in
// parallel with others.
func divideChecks(t *testing.T, n int) {
	checks := flag.Lookup("rapid.checks").Value
	usual, err := strconv.Atoi(checks.String())
	require.NoError(t, err)
	require.NoError(t, checks.Set(strconv.Itoa(max(usual/n, 1))))
	t.Cleanup(func() { require.NoError(t, checks.Set(strconv.Itoa(usual))) })
}

// drawEngineOptions draws the marks of a mark step (letter a), or the options of a begin step (letter e).
func (s *step) drawEngineOptions(t *rapid.T, letter rune) {
	if letter == 'a' {
		s.drawFlag(t, "unchanged", "unchanged", "fresh", "own")
		s.drawFlag(t, "", "", "unset")
		return
	}
	s.drawFlag(t, "cached")
	s.drawFlag(t, "leased", "renewed")
	s.drawFlag(t, "limited")
	s.wait = rapid.SampledFrom([]time.Duration{0, time.Millisecond, time.Second}).Draw(t, "lease")
}

// markFlags maps the flags of a mark step to the marks that it sets. With the flag unset it clears them instead.
var markFlags = map[string]app.Marks{"unchanged": app.Unchanged, "fresh": app.Fresh, "own": 0x81}

func (s *step) marks() (set, unset app.Marks) {
	for _, m := range optionsFromFlags(s, markFlags) {
		set |= m
	}
	if s.has("unset") {
		return 0, set
	}
	return set, 0
}

// lease is a bound on commit timestamps. The first call of validUntil grants wait; later calls fail unless renews is
// set.
type lease struct {
	wait   time.Duration
	renews bool
	until  ports.Timestamp
	// refused is set once validUntil has failed.
	refused bool
}

var errLeaseOver = errors.New("the lease is over")

func (l *lease) validUntil(_ context.Context, at ports.Timestamp) (ports.Timestamp, error) {
	if l.refused = l.until != 0 && at > l.until && !l.renews; l.refused {
		return 0, errLeaseOver
	}
	if at > l.until {
		l.until = at + ports.Timestamp(l.wait.Milliseconds())<<ports.LogicalBits
	}
	return l.until, nil
}

// engineOptions returns the options for query engines that a begin step selects, and the transaction's lease or nil.
func (s *step) engineOptions() (opts []app.TxnOption, l *lease) {
	if s.has("cached") {
		opts = append(opts, app.CacheTxnReads())
	}
	if s.has("limited") {
		opts = append(opts, app.CommitWithin(time.Hour), app.CommitWithin(s.timeLimit()), app.CommitWithin(time.Hour))
	}
	if s.has("leased") || s.has("renewed") {
		l = &lease{wait: s.wait, renews: s.has("renewed")}
		opts = append(opts, app.ValidUntil(l.validUntil))
	}
	return opts, l
}

// engineCall makes one of engineCalls that other scripts lack.
func (tx *openTxn) engineCall(ctx context.Context, r *result) {
	s := &r.step
	var savepoint app.Savepoint
	if len(tx.savepoints) > 0 {
		savepoint = tx.savepoints[s.at%len(tx.savepoints)]
	}
	list := func(writes iter.Seq2[app.Write, error]) {
		for w, err := range writes {
			if r.err = err; err != nil {
				return
			}
			entry := write{value: take(w.Value), deleted: w.Deleted, marks: w.Marks}
			r.writes = append(r.writes, formatWrite(take(w.Key), entry))
		}
	}
	switch s.verb {
	case "mark":
		set, unset := s.marks()
		r.err = tx.Mark([]byte(s.args[0]), set, unset)
	case "release":
		r.err = savepoint.Release()
	case "writes":
		list(tx.Writes(s.scanOptions()...))
	case "writes-since":
		list(savepoint.Writes())
	case "writes-before":
		list(savepoint.Before(s.scanOptions()...))
	case "exists":
		r.exists, r.err = tx.Exists(ctx, []byte(s.args[0]))
	case "advance":
		r.readTS, r.err = tx.Advance(ctx)
	}
}

func formatWrite(k string, w write) string {
	return fmt.Sprintf("%q=%q deleted=%t marks=%#x", k, w.value, w.deleted, w.marks)
}

// omitted reports whether the commit ignores the write.
func (w write) omitted() bool {
	return w.marks&app.Unchanged != 0 || w.marks&app.Fresh != 0 && w.deleted && !w.inserted
}

// committing returns the transaction without the writes that its commit omits.
func (tx *txnModel) committing() *txnModel {
	c := *tx
	c.writes = maps.Clone(tx.writes)
	maps.DeleteFunc(c.writes, func(_ string, w write) bool { return w.omitted() })
	return &c
}

// checkEngineCall checks a call of engineCall, and applies it to the model.
func (tx *txnModel) checkEngineCall(r *result, data map[string]string) string {
	s := &r.step
	switch s.verb {
	case "mark":
		return tx.mark(r)
	case "advance":
		return tx.advance(r)
	case "exists":
		if r.err != nil {
			return r.checkError()
		}
		tx.hasRead = tx.hasRead || !slices.Contains(tx.keys(), s.args[0])
		if _, found := data[s.args[0]]; found != r.exists {
			return fmt.Sprintf("the key exists: %t", found)
		}
		return ""
	case "writes":
		return r.checkWrites(tx.writes, 0)
	}
	n := s.at % max(len(tx.savepoints), 1)
	if len(tx.savepoints) == 0 || tx.savepoints[n].gone {
		return r.checkMisuse(true)
	}
	switch s.verb {
	case "writes-since":
		return r.checkWrites(tx.writes, tx.savepoints[n].serial)
	case "writes-before":
		return r.checkWrites(tx.savepoints[n].writes, 0)
	}
	for i := n; i < len(tx.savepoints); i++ {
		tx.savepoints[i].gone = true
	}
	return r.checkMisuse(false)
}

// checkMisuse checks that the call has failed with ErrMisuse if misused is set, and has succeeded otherwise.
func (r *result) checkMisuse(misused bool) string {
	if misused != errors.Is(r.err, app.ErrMisuse) || !misused && r.err != nil {
		return fmt.Sprintf("%v; the call is invalid: %t", r.err, misused)
	}
	return ""
}

// checkWrites compares a listing with those writes in the step's range that have a serial number above after.
func (r *result) checkWrites(writes map[string]write, after int) string {
	var want []string
	for _, k := range slices.Sorted(maps.Keys(writes)) {
		if w := writes[k]; w.serial > after && r.step.covers(k) {
			want = append(want, formatWrite(k, w))
		}
	}
	if !slices.Equal(r.writes, want) {
		return fmt.Sprintf("%q, not %q", r.writes, want)
	}
	return r.checkMisuse(r.step.invalidRange())
}

func (tx *txnModel) mark(r *result) string {
	set, unset := r.step.marks()
	w, written := tx.writes[r.step.args[0]]
	misused := !written || w.inserted && set&app.Unchanged != 0
	tx.hasMarks = tx.hasMarks || !misused && set&(app.Unchanged|app.Fresh) != 0
	if marks := w.marks&^unset | set; !misused && marks != w.marks {
		tx.serial++
		w.marks, w.serial = marks, tx.serial
		tx.writes[r.step.args[0]] = w
	}
	return r.checkMisuse(misused)
}

// hidesChange reports whether a call has aborted a pessimistic transaction whose omitted entry may hide another
// transaction's change.
func (ck *checker) hidesChange(r *result, tx *txnModel) bool {
	keys := slices.Concat(tx.keys(), r.step.args)
	return errors.Is(r.err, app.ErrTxnAborted) && tx.hasMarks && r.step.pessimistic() &&
		slices.ContainsFunc(keys, func(k string) bool { return ck.touchedByOthers(r.txn, tx.start, k) })
}

func (tx *txnModel) advance(r *result) string {
	switch {
	case !r.step.pessimistic():
		return r.checkMisuse(true)
	case tx.outlivedLimit(r) && len(tx.locks) > 0:
		return ""
	case r.err != nil:
		return r.checkError()
	case r.readTS <= r.before || r.readTS > r.after:
		return fmt.Sprintf("it reads at %d, which PD did not allocate during the call", r.readTS)
	}
	tx.readTS, tx.hasRead = r.readTS, false
	return ""
}

// checkCommit checks a commit against the transaction's lease. l may be nil.
func (l *lease) checkCommit(commitTS ports.Timestamp) string {
	if l != nil && commitTS != 0 && (commitTS > l.until || l.refused) {
		return fmt.Sprintf("committed at %d, but it was valid until %d", commitTS, l.until)
	}
	return ""
}

// timeLimit returns the duration of CommitWithin for a begin step with the flag limited.
func (s *step) timeLimit() time.Duration { return max(s.wait, time.Millisecond) }

// tooLate reports whether the transaction that the step has begun at start must not commit at ts.
func (s *step) tooLate(start, ts ports.Timestamp) bool {
	return s.has("limited") && ts.Time().Sub(start.Time()) > s.timeLimit()
}

// outlivedLimit reports whether a call of a pessimistic transaction has failed because its CommitWithin had passed.
func (tx *txnModel) outlivedLimit(r *result) bool {
	return errors.Is(r.err, app.ErrTxnTooOld) && r.step.pessimistic() && tx.begin.tooLate(tx.start, r.after)
}
