package pessimistic

import (
	"bytes"
	"slices"

	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/core/txn"
	"github.com/tikvx/tikvx/ports"
)

// Commit starts the commit. No statement may be running. writes is the write buffer, and assertions has the keys with
// assertions.
//
// The call first upgrades and locks keys where that is needed. The verdict OK means that a commit machine has ended the
// transaction, and the driver has its outcome. Otherwise the transaction is aborted, and the driver calls
// [Session.Close].
func (s *Session) Commit(writes, assertions *buffer.Buffer) Action {
	c, l := call{commit: true}, &s.locks
	// A prewrite checks an unlocked key against start_ts, so it would reject a newer version that the transaction has
	// read.
	lockAll := s.readTS > s.config.StartTS || s.config.LockWrites
	needsLock := func(key []byte) bool {
		deferred := writes.Inserted(key) && s.defersUniqueness(key, writes)
		return lockAll && l.state(key) == unlocked && !deferred
	}
	for _, b := range []*buffer.Buffer{writes, assertions} {
		view := b.View()
		for at := view.Ascend(ports.KeyRange{}); lockAll && at.SkipOmitted(); at.Next() {
			if needsLock(at.Key()) {
				c.targets = append(c.targets, s.newTarget(at.Key(), false, false, writes))
			}
		}
	}
	// A prewrite does not check a locked key for write conflicts, so a reserved or former primary is checked here. A
	// prewrite must also not meet a shared lock that a failed call is still releasing.
	for _, k := range l.all {
		if k.state >= granted {
			if k.shared && writes.Commits(k.key) {
				c.targets = append(c.targets, s.newTarget(k.key, false, false, writes))
			}
			continue
		}
		_, asserted := assertions.Get(k.key)
		touched := writes.Commits(k.key) || asserted != buffer.Absent
		if touched && !needsLock(k.key) || !touched && k.history != neverPrimary {
			w := s.newTarget(k.key, !touched && k.sharedPrimary && s.isSharable(k.key), !touched, writes)
			w.onlyIfFormer, w.brief = k.state == unlocked, !touched
			w.hasEntryRead = w.hasEntryRead && touched
			c.targets = append(c.targets, w)
		}
	}
	slices.SortFunc(c.targets, func(a, b lockTarget) int { return bytes.Compare(a.key, b.key) })
	c.targets = slices.CompactFunc(c.targets, func(a, b lockTarget) bool { return bytes.Equal(a.key, b.key) })
	return s.begin(c)
}

// startCommit hands the locks over to a commit machine.
func (s *Session) startCommit() (Action, bool) {
	c, l := &s.call, &s.locks
	switch {
	case s.phase == open && c.end.Verdict != OK:
		return Action{End: c.end}, true
	case s.phase != committing:
		c.prewritten, s.phase = s.phase == prewritten, committing
		return Action{}, false // the heartbeat stops first
	}
	a := Action{Kind: Commit, Locks: &txn.Locks{
		Keys: l.locked(), Primary: l.primary, ForUpdateTS: l.forUpdateTS, ReadTS: s.maxReadTS, Late: l.lateRequest,
		Seen: l.versions.View(), Prewritten: c.prewritten,
		Blind: !s.hasRead && !s.config.FailOnLock && !s.config.ChosenStart && !c.contended,
	}}
	for _, key := range a.Locks.Keys {
		k := l.find(key)
		if s.config.Serializable {
			a.Locks.LockedAt = append(a.Locks.LockedAt, k.ts)
		}
		switch {
		case k.shared:
			put(&a.Locks.Shared, key, struct{}{})
		case k.upgrade.applied:
			put(&a.Locks.Expected, key, k.upgrade.ts)
			a.Locks.Upgraded = true
		case k.verifyTS:
			put(&a.Locks.Expected, key, k.ts)
		}
	}
	if c.end.Verdict != OK {
		a.Kind = Rollback
	}
	return a, true
}

// onCommit ends the call. After a contention it instead locks the contended keys and runs the commit once more.
func (s *Session) onCommit(r *Result) {
	l, contention := &s.locks, &r.Contention
	if len(contention.Keys) == 0 {
		s.phase = closed
		return
	}
	s.phase, s.call = open, call{commit: true, contended: true}
	if contention.Primary != nil {
		s.phase, l.primary, l.forUpdateTS = prewritten, contention.Primary, max(l.forUpdateTS, s.config.StartTS)
	}
	for i, key := range contention.Keys {
		_, marked := s.entries.byKey[string(key)]
		checked := i == 0 && contention.CheckFirst
		s.call.targets = append(s.call.targets, lockTarget{key: key, hasEntryRead: marked, checksConflict: checked})
	}
}
