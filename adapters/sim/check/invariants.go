package check

import (
	"bytes"
	"fmt"
	"slices"
	"sort"
	"time"

	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/ports"
)

// Columns is the data as it is at a moment: a lock or nil for a key, and its records, which ascend by commit timestamp.
type Columns interface {
	Lock(key []byte) *mvcc.Lock
	Writes(key []byte) []mvcc.Write
}

// Invariants watches every request that a store executes, and every reply that a client gets, and holds them against
// what must hold at any moment. Where a rule comes from is said at it; the numbers are those of the package's list of
// safety invariants. The methods are those of the simulator's monitor.
type Invariants struct {
	data Columns
	// allocated returns the greatest timestamp of PD.
	allocated func() ports.Timestamp
	// txns are the transactions of which something was seen, in the order of their starts. late are those that were
	// first seen after many younger ones, and would be costly to insert.
	txns   []started
	late   map[ports.Timestamp]*watched
	memory memory
	// reads are the greatest timestamps at which the keys were read.
	reads map[string]*ports.Timestamp
	// pushed are the locks that readers may ignore, stops how often they met them all the same.
	pushed map[push]bool
	stops  map[ports.Timestamp][]stop
	// safePoints are the GC states that were seen last.
	safePoints map[ports.KeyspaceID]ports.GCState
	// lives are when the first of the locks end that clients were shown of a transaction.
	lives map[ports.Timestamp]lifeEnd
	// life is how long a lock lives at least.
	life time.Duration
	// lead is by how much PD's clock is ahead of the instants.
	lead time.Duration
	// moves are when the txn safe point moved, collectors what those who move it keep to.
	moves      []move
	collectors *Collectors
	wrong      []string
	// recent are transactions that were looked up, each until another one takes its place.
	recent [1 << recentBits]*watched
	// readUntil has, for each class of keys, the greatest of their reads. Most commits lie above it, and need no look
	// at reads.
	readUntil [keyClasses]ports.Timestamp
}

const (
	recentBits = 6
	keyClasses = 64
)

// classOf returns the class of a key. Keys differ most at their ends.
func classOf(key []byte) uint {
	class := uint(len(key))
	for _, c := range key[max(0, len(key)-3):] {
		class = 11*class + uint(c)
	}
	return class % keyClasses
}

// started is a transaction with its start, so that a search reads nothing but the list.
type started struct {
	start ports.Timestamp
	txn   *watched
}

// watched is a transaction of which something was seen. It has no pointers: see [memory].
type watched struct {
	start   ports.Timestamp
	primary keptKey
	// keys counts its keys. Most transactions have a few only; those of the others are in a list of the memory.
	list uint32
	keys int
	few  [2]watchedKey
	// commit is when it was committed, 0 before.
	commit ports.Timestamp
	// least is the greatest least commit timestamp that any of its locks had, forUpdate the greatest of its other
	// timestamps.
	least, forUpdate ports.Timestamp
	// end is when the primary's lock was to expire when it was seen last.
	end lifeEnd
	// async: the primary alone does not decide.
	async bool
	// aborted: a record says that it was rolled back. answered is the outcome in the replies to clients.
	aborted  bool
	answered Outcome
	// beaten: it has asked for a longer life, and has no answer. gone: its client was told that the primary is not
	// locked.
	beaten, gone bool
	// began is when its first prewrite was sent.
	began ports.Instant
	// life is what its primary's lock had at the instant locked.
	locked ports.Instant
	life   time.Duration
	// newLife is the longest life with which it has locked keys.
	newLife time.Duration
	sent    int
	// generation is that of its newest flush.
	generation uint64
}

// watchedKey is what became of a key of a transaction.
type watchedKey struct {
	kept                       keptKey
	locked, committed, aborted bool
	// inserted: the key must be absent when it is committed.
	inserted bool
}

