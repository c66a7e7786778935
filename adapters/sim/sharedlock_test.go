package sim

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/ports"
)

// These tests cover master's queue of a shared lock (src/storage/lock_manager/lock_waiting_queue.rs).

func asUpgrade(q *ports.PessimisticLockRequest) *ports.PessimisticLockRequest {
	q.Upgrade = true
	return q
}

func withoutWait(q *ports.PessimisticLockRequest) *ports.PessimisticLockRequest {
	q.WaitTimeout = -1
	return q
}

// sharedBy returns a cluster in which the transactions share the lock of the key "k".
func sharedBy(t *testing.T, holders ...ports.Timestamp) *harness {
	s := newHarness(t, Config{Chooser: Boring{}})
	for _, start := range holders {
		s.mustLock(asShared(lockOf(start, "k")))
	}
	return s
}

// requireRetry awaits the write conflict without timestamps, with which a store dismisses a waiter.
func (s *harness) requireRetry(gen uint32) {
	s.t.Helper()
	e := s.lockError(gen)
	require.Equal(s.t, ports.KeyWriteConflict, e.Kind)
	require.Equal(s.t, ports.ConflictPessimisticRetry, e.Reason)
	require.Zero(s.t, e.ConflictTS)
}

func TestReadersAreHeldBackOnlyWhileAWriterWaits(t *testing.T) {
	s := sharedBy(t, 10)
	require.Equal(t, ports.KeyLocked, s.lockError(s.send(withoutWait(lockOf(20, "k")))).Kind)
	s.mustLock(asShared(lockOf(11, "k")))
	writer := s.sendWaiters(lockOf(20, "k"))
	s.mustLock(asShared(lockOf(11, "k"))) // a holder may ask again
	s.runFor(500 * time.Millisecond)
	reader := s.sendWaiters(asShared(lockOf(30, "k")))
	require.Len(t, s.lockError(writer[0]).Lock.Shared, 2)
	s.requireRetry(reader[0])
	s.mustLock(asShared(lockOf(30, "k")))
	s.requireNoWaits()
}

// Readers that were queued behind an exclusive lock retry as soon as another reader has the key.
func TestQueuedReadersFollowTheFirstHolder(t *testing.T) {
	s := newHarness(t, Config{Chooser: Boring{}})
	s.mustLock(lockOf(10, "k"))
	gens := s.sendWaiters(lockOf(20, "k"), asShared(lockOf(30, "k")))
	s.release(10, "k")
	s.mustLock(asShared(lockOf(40, "k")))
	s.requireRetry(gens[1])
	s.requireNoWaits()
}

func TestUpgraderWaitsUntilItIsTheOnlyHolder(t *testing.T) {
	s := sharedBy(t, 10, 11, 12)
	gens := s.sendWaiters(asUpgrade(lockOf(10, "k")), asShared(lockOf(30, "k")))
	require.Equal(t, []string{"upgrade 11", "upgrade 12", "shared 10", "shared 11", "shared 12"}, s.listedWaits())

	k := []byte("k")
	require.Equal(t, &ports.KeyError{Kind: ports.KeyUpgradeInFlight, Key: k, StartTS: 10, LockTS: 10},
		s.lockError(s.send(asUpgrade(lockOf(10, "k")))))
	require.Equal(t, &ports.KeyError{Kind: ports.KeySecondUpgrader, Key: k, StartTS: 11, LockTS: 10},
		s.lockError(s.send(asUpgrade(lockOf(11, "k")))))
	require.Equal(t, ports.KeyLocked, s.lockError(s.send(withoutWait(asUpgrade(lockOf(11, "k"))))).Kind)

	s.release(11, "k")
	s.requirePending(gens...)
	s.release(12, "k")
	s.requireRetry(gens[0])
	s.mustLock(asUpgrade(lockOf(10, "k")))
	s.runFor(2 * mvcc.UpgradeReservation)
	s.requirePending(gens[1])
	s.release(10, "k")
	require.EqualValues(t, 10, s.lockError(gens[1]).ConflictTS)
	s.requireNoEdges()
}

// listedWaits returns the mode and the awaited holder of each wait at the first region's leader.
func (s *harness) listedWaits() (list []string) {
	leader, _ := s.w.regions.Ordered[0].Leading()
	for _, wait := range s.w.server.Waits.At(s.w.store(leader.Store)).Info() {
		list = append(list, fmt.Sprint(wait.Mode, " ", uint64(wait.WaitForTxn)))
	}
	return list
}

