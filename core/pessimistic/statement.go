package pessimistic

import (
	"cmp"

	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/ports"
)

// statement is a step of a transaction that can be undone and run again.
//
//	beginning ──▶ running ──EndStatement──▶ ended, with its locks or undone
//	                ▲  └──EndStatement after a Rerun──▶ rewinding ──no timestamp──▶ undone
//	                └───────────────────────────────────────┘
//
// A run reads at one timestamp, which is at or above all locks of the transaction.
type statement struct {
	running bool
	// read and readTS are those of the transaction before the statement.
	read   bool
	readTS ports.Timestamp
	// taken are the keys that its runs have reserved.
	taken [][]byte `fp:"shared"`
	// granted are the keys that the current run was granted. versions are those that were visible before.
	granted  [][]byte         `fp:"shared"`
	versions buffer.Savepoint `fp:"-"`
	// end is why the current run cannot succeed.
	end End
}

// keep adds keys that a call has reserved.
func (st *statement) keep(keys [][]byte) {
	if st.running {
		st.taken = append(st.taken, keys...)
	}
}

// remember notes the state of a key that is about to be granted.
func (st *statement) remember(k *lockedKey) {
	if st.running && k.before == unlocked {
		k.before, st.granted = k.state, append(st.granted, k.key)
	}
}

// BeginStatement begins the first run of a statement. None may be running.
func (s *Session) BeginStatement() Action {
	c := call{stage: beginning}
	if l := &s.locks; l.forUpdate <= s.maxReadTS && l.released < s.maxReadTS {
		c.ts = s.maxReadTS // no lock is newer, and a late release removes no lock of this timestamp
	}
	return s.begin(c)
}

// EndStatement ends a run, whose function has succeeded or not. Unless the verdict is OK, the driver undoes the writes
// of the run. After Rerun the next run has begun; otherwise the statement has ended.
func (s *Session) EndStatement(succeeded bool) Action {
	switch end := s.statement.end; {
	case end.Verdict == Rerun:
		return s.begin(call{stage: rewinding, end: end})
	case end.Verdict != OK || !succeeded:
		return s.AbortStatement()
	}
	s.leaveStatement(true)
	return s.begin(call{stage: finishing})
}

// AbortStatement undoes the statement, even if another run could succeed. The verdict is Failed.
func (s *Session) AbortStatement() Action {
	s.leaveStatement(false)
	return s.begin(call{stage: finishing, end: End{Verdict: Failed}})
}

// beginRun begins a run at a timestamp. What earlier runs have read is forgotten, and their locks stay reserved.
func (s *Session) beginRun() (Action, bool) {
	c, st := &s.call, &s.statement
	if c.ts == 0 {
		return Action{Kind: GetTS}, true
	}
	if c.stage == beginning {
		*st = statement{running: true, read: s.read, readTS: s.readTS, versions: s.locks.versions.Savepoint()}
	} else {
		s.undoRun()
	}
	s.read, st.end, c.stage = false, End{}, finishing
	s.readAt(c.ts)
	return Action{}, false
}

// undoRun takes back the locks that the current run was granted.
func (s *Session) undoRun() {
	st := &s.statement
	for _, key := range st.granted {
		k := s.locks.keys[string(key)]
		k.state, k.seen, k.before = k.before, k.seen && k.before >= granted, unlocked
	}
	st.granted = nil
	s.locks.versions.RollbackTo(st.versions)
}

// leaveStatement ends the statement, and releases the locks that are not granted.
func (s *Session) leaveStatement(good bool) {
	st := &s.statement
	for _, key := range st.granted {
		switch k := s.locks.keys[string(key)]; {
		case good:
			k.before = unlocked
		case k.seen && k.before == reserved: // the program may go on with a version whose lock it loses now
			s.read, k.seenTS = true, cmp.Or(k.seenTS, k.ts)
		}
	}
	if !good {
		s.undoRun()
	}
	if st.read {
		if n := len(s.runReads); s.read && s.readTS > st.readTS && (n == 0 || s.runReads[n-1] < s.readTS) {
			s.runReads = append(s.runReads, s.readTS)
		}
		s.read, s.readTS = true, st.readTS
	}
	if s.phase == open {
		s.locks.release(st.taken)
	}
	*st = statement{}
}
