package proptest

import (
	"fmt"
	"slices"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// judge returns a line for each promise that a run has broken.
func (r *run) judge() []string {
	var wrong []string
	for i := range r.events {
		if e := &r.events[i]; e.verb == "begin" {
			wrong = append(wrong, r.judgeTxn(e)...)
		}
	}
	return slices.Concat(wrong, r.judgeRecipe(), r.wrong)
}

// judgeTxn judges the calls of a transaction, its outcome, and what it has committed.
func (r *run) judgeTxn(begin *event) []string {
	o := observer{
		knowledge: knowledge{
			writes: map[string]intent{}, locks: map[string]heldLock{}, told: map[string]ports.Timestamp{},
			outdated: ports.MaxTimestamp,
		},
		history: r.history, begin: begin, reads: begin.txn, perhapsLocked: map[string]bool{}, named: map[string]bool{},
		disturbed: r.setup.faults != 0 ||
			slices.ContainsFunc(r.events, func(e event) bool { return e.txn == begin.txn && e.verb == "abort-txn" }),
	}
	committed := r.commitTS(&o)
	for i := range r.events {
		e := &r.events[i]
		if e.txn != begin.txn {
			continue
		}
		if e.who == begin.who {
			o.observe(e)
		}
		o.judgeOutcome(e, committed)
	}
	if committed == 0 {
		return o.wrong
	}
	if committed <= o.newest {
		o.fail("early commit: at %s, although it has read %s", short(committed), short(o.newest))
	}
	for _, k := range hotKeys {
		o.judgeKey(k, committed)
		r.judgeGuard(&o, k, committed)
	}
	return o.wrong
}

// commitTS returns the timestamp at which the stores have committed a transaction, 0 if they have not.
func (r *run) commitTS(o *observer) (ts ports.Timestamp) {
	for _, k := range hotKeys {
		for _, w := range r.records[k] {
			if w.StartTS != o.begin.txn {
				continue
			}
			if ts != 0 && ts != w.CommitTS {
				o.fail("torn commit: at %s and at %s", short(ts), short(w.CommitTS))
			}
			ts = w.CommitTS
		}
	}
	return ts
}

// judgeOutcome compares the outcome that a call reports with what the stores have in the end: Aborted is final.
func (o *observer) judgeOutcome(e *event, committed ports.Timestamp) {
	outcome, right := app.OutcomeOf(e.err), true
	switch {
	case e.verb == "rollback":
		outcome, right = app.Aborted, committed == 0
	case e.verb != "commit" && e.who != "operator":
	case outcome == app.Aborted:
		right = committed == 0
	case outcome == app.Unknown:
		right = e.verb != "resolve-outcome" // which is called when the cluster is healthy
	case committed == 0:
		right = e.verb == "commit" && len(o.locks) == 0 && !o.changes()
	default:
		right = committed == e.commit.TS
	}
	if !right {
		o.fail("wrong outcome: %s reports %v, and the stores' commit timestamp is %s", e.verb, outcome, short(committed))
	}
}

// judgeKey judges what a committed transaction has done to a key: the stores have its write, which replaces the version
// that it rests on, and a locked key is still what the caller was told.
func (o *observer) judgeKey(k string, committed ports.Timestamp) {
	w, written := o.writes[k]
	var stored write
	if c := o.history.of(o.begin.txn); c != nil {
		stored = c.writes[k]
	}
	checkedOnly := w.inserted && w.deleted && stored == write{}
	if !checkedOnly && (stored.value != w.value || stored.deleted != w.deleted) {
		o.fail("wrong write: %s is committed as %+v, not %+v", k, stored, w.write)
	}
	previous, value := o.history.version(k, committed-1)
	if written && !checkedOnly && !w.blind && w.basis != previous {
		o.fail("lost update: its write of %s rests on version %s, and replaces %s", k, short(w.basis), short(previous))
	}
	if w.inserted && !checkedOnly && value != "" {
		o.fail("wrong write: %s is inserted over version %s", k, short(previous))
	}
	l, locked := o.locks[k]
	told, known := o.told[k]
	if _, was := o.history.version(k, told); locked && known && told != previous && (!l.shared || was+value != "") {
		o.fail("stale lock: it was told version %s of %s, and commits after %s", short(told), k, short(previous))
	}
}

// judgeGuard judges what all recipes rest on: a transaction that writes a key, or has a lock that guards, has read
// nothing that was outdated when an earlier holder of the key committed. A shared lock only follows changes of a value.
func (r *run) judgeGuard(o *observer, k string, committed ports.Timestamp) {
	w, written := o.writes[k]
	l, locked := o.locks[k]
	_, value := o.history.version(k, committed-1)
	if locked && !l.guards || !locked && (!written || w.inserted && w.deleted) || l.shared && value == "" {
		return
	}
	for _, earlier := range r.records[k] {
		changed := earlier.Kind == ports.KindPut || earlier.Kind == ports.KindDelete
		if earlier.CommitTS < committed && earlier.CommitTS >= o.outdated && (changed || !l.shared) {
			o.fail("write skew: it holds %s after %s, but has read a version that was replaced at %s",
				k, r.names[earlier.StartTS], short(o.outdated))
			return
		}
	}
}

// judgeRecipe checks the rule of the workload after each commit.
func (r *run) judgeRecipe() []string {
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
