package proptest

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// attempt is a call that may have locked or written keys: a commit with any outcome, or a lock call. Other transactions
// may meet the call's locks, writes and rollback records. TiKV reports a rollback record as a conflict, too.
type attempt struct {
	txn int
	// until is the maximum timestamp that the call can have used.
	until ports.Timestamp
	has   func(key string) bool
}

// locksGoneBy returns the timestamp until which other calls can meet this call's locks. A failed call removes its locks
// in the background, and an async commit commits its keys in the background.
func (r *result) locksGoneBy() ports.Timestamp {
	if r.err == nil && r.commit.Mode != app.AsyncCommit {
		return r.after + 1
	}
	return r.after + 10_000<<ports.LogicalBits // milliseconds
}

// attempt returns the attempt for r, the call that finishes the transaction.
func (tx *txnModel) attempt(r *result) attempt {
	return attempt{tx.number, r.locksGoneBy(), func(k string) bool { return slices.Contains(tx.keys(), k) }}
}

// keys returns all keys that the transaction has written or locked, or made assertions about.
func (tx *txnModel) keys() []string {
	keys := slices.AppendSeq(slices.Collect(maps.Keys(tx.writes)), maps.Keys(tx.locks))
	return slices.AppendSeq(keys, maps.Keys(tx.assertions))
}

// touchedByOthers reports whether another transaction may have locked or written k after the given timestamp, or still
// holds a lock on k. With fault injection, every transaction that ever used k counts.
func (ck *checker) touchedByOthers(txn int, after ports.Timestamp, k string) bool {
	return slices.ContainsFunc(ck.attempts, func(a attempt) bool {
		return a.txn != txn && a.has(k) && (a.until > after || ck.txns[a.txn] != nil || ck.faults)
	})
}

// checkCommit compares the result of a commit with the versions in the stores.
func (ck *checker) checkCommit(r *result, tx *txnModel) string {
	defer func() { ck.attempts = append(ck.attempts, tx.attempt(r)) }()
	stored := ck.history.byStartTS(r.ts)
	if stored != nil {
		ck.late[r.ts] = app.OutcomeOf(r.err) != app.Committed
		ck.committed[r.ts] = true
		if wrong := cmp.Or(stored.diff(tx.writes), r.lease.checkCommit(stored.ts)); wrong != "" {
			return wrong
		}
		if tx.begin.tooLate(r.ts, stored.ts) {
			return fmt.Sprintf("committed at %d, after its time limit", stored.ts)
		}
		if wrong := ck.checkNoConflict(tx, stored.ts); wrong != "" {
			return wrong
		}
	}
	switch outcome := app.OutcomeOf(r.err); {
	case outcome == app.Aborted && stored != nil:
		return fmt.Sprintf("aborted (%v), but the stores have committed it", r.err)
	case outcome == app.Committed && stored == nil && tx.leavesRecords():
		return "committed, but the stores have nothing of it"
	case outcome == app.Committed:
		return ck.checkCommitted(r, tx, stored)
	}
	return ck.checkCommitError(r, tx)
}

// checkNoConflict looks for conflicting commits up to ts, the transaction's commit_ts. A locked key must not have
// changed since it was locked. Any other written key must not have changed since the read timestamp.
//
// There is an exception if the transaction has read only locked keys, and either the read timestamp has advanced or the
// unlocked key is a plain write. The commit then locks that key itself, so the key may have any version.
func (ck *checker) checkNoConflict(tx *txnModel, ts ports.Timestamp) string {
	for _, k := range tx.keys() {
		since := max(tx.start, tx.readTS)
		if v, locked := tx.locks[k]; locked {
			since = v.at
		} else if !tx.hasRead && (tx.readTS > tx.start || tx.lockedAtCommit(k)) {
			continue
		}
		for _, c := range ck.history {
			if c.start != tx.start && c.has(k) && c.ts > since && c.ts <= ts {
				return fmt.Sprintf("committed at %d, although %q was written at %d, after %d", ts, k, c.ts, since)
			}
		}
	}
	return ""
}

// lockedAtCommit reports whether k is a plain write (neither inserted nor asserted) of a pessimistic transaction.
func (tx *txnModel) lockedAtCommit(k string) bool {
	_, asserted := tx.assertions[k]
	return tx.begin != nil && tx.begin.pessimistic() && !asserted && !tx.writes[k].inserted
}

// leavesRecords reports whether the commit writes a version. A key that was inserted and then deleted is only checked
// for existence.
func (tx *txnModel) leavesRecords() bool {
	for _, w := range tx.writes {
		if !w.inserted || !w.deleted {
			return true
		}
	}
	return false
}

// diff describes how the committed writes differ from the expected writes. It returns "" if they are equal.
func (c *commit) diff(writes map[string]write) string {
	for k, w := range writes {
		got, found := c.writes[k]
		if found == (w.inserted && w.deleted) || found && (got.deleted != w.deleted || got.value != w.value) {
			return fmt.Sprintf("%q: wrote %+v, but the stores have %+v (%v)", k, w, got, found)
		}
	}
	for k := range c.writes {
		if _, written := writes[k]; !written {
			return fmt.Sprintf("%q was committed, but not written", k)
		}
	}
	return ""
}

