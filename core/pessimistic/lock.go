package pessimistic

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/core/txn"
	"github.com/tikvx/tikvx/ports"
)

// LockOptions say how keys are locked.
type LockOptions struct {
	// Values returns the keys that exist with their values, Existence without them.
	Values, Existence bool
	// OnlyIfExists leaves absent keys unlocked. It needs Values.
	OnlyIfExists bool
	// Shared lets other transactions lock the keys in the same way.
	Shared bool
}

// call is the call that runs. Lock and Commit go through these stages, of which most need no action as a rule:
//
//	awaiting ──▶ acquiring ──▶ moving ──▶ comparing ──▶ reading ──▶ granting ──▶ finishing
//	    └────────────┴────────────┴──failure──┴────────────┴────────────┴────────────▲
type call struct {
	stage   stage
	options LockOptions
	// wants are the keys of the call. next is the first one that the stage has not dealt with.
	wants []want
	next  int
	// request are the keys of the Acquire or the read in flight.
	request [][]byte `fp:"shared"`
	// first and shared describe that Acquire, values says that it returns versions and absent which keys it checks.
	first, shared, values bool
	absent                []bool `fp:"shared"`
	// compared is the number of reads that comparingAbsent has made.
	compared int
	// taken are the keys that the call has reserved.
	taken [][]byte `fp:"shared"`
	// ts is a timestamp that PD has issued, at or above the call's locks. readTS is the read timestamp after the call.
	ts, readTS ports.Timestamp
	end        End
	// commit: the call is Commit. contended: a commit machine has ended with a contention, and prewritten: it has left
	// prewrites.
	commit, contended, prewritten bool
}

type stage uint8

const (
	// awaiting: earlier calls are releasing a key. Their release would remove the new lock, too.
	awaiting stage = iota
	acquiring
	// moving: the locks are compared with the read timestamp.
	moving
	// comparing, then comparingAbsent: the versions under shared locks are compared with those that are read.
	comparing
	comparingAbsent
	// reading: versions are read that no lock request has returned.
	reading
	granting
	finishing
	// The stages of statement.go.
	beginning
	rewinding
)

// want is a key of a call.
type want struct {
	key    []byte `fp:"shared"`
	shared bool
	// checked: a version above the one that the transaction reads is a conflict.
	checked bool
	// inserted: the key must be absent.
	inserted bool
	// returned: the program has asked for the key. ifFormer: the commit needs the key only if it is a former primary.
	returned, ifFormer bool
	// brief: the transaction does not write the key, so that a new one is likelier to succeed than a long wait.
	brief bool
	// absentTS is the timestamp at which the key was found absent: by OnlyIfExists, or under a shared lock.
	absentTS ports.Timestamp
}

// Lock begins to lock keys, which are sorted and distinct, and which the session keeps. writes is the write buffer.
func (s *Session) Lock(keys [][]byte, o LockOptions, writes *buffer.Buffer) Action {
	if end := s.checkLock(keys, o, writes); end.Verdict != OK {
		return Action{End: end}
	}
	c := call{options: o, wants: make([]want, 0, len(keys)+1)}
	exclusive := s.locks.primary != nil
	for _, key := range keys {
		w := s.want(key, o.Values, writes)
		_, state := writes.Get(key)
		w.returned = true
		w.shared = o.Shared && state == buffer.Absent && s.locks.sharable(key)
		c.wants, exclusive = append(c.wants, w), exclusive || !w.shared
	}
	if o.Shared && !exclusive && len(keys) > 0 { // a shared lock cannot be the primary
		c.wants = append(c.wants, s.want(FirstWritten(writes), false, writes))
	}
	return s.begin(c)
}

// want describes a key that is locked with or without returning its value. What the transaction has written may rest on
// the version that it has read, whatever the call returns.
func (s *Session) want(key []byte, values bool, writes *buffer.Buffer) want {
	_, state := writes.Get(key)
	read := s.read
	if s.statement.running {
		read = s.statement.read // if only the run has read, it is repeated instead
	}
	return want{
		key: key, checked: read && (!values || state != buffer.Absent) && s.locks.state(key) < granted,
		inserted: !s.config.DeferUniqueness && writes.Inserted(key),
	}
}

// checkLock rejects a call that contradicts what the transaction has done before.
func (s *Session) checkLock(keys [][]byte, o LockOptions, writes *buffer.Buffer) End {
	switch {
	case !o.Shared && slices.ContainsFunc(keys, s.Shares):
		return End{Verdict: Misuse, Argument: "key", Text: "locked both with Shared and without it"}
	case o.Shared && s.statement.running:
		return End{Verdict: Misuse, Argument: "transaction", Text: "Shared in a Statement"}
	case o.Shared && len(keys) > 0 && s.locks.primary == nil && FirstWritten(writes) == nil:
		return End{
			Verdict: Misuse, Argument: "transaction", Text: "Shared before anything is written, or locked without Shared",
		}
	case len(keys) > 0:
		return s.statement.end
	}
	return End{}
}

