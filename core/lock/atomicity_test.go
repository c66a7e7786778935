package lock

import (
	"bytes"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/coretest"
	"github.com/tikvx/tikvx/tests/support/smtest"
)

// clients simulates pessimistic transactions on the fake cluster. They lose messages, abandon primaries, stall and
// crash. A transaction's primary determines its outcome.
type clients struct {
	*coretest.Cluster
	txns     []*clientTxn
	blocking []ports.Lock
	// concurrent lets the transactions run while locks are being resolved.
	concurrent bool
}

// clientTxn is the client-side state of a pessimistic transaction.
type clientTxn struct {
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

var clientKeys = []string{"a", "b", "n", "y", "z"}

func newClients(t *rapid.T) *clients {
	s := &clients{}
	s.Cluster = newLossyCluster(t, ms(100), s.learn)
	s.Serve = s.serve
	for range 2 {
		s.txns = append(s.txns, &clientTxn{
			start: s.Timestamp(), large: rapid.Bool().Draw(t, "large"),
			ttl:  rapid.SampledFrom([]uint64{5, 50, 500}).Draw(t, "ttl"),
			size: rapid.SampledFrom([]uint64{1, 1000}).Draw(t, "size"),
		})
	}
	return s
}

// ttlOf returns the TTL that lets a transaction's lock live for x.ttl from now.
func (s *clients) ttlOf(x *clientTxn) uint64 {
	return uint64(s.LastTS.Physical()-x.start.Physical()) + x.ttl
}

// put tries to lock a key, and reports whether it succeeded.
func (s *clients) put(x *clientTxn, name string, kind ports.LockKind) bool {
	k := []byte(name)
	held := s.Data.Lock(k)
	if _, finished := s.Record(k, x.start); finished || held != nil && held.StartTS != x.start {
		return false
	}
	newer := func(w mvcc.Write) bool { return w.CommitTS > x.start }
	if kind != ports.KindPessimisticLock && held == nil && slices.ContainsFunc(s.Data.Writes(k), newer) {
		return false // the lock was lost, and another transaction has written the key since
	}
	l := mvcc.Lock{
		Primary: []byte(x.primary), StartTS: x.start, Kind: kind, TxnSize: x.size, TTL: s.ttlOf(x),
		ForUpdateTS: s.Timestamp(),
	}
	if kind != ports.KindPessimisticLock && x.large {
		l.MinCommitTS = x.start + 1
	}
	s.Data.PutLock(k, l)
	return true
}

// step runs one random action of a random client.
func (s *clients) step() {
	x := rapid.SampledFrom(s.txns).Draw(s.T, "client")
	action := s.Draw(0, 19, "step")
	switch {
	case x.phase == phaseStopped:
	case action == 0 && x.phase != phaseLocking:
		x.phase = phaseStopped
	case action == 1:
		q := &ports.TxnHeartBeatRequest{Primary: []byte(x.primary), StartTS: x.start, AdviseLockTTL: s.ttlOf(x)}
		s.Data.TxnHeartBeat(q, &ports.TxnHeartBeatReply{})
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

func (s *clients) lockKey(x *clientTxn) {
	k := rapid.SampledFrom(clientKeys).Draw(s.T, "key")
	if l := s.Data.Lock([]byte(k)); l != nil && l.StartTS != x.start {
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
func (s *clients) abandonPrimary(x *clientTxn) {
	for _, k := range x.keys {
		if s.Flip("released") && s.LockOf([]byte(k), x.start) != nil {
			s.Unlock([]byte(k))
		}
	}
	x.primary, x.keys = "", nil
}

func (s *clients) prewrite(x *clientTxn) {
	n := s.Draw(0, len(x.pending)-1, "key")
	if !s.put(x, x.pending[n], ports.KindPut) {
		x.phase = phaseStopped
		return
	}
	if x.pending = slices.Delete(x.pending, n, n+1); len(x.pending) == 0 {
		x.phase, x.commit = phaseCommitting, s.Timestamp()
	}
}

func (s *clients) commit(x *clientTxn) {
	switch l := s.LockOf([]byte(x.primary), x.start); {
	case l == nil:
		x.phase = phaseStopped
		return
	case x.commit < l.MinCommitTS:
		x.commit = s.Timestamp()
		return
	case x.commit <= x.maxBypassTS:
		s.T.Fatalf("T%d is committed at %d, before the read at %d that did not wait for it", x.start, x.commit, x.maxBypassTS)
	}
	s.Resolve([]byte(x.primary), x.start, x.commit)
	x.phase, x.pending = phaseCommitted, slices.Clone(x.keys)
}

func (s *clients) commitSecondary(x *clientTxn) {
	if k := []byte(rapid.SampledFrom(x.keys).Draw(s.T, "key")); s.LockOf(k, x.start) != nil {
		s.Resolve(k, x.start, x.commit)
	}
}

// checkStalePrimary simulates a client without support for pessimistic locks that checks an abandoned primary.
func (s *clients) checkStalePrimary(x *clientTxn) {
	for _, k := range clientKeys {
		l := s.LockOf([]byte(k), x.start)
		if l == nil || l.Kind != ports.KindPessimisticLock {
			continue
		}
		if p := string(l.Primary); p != x.primary && !slices.Contains(x.keys, p) {
			s.Data.CheckTxnStatus(&ports.CheckTxnStatusRequest{
				Primary: l.Primary, LockTS: x.start, CurrentTS: s.LastTS, RollbackIfNotExist: true,
			}, &ports.CheckTxnStatusReply{})
			return
		}
	}
}

// checkOutcome fails the test if commit is not the transaction's true outcome.
func (s *clients) checkOutcome(start, commit ports.Timestamp) {
	x := s.txn(start)
	if got, finished := s.outcome(x); !finished || got != commit {
		s.T.Fatalf("T%d is taken for committed at %d: %+v", start, commit, x)
	}
}

func (s *clients) txn(start ports.Timestamp) *clientTxn {
	return s.txns[slices.IndexFunc(s.txns, func(x *clientTxn) bool { return x.start == start })]
}

func (s *clients) outcome(x *clientTxn) (commit ports.Timestamp, finished bool) {
	return s.Record([]byte(x.primary), x.start)
}

func (s *clients) learn(f *ports.Fact) {
	switch f.Kind {
	case ports.FactTxn:
		s.checkOutcome(f.StartTS, f.CommitTS)
		s.Env.Txns.(smtest.Txns)[f.StartTS] = sm.TxnStatus{CommitTS: f.CommitTS}
	case ports.FactLocksLeft:
		s.clean(f)
	default:
	}
}

// clean immediately removes the locks that were handed to the client's cleaner.
func (s *clients) clean(f *ports.Fact) {
	s.checkOutcome(f.StartTS, f.CommitTS)
	for _, k := range f.Left.Keys {
		q := &ports.ResolveLockRequest{StartTS: f.StartTS, CommitTS: f.CommitTS}
		if !f.Left.ByRegion {
			q.Keys = [][]byte{k}
		}
		s.Execute(s.Env.Regions.Find(k, 0).Range, &sm.Effect{Request: q})
	}
}

// serve checks a resolver's request and executes it. A PessimisticRollback without keys would affect the whole region.
func (s *clients) serve(region ports.KeyRange, e *sm.Effect) ports.Reply {
	if s.concurrent && s.Draw(0, 3, "busy") == 0 {
		s.step()
	}
	switch q := e.Request.(type) {
	case *ports.ResolveLockRequest:
		s.checkOutcome(q.StartTS, q.CommitTS)
	case *ports.PessimisticRollbackRequest:
		require.NotEmpty(s.T, q.Keys, "all that a transaction has locked is to be released")
		for _, k := range q.Keys {
			require.True(s.T, slices.ContainsFunc(s.blocking, func(l ports.Lock) bool {
				return l.Pessimistic() && l.StartTS == q.StartTS && bytes.Equal(l.Key, k)
			}), "T%d is to release %s, which no request has met", q.StartTS, k)
		}
	}
	return s.Execute(region, e)
}

// pickLocks returns all current locks, or a random subset, as the blocking locks.
func (s *clients) pickLocks(all bool) []ports.Lock {
	s.blocking = nil
	for _, k := range clientKeys {
		if l := s.Data.Lock([]byte(k)); l != nil && (all || s.Draw(0, 3, "met") > 0) {
			s.blocking = append(s.blocking, l.Info([]byte(k)))
		}
	}
	return s.blocking
}

// corruptPrimary makes a prewrite lock name a secondary as its primary.
func (s *clients) corruptPrimary() bool {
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
func (s *clients) round(purpose Purpose, all bool) *Result {
	root := &resolverRoot{locks: s.pickLocks(all)}
	if len(root.locks) == 0 {
		return &Result{}
	}
	corrupted := !all && s.Draw(0, 5, "garbled") == 0 && s.corruptPrimary()
	root.spec = Spec{Purpose: purpose, CallerTS: s.Timestamp(), Deadline: ports.Never}
	runRound(s.Cluster, root)
	r := &root.resolver
	if !r.Resolved() || r.Result().Failure.Failed() && !corrupted {
		s.T.Fatalf("%s: %+v", r, r.Result())
	}
	for _, start := range r.CommittedLocks() {
		if commit, finished := s.outcome(s.txn(start)); !finished || commit == 0 || commit > root.spec.CallerTS {
			s.T.Fatalf("T%d is read through: %+v", start, s.txn(start))
		}
	}
	for _, start := range r.ResolvedLocks() {
		x := s.txn(start)
		if commit, finished := s.outcome(x); finished && commit != 0 && commit <= root.spec.CallerTS {
			s.T.Fatalf("T%d is ignored: %+v", start, x)
		}
		x.maxBypassTS = max(x.maxBypassTS, root.spec.CallerTS)
	}
	return r.Result()
}

// checkAtomicity fails the test if a transaction is partially committed.
func (s *clients) checkAtomicity() {
	for _, x := range s.txns {
		outcome, _ := s.outcome(x)
		for _, k := range clientKeys {
			commit, finished := s.Record([]byte(k), x.start)
			l := s.LockOf([]byte(k), x.start)
			committed := finished && commit == outcome || !finished && l != nil && l.Kind != ports.KindPessimisticLock
			if outcome == 0 && commit != 0 || outcome != 0 && slices.Contains(x.keys, k) && !committed {
				s.T.Fatalf("T%d is committed at %d, %s has %d, %v: %+v", x.start, outcome, k, commit, finished, x)
			}
		}
	}
}

// Locks of every kind are resolved while their transactions run. Cached statuses must match the true outcomes, no
// transaction may be partially committed, and no read may bypass a write that it should see. After all clients have
// stopped, one round must remove the remaining locks.
func TestResolverPreservesAtomicity(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := newClients(t)
		t.Repeat(map[string]func(*rapid.T){
			"step": func(t *rapid.T) {
				s.T = t
				for range rapid.IntRange(1, 6).Draw(t, "steps") {
					s.step()
				}
			},
			"time": func(t *rapid.T) { s.T = t; s.LastTS += ms(int64(s.Draw(0, 30, "ms"))) },
			"meet": func(t *rapid.T) {
				s.T, s.concurrent = t, rapid.Bool().Draw(t, "busy")
				s.round(rapid.SampledFrom([]Purpose{Read, Write}).Draw(t, "purpose"), false)
			},
			"": func(t *rapid.T) { s.T = t; s.checkAtomicity() },
		})
		s.T, s.concurrent, s.LastTS = t, false, s.LastTS+ms(10_000)
		if r := s.round(Write, true); r.Wait != 0 {
			t.Fatalf("a transaction lives for %v", r.Wait)
		}
		s.checkAtomicity()
		if left := s.pickLocks(true); len(left) > 0 {
			t.Fatalf("left: %+v", left)
		}
	})
}
