package lock

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/sm/smtest"
	"github.com/tikvx/tikvx/core/ts"
	"github.com/tikvx/tikvx/ports"
)

// fakeStore implements TiKV's locking rules, including pessimistic locks. It also simulates clients that lose messages,
// abandon primaries, stall and crash. A transaction's primary determines its outcome.
type fakeStore struct {
	t        *rapid.T
	now      ports.Timestamp
	slots    map[string]*fakeKey
	txns     []*fakeTxn
	cached   smtest.Txns
	blocking []ports.Lock
	// concurrent lets the transactions run while locks are being resolved.
	concurrent bool
}

// fakeKey is the state of one key: its lock, and a map from start_ts to commit_ts, with 0 for a rollback.
type fakeKey struct {
	lock    *ports.Lock
	records map[ports.Timestamp]ports.Timestamp
}

// fakeTxn is the client-side state of a pessimistic transaction.
type fakeTxn struct {
	start, commit ports.Timestamp
	ttl, size     uint64
	large         bool
	primary       string
	// keys are the locked keys. pending are those not yet prewritten or committed.
	keys, pending []string
	phase         txnPhase
	// maxBypassTS is the highest read timestamp that has bypassed the transaction's locks.
	maxBypassTS ports.Timestamp
}

type txnPhase uint8

const (
	phaseLocking txnPhase = iota
	phasePrewriting
	phaseCommitting
	phaseCommitted
	phaseStopped
)

var fakeKeys = []string{"a", "b", "n", "y", "z"}

func newFakeStore(t *rapid.T) *fakeStore {
	s := &fakeStore{t: t, now: ms(100), slots: map[string]*fakeKey{}, cached: smtest.Txns{}}
	for _, k := range fakeKeys {
		s.slots[k] = &fakeKey{records: map[ports.Timestamp]ports.Timestamp{}}
	}
	for range 2 {
		s.txns = append(s.txns, &fakeTxn{
			start: s.tick(), large: rapid.Bool().Draw(t, "large"),
			ttl:  rapid.SampledFrom([]uint64{5, 50, 500}).Draw(t, "ttl"),
			size: rapid.SampledFrom([]uint64{1, 1000}).Draw(t, "size"),
		})
	}
	return s
}

// tick allocates a timestamp.
func (s *fakeStore) tick() ports.Timestamp {
	s.now++
	return s.now
}

func (s *fakeStore) advanceTime() {
	s.now += ports.Timestamp(rapid.Uint64Range(0, 30).Draw(s.t, "ms")) << ports.LogicalBits
}

func (x *fakeKey) lockOf(start ports.Timestamp) *ports.Lock {
	if x.lock != nil && x.lock.StartTS == start {
		return x.lock
	}
	return nil
}

// put tries to lock a key, and reports whether it succeeded.
func (s *fakeStore) put(x *fakeTxn, k string, kind ports.LockKind) bool {
	at := s.slots[k]
	if _, finished := at.records[x.start]; finished || at.lock != nil && at.lock.StartTS != x.start {
		return false
	}
	for _, commit := range at.records {
		if kind != ports.KindPessimisticLock && at.lock == nil && commit > x.start {
			return false // the lock was lost, and another transaction has written the key since
		}
	}
	l := ports.Lock{
		Key: []byte(k), Primary: []byte(x.primary), StartTS: x.start, Kind: kind, TxnSize: x.size,
		TTL: uint64(s.now.Physical()-x.start.Physical()) + x.ttl, ForUpdateTS: s.tick(),
	}
	if kind != ports.KindPessimisticLock && x.large {
		l.MinCommitTS = x.start + 1
	}
	at.lock = &l
	return true
}

// step runs one random action of a random client.
func (s *fakeStore) step() {
	x := rapid.SampledFrom(s.txns).Draw(s.t, "client")
	action := rapid.IntRange(0, 19).Draw(s.t, "step")
	switch {
	case x.phase == phaseStopped:
	case action == 0 && x.phase != phaseLocking:
		x.phase = phaseStopped
	case action == 1:
		s.heartbeat(x)
	case action == 2:
		s.checkStalePrimary(x)
	case x.phase == phaseLocking && action < 12:
		s.lockKey(x)
	case x.phase == phaseLocking && action < 16:
		s.abandonPrimary(x)
	case x.phase == phaseLocking && len(x.keys) > 0:
		x.phase, x.pending = phasePrewriting, slices.Clone(x.keys)
	case x.phase == phasePrewriting:
		s.prewrite(x)
	case x.phase == phaseCommitting:
		s.commit(x)
	case x.phase == phaseCommitted:
		s.commitSecondary(x)
	}
}