// FirstWritten returns the first key that a transaction changes, nil if there is none.
func FirstWritten(writes *buffer.Buffer) []byte {
	view := writes.View()
	for c := view.Ascend(ports.KeyRange{}); c.Valid(); c.Next() {
		if !c.Deleted() || !c.Inserted() {
			return c.Key()
		}
	}
	return nil
}

// advance takes one step of the call. It returns false if that needs no action.
func (s *Session) advance() (Action, bool) {
	c := &s.call
	if s.phase == closed && c.stage != finishing {
		c.stage, c.end = finishing, End{Verdict: Ended}
	}
	switch c.stage {
	case awaiting:
		return s.await()
	case acquiring:
		return s.acquire()
	case moving:
		return s.move()
	case comparing:
		return s.readKeys(ReadCommitTS, c.ts, func(w *want) bool { return w.shared && w.checked })
	case comparingAbsent:
		// An absent key has no commit timestamp, so that it is read wherever the program may have seen it.
		ts := s.readTS
		if c.compared > 0 {
			ts = s.runReads[c.compared-1]
		}
		return s.readKeys(Read, ts, func(w *want) bool { return w.shared && w.absentTS != 0 })
	case reading:
		return s.readKeys(Read, c.ts, s.lacksVersion)
	case granting:
		s.grant()
	case finishing:
		return s.finish()
	case beginning, rewinding:
		return s.beginRun()
	}
	return Action{}, false
}

// await waits for the cleanups of earlier calls, and checks the locks that are reserved already.
func (s *Session) await() (Action, bool) {
	c := &s.call
	for ; c.next < len(c.wants); c.next++ {
		w := &c.wants[c.next]
		switch k := s.locks.keys[string(w.key)]; {
		case k == nil:
		case k.cleanup != 0:
			return Action{Kind: AwaitCleanup, Cleanup: k.cleanup}, true
		case k.state == reserved && s.conflicts(w, k.ts):
			s.fail(End{Verdict: Conflict, Key: w.key})
			return Action{}, false
		}
	}
	c.wants = slices.DeleteFunc(c.wants, func(w want) bool {
		return w.ifFormer && s.locks.keys[string(w.key)].former != formerPrimary
	})
	c.stage, c.next = acquiring, 0
	return Action{}, false
}

func (s *Session) onCleanup(r *Result) {
	if r.Failed {
		s.fail(End{Verdict: Failed})
		return
	}
	l := &s.locks
	id := l.keys[string(s.call.wants[s.call.next].key)].cleanup
	l.cleanUp(l.cleanups[id], r.Cleanup)
	delete(l.cleanups, id)
}

// baseTS returns the timestamp at which the transaction, outside a statement that runs, reads a key without a lock.
func (s *Session) baseTS(key []byte) ports.Timestamp {
	ts := s.readTS
	if s.statement.running {
		ts = s.statement.readTS
	}
	if k := s.locks.keys[string(key)]; k != nil && k.seenTS != 0 {
		ts = min(ts, k.seenTS)
	}
	return ts
}

// conflicts reports whether an exclusive lock at a timestamp may stand on a version that the program must not miss.
func (s *Session) conflicts(w *want, ts ports.Timestamp) bool {
	return w.checked && !w.shared && ts > s.baseTS(w.key)
}

// manner is what the keys of one Acquire have in common.
type manner struct {
	// ts is the for_update_ts; 0 is a new timestamp.
	ts                     ports.Timestamp
	shared, checked, brief bool
	// force: the key gets a forced request of its own. Its response also shows an orphan with a greater for_update_ts.
	force bool
}

// manner returns how a key is locked; false if it needs no request.
func (s *Session) manner(w *want) (manner, bool) {
	k := s.locks.keys[string(w.key)]
	m := manner{brief: w.brief}
	switch {
	case w.absentTS != 0 || k != nil && k.state != unlocked:
		return m, false
	case w.shared:
		m.shared = true
	case w.checked:
		m.ts, m.checked = s.baseTS(w.key), true
	case s.statement.running:
		m.ts = s.readTS
	case s.call.contended && len(s.call.wants) == 1:
		m.ts, m.force = s.readTS, true // on a hot key each new timestamp may be outdated when it arrives
		return m, true
	case !s.read && s.locks.released < s.readTS && !s.call.contended:
		m.ts = s.readTS // saves a request to PD unless the key has changed
	}
	m.force = m.ts != 0 && k != nil && k.orphan
	return m, true
}