// checkCommitted checks a successful commit.
func (ck *checker) checkCommitted(r *result, tx *txnModel, stored *commit) string {
	ck.newest = max(ck.newest, r.commit.TS)
	if (r.commit.Mode == app.NothingToCommit) != (len(tx.keys()) == 0) {
		return fmt.Sprintf("%d keys were committed as %s", len(tx.keys()), r.commit.Mode)
	}
	if r.commit.Mode == app.NothingToCommit {
		return ""
	}
	if stored != nil && stored.ts != r.commit.TS {
		return fmt.Sprintf("committed at %d, but the stores have %d", r.commit.TS, stored.ts)
	}
	checked := tx.begin.has("refuse-commit") || tx.begin.has("allow-commit") && r.commit.Mode != app.TwoPhase
	if r.commit.TS != 0 && checked {
		return fmt.Sprintf("committed as %s without a check of the timestamp", r.commit.Mode)
	}
	if r.commit.TS != 0 && r.commit.TS <= tx.commitAfter {
		return fmt.Sprintf("committed at %d, not after %d", r.commit.TS, tx.commitAfter)
	}
	ts := r.commit.TS - 1
	if r.commit.TS == 0 { // the commit only checked that keys are absent
		ts = tx.start
	}
	data := ck.history.at(ts)
	for k, w := range tx.writes {
		if _, found := data[k]; found && w.inserted {
			return fmt.Sprintf("%q was inserted, but existed", k)
		}
	}
	if wrong := tx.violatedAssertion(data); wrong != "" {
		return wrong
	}
	return ck.checkNoConflict(tx, r.commit.TS)
}

// checkCommitError checks a commit's error. An error that depends on the data must agree with the model. Any other
// error requires fault injection or a short deadline.
func (ck *checker) checkCommitError(r *result, tx *txnModel) string {
	touched := slices.ContainsFunc(tx.keys(), func(k string) bool { return ck.touchedByOthers(tx.number, tx.start, k) })
	switch {
	case errors.Is(r.err, app.ErrConflict) && touched, errors.Is(r.err, app.ErrKeyExists) && ck.insertedKeyExisted(tx),
		ck.hidesChange(r, tx),
		errors.Is(r.err, app.ErrTxnAborted) && ck.faults, errors.Is(r.err, app.ErrUnavailable) && touched,
		errors.Is(r.err, app.ErrAssertion) && (ck.assertionMayFail(tx) || tx.begin.has("refuse-commit")),
		errors.Is(r.err, errLeaseOver) && r.lease.refused,
		errors.Is(r.err, app.ErrTxnTooOld) && tx.begin.tooLate(r.ts, r.after):
		return ""
	}
	return r.checkError()
}

// insertedKeyExisted reports whether an inserted key has existed at any time since start_ts.
func (ck *checker) insertedKeyExisted(tx *txnModel) bool {
	for k, w := range tx.writes {
		if _, found := ck.history.at(tx.start)[k]; found && w.inserted {
			return true
		}
		for _, c := range ck.history {
			if got, found := c.writes[k]; w.inserted && found && c.ts > tx.start && !got.deleted {
				return true
			}
		}
	}
	return false
}

// checkUpdate checks the last try of an Update. checkHistory verifies that the earlier tries were aborted.
func (ck *checker) checkUpdate(r *result) string {
	from, to := r.step.args[0], r.step.args[1]
	ck.attempts = append(ck.attempts, attempt{r.txn, r.locksGoneBy(), r.step.hasArg}) // covers the earlier tries
	if len(r.pairs) == 0 {
		if errors.Is(r.err, app.ErrUnavailable) && (ck.touchedByOthers(r.txn, 0, from) || ck.touchedByOthers(r.txn, 0, to)) {
			return ""
		}
		return r.checkError()
	}
	value := ck.history.at(r.ts)[from] + r.step.args[2]
	if got := string(r.pairs[0].Value); got != value {
		return fmt.Sprintf("wrote %q, not %q", got, value)
	}
	w := write{value: value}
	tx := newTxnModel(r)
	tx.writes[from], tx.writes[to] = w, w
	return ck.checkCommit(r, tx)
}

// checkHistory checks that every transaction in the stores is atomic and was committed by one of the calls.
func (ck *checker) checkHistory() {
	for _, c := range ck.history {
		if !ck.committed[c.start] {
			if !ck.fromDeleteRange(&c) {
				ck.violations = append(ck.violations, fmt.Sprintf("the stores have committed what no call has: %+v", c))
			}
			if wrong := ck.checkNoConflict(&txnModel{start: c.start, writes: c.writes}, c.ts); wrong != "" {
				ck.violations = append(ck.violations, wrong)
			}
		}
		if c.torn {
			ck.violations = append(ck.violations, fmt.Sprintf("the stores have committed at several timestamps: %+v", c))
		}
	}
}