// NewInvariants returns a monitor of the given data. allocated returns the greatest timestamp of the oracle.
func NewInvariants(data Columns, allocated func() ports.Timestamp) *Invariants {
	return &Invariants{
		data: data, allocated: allocated, late: map[ports.Timestamp]*watched{}, reads: map[string]*ports.Timestamp{},
		pushed: map[push]bool{}, stops: map[ports.Timestamp][]stop{}, lives: map[ports.Timestamp]lifeEnd{},
		safePoints: map[ports.KeyspaceID]ports.GCState{}, life: shortestLife,
	}
}

// Wrong returns what was wrong, at most a few dozen things.
func (m *Invariants) Wrong() []string { return m.wrong }

func (m *Invariants) report(format string, args ...any) {
	if len(m.wrong) < 32 {
		m.wrong = append(m.wrong, fmt.Sprintf(format, args...))
	}
}

// youngest is how many transactions at the end of the list are searched without the others: a new one belongs there.
const youngest = 32

// txn returns what is known of a transaction. Nearly all requests are of a few that run.
func (m *Invariants) txn(start ports.Timestamp) *watched {
	const spread = 0x9e3779b97f4a7c15
	recent := &m.recent[uint64(start)*spread>>(64-recentBits)]
	if *recent == nil || (*recent).start != start {
		*recent = m.otherTxn(start)
	}
	return *recent
}

// otherTxn is txn for a transaction that is not among the recent ones.
func (m *Invariants) otherTxn(start ports.Timestamp) *watched {
	from := len(m.txns) - youngest
	if from < 0 || m.txns[from].start > start {
		from = 0
	}
	i := from + sort.Search(len(m.txns)-from, func(i int) bool { return m.txns[from+i].start >= start })
	if i < len(m.txns) && m.txns[i].start == start {
		return m.txns[i].txn
	}
	if t := m.late[start]; t != nil {
		return t
	}
	t := m.memory.watched()
	t.start = start
	if len(m.txns)-i > youngest {
		m.late[start] = t
		return t
	}
	if len(m.txns) == cap(m.txns) {
		m.txns = slices.Grow(m.txns, len(m.txns)+1) // append would copy a long list much more often
	}
	m.txns = append(m.txns, started{})
	copy(m.txns[i+1:], m.txns[i:])
	m.txns[i] = started{start, t}
	return t
}

// each yields every transaction of which something was seen, in no order.
func (m *Invariants) each(yield func(*watched) bool) {
	for _, s := range m.txns {
		if !yield(s.txn) {
			return
		}
	}
	for _, t := range m.late {
		if !yield(t) {
			return
		}
	}
}

// Executed looks at the data after a request.
func (m *Invariants) Executed(hdr *ports.Header, req ports.Request, reply ports.Reply) {
	switch q := req.(type) {
	case *ports.GetRequest, *ports.BatchGetRequest, *ports.ScanRequest:
		m.onRead(hdr, req, reply)
	case *ports.PrewriteRequest:
		m.onPrewrite(q, reply)
	case *ports.FlushRequest:
		m.onFlush(q, reply)
	case *ports.CommitRequest:
		if r, ok := reply.(*ports.CommitReply); ok && r.Err == nil {
			m.known("commit", m.asked(q.StartTS, q.CommitTS))
		}
		m.look(m.txn(q.StartTS), q.Keys, false)
	case *ports.BatchRollbackRequest:
		m.look(m.txn(q.StartTS), q.Keys, false)
	case *ports.PessimisticRollbackRequest:
		m.look(m.txn(q.StartTS), q.Keys, false)
	case *ports.CheckTxnStatusRequest:
		m.onStatus(q, reply)
	case *ports.TxnHeartBeatRequest:
		t := m.txn(q.StartTS)
		if !t.primary.empty() && t.forUpdate == 0 {
			// A pessimistic transaction that has given up all of its locks may choose another primary.
			m.primaryOf(t, q.Primary, "heartbeat")
		}
		m.lookAt(t, q.Primary, false)
	case *ports.ResolveLockRequest:
		m.onResolve(q)
	default:
	}
}

