package batch_test

import (
	"fmt"
	"slices"
)

// This file defines isolation, without the package's code.

// plainTxn is a transaction of its own on a copy of the data.
type plainTxn struct {
	data
	written, locked keySet
	duplicate       bool
}

func (t *plainTxn) get(k int) string { return t.data[k] }

func (t *plainTxn) getOutside(k int) string { return t.data[k] }

func (t *plainTxn) scan(from int) (found string) {
	for k := from; k < len(t.data); k++ {
		if t.data[k] != "" {
			found += fmt.Sprintf("%c=%s;", 'a'+k, t.data[k])
		}
	}
	return found
}

func (t *plainTxn) write(verb byte, k int, value string) bool {
	switch exists := t.data[k] != ""; {
	case verb == 'l':
		t.locked |= 1 << k
		return true
	case verb == 'd':
		value = ""
	case verb == 'i' && exists && t.written&(1<<k) != 0:
		return false
	case verb == 'i' && exists:
		t.duplicate = true
	}
	t.data[k], t.written = value, t.written|1<<k
	return true
}

func (t *plainTxn) hasDuplicate() bool { return t.duplicate }

// record is one run of a function.
type record struct {
	name    string
	program program
	result
	// The run must see at least the first minCommits commits. That of a rival sees none.
	minCommits int
	isRival    bool
	// isShared is set for a run in a round. If it is part of a commit, it must see all that precedes it.
	isShared bool
	// counts is set if the run's caller has got its result, or an unknown outcome.
	counts bool
}

// version is the data after a commit, with the keys that the commit has written or locked, and its runs.
type version struct {
	data
	touched keySet
	runs    []*record
}

// after runs a function on a snapshot, and returns its result and the version that its commit makes of current.
func (r *record) after(snapshot, current data) (result, version) {
	tx := plainTxn{data: snapshot}
	got, next := r.program.run(r.name, &tx), version{data: current}
	if got.failed {
		return got, next
	}
	for k := range next.data {
		if tx.written&(1<<k) != 0 {
			next.data[k] = tx.data[k]
		}
	}
	next.touched = tx.written | tx.locked
	return got, next
}

// oracle looks for an order of the runs in which each has snapshot isolation. Other clients can see each stored
// version, so the order must pass through all of them. That rules out a long fork.
type oracle struct {
	stored []version
	// readers are the runs that have returned a result without a commit.
	readers []*record
}

// state is the data after one run of an order. commits is the number of whole commits that it includes.
type state struct {
	version
	commits int
}

func (o *oracle) explains() bool { return o.extend([]state{{version: o.stored[0]}}, 0, nil) }

// extend reports whether an order can be completed, in which the given runs of a commit are still missing.
func (o *oracle) extend(order []state, commit int, missing []*record) bool {
	last := &order[len(order)-1]
	for i, r := range missing {
		for at := range order {
			next, ok := o.follow(order, at, r)
			if ok && o.extend(append(slices.Clip(order), next), commit, slices.Concat(missing[:i], missing[i+1:])) {
				return true
			}
		}
	}
	if len(missing) > 0 || last.data != o.stored[commit].data {
		return false
	}
	order = append(slices.Clip(order), state{version{data: last.data}, commit})
	if commit++; commit < len(o.stored) {
		runs := slices.DeleteFunc(slices.Clone(o.stored[commit].runs), func(r *record) bool { return !r.counts })
		return o.extend(order, commit, runs)
	}
	return !slices.ContainsFunc(o.readers, func(r *record) bool {
		return !slices.ContainsFunc(order, func(s state) bool {
			got, next := r.after(s.data, s.data)
			return got == r.result && next.touched == 0 && s.commits >= r.minCommits
		})
	})
}

// follow returns the state after a run that reads order[at], and commits after the whole order, if it can do so.
func (o *oracle) follow(order []state, at int, r *record) (state, bool) {
	last := order[len(order)-1]
	if r.isRival && at > 0 || order[at].commits < r.minCommits || r.isShared && at < len(order)-1 {
		return state{}, false
	}
	got, next := r.after(order[at].data, last.data)
	conflicts := slices.ContainsFunc(order[at+1:], func(s state) bool { return s.touched&next.touched != 0 })
	return state{next, last.commits}, got == r.result && !conflicts
}
