package pessimistic

import (
	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/ports"
)

// Config describes a transaction.
type Config struct {
	StartTS ports.Timestamp
	// LockWrites locks all written keys before the commit, also if the read timestamp has not moved.
	LockWrites bool
	// DeferUniqueness leaves it to the commit to check that inserted keys are absent.
	DeferUniqueness bool
	// FailOnLock: the commit does not wait for keys.
	FailOnLock bool
	// ChosenStart: the program may have read at StartTS before the transaction began. A commit without locks therefore
	// keeps its write conflicts.
	ChosenStart bool
}

// Session is the client-side state of a pessimistic transaction. A call begins with [Session.Lock],
// [Session.BeginStatement], [Session.EndStatement], [Session.AbortStatement] or [Session.Commit], and goes on with
// [Session.Next] until the action is Done. One call runs at a time. Not safe for concurrent use.
type Session struct {
	config Config
	// readTS is the timestamp of reads without a lock. maxReadTS is the greatest one that it has had.
	readTS, maxReadTS ports.Timestamp
	// runReads are the timestamps above readTS at which statements have read, in ascending order.
	runReads []ports.Timestamp
	// issued is the greatest timestamp that PD is known to have issued. A forced lock may have a greater one, at which no
	// store may read yet.
	issued ports.Timestamp
	// read: the transaction has read at readTS. In a statement it is about the current run.
	read      bool
	locks     lockSet
	statement statement
	call      call
	// awaited is the action whose result is the next one.
	awaited Kind
	// heartbeat: the driver runs one.
	heartbeat bool
	phase     phase
}

type phase uint8

const (
	open phase = iota
	// committing: a commit machine runs, and owns the locks.
	committing
	// prewritten: a commit has ended with a contention, and has left prewrites that only a commit machine can end.
	prewritten
	closed
)

// Init begins a transaction.
func (s *Session) Init(c Config) {
	*s = Session{config: c, readTS: c.StartTS, maxReadTS: c.StartTS, issued: c.StartTS}
}

// Next takes the result of the last action and returns the next one.
func (s *Session) Next(r *Result) Action {
	switch s.awaited {
	case GetTS:
		s.onTS(r)
	case Read, ReadCommitTS:
		s.onRead(r)
	case Acquire:
		s.onAcquire(r)
	case Release:
		s.locks.onRelease(r.Cleanup)
	case AwaitCleanup:
		s.onCleanup(r)
	case Commit, Rollback:
		s.onCommit(r)
	case Done, StartHeartbeat, StopHeartbeat:
	}
	return s.next()
}

func (s *Session) begin(c call) Action {
	s.call = c
	return s.next()
}

func (s *Session) next() Action {
	a, decided := s.housekeeping()
	for !decided {
		if a, decided = s.advance(); !decided {
			a, decided = s.housekeeping()
		}
	}
	s.awaited = a.Kind
	if a.Kind == Done {
		s.call = call{}
	}
	return a
}

// housekeeping returns an action that precedes the next step of the call: a heartbeat runs for as long as there is a
// primary that no commit owns, and locks that were given up are released.
func (s *Session) housekeeping() (Action, bool) {
	l := &s.locks
	if wanted := l.primary != nil && (s.phase == open || s.phase == prewritten); wanted != s.heartbeat {
		if s.heartbeat = wanted; !wanted {
			return Action{Kind: StopHeartbeat}, true
		}
		a := Action{Kind: StartHeartbeat, Keys: [][]byte{l.primary}}
		if s.phase == open { // a primary that may be prewritten is never locked again
			a.TS = l.keys[string(l.primary)].ts
		}
		return a, true
	}
	if l.releasing != nil {
		return Action{Kind: Release, Keys: l.releasing, TS: l.forUpdate}, true
	}
	return Action{}, false
}

func (s *Session) onTS(r *Result) {
	if r.Failed {
		s.fail(End{Verdict: Failed})
		return
	}
	s.call.ts, s.issued = r.TS, max(s.issued, r.TS)
}

// readAt sets the read timestamp.
func (s *Session) readAt(ts ports.Timestamp) { s.readTS, s.maxReadTS = ts, max(s.maxReadTS, ts) }

// Close ends the transaction without a commit, also during a call, which then ends as Ended. The driver stops the
// heartbeat, and releases the keys at the timestamp. There are none the second time, or if a commit owns the locks.
func (s *Session) Close() (keys [][]byte, forUpdateTS ports.Timestamp) {
	if s.phase != open {
		return nil, 0
	}
	s.phase, s.heartbeat = closed, false
	return s.locks.locked(), s.locks.forUpdate
}

// ReadTS returns the timestamp at which the transaction reads keys for which [Session.Get] has no version.
func (s *Session) ReadTS() ports.Timestamp { return s.readTS }

// Get notes that the program reads a key which it has not written, and returns the locked version. The state is Absent
// if that is not known: the key is read at [Session.ReadTS] then.
func (s *Session) Get(key []byte) ([]byte, buffer.State) {
	k := s.locks.keys[string(key)]
	if k == nil || k.state < granted {
		s.read = true
		return nil, buffer.Absent
	}
	k.seen = true
	return s.locks.versions.Get(key)
}

// NoteScan notes that the program reads a range at [Session.ReadTS].
func (s *Session) NoteScan() { s.read = true }

// Version returns what [Session.Get] does, without counting as a read.
func (s *Session) Version(key []byte) ([]byte, buffer.State) { return s.locks.versions.Get(key) }

// Versions returns all locked versions that are known. Absent keys are tombstones.
func (s *Session) Versions() buffer.View { return s.locks.versions.View() }

// Shares reports whether the transaction has a shared lock on a key, which it therefore cannot write.
func (s *Session) Shares(key []byte) bool {
	k := s.locks.keys[string(key)]
	return k != nil && k.shared
}

// Exists reports whether a locked key is known to have a value, so that an insertion fails at once.
func (s *Session) Exists(key []byte) bool {
	_, state := s.Version(key)
	return state == buffer.Present && !s.config.DeferUniqueness
}

// Len returns the number of keys that are locked.
func (s *Session) Len() int { return s.locks.count }

// Locked returns the keys that are locked, in order, and a timestamp at or above that of each lock.
func (s *Session) Locked() ([][]byte, ports.Timestamp) { return s.locks.locked(), s.locks.forUpdate }

// Primary returns the key to which the locks refer, nil if there are none.
func (s *Session) Primary() []byte { return s.locks.primary }

// PinPrimary returns [Session.Primary], which is not given up from now on: the program uses it to name the transaction.
func (s *Session) PinPrimary() []byte {
	s.locks.pinned = s.locks.primary != nil
	return s.locks.primary
}