// known reports a timestamp that PD never allocated (23).
func (m *Invariants) known(what string, ts ports.Timestamp) {
	if ts == 0 || ts == ports.MaxTimestamp {
		return
	}
	if s := m.allocated(); ts > s {
		m.report("%s at %d, which is in the future of %d", what, ts, s)
	}
}

// asked returns the timestamp that a client had when a commit timestamp was found: stores choose the next one.
func (m *Invariants) asked(start, commit ports.Timestamp) ports.Timestamp {
	if m.txn(start).async {
		return commit - 1
	}
	return commit
}

// onRead remembers what was read, and when (8).
func (m *Invariants) onRead(hdr *ports.Header, req ports.Request, reply ports.Reply) {
	switch q := req.(type) {
	case *ports.GetRequest:
		m.known("read", q.TS)
		if r, ok := reply.(*ports.GetReply); ok && r.Err == nil {
			m.read(hdr, q.Key, q.TS)
		}
	case *ports.BatchGetRequest:
		m.known("read", q.TS)
		r, ok := reply.(*ports.BatchGetReply)
		if !ok || r.Err != nil {
			return
		}
		for _, k := range q.Keys {
			failed := func(p ports.Pair) bool { return p.Err != nil && string(p.Err.Lock.Key) == string(k) }
			if !slices.ContainsFunc(r.Pairs, failed) {
				m.read(hdr, k, q.TS)
			}
		}
	case *ports.ScanRequest:
		m.known("read", q.TS)
		r, ok := reply.(*ports.ScanReply)
		if !ok || r.Err != nil {
			return
		}
		for i := range r.Pairs {
			if r.Pairs[i].Err == nil {
				m.read(hdr, r.Pairs[i].Key, q.TS)
			}
		}
	}
}

// read remembers one read. One that was let through a committed lock says nothing about commits to come.
func (m *Invariants) read(hdr *ports.Header, key []byte, ts ports.Timestamp) {
	if ts == ports.MaxTimestamp {
		return
	}
	if len(hdr.CommittedLocks) > 0 {
		if l := m.data.Lock(key); l != nil && slices.Contains(hdr.CommittedLocks, l.StartTS) {
			return
		}
	}
	last := m.reads[string(key)]
	if last == nil {
		last = new(ports.Timestamp)
		m.reads[string(key)] = last
	}
	*last = max(*last, ts)
	class := &m.readUntil[classOf(key)]
	*class = max(*class, ts)
}

// readSince reports whether a key was read at ts or later, and then returns the greatest timestamp of its reads.
func (m *Invariants) readSince(key []byte, ts ports.Timestamp) (ports.Timestamp, bool) {
	if m.readUntil[classOf(key)] >= ts {
		if last := m.reads[string(key)]; last != nil {
			return *last, *last >= ts
		}
	}
	return 0, false
}

func (m *Invariants) onPrewrite(q *ports.PrewriteRequest, reply ports.Reply) {
	m.known("prewrite", q.StartTS)
	t := m.txn(q.StartTS)
	t.forUpdate = max(t.forUpdate, q.ForUpdateTS) // a one-phase commit leaves no lock that shows it
	m.primaryOf(t, q.Primary, "prewrite")
	m.onExistence(t, q, reply)
	for i := range q.Mutations {
		if q.Mutations[i].Kind != ports.KindCheckNotExists {
			m.lookAt(t, q.Mutations[i].Key, true)
		}
	}
}

// primaryOf reports a request that names another primary than the one before (12).
func (m *Invariants) primaryOf(t *watched, primary []byte, what string) {
	switch {
	case t.primary.empty():
		t.primary = m.memory.keep(primary)
	case !bytes.Equal(m.primary(t), primary):
		m.report("%s of %d names %q as its primary, another %q", what, t.start, primary, m.primary(t))
	}
}

