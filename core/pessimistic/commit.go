package pessimistic

import (
	"bytes"
	"slices"

	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/core/txn"
	"github.com/tikvx/tikvx/ports"
)

// Commit begins to commit. No statement may be running. writes is the write buffer, and assertions has the keys about
// which the transaction has made one.
//
// The call locks keys first where that is needed. With the verdict OK a commit machine has ended the transaction, and
// the driver has its outcome. Otherwise the transaction is aborted, and the driver calls [Session.Close].
func (s *Session) Commit(writes, assertions *buffer.Buffer) Action {
	c, l := call{commit: true}, &s.locks
	// A prewrite compares the versions of an unlocked key with start_ts, and would reject what the transaction has read.
	lockAll := s.readTS > s.config.StartTS || s.config.LockWrites
	needsLock := func(key []byte) bool {
		deferred := s.config.DeferUniqueness && writes.Inserted(key)
		return lockAll && l.state(key) == unlocked && !deferred
	}
	for _, b := range []*buffer.Buffer{writes, assertions} {
		view := b.View()
		for at := view.Ascend(ports.KeyRange{}); lockAll && at.Valid(); at.Next() {
			if needsLock(at.Key()) {
				c.wants = append(c.wants, s.want(at.Key(), false, writes))
			}
		}
	}
	// A prewrite compares no versions of a locked key. So a reserved primary is checked here, and so is a former one.
	// Nor may it meet a shared lock that a failed call is still releasing.
	for _, k := range l.all {
		if k.state >= granted {
			continue
		}
		_, written := writes.Get(k.key)
		_, asserted := assertions.Get(k.key)
		touched := written != buffer.Absent || asserted != buffer.Absent
		if touched && !needsLock(k.key) || !touched && k.former != neverPrimary {
			w := s.want(k.key, !touched, writes)
			w.ifFormer, w.brief = k.state == unlocked, !touched
			c.wants = append(c.wants, w)
		}
	}
	slices.SortFunc(c.wants, func(a, b want) int { return bytes.Compare(a.key, b.key) })
	c.wants = slices.CompactFunc(c.wants, func(a, b want) bool { return bytes.Equal(a.key, b.key) })
	return s.begin(c)
}

// decide hands the locks over to a commit machine.
func (s *Session) decide() (Action, bool) {
	c, l := &s.call, &s.locks
	switch {
	case s.phase == open && c.end.Verdict != OK:
		return Action{End: c.end}, true
	case s.phase != committing:
		c.prewritten, s.phase = s.phase == prewritten, committing
		return Action{}, false // the heartbeat stops first
	}
	a := Action{Kind: Commit, Locks: txn.Locks{
		Keys: l.locked(), Primary: l.primary, ForUpdateTS: l.forUpdate, ReadTS: s.maxReadTS, Late: l.late,
		Seen: l.versions.View(), Prewritten: c.prewritten,
		Blind: !s.read && !s.config.FailOnLock && !s.config.ChosenStart && !c.contended,
	}}
	for _, key := range a.Locks.Keys {
		switch k := l.keys[string(key)]; {
		case k.shared:
			put(&a.Locks.Shared, key, struct{}{})
		case k.repeated:
			put(&a.Locks.Expected, key, k.ts)
		}
	}
	if c.end.Verdict != OK {
		a.Kind = Rollback
	}
	return a, true
}

// onCommit ends the call, unless the commit has met a contention: then its keys are locked, and it is run once more.
func (s *Session) onCommit(r *Result) {
	l, met := &s.locks, &r.Contention
	if len(met.Keys) == 0 {
		s.phase = closed
		return
	}
	s.phase, s.call = open, call{commit: true, contended: true}
	if met.Primary != nil {
		s.phase, l.primary, l.forUpdate = prewritten, met.Primary, max(l.forUpdate, s.config.StartTS)
	}
	for _, key := range met.Keys {
		s.call.wants = append(s.call.wants, want{key: key})
	}
}
