package pessimistic

import (
	"bytes"
	"cmp"

	"github.com/tikvx/tikvx/ports"
)

// timestampBounds returns the highest timestamp among the call's locks and absent keys, and the key with that
// timestamp. absent is the lowest timestamp at which a key was absent.
func (s *Session) timestampBounds() (ts ports.Timestamp, key []byte, absent ports.Timestamp) {
	absent = ports.MaxTimestamp
	for i := range s.call.targets {
		w := &s.call.targets[i]
		at := s.locks.find(w.key).ts
		if w.absentTS != 0 {
			at, absent = w.absentTS, min(absent, w.absentTS)
		}
		if at > ts {
			ts, key = at, w.key
		}
	}
	return ts, key, absent
}

// chooseReadTS decides the transaction's read timestamp after the call.
func (s *Session) chooseReadTS() (Action, bool) {
	c := &s.call
	if c.commit {
		c.stage = granting
		return Action{}, false
	}
	newest, key, absent := s.timestampBounds()
	if c.ts == 0 && newest <= s.issuedTS {
		c.ts = max(newest, s.readTS)
	}
	// An absent key is not locked and may have changed by c.ts, so it counts as a read that precedes the other locks.
	keepsReadTS := s.hasRead || absent < c.ts || c.ts == 0 && absent != ports.MaxTimestamp
	switch {
	case s.statement.running && newest > s.readTS && keepsReadTS:
		s.fail(End{Verdict: Rerun, Key: key})
	case c.ts == 0:
		return Action{Kind: GetTS}, true
	case keepsReadTS:
		c.stage, c.readTS = comparing, s.readTS
	default:
		c.stage, c.readTS = comparing, c.ts
	}
	return Action{}, false
}

// locksAheadOfReads reports whether the call may lock versions that are newer than the read timestamp, although it
// returns no values. Later reads of these keys must return the locked versions, so the session needs their values.
func (s *Session) locksAheadOfReads() bool { return s.hasRead && s.call.options.At > s.readTS }

// lacksVersion reports whether the application or its later reads need the key's locked version, and that version is
// not known yet.
func (s *Session) lacksVersion(w *lockTarget) bool {
	k, o := s.locks.find(w.key), &s.call.options
	needed := o.Values || o.Existence || k.state == reserved && s.locksAheadOfReads()
	return needed && w.requested && k.state != unlocked && !k.known
}

// readKeys returns a read of the targets for which the predicate selects is true. If there is no such target, it moves
// to the next stage.
func (s *Session) readKeys(kind Kind, ts ports.Timestamp, selects func(*lockTarget) bool) (Action, bool) {
	c := &s.call
	c.request = nil
	for i := range c.targets {
		if selects(&c.targets[i]) {
			c.request = append(c.request, c.targets[i].key)
		}
	}
	if c.request == nil {
		c.stage++
		return Action{}, false
	}
	return Action{Kind: kind, Keys: c.request, TS: ts}, true
}

func (s *Session) onRead(r *Result) {
	c := &s.call
	if r.Failed {
		s.fail(End{Verdict: Failed})
		return
	}
	found, w := r.Versions, 0
	for _, key := range c.request {
		for !bytes.Equal(c.targets[w].key, key) {
			w++
		}
		var v *Version
		v, found = takeVersion(found, key)
		if !s.recordVersion(&c.targets[w], v) {
			s.fail(End{Verdict: Conflict, Key: key})
			return
		}
	}
	if c.stage == comparingAbsent && c.options.At == 0 && c.absentReads < len(s.statementReads) {
		c.absentReads++
		return
	}
	c.stage++
}

// recordVersion records a read's result for one key; v is nil if the key has no value. It returns false if the version
// under a shared lock is not the one that the transaction reads.
func (s *Session) recordVersion(w *lockTarget, v *Version) bool {
	c, k := &s.call, s.locks.find(w.key)
	if c.stage == comparingAbsent {
		return v == nil && s.baseTS(w.key) == cmp.Or(c.options.At, s.readTS)
	}
	if k.known, k.exists = true, v != nil; v != nil {
		k.value = v.Value
	} else if c.stage == comparing {
		w.absentTS = c.ts
	}
	return c.stage != comparing || v == nil || v.CommitTS <= s.baseTS(w.key)
}