func TestUpgradersReservationEnds(t *testing.T) {
	absent := asUpgrade(lockOf(10, "k"))
	absent.LockOnlyIfExists = true
	absent.ReturnValues = true
	for name, end := range map[string]func(s *harness){
		"after its time":          func(s *harness) { s.runFor(mvcc.UpgradeReservation / 2) },
		"if the key stays shared": func(s *harness) { s.mustLock(absent) },
	} {
		t.Run(name, func(t *testing.T) {
			s := sharedBy(t, 10, 11)
			upgrader := s.sendWaiters(asUpgrade(lockOf(10, "k")))
			s.release(11, "k")
			s.requireRetry(upgrader[0])
			s.runFor(mvcc.UpgradeReservation / 2)
			reader := s.sendWaiters(asShared(lockOf(30, "k")))
			end(s)
			s.runFor(2 * time.Millisecond)
			require.NotEmpty(t, s.events[reader[0]])
			s.requireRetry(reader[0])
			s.mustLock(asShared(lockOf(30, "k")))
		})
	}
}

func TestWaitingUpgraderLearnsOfItsLostLock(t *testing.T) {
	for name, release := range map[string]ports.Request{
		"alone":          &ports.PessimisticRollbackRequest{StartTS: 10, ForUpdateTS: 10},
		"with the other": &ports.ResolveLockRequest{Txns: []ports.TxnInfo{{StartTS: 10}, {StartTS: 11}}},
	} {
		t.Run(name, func(t *testing.T) {
			s := sharedBy(t, 10, 11)
			gens := s.sendWaiters(asUpgrade(lockOf(10, "k")))
			s.await(s.send(release))
			require.Equal(t, mvcc.SharedLockLost([]byte("k"), 10), s.lockError(gens[0]))
			s.requireNoEdges()
		})
	}
}

// 16384/holders requests may wait. If the lock gains a holder, the latest arrival is rejected.
func TestSharedLocksQueueHasACapacity(t *testing.T) {
	s := sharedBy(t)
	join := func(start ports.Timestamp) {
		s.w.engine.PessimisticLock(asShared(lockOf(start, "k")), &ports.PessimisticLockReply{})
	}
	for i := range ports.Timestamp(512) {
		join(10 + i)
	}
	var gens []uint32
	for i := range ports.Timestamp(32) {
		q := lockOf(2000-i, "k")
		q.IsFirstLock = true
		gens = append(gens, s.sendWaiters(q)...)
	}
	requireFull := func(gen uint32) {
		require.Equal(t, &ports.RegionFault{Kind: ports.FaultServerIsBusy, Text: "shared lock wait queue is full"},
			s.await(gen).Reply.Region())
	}
	requireFull(s.send(lockOf(3000, "k")))
	require.Equal(t, ports.KeyLocked, s.lockError(s.send(withoutWait(lockOf(3000, "k")))).Kind)
	join(600)
	join(601)
	s.release(601, "k")
	requireFull(gens[31])
	s.requirePending(gens[:31]...)
}

func TestSharedLockHasALimitOfBytes(t *testing.T) {
	s := sharedBy(t)
	share := func(start ports.Timestamp) []ports.KeyError {
		q := asShared(lockOf(start, "k"))
		q.Primary = make([]byte, 8000)
		return s.lockReply(s.send(q)).Errors
	}
	for i := range ports.Timestamp(130) {
		require.Empty(t, share(10+i))
	}
	require.Contains(t, share(200)[0].Text, "encoded shared lock exceeds 1048576 bytes")
}

// A resumed request that takes no lock passes its wake-up on (txn/commands/acquire_pessimistic_lock_resumed.rs).
func TestResumedRequestWithoutALockWakesTheNext(t *testing.T) {
	onBothVersions(t, func(s *harness, release bool) {
		s.mustLock(lockOf(10, "k"))
		absent := withForce(lockOf(20, "k"))
		absent.LockOnlyIfExists = true
		absent.ReturnValues = true
		gens := s.sendWaiters(absent, withForce(lockOf(30, "k")))
		s.release(10, "k")
		require.Equal(s.t, release, len(s.lockReply(gens[1]).Errors) > 0)
	})
}
