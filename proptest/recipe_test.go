package proptest

import (
	"slices"

	"pgregory.net/rapid"
)

// recipe is a locking pattern from the manual that maintains an invariant over several keys. Every recipe locks key c.
// Key d is not part of any invariant.
type recipe struct {
	name    string
	present []string
	// holds reports whether the invariant holds, given which keys exist.
	holds func(a, b, c bool) bool
	// changes returns the possible transactions on row (a or b). other is the other row.
	changes func(row, other string) []change
}

// change is a transaction that writes if some keys are present and others absent.
type change struct {
	present, absent, put, delete []string
	// shared is set if the lock on c may be a shared lock.
	shared bool
}

var recipes = []*recipe{{
	name: "guard key: a or b stays", present: hotKeys,
	holds: func(a, b, _ bool) bool { return a || b },
	changes: func(row, other string) []change {
		leave := change{present: []string{other}, delete: []string{row}}
		return []change{leave, leave, {put: []string{row}}}
	},
}, {
	name: "foreign key: a and b refer to c", present: hotKeys[2:],
	holds: func(a, b, c bool) bool { return c || !a && !b },
	changes: func(row, _ string) []change {
		return []change{
			{present: []string{"c"}, put: []string{row}, shared: true}, {delete: []string{"a", "b"}},
			{absent: []string{"a", "b"}, delete: []string{"c"}}, {put: []string{"c"}},
		}
	},
}, {
	name: "unique index: c is the entry of either a or b", present: hotKeys[3:],
	holds: func(a, b, c bool) bool { return !(a && b) && c == (a || b) },
	changes: func(row, _ string) []change {
		return []change{
			{absent: []string{"c"}, put: []string{row, "c"}}, {present: []string{row}, delete: []string{row, "c"}},
		}
	},
}}

// drawCalls draws the calls of a transaction that follows the recipe. The transaction locks c either before or after
// its first read. Before the read it may use any kind of lock call. After the read it uses a call that returns no
// values.
func (r *recipe) drawCalls(t *rapid.T, p program) []action {
	rows := pick(t, "ab", "ba")
	c := pick(t, r.changes(rows[:1], rows[1:])...)
	each := func(verb string, keys []string, flags ...string) (calls []action) {
		for _, k := range keys {
			calls = append(calls, withTiming(t, act(verb, []string{k}, append([]string{"must"}, flags...)...)))
		}
		return calls
	}
	reads := append(each("get", c.present, "present"), each("get", c.absent, "absent")...)
	writes := append(each("put", c.put, initialValue), each("delete", c.delete)...)
	shared := ""
	if c.shared && p.pessimistic {
		shared = pick(t, "", "shared", "shared")
	}
	// lock locks c, possibly after a first try with a short lock wait timeout.
	lock := func(verb, flag string) []action {
		return append(drawUpTo(t, 1, func(t *rapid.T) []action {
			return []action{withLockWait(t, act(verb, []string{"c"}, flag, shared))}
		}), each(verb, []string{"c"}, flag, shared)...)
	}
	var calls []action
	switch early := pick(t, false, true); {
	case early && shared != "": // a shared lock needs a written key as the primary
		calls = slices.Concat(writes, lock(pick(t, "lock", "get-for-update"), ""), reads)
	case early:
		calls = slices.Concat(lock(pick(t, "lock", "get-for-update"), ""), reads, writes)
	default:
		calls = slices.Concat(reads, writes, lock("lock", pick(t, "", "existence")))
		if shared == "" && pick(t, false, true) {
			calls = slices.Concat(reads, lock("lock", ""), writes)
		}
	}
	if p.pessimistic && shared == "" && oneIn(t, 3) {
		statement := withTiming(t, act("statement", nil, "must"))
		statement.body = calls
		calls = []action{statement}
	}
	if oneIn(t, 3) { // advance the read timestamp
		d := []string{"d"}
		calls = append([]action{withLockWait(t, act("get-for-update", d)), act("put", d, initialValue)}, calls...)
	}
	return calls
}