func (m *Invariants) onStatus(q *ports.CheckTxnStatusRequest, reply ports.Reply) {
	t := m.txn(q.LockTS)
	m.known("status check", q.CurrentTS)
	m.known("status check for a reader", q.CallerStartTS)
	r, ok := reply.(*ports.CheckTxnStatusReply)
	if !ok || r.Err != nil {
		return
	}
	m.killed(t, q, r)
	if !t.primary.empty() && !bytes.Equal(m.primary(t), q.Primary) && t.keys > 0 && !q.ResolvingPessimisticLock {
		m.report("status of %d asked at %q, its primary is %q", t.start, q.Primary, m.primary(t))
	}
	m.lookAt(t, q.Primary, false)
}

// onResolve checks the resolution of locks against what was decided (11, 16).
func (m *Invariants) onResolve(q *ports.ResolveLockRequest) {
	t := m.txn(q.StartTS)
	switch {
	case t.async || t.primary.empty():
	case q.CommitTS != 0 && q.CommitTS != t.commit:
		m.report("locks of %d are resolved as committed at %d, it is at %d", t.start, q.CommitTS, t.commit)
	case q.CommitTS == 0 && t.commit != 0 && m.forgotten(t.start): // no lock can be left
	case q.CommitTS == 0 && t.commit != 0:
		m.report("locks of %d are resolved as rolled back, it is committed at %d", t.start, t.commit)
	case q.CommitTS == 0 && m.holdsPrimary(t) && !slices.ContainsFunc(q.Keys, func(k []byte) bool {
		return bytes.Equal(k, m.primary(t))
	}):
		m.report("locks of %d are resolved as rolled back while its primary is locked", t.start)
	}
	if len(q.Keys) > 0 {
		m.look(t, q.Keys, false)
		return
	}
	for _, k := range m.memory.keysOf(t) {
		m.lookAt(t, m.name(&k), false)
	}
}

// holdsPrimary reports whether the primary is locked by a prewrite.
func (m *Invariants) holdsPrimary(t *watched) bool {
	l := m.data.Lock(m.primary(t))
	return l != nil && l.StartTS == t.start && l.Kind != ports.KindPessimisticLock
}

func (m *Invariants) look(t *watched, keys [][]byte, prewrite bool) {
	if len(keys) == 1 {
		m.lookAt(t, keys[0], prewrite)
		return
	}
	// The primary first: what follows of the others follows from it.
	for _, k := range keys {
		if bytes.Equal(k, m.primary(t)) {
			m.lookAt(t, k, prewrite)
		}
	}
	for _, k := range keys {
		if !bytes.Equal(k, m.primary(t)) {
			m.lookAt(t, k, prewrite)
		}
	}
}

// lookAt finds out what has become of a key of a transaction.
func (m *Invariants) lookAt(t *watched, key []byte, prewrite bool) {
	k := m.key(t, key)
	wasLocked, wasCommitted, wasAborted := k.locked, k.committed, k.aborted
	k.locked = false
	if l := m.data.Lock(key); l != nil && l.StartTS == t.start {
		k.locked = l.Kind != ports.KindPessimisticLock
		t.forUpdate = max(t.forUpdate, l.ForUpdateTS)
		t.async = t.async || l.AsyncCommit
		if bytes.Equal(key, l.Primary) {
			t.alive(l.TTL)
		}
		if k.locked {
			t.least = max(t.least, l.MinCommitTS)
			if !t.primary.empty() && !bytes.Equal(l.Primary, m.primary(t)) {
				m.report("%q is locked for %d with the primary %q instead of %q", key, t.start, l.Primary, m.primary(t))
			}
		}
	}
	writes := m.data.Writes(key)
	record := own(writes, t.start)
	k.committed = record != nil && record.Kind != ports.KindRollback
	k.aborted = record != nil && record.Kind == ports.KindRollback || record == nil && rolledBackBeside(writes, t.start)
	switch {
	case k.committed && !wasCommitted:
		m.onCommitted(t, k, writes, record, prewrite)
	case wasCommitted && !k.committed:
		m.report("the commit of %d on %q is gone", t.start, key)
	case k.aborted && !wasAborted:
		m.onAborted(t, k)
	}
	if t.commit != 0 && wasLocked && !k.locked && !k.committed {
		m.report("%d is committed, and its lock on %q is gone", t.start, key)
	}
	if k.locked && k.committed {
		m.report("%d is committed on %q, and locks it", t.start, key)
	}
}

