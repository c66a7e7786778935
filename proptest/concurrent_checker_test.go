package proptest

import (
	"fmt"
	"slices"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// check returns one line for each guarantee that the run violated.
func (r *run) check() []string {
	var wrong []string
	for i := range r.events {
		if e := &r.events[i]; e.verb == "begin" {
			wrong = append(wrong, r.checkTxn(e)...)
		}
	}
	return slices.Concat(wrong, r.checkRecipe(), r.violations)
}

// checkTxn checks a transaction's calls, its outcome and its committed writes.
func (r *run) checkTxn(begin *event) []string {
	o := txnChecker{
		writes: map[string]intent{}, locks: map[string]heldLock{}, seen: map[string]ports.Timestamp{},
		staleAt: ports.MaxTimestamp,
		history: r.history, begin: begin, readTS: begin.txn, maybeLocked: map[string]bool{}, usedKeys: map[string]bool{},
		lastRecord:     r.lastRecord,
		primaryBlocked: r.traffic.primaries.RolledBack(begin.txn),
		tikv85:         r.setup.tikv85,
		mayLoseLocks: r.setup.faults != 0 ||
			slices.ContainsFunc(r.events, func(e event) bool { return e.txn == begin.txn && e.verb == "abort-txn" }),
	}
	committed, succeeded := r.commitTS(&o), false
	for i := range r.events {
		e := &r.events[i]
		if e.txn != begin.txn {
			continue
		}
		if e.who == begin.who {
			o.observe(e)
		}
		o.checkOutcome(e, committed)
		succeeded = succeeded || e.verb == "commit" && e.err == nil
	}
	if o.checkSerializable(committed, succeeded); committed == 0 {
		return o.violations
	}
	if wrong := begin.lease.checkCommit(committed); wrong != "" {
		o.fail("late commit: %s", wrong)
	}
	if begin.tooLate(begin.txn, committed) {
		o.fail("late commit: at %s, after its time limit", formatTS(committed))
	}
	if committed <= o.newest {
		o.fail("early commit: at %s, although it has read %s", formatTS(committed), formatTS(o.newest))
	}
	for _, k := range hotKeys {
		o.checkKey(k, committed)
		r.checkGuard(&o, k, committed)
	}
	return o.violations
}

// commitTS returns the commit_ts that the stores have for a transaction, or 0 if it is not committed.
func (r *run) commitTS(o *txnChecker) (ts ports.Timestamp) {
	for _, k := range hotKeys {
		for _, w := range r.records[k] {
			if w.StartTS != o.begin.txn {
				continue
			}
			if ts != 0 && ts != w.CommitTS {
				o.fail("torn commit: at %s and at %s", formatTS(ts), formatTS(w.CommitTS))
			}
			ts = w.CommitTS
		}
	}
	return ts
}

// checkOutcome compares the outcome that a call reported with the final state of the stores. Aborted must be final.
func (o *txnChecker) checkOutcome(e *event, committed ports.Timestamp) {
	outcome, right := app.OutcomeOf(e.err), true
	switch {
	case e.verb == "rollback":
		outcome, right = app.Aborted, committed == 0
	case e.verb != "commit" && e.who != "operator":
	case outcome == app.Aborted:
		right = committed == 0
	case outcome == app.Unknown:
		right = e.verb != "resolve-outcome" // ResolveOutcome runs on a healthy cluster
	case committed == 0:
		right = e.verb == "commit" && len(o.locks) == 0 && !o.hasWrites()
	default:
		right = committed == e.commit.TS
	}
	if !right {
		o.fail("wrong outcome: %s reports %v, and the stores' commit timestamp is %s", e.verb, outcome, formatTS(committed))
	}
}

// checkKey checks one key of a committed transaction. The stores must have the transaction's write, and the write must
// replace the version on which the write was based. A locked key must still have the version that the caller saw.
func (o *txnChecker) checkKey(k string, committed ports.Timestamp) {
	w, written := o.writes[k]
	var stored write
	if c := o.history.byStartTS(o.begin.txn); c != nil {
		stored = c.writes[k]
	}
	checkedOnly := w.inserted && w.deleted && stored == write{}
	if !checkedOnly && (stored.value != w.value || stored.deleted != w.deleted) {
		o.fail("wrong write: %s is committed as %+v, not %+v", k, stored, w.write)
	}
	previous, value := o.history.version(k, committed-1)
	if written && !checkedOnly && !w.blind && w.basis != previous {
		o.fail("lost update: its write of %s rests on version %s, and replaces %s", k, formatTS(w.basis), formatTS(previous))
	}
	if u := w.entry; u != nil && previous > u.readTS && value != u.value {
		o.fail("lost update: its unchanged entry of %s has hidden version %s", k, formatTS(previous))
	}
	if w.inserted && !checkedOnly && value != "" {
		o.fail("wrong write: %s is inserted over version %s", k, formatTS(previous))
	}
	l, locked := o.locks[k]
	seen, known := o.seen[k]
	if _, was := o.history.version(k, seen); locked && known && seen != previous && (!l.shared || was+value != "") {
		o.fail("stale lock: it was told version %s of %s, and commits after %s", formatTS(seen), k, formatTS(previous))
	}
}

// checkGuard checks the guarantee that all recipes rely on. If a transaction writes k or holds a guarding lock on it,
// none of the transaction's reads was already stale when an earlier holder of k committed. For a shared lock, only
// earlier holders that changed the value count.
func (r *run) checkGuard(o *txnChecker, k string, committed ports.Timestamp) {
	w, written := o.writes[k]
	l, locked := o.locks[k]
	l.shared = l.shared && !l.upgraded && (l.relocked || !written || w.omitted())
	_, value := o.history.version(k, committed-1)
	if locked && !l.guardsReads || !locked && (!written || w.inserted && w.deleted) || l.shared && value == "" {
		return
	}
	for _, earlier := range r.records[k] {
		changed := earlier.Kind == ports.KindPut || earlier.Kind == ports.KindDelete
		if earlier.CommitTS < committed && earlier.CommitTS >= o.staleAt && (changed || !l.shared) {
			o.fail("write skew: it holds %s after %s, but has read a version that was replaced at %s",
				k, r.names[earlier.StartTS], formatTS(o.staleAt))
			return
		}
	}
}

// checkRecipe checks the recipe's invariant after each commit.
func (r *run) checkRecipe() []string {
	if r.recipe == nil {
		return nil
	}
	for _, c := range r.history {
		if data := r.history.at(c.ts); !r.recipe.holds(data["a"] != "", data["b"] != "", data["c"] != "") {
			return []string{fmt.Sprintf("%s: broken recipe (%s): %v", r.names[c.start], r.recipe.name, data)}
		}
	}
	return nil
}
