package pessimistic

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// This file holds rule 12. The application may keep using a version that it has seen under a lock which its statement
// then releases. That version becomes a plain read at the statement's read timestamp. It is one already if the lock's
// for_update_ts is that timestamp. For an older lock, a read must establish two things:
//
//   - The key has not changed up to the read timestamp. A store may have lost the lock, and the commit checks only the
//     locks that the transaction still has.
//   - The store's max_ts has reached the read timestamp. Otherwise a one-phase or async commit of another transaction
//     could get a commit_ts below it after the release.

// lockedRead records that the application has taken the version under a key's lock for the version at ts.
type lockedRead struct {
	key []byte `fp:"shared"`
	ts  ports.Timestamp
}

func (r lockedRead) compare(other lockedRead) int {
	return cmp.Or(cmp.Compare(r.ts, other.ts), bytes.Compare(r.key, other.key))
}

// recordRead records a lockedRead of the running statement.
func (st *statement) recordRead(k *lockedKey, ts ports.Timestamp) {
	if st.running {
		st.reads = append(st.reads, lockedRead{k.key, ts})
	}
}

// undoneLocks are the locks that a finished statement has reserved. Those that are not granted are released once reads,
// which are sorted by timestamp and key, have been repeated.
type undoneLocks struct {
	keys  [][]byte `fp:"shared"`
	reads []lockedRead
}

// scheduleRereads schedules the rereads and the release for the statement that is ending.
func (s *Session) scheduleRereads() {
	reads := slices.DeleteFunc(s.statement.reads, func(r lockedRead) bool {
		k := s.locks.find(r.key)
		return k.state != reserved || k.ts >= s.readTS
	})
	slices.SortFunc(reads, lockedRead.compare)
	reads = slices.CompactFunc(reads, func(a, b lockedRead) bool { return a.compare(b) == 0 })
	s.undone = undoneLocks{keys: s.statement.reservedKeys, reads: reads}
	s.releaseUndone()
}

// nextReread returns the action for the reads at the lowest timestamp.
func (u *undoneLocks) nextReread() Action {
	a := Action{Kind: Reread, TS: u.reads[0].ts}
	for _, r := range u.reads {
		if r.ts == a.TS {
			a.Keys = append(a.Keys, r.key)
		}
	}
	return a
}

// onReread keeps the locks whose versions the read has not confirmed. They stay reserved until the transaction ends, so
// that the commit checks them. After a failure no further read is made.
func (s *Session) onReread(r *Result) {
	u := &s.undone
	done := u.reads
	if !r.Failed {
		done = done[:len(u.nextReread().Keys)]
	}
	unconfirmed := map[string]bool{}
	found := r.Versions
	for _, read := range done {
		var v *Version
		v, found = takeVersion(found, read.key)
		if r.Failed || !s.locks.find(read.key).confirm(v) {
			unconfirmed[string(read.key)] = true
		}
	}
	u.keys = slices.DeleteFunc(slices.Clone(u.keys), func(key []byte) bool { return unconfirmed[string(key)] })
	u.reads = u.reads[len(done):]
	s.releaseUndone()
}

// confirm reports whether a read has found the locked version; v is nil if the key has no value. If no request has
// returned that version, the first read supplies it.
func (k *lock) confirm(v *Version) bool {
	var value []byte
	if v != nil {
		value = v.Value
	}
	if !k.known {
		k.known = true
		k.exists = v != nil
		k.value = value
	}
	return k.exists == (v != nil) && bytes.Equal(k.value, value)
}

// releaseUndone releases the locks of a finished statement that are not granted, unless a reread remains.
func (s *Session) releaseUndone() {
	switch {
	case s.phase != open:
	case len(s.undone.reads) > 0:
		return
	default:
		s.locks.release(s.undone.keys)
	}
	s.undone = undoneLocks{}
}

func hashReads(h *sm.Hash, reads []lockedRead) {
	h.Int(len(reads))
	for _, r := range reads {
		h.Bytes(r.key)
		h.TS(r.ts)
	}
}