// key returns what is known of a key of a transaction.
func (m *Invariants) key(t *watched, key []byte) *watchedKey {
	if t.keys > len(t.few) {
		return m.memory.listed(t, key)
	}
	keys := t.few[:t.keys]
	for i := range keys {
		if k := &keys[i]; bytes.Equal(m.name(k), key) {
			return k
		}
	}
	return m.memory.addKey(t, key)
}

// name returns the bytes of a key of a transaction.
func (m *Invariants) name(k *watchedKey) []byte { return m.memory.bytes(k.kept) }

// primary returns the primary of a transaction, nil if it is not known.
func (m *Invariants) primary(t *watched) []byte { return m.memory.bytes(t.primary) }

// own returns the record of a transaction, nil when there is none.
func own(writes []mvcc.Write, start ports.Timestamp) *mvcc.Write {
	for i := len(writes) - 1; i >= 0 && writes[i].CommitTS >= start; i-- {
		if writes[i].StartTS == start {
			return &writes[i]
		}
	}
	return nil
}

// rolledBackBeside reports whether a rollback is kept in the record of another transaction.
func rolledBackBeside(writes []mvcc.Write, start ports.Timestamp) bool {
	for i := len(writes) - 1; i >= 0 && writes[i].CommitTS >= start; i-- {
		if writes[i].CommitTS == start && writes[i].OverlappedRollback {
			return true
		}
	}
	return false
}

// onCommitted holds a new version against everything that was there before it.
func (m *Invariants) onCommitted(t *watched, k *watchedKey, writes []mvcc.Write, record *mvcc.Write, prewrite bool) {
	c, key := record.CommitTS, m.name(k)
	if c <= t.start || c < t.least || c <= t.forUpdate { // 4
		m.report("%d is committed at %d: its locks were taken until %d and forbid less than %d", t.start, c, t.forUpdate,
			t.least)
	}
	if last, ok := m.readSince(key, c); ok && record.Kind != ports.KindLock { // 8
		m.report("%d is committed on %q at %d, which was read at %d", t.start, key, c, last)
	}
	if k.inserted { // 7
		if at := m.livesBelow(key, c); at != 0 {
			m.report("%d is committed on %q, which it inserted, and which was there since %d", t.start, key, at)
		}
	}
	if t.aborted { // 3
		m.report("%d is rolled back, and committed on %q", t.start, key)
	}
	// 5 and 6: no other transaction wrote since this one read, or took the lock.
	since := max(t.start, t.forUpdate)
	first := len(writes)
	for first > 0 && writes[first-1].CommitTS > since {
		first--
	}
	for i := first; i < len(writes); i++ {
		w := &writes[i]
		if w.CommitTS < c && (w.Kind == ports.KindPut || w.Kind == ports.KindDelete) {
			m.report("%d is committed on %q at %d over a version of %d", t.start, key, c, w.CommitTS)
		}
	}
	switch {
	case t.commit == 0:
		t.commit = c
		m.decided(t, k, prewrite)
	case t.commit != c: // 2
		m.report("%d is committed at %d, and on %q at %d", t.start, t.commit, key, c)
	}
}

// decided is called when the first key of a transaction is committed: it is the primary, unless there is no single one
// that decides, and all others are locked (1).
func (m *Invariants) decided(t *watched, k *watchedKey, prewrite bool) {
	if t.primary.empty() || t.async || prewrite {
		return
	}
	if !bytes.Equal(m.name(k), m.primary(t)) {
		m.report("%d is committed on %q before its primary", t.start, m.name(k))
	}
	keys := m.memory.keysOf(t)
	for i := range keys {
		o := &keys[i]
		if o != k && o.locked && !m.locks(t, m.name(o)) && own(m.data.Writes(m.name(o)), t.start) == nil {
			m.report("%d is committed, and %q is not locked", t.start, m.name(o))
		}
		if o.aborted {
			m.report("%d is committed, and rolled back on %q", t.start, m.name(o))
		}
	}
}