func (s *fakeStore) lockKey(x *fakeTxn) {
	k := rapid.SampledFrom(fakeKeys).Draw(s.t, "key")
	if at := s.slots[k]; at.lock != nil && at.lock.StartTS != x.start {
		return // the transaction waits for the lock
	}
	first := x.primary == ""
	if first {
		x.primary = k
	}
	if !s.put(x, k, ports.KindPessimisticLock) {
		x.phase = phaseStopped
		if first {
			x.primary = ""
		}
		return
	}
	if !slices.Contains(x.keys, k) {
		x.keys = append(x.keys, k)
	}
}

// abandonPrimary simulates a statement that fails after choosing the primary. The rollback of each lock may be lost.
func (s *fakeStore) abandonPrimary(x *fakeTxn) {
	for _, k := range x.keys {
		if rapid.Bool().Draw(s.t, "released") {
			s.release(k, x.start, s.now)
		}
	}
	x.primary, x.keys = "", nil
}

func (s *fakeStore) release(k string, start, forUpdate ports.Timestamp) {
	if l := s.slots[k].lockOf(start); l != nil && l.Pessimistic() && l.ForUpdateTS <= forUpdate {
		s.slots[k].lock = nil
	}
}

func (s *fakeStore) prewrite(x *fakeTxn) {
	n := rapid.IntRange(0, len(x.pending)-1).Draw(s.t, "key")
	if !s.put(x, x.pending[n], ports.KindPut) {
		x.phase = phaseStopped
		return
	}
	if x.pending = slices.Delete(x.pending, n, n+1); len(x.pending) == 0 {
		x.phase, x.commit = phaseCommitting, s.tick()
	}
}

func (s *fakeStore) commit(x *fakeTxn) {
	at := s.slots[x.primary]
	l := at.lockOf(x.start)
	switch {
	case l == nil:
		x.phase = phaseStopped
		return
	case x.commit < l.MinCommitTS:
		x.commit = s.tick()
		return
	case x.commit <= x.maxBypassTS:
		s.t.Fatalf("T%d is committed at %d, before the read at %d that did not wait for it", x.start, x.commit, x.maxBypassTS)
	}
	at.lock, at.records[x.start] = nil, x.commit
	x.phase, x.pending = phaseCommitted, slices.Clone(x.keys)
}

func (s *fakeStore) commitSecondary(x *fakeTxn) {
	at := s.slots[rapid.SampledFrom(x.keys).Draw(s.t, "key")]
	if at.lockOf(x.start) != nil {
		at.lock, at.records[x.start] = nil, x.commit
	}
}

func (s *fakeStore) heartbeat(x *fakeTxn) {
	if x.primary == "" {
		return
	}
	if l := s.slots[x.primary].lockOf(x.start); l != nil {
		l.TTL = max(l.TTL, uint64(s.now.Physical()-x.start.Physical())+x.ttl)
	}
}

// checkStalePrimary simulates a client without support for pessimistic locks that checks an abandoned primary.
func (s *fakeStore) checkStalePrimary(x *fakeTxn) {
	for _, k := range fakeKeys {
		l := s.slots[k].lock
		if l == nil || l.StartTS != x.start || !l.Pessimistic() {
			continue
		}
		if p := string(l.Primary); p != x.primary && !slices.Contains(x.keys, p) {
			s.status(&ports.CheckTxnStatusRequest{
				Primary: l.Primary, LockTS: x.start, CurrentTS: s.now, RollbackIfNotExist: true,
			})
			return
		}
	}
}

// status handles CheckTxnStatus.
func (s *fakeStore) status(q *ports.CheckTxnStatusRequest) *ports.CheckTxnStatusReply {
	at, r := s.slots[string(q.Primary)], &ports.CheckTxnStatusReply{}
	l := at.lockOf(q.LockTS)
	switch {
	case l == nil:
		at.statusWithoutLock(q, r)
	case q.VerifyIsPrimary && string(l.Primary) != string(q.Primary):
		if !l.Pessimistic() || q.ResolvingPessimisticLock {
			r.Err = &ports.KeyError{Kind: ports.KeyPrimaryMismatch}
		} else if at.statusWithoutLock(q, r); r.Err == nil {
			at.lock = nil
		}
	case !ts.Expired(l.StartTS, l.TTL, q.CurrentTS):
		if l.MinCommitTS != 0 && q.CallerStartTS >= l.MinCommitTS {
			l.MinCommitTS = max(q.CallerStartTS+1, q.CurrentTS)
		}
		if q.CallerStartTS != 0 && l.MinCommitTS > q.CallerStartTS {
			r.Action = ports.ActionMinCommitTSPushed
		}
		info := *l
		r.TTL, r.Lock = l.TTL, &info
	case l.Pessimistic() && q.ResolvingPessimisticLock:
		at.lock, r.Action = nil, ports.ActionTTLExpirePessimisticRollback
	default:
		at.lock, at.records[q.LockTS], r.Action = nil, 0, ports.ActionTTLExpireRollback
	}
	return r
}