// acquire requests the next group of keys that are locked in the same manner.
func (s *Session) acquire() (Action, bool) {
	c, l := &s.call, &s.locks
	lead, m := s.leadKey()
	if lead < 0 {
		c.stage = moving
		return Action{}, false
	}
	// The primary must exist, so that OnlyIfExists tries one key after the other for it.
	alone := m.force || c.options.OnlyIfExists && l.primary == nil
	var keys [][]byte
	var absent []bool
	for i := lead; i < len(c.wants) && (i == lead || !alone); i++ {
		if other, needed := s.manner(&c.wants[i]); needed && other == m {
			if keys = append(keys, c.wants[i].key); c.wants[i].inserted {
				absent = append(append(absent, make([]bool, len(keys)-1-len(absent))...), true)
			}
		}
	}
	force := len(keys) == 1 && (s.statement.running || m.force)
	p := txn.AcquireParams{
		StartTS: s.config.StartTS, Primary: l.primary, Keys: keys, First: l.primary == nil, Ended: l.ended,
		ForUpdateTS: m.ts, Move: force || !m.checked, Force: force, Absent: absent, Shared: m.shared,
		Brief: m.brief || s.phase == prewritten,
		// A store that gets the request for a shared lock twice returns no value.
		Values: (c.options.Values || c.options.Existence) && !m.shared, OnlyIfExists: c.options.OnlyIfExists,
	}
	if p.First {
		p.Primary = keys[0]
	}
	if absent != nil && (force || s.statement.running) {
		p.Values, p.Absent = true, nil // a newer version repeats the statement before it fails the insertion
	}
	for _, key := range keys {
		l.request(key, force)
	}
	c.request, c.first, c.shared, c.values, c.absent = keys, p.First, p.Shared, p.Values, p.Absent
	return Action{Kind: Acquire, Acquire: p}, true
}

// leadKey returns the first key that needs a request, -1 if there is none. Until there is a primary, that is an
// exclusive one.
func (s *Session) leadKey() (int, manner) {
	c := &s.call
	for i := c.next; i < len(c.wants); i++ {
		m, needed := s.manner(&c.wants[i])
		switch {
		case needed && (!m.shared || s.locks.primary != nil):
			return i, m
		case !needed && i == c.next:
			c.next++
		}
	}
	return -1, manner{}
}

func (s *Session) onAcquire(r *Result) {
	c, l := &s.call, &s.locks
	l.forUpdate, l.ended, l.late = max(l.forUpdate, r.TS), r.Ended, l.late || r.Cleanup.Orphans
	switch {
	case r.Failed:
		if k := l.keys[string(c.request[0])]; c.first && k.former == neverPrimary {
			k.former = perhapsPrimary
		}
		l.released = l.forUpdate
		l.cleanUp(c.request, r.Cleanup)
		s.fail(End{Verdict: Failed, EndsRun: r.Conflict})
	case s.phase == closed:
		l.releasing = c.request
	default:
		s.reserve(r)
	}
}

// reserve notes the locks of an Acquire.
func (s *Session) reserve(r *Result) {
	c, l := &s.call, &s.locks
	conflict, w := []byte(nil), c.next
	for i, key := range c.request {
		for !bytes.Equal(c.wants[w].key, key) {
			w++
		}
		held, k := &r.Found[i], l.keys[string(key)]
		if conflict == nil && s.conflicts(&c.wants[w], held.TS) {
			conflict = key
		}
		if !k.orphan {
			s.issued = max(s.issued, held.TS)
		}
		if c.options.OnlyIfExists && !held.Exists {
			c.wants[w].absentTS = held.TS
			continue
		}
		k.lock = lock{
			state: reserved, ts: held.TS, shared: c.shared, exists: held.Exists, value: held.Value,
			known: c.values || i < len(c.absent) && c.absent[i],
		}
		if c.taken, l.count = append(c.taken, key), l.count+1; l.primary == nil {
			l.primary = key
		}
	}
	if conflict != nil {
		s.fail(End{Verdict: Conflict, Key: conflict})
	}
}

// newest returns the greatest timestamp of the call's locks and absent keys, its key, and the least timestamp at which
// a key was absent.
func (s *Session) newest() (ts ports.Timestamp, key []byte, absent ports.Timestamp) {
	absent = ports.MaxTimestamp
	for i := range s.call.wants {
		w := &s.call.wants[i]
		at := s.locks.keys[string(w.key)].ts
		if w.absentTS != 0 {
			at, absent = w.absentTS, min(absent, w.absentTS)
		}
		if at > ts {
			ts, key = at, w.key
		}
	}
	return ts, key, absent
}

