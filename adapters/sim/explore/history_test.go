package explore

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/pessimistic"
	"github.com/tikvx/tikvx/core/txn"
	"github.com/tikvx/tikvx/ports"
)

func inStatement(h *history, succeeds bool, run func(st *statement)) {
	st := &statement{running: true, outer: h.view}
	h.beginRun(&st.outer)
	run(st)
	h.endStatement(&st.outer, succeeds)
}

// In each case a transaction commits key a at T9. Other transactions have put the key at T2 and accessed it at T5.
func TestHistoryChecksPreconditions(t *testing.T) {
	old, newer := observation{key: "a", value: "old", found: true}, observation{key: "a", value: "new", found: true}
	values, shared := pessimistic.LockOptions{Values: true}, pessimistic.LockOptions{Shared: true}
	changed := version{kind: ports.KindPut, value: "new"}
	rewritten, locked := version{kind: ports.KindPut, value: "old"}, version{kind: ports.KindLock}
	readOther := func(h *history) { h.read(observation{key: "b"}, 3) }
	for name, c := range map[string]struct {
		atT5  version
		calls func(h *history)
		wrong string
	}{
		"a blind write": {changed, func(h *history) { h.write([]string{"a"}, "own", true) }, ""},
		"another value is committed": {changed, func(h *history) {
			h.write([]string{"a"}, "other", true)
		}, `wrote "other" to a`},
		"a lost update": {changed, func(h *history) {
			h.read(old, 3)
			h.write([]string{"a"}, "own", true)
		}, `saw "old" of a, and was committed after "new"`},
		"a lock shows the newer version": {changed, func(h *history) {
			h.read(old, 3)
			h.recordLock(newer, values, 6, &statement{})
		}, ""},
		"a lock after the write excuses nothing": {changed, func(h *history) {
			h.read(old, 3)
			h.write([]string{"a"}, "own", true)
			h.recordLock(newer, values, 6, &statement{})
		}, `saw "old" of a`},
		"nor does a failed statement": {changed, func(h *history) {
			h.read(old, 3)
			inStatement(h, false, func(st *statement) { h.recordLock(newer, values, 6, st) })
			h.write([]string{"a"}, "own", true)
		}, `saw "old" of a`},
		"a guard over a lock record": {locked, func(h *history) {
			readOther(h)
			h.recordLock(observation{key: "a"}, pessimistic.LockOptions{}, 6, &statement{})
		}, "after a record of a at T5"},
		"a shared lock over a lock record": {locked, func(h *history) {
			readOther(h)
			h.recordLock(observation{key: "a"}, shared, 6, &statement{})
		}, ""},
		"a shared lock over equal bytes": {rewritten, func(h *history) {
			readOther(h)
			h.recordLock(observation{key: "a"}, shared, 6, &statement{})
		}, "relies on a as of T3"},
		"a read at a later timestamp": {changed, func(h *history) {
			readOther(h)
			h.read(newer, 6)
		}, `read "new" of a, which was "old"`},
		"a statement has its own timestamp": {changed, func(h *history) {
			readOther(h)
			inStatement(h, true, func(*statement) { h.read(newer, 6) })
			h.read(old, 3)
		}, ""},
		"a commit below a read": {changed, func(h *history) {
			h.read(observation{key: "b"}, 9)
		}, "read b at T9, and was committed at T9"},
	} {
		c.atT5.key, c.atT5.start, c.atT5.commit = "a", 4, 5
		e := &engine{versions: []version{{"a", 1, 2, "old", ports.KindPut}, c.atT5, {"a", 3, 9, "own", ports.KindPut}}}
		var h history
		c.calls(&h)
		h.seal()
		if got := h.check(e, 3, false); c.wrong == "" {
			require.Empty(t, got, name)
		} else {
			require.Contains(t, got, c.wrong, name)
		}
	}
}

// Without a fault, a write conflict needs a read and a concurrent transaction.
func TestConflictsNeedAReason(t *testing.T) {
	x := New(config(0, 0))
	s, rival := state{}, &Program{}
	s.clients[0].client = &client{phase: running}
	s.clients[1].client = &client{phase: finished, outcome: txn.Committed, start: 2, commitTS: 4, program: rival}
	require.Empty(t, x.checkUnexplainedFailure(&s, 0, &edge{conflict: 3}))
	require.NotEmpty(t, x.checkUnexplainedFailure(&s, 0, &edge{conflict: 4, gaveWayTo: 2}), "snapshot isolation")
	rival.Serializable = true
	require.Empty(t, x.checkUnexplainedFailure(&s, 0, &edge{conflict: 4, gaveWayTo: 2}))
	require.Contains(t, x.checkUnexplainedFailure(&s, 0, &edge{conflict: 4}),
		"all other transactions were committed by T4")
	require.Contains(t, x.checkUnexplainedFailure(&s, 0, &edge{conflict: ports.MaxTimestamp}), "has read nothing")
	s.spent[Lose] = 1
	require.Empty(t, x.checkUnexplainedFailure(&s, 0, &edge{conflict: ports.MaxTimestamp}))
}

func TestCancelledCallIsNoReasonForAnAbort(t *testing.T) {
	x := New(config(0, 0))
	var s state
	s.spent[Cancel] = 1
	require.Contains(t, x.checkUnexplainedFailure(&s, 0, &edge{aborted: true}), "no lock has expired")
	s.spent[Forget] = 1
	require.Empty(t, x.checkUnexplainedFailure(&s, 0, &edge{aborted: true}))
}

// A commit, and a call of a transaction that holds locks, may fail as too old only after the transaction's time limit.
func TestTooOldNeedsAPassedLimit(t *testing.T) {
	// earlyClock gives the client timestamps from after the limit, although the oracle's time has not advanced.
	earlyClock := func(ev *ports.Event) {
		if ev.Kind == ports.EventTimestamp {
			ev.TS += leap << ports.LogicalBits
		}
	}
	for _, p := range []Program{
		program("commit", Write.on("a")), program("advance", Lock.on("a"), Op{Kind: Advance}),
	} {
		p.CommitWithin = true
		s := inOneRegion(p.Name, "", p, program("reader", Get.on("c")))
		require.Empty(t, New(s.config(0, Expire)).Run().Violation, p.Name)

		c := s.config(0)
		c.event = earlyClock
		require.Contains(t, New(c).Run().Violation, "too old before its time limit", p.Name)
	}
}