// statusWithoutLock fills in the status for a key that the transaction has not locked.
func (x *fakeKey) statusWithoutLock(q *ports.CheckTxnStatusRequest, r *ports.CheckTxnStatusReply) {
	commit, finished := x.records[q.LockTS]
	switch {
	case finished:
		r.CommitTS = commit
	case !q.RollbackIfNotExist:
		r.Err = &ports.KeyError{Kind: ports.KeyTxnNotFound}
	case q.ResolvingPessimisticLock:
		r.Action = ports.ActionLockNotExistDoNothing
	default:
		x.records[q.LockTS], r.Action = 0, ports.ActionLockNotExistRollback
	}
}

// checkOutcome fails the test if commit is not the transaction's true outcome.
func (s *fakeStore) checkOutcome(start, commit ports.Timestamp) {
	x := s.txn(start)
	if got, finished := s.outcome(x); !finished || got != commit {
		s.t.Fatalf("T%d is taken for committed at %d: %+v", start, commit, x)
	}
}

func (s *fakeStore) txn(start ports.Timestamp) *fakeTxn {
	return s.txns[slices.IndexFunc(s.txns, func(x *fakeTxn) bool { return x.start == start })]
}

func (s *fakeStore) outcome(x *fakeTxn) (commit ports.Timestamp, finished bool) {
	if x.primary != "" {
		commit, finished = s.slots[x.primary].records[x.start]
	}
	return commit, finished
}

func (s *fakeStore) learn(f *ports.Fact) {
	switch f.Kind {
	case ports.FactTxn:
		s.checkOutcome(f.StartTS, f.CommitTS)
		s.cached[f.StartTS] = sm.TxnStatus{CommitTS: f.CommitTS}
	case ports.FactLocksLeft:
		s.clean(f)
	default:
	}
}

// clean immediately removes the locks that were handed to the client's cleaner.
func (s *fakeStore) clean(f *ports.Fact) {
	for region := ports.RegionID(1); region <= 2; region++ {
		q := &ports.ResolveLockRequest{StartTS: f.StartTS, CommitTS: f.CommitTS}
		for _, k := range f.Left.Keys {
			if (string(k) < "m") == (region == 1) {
				q.Keys = append(q.Keys, k)
			}
		}
		if len(q.Keys) == 0 {
			continue
		}
		if f.Left.ByRegion {
			q.Keys = nil
		}
		s.resolve(q, region)
	}
}

// resolve handles ResolveLock. The cluster has two regions, split at m.
func (s *fakeStore) resolve(q *ports.ResolveLockRequest, region ports.RegionID) {
	s.checkOutcome(q.StartTS, q.CommitTS)
	for _, k := range fakeKeys {
		at := s.slots[k]
		l := at.lockOf(q.StartTS)
		named := slices.ContainsFunc(q.Keys, func(b []byte) bool { return string(b) == k })
		if !named && (len(q.Keys) > 0 || l == nil || (k < "m") != (region == 1)) {
			continue
		}
		_, finished := at.records[q.StartTS]
		switch {
		case q.CommitTS == 0 && !finished:
			at.records[q.StartTS] = 0
		case l != nil && !l.Pessimistic():
			at.records[q.StartTS] = q.CommitTS
		}
		if l != nil {
			at.lock = nil
		}
	}
}

// pessimisticRollback handles PessimisticRollback. It fails the test for a request without keys, which would affect the
// whole region.
func (s *fakeStore) pessimisticRollback(q *ports.PessimisticRollbackRequest) {
	if len(q.Keys) == 0 {
		s.t.Fatal("all that a transaction has locked is to be released")
	}
	for _, k := range q.Keys {
		if !slices.ContainsFunc(s.blocking, func(l ports.Lock) bool {
			return l.Pessimistic() && l.StartTS == q.StartTS && string(l.Key) == string(k)
		}) {
			s.t.Fatalf("T%d is to release %s, which no request has met", q.StartTS, k)
		}
		s.release(string(k), q.StartTS, q.ForUpdateTS)
	}
}

func (s *fakeStore) reply(e *sm.Effect) ports.Event {
	if s.concurrent && rapid.IntRange(0, 3).Draw(s.t, "busy") == 0 {
		s.step()
	}
	ev := ports.Event{Tok: e.Tok}
	switch e.Kind {
	case sm.EffectTimestamp:
		ev.Kind, ev.TS = ports.EventTimestamp, s.tick()
	case sm.EffectArm:
		ev.Kind = ports.EventTimer
	case sm.EffectAsk:
		ev.Kind = ports.EventTell
	case sm.EffectSend:
		ev.Kind = ports.EventReply
		switch q := e.Request.(type) {
		case *ports.CheckTxnStatusRequest:
			ev.Reply = s.status(q)
		case *ports.ResolveLockRequest:
			s.resolve(q, e.Header.Region.ID)
			ev.Reply = &ports.ResolveLockReply{}
		case *ports.PessimisticRollbackRequest:
			s.pessimisticRollback(q)
			ev.Reply = &ports.PessimisticRollbackReply{}
		}
	case sm.EffectQuery, sm.EffectProbe, sm.EffectLearn, sm.EffectTell, sm.EffectForget, sm.EffectAnswer:
	}
	return ev
}