// move decides at which timestamp the transaction reads after the call.
func (s *Session) move() (Action, bool) {
	c := &s.call
	if c.commit {
		c.stage = granting
		return Action{}, false
	}
	newest, key, absent := s.newest()
	if c.ts == 0 && newest <= s.issued {
		c.ts = max(newest, s.readTS)
	}
	// An absent key is not locked, and may have changed by c.ts: it counts as a read before the other locks.
	stays := s.read || absent < c.ts || c.ts == 0 && absent != ports.MaxTimestamp
	switch {
	case s.statement.running && newest > s.readTS && stays:
		s.fail(End{Verdict: Rerun, Key: key})
	case c.ts == 0:
		return Action{Kind: GetTS}, true
	case stays:
		c.stage, c.readTS = comparing, s.readTS
	default:
		c.stage, c.readTS = comparing, c.ts
	}
	return Action{}, false
}

// lacksVersion reports whether the program has asked for a version that is not known.
func (s *Session) lacksVersion(w *want) bool {
	k, o := s.locks.keys[string(w.key)], &s.call.options
	return (o.Values || o.Existence) && w.returned && k.state != unlocked && !k.known
}

// readKeys reads the keys that a function selects. Without any it ends the stage.
func (s *Session) readKeys(kind Kind, ts ports.Timestamp, selects func(*want) bool) (Action, bool) {
	c := &s.call
	c.request = nil
	for i := range c.wants {
		if selects(&c.wants[i]) {
			c.request = append(c.request, c.wants[i].key)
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
		for !bytes.Equal(c.wants[w].key, key) {
			w++
		}
		var v *Version
		if len(found) > 0 && bytes.Equal(found[0].Key, key) {
			v, found = &found[0], found[1:]
		}
		if !s.learn(&c.wants[w], v) {
			s.fail(End{Verdict: Conflict, Key: key})
			return
		}
	}
	if c.stage == comparingAbsent && c.compared < len(s.runReads) {
		c.compared++
		return
	}
	c.stage++
}

// learn takes what a read has found of a key, nil for no value. It returns false if the version under a shared lock is
// not the one that the transaction reads.
func (s *Session) learn(w *want, v *Version) bool {
	c, k := &s.call, s.locks.keys[string(w.key)]
	if c.stage == comparingAbsent {
		return v == nil && s.baseTS(w.key) == s.readTS
	}
	if k.known, k.exists = true, v != nil; v != nil {
		k.value = v.Value
	} else if c.stage == comparing {
		w.absentTS = c.ts
	}
	return c.stage != comparing || v == nil || v.CommitTS <= s.baseTS(w.key)
}

// grant returns the locks to the program, unless an inserted key exists. Nothing else changes what the program sees.
func (s *Session) grant() {
	c, l := &s.call, &s.locks
	for i := range c.wants {
		if k := l.keys[string(c.wants[i].key)]; c.wants[i].inserted && k.known && k.exists {
			s.fail(End{Verdict: KeyExists, Key: k.key})
			return
		}
	}
	for i := range c.wants {
		k := l.keys[string(c.wants[i].key)]
		if k.state < granted && c.options.OnlyIfExists && !k.exists { // also if an earlier call has reserved it
			s.read, k.seenTS = true, cmp.Or(k.seenTS, k.ts, c.wants[i].absentTS)
			continue
		}
		s.statement.remember(k)
		l.grant(k)
		k.seen = k.seen || c.options.Values || c.options.Existence
	}
	if !c.commit {
		s.readAt(c.readTS)
	}
	s.statement.keep(c.taken)
	c.stage = finishing
}

// fail ends the call. Its locks are released, in a statement when that ends: the next run may need them.
func (s *Session) fail(end End) {
	c, st := &s.call, &s.statement
	end.EndsRun = st.running && (end.EndsRun || end.Verdict == Conflict || end.Verdict == Rerun)
	switch {
	case c.stage == rewinding:
		s.leaveStatement(false)
	case st.running:
		st.keep(c.taken)
		if end.EndsRun {
			st.end = end
		}
	case s.phase == open && !c.commit: // a failed commit ends the transaction
		s.locks.release(c.taken)
	}
	c.stage, c.end = finishing, end
}

// finish returns the end of the call.
func (s *Session) finish() (Action, bool) {
	c := &s.call
	if c.commit && s.phase != closed {
		return s.decide()
	}
	a := Action{End: c.end}
	if c.end.Verdict != OK || c.commit {
		return a, true
	}
	if a.TS, _, _ = s.newest(); a.TS == 0 {
		a.TS = s.readTS
	}
	if !c.options.Values && !c.options.Existence {
		return a, true
	}
	for i := range c.wants {
		if k := s.locks.keys[string(c.wants[i].key)]; c.wants[i].returned && k.exists {
			kv := ports.KV{Key: bytes.Clone(k.key)}
			if c.options.Values {
				kv.Value = bytes.Clone(k.value)
			}
			a.Pairs = append(a.Pairs, kv)
		}
	}
	return a, true
}