// locks reports whether a transaction has a lock of any kind on a key.
func (m *Invariants) locks(t *watched, key []byte) bool {
	l := m.data.Lock(key)
	return l != nil && l.StartTS == t.start
}

// onAborted holds a new record of a rollback against the transaction's fate (3, 11).
func (m *Invariants) onAborted(t *watched, k *watchedKey) {
	t.aborted = true
	switch {
	case t.commit != 0:
		m.report("%d is committed at %d, and rolled back on %q", t.start, t.commit, m.name(k))
	case !t.primary.empty() && !bytes.Equal(m.name(k), m.primary(t)) && !t.async && m.holdsPrimary(t):
		m.report("%d is rolled back on %q while its primary is locked", t.start, m.name(k))
	}
}

// Answered checks replies against each other: no two say that a transaction is committed and that it is not (10).
func (m *Invariants) Answered(req ports.Request, reply ports.Reply) {
	if reply.Region() != nil {
		return
	}
	m.locksShown(reply)
	switch q := req.(type) {
	case *ports.CommitRequest:
		if r, ok := reply.(*ports.CommitReply); ok && r.Err == nil {
			m.tell(q.StartTS, Committed)
		}
	case *ports.BatchRollbackRequest:
		if r, ok := reply.(*ports.BatchRollbackReply); ok && r.Err == nil {
			m.tell(q.StartTS, Aborted)
		}
	case *ports.GetRequest:
		if r, ok := reply.(*ports.GetReply); ok {
			m.stopped(q.TS, q.Key, r.Err)
		}
	case *ports.BatchGetRequest:
		if r, ok := reply.(*ports.BatchGetReply); ok {
			m.stoppedBatch(q, r)
		}
	case *ports.ScanRequest:
		if r, ok := reply.(*ports.ScanReply); ok {
			m.stoppedScan(q, r)
		}
	case *ports.CheckTxnStatusRequest:
		r, ok := reply.(*ports.CheckTxnStatusReply)
		if ok && r.Err == nil {
			m.pushedFor(q, r)
		}
		switch {
		case !ok || r.Err != nil:
		case r.CommitTS != 0:
			m.tell(q.LockTS, Committed)
		case r.Action == ports.ActionTTLExpireRollback || r.Action == ports.ActionLockNotExistRollback:
			m.tell(q.LockTS, Aborted)
		}
	default:
	}
}

// forgotten reports whether the GC safe point has passed a transaction: stores drop its records, and answer then as if
// it had never been there.
func (m *Invariants) forgotten(start ports.Timestamp) bool {
	return start <= m.safePoints[ports.NullKeyspace].GCSafePoint
}

// tell notes what a client is told of a transaction.
func (m *Invariants) tell(start ports.Timestamp, fate Outcome) {
	if fate == Aborted && m.forgotten(start) {
		return
	}
	t := m.txn(start)
	if t.answered != Unknown && t.answered != fate {
		m.report("%d was answered as committed, and as rolled back", start)
	}
	t.answered = fate
}

// AtRest reports, once nothing is on its way and no lock is left, every transaction that is committed on some of its
// keys only (1).
func (m *Invariants) AtRest() []string {
	var wrong []string
	for t := range m.each {
		for _, k := range m.memory.keysOf(t) {
			if key := m.name(&k); t.commit != 0 && k.locked && own(m.data.Writes(key), t.start) == nil {
				wrong = append(wrong, fmt.Sprintf("%d is committed at %d, but not on %q", t.start, t.commit, key))
			}
		}
	}
	slices.Sort(wrong)
	return wrong
}