// pickLocks returns all current locks, or a random subset, as the blocking locks.
func (s *fakeStore) pickLocks(all bool) []ports.Lock {
	s.blocking = nil
	for _, k := range fakeKeys {
		if l := s.slots[k].lock; l != nil && (all || rapid.IntRange(0, 3).Draw(s.t, "met") > 0) {
			s.blocking = append(s.blocking, *l)
		}
	}
	return s.blocking
}

// corruptPrimary makes a prewrite lock name a secondary as its primary.
func (s *fakeStore) corruptPrimary() bool {
	for i := range s.blocking {
		for j := range s.blocking {
			l, other := &s.blocking[i], &s.blocking[j]
			if l.StartTS == other.StartTS && i != j && !l.Pessimistic() && !other.Pessimistic() &&
				string(other.Key) != s.txn(l.StartTS).primary {
				l.Primary = other.Key
				return true
			}
		}
	}
	return false
}

// round resolves the locks that block a read or a write.
func (s *fakeStore) round(purpose Purpose, all bool) *Result {
	p := newResolverRunner(purpose)
	if p.caller.locks = s.pickLocks(all); len(p.caller.locks) == 0 {
		return &Result{}
	}
	corrupted := !all && rapid.IntRange(0, 5).Draw(s.t, "garbled") == 0 && s.corruptPrimary()
	p.Env.Txns, p.caller.spec.CallerTS, p.caller.spec.Deadline = s.cached, s.tick(), ports.Never
	runRound(s.t, p, s)
	r := &p.caller.resolver
	if !r.Resolved() || r.Result().Failure.Failed() && !corrupted {
		s.t.Fatalf("%s: %+v", r, r.Result())
	}
	for _, start := range r.CommittedLocks() {
		if commit, finished := s.outcome(s.txn(start)); !finished || commit == 0 || commit > p.caller.spec.CallerTS {
			s.t.Fatalf("T%d is read through: %+v", start, s.txn(start))
		}
	}
	for _, start := range r.ResolvedLocks() {
		x := s.txn(start)
		if commit, finished := s.outcome(x); finished && commit != 0 && commit <= p.caller.spec.CallerTS {
			s.t.Fatalf("T%d is ignored: %+v", start, x)
		}
		x.maxBypassTS = max(x.maxBypassTS, p.caller.spec.CallerTS)
	}
	return r.Result()
}

// checkAtomicity fails the test if a transaction is partially committed.
func (s *fakeStore) checkAtomicity() {
	for _, x := range s.txns {
		outcome, _ := s.outcome(x)
		for _, k := range fakeKeys {
			at := s.slots[k]
			commit, finished := at.records[x.start]
			l := at.lockOf(x.start)
			committed := finished && commit == outcome || !finished && l != nil && !l.Pessimistic()
			if outcome == 0 && commit != 0 || outcome != 0 && slices.Contains(x.keys, k) && !committed {
				s.t.Fatalf("T%d is committed at %d, %s has %d, %v: %+v", x.start, outcome, k, commit, finished, x)
			}
		}
	}
}

// Locks of every kind are resolved while their transactions run. Cached statuses must match the true outcomes, no
// transaction may be partially committed, and no read may bypass a write that it should see. After all clients have
// stopped, one round must remove the remaining locks.
func TestResolverPreservesAtomicity(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := newFakeStore(t)
		t.Repeat(map[string]func(*rapid.T){
			"step": func(t *rapid.T) {
				s.t = t
				for range rapid.IntRange(1, 6).Draw(t, "steps") {
					s.step()
				}
			},
			"time": func(t *rapid.T) { s.t = t; s.advanceTime() },
			"meet": func(t *rapid.T) {
				s.t, s.concurrent = t, rapid.Bool().Draw(t, "busy")
				s.round(rapid.SampledFrom([]Purpose{Read, Write}).Draw(t, "purpose"), false)
			},
			"": func(t *rapid.T) { s.t = t; s.checkAtomicity() },
		})
		s.t, s.concurrent, s.now = t, false, s.now+ms(10_000)
		if r := s.round(Write, true); r.Wait != 0 {
			t.Fatalf("a transaction lives for %v", r.Wait)
		}
		s.checkAtomicity()
		if left := s.pickLocks(true); len(left) > 0 {
			t.Fatalf("left: %+v", left)
		}
	})
}
