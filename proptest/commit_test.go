package proptest

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// attempt is a call that may have locked or written keys: a commit, whatever it has returned, or a lock. Others may
// meet its locks and what it has written or rolled back, which TiKV reports as a conflict, too.
type attempt struct {
	txn int
	// until is the greatest timestamp that it can have used.
	until ports.Timestamp
	has   func(key string) bool
}

// busy returns until when other calls can meet the locks of a call. One that has failed cleans up in the background,
// where an async commit is made known to the stores, too.
func (r *result) busy() ports.Timestamp {
	if r.err == nil && r.commit.Mode != app.AsyncCommit {
		return r.after + 1
	}
	return r.after + 10_000<<ports.LogicalBits // milliseconds
}

// attempt returns the attempt of the call that ends the transaction.
func (tx *txnModel) attempt(r *result) attempt {
	return attempt{tx.number, r.busy(), func(k string) bool { return slices.Contains(tx.keys(), k) }}
}

// keys returns all keys that the transaction has written or locked, or made assertions about.
func (tx *txnModel) keys() []string {
	keys := slices.AppendSeq(slices.Collect(maps.Keys(tx.writes)), maps.Keys(tx.locks))
	return slices.AppendSeq(keys, maps.Keys(tx.claims))
}

// touched reports whether another transaction may have locked or written a key after a timestamp, or still holds it.
// After faults that can be any that has had it.
func (j *judge) touched(txn int, after ports.Timestamp, k string) bool {
	return slices.ContainsFunc(j.attempts, func(a attempt) bool {
		return a.txn != txn && a.has(k) && (a.until > after || j.txns[a.txn] != nil || j.faults)
	})
}

// decided judges a commit: what it returns, and what the stores have of it.
func (j *judge) decided(r *result, tx *txnModel) string {
	defer func() { j.attempts = append(j.attempts, tx.attempt(r)) }()
	stored := j.history.of(r.ts)
	if stored != nil {
		j.late[r.ts] = app.OutcomeOf(r.err) != app.Committed
		j.committed[r.ts] = true
		if wrong := stored.differs(tx.writes); wrong != "" {
			return wrong
		}
		if wrong := j.overtaken(tx, stored.ts); wrong != "" {
			return wrong
		}
	}
	switch outcome := app.OutcomeOf(r.err); {
	case outcome == app.Aborted && stored != nil:
		return fmt.Sprintf("aborted (%v), but the stores have committed it", r.err)
	case outcome == app.Committed && stored == nil && tx.leavesRecords():
		return "committed, but the stores have nothing of it"
	case outcome == app.Committed:
		return j.accepted(r, tx, stored)
	}
	return j.refused(r, tx)
}

// overtaken looks for commits that a transaction excludes up to its own: of keys that it has locked since the lock, and
// of others that it has written since the moment at which it reads. If it has read nothing but what it has locked, the
// others may be of any version: the commit locks them if the reads have moved on, or if they are plain writes.
func (j *judge) overtaken(tx *txnModel, ts ports.Timestamp) string {
	for _, k := range tx.keys() {
		since := max(tx.start, tx.reads)
		if v, locked := tx.locks[k]; locked {
			since = v.at
		} else if !tx.read && (tx.reads > tx.start || tx.waitsFor(k)) {
			continue
		}
		for _, c := range j.history {
			if c.start != tx.start && c.has(k) && c.ts > since && c.ts <= ts {
				return fmt.Sprintf("committed at %d, although %q was written at %d, after %d", ts, k, c.ts, since)
			}
		}
	}
	return ""
}

// waitsFor reports whether a key is a plain write of a pessimistic transaction.
func (tx *txnModel) waitsFor(k string) bool {
	_, asserted := tx.claims[k]
	return tx.begin != nil && tx.begin.pessimistic() && !asserted && !tx.writes[k].inserted
}

// leavesRecords: a key that was inserted and deleted is only checked.
func (tx *txnModel) leavesRecords() bool {
	for _, w := range tx.writes {
		if !w.inserted || !w.deleted {
			return true
		}
	}
	return false
}

// differs says how what the stores have committed differs from what was written.
func (c *commit) differs(writes map[string]write) string {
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

// accepted judges a commit that has succeeded.
func (j *judge) accepted(r *result, tx *txnModel, stored *commit) string {
	j.newest = max(j.newest, r.commit.TS)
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
	if r.commit.TS != 0 && r.commit.TS <= tx.later {
		return fmt.Sprintf("committed at %d, not after %d", r.commit.TS, tx.later)
	}
	ts := r.commit.TS - 1
	if r.commit.TS == 0 { // nothing but checks that keys are absent
		ts = tx.start
	}
	data := j.history.at(ts)
	for k, w := range tx.writes {
		if _, found := data[k]; found && w.inserted {
			return fmt.Sprintf("%q was inserted, but existed", k)
		}
	}
	if wrong := tx.asserted(data); wrong != "" {
		return wrong
	}
	return j.overtaken(tx, r.commit.TS)
}

// refused judges the error of a commit: a reason in the data must be true, and others need faults or a short context.
func (j *judge) refused(r *result, tx *txnModel) string {
	touched := slices.ContainsFunc(tx.keys(), func(k string) bool { return j.touched(tx.number, tx.start, k) })
	switch {
	case errors.Is(r.err, app.ErrConflict) && touched, errors.Is(r.err, app.ErrKeyExists) && j.exists(tx),
		errors.Is(r.err, app.ErrTxnAborted) && j.faults, errors.Is(r.err, app.ErrUnavailable) && touched,
		errors.Is(r.err, app.ErrAssertion) && (j.wrongClaim(tx) || tx.begin.has("refuse-commit")):
		return ""
	}
	return r.failed()
}

// exists reports whether an inserted key has existed since the transaction began.
func (j *judge) exists(tx *txnModel) bool {
	for k, w := range tx.writes {
		if _, found := j.history.at(tx.start)[k]; found && w.inserted {
			return true
		}
		for _, c := range j.history {
			if got, found := c.writes[k]; w.inserted && found && c.ts > tx.start && !got.deleted {
				return true
			}
		}
	}
	return false
}

// update judges the last run of an update. Those before it must have been aborted, which commits finds out.
func (j *judge) update(r *result) string {
	from, to := r.step.args[0], r.step.args[1]
	j.attempts = append(j.attempts, attempt{r.txn, r.busy(), r.step.names}) // of the runs before
	if len(r.pairs) == 0 {
		if errors.Is(r.err, app.ErrUnavailable) && (j.touched(r.txn, 0, from) || j.touched(r.txn, 0, to)) {
			return ""
		}
		return r.failed()
	}
	value := j.history.at(r.ts)[from] + r.step.args[2]
	if got := string(r.pairs[0].Value); got != value {
		return fmt.Sprintf("wrote %q, not %q", got, value)
	}
	w := write{value: value}
	tx := newTxnModel(r)
	tx.writes[from], tx.writes[to] = w, w
	return j.decided(r, tx)
}

// commits judges what the stores have committed: each transaction as a whole, and none that no call has committed.
func (j *judge) commits() {
	for _, c := range j.history {
		if !j.committed[c.start] {
			if !j.deletedAll(&c) {
				j.wrong = append(j.wrong, fmt.Sprintf("the stores have committed what no call has: %+v", c))
			}
			if wrong := j.overtaken(&txnModel{start: c.start, writes: c.writes}, c.ts); wrong != "" {
				j.wrong = append(j.wrong, wrong)
			}
		}
		if c.torn {
			j.wrong = append(j.wrong, fmt.Sprintf("the stores have committed at several timestamps: %+v", c))
		}
	}
}
