package sim

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

// lockOf returns a pessimistic lock request for one key, with the store's default wait timeout.
func lockOf(start ports.Timestamp, key string) *ports.PessimisticLockRequest {
	return &ports.PessimisticLockRequest{
		Mutations: []ports.Mutation{{Kind: ports.KindPessimisticLock, Key: []byte(key)}}, Primary: []byte(key),
		StartTS: start, ForUpdateTS: start, TTL: 3000,
	}
}

func withForce(q *ports.PessimisticLockRequest) *ports.PessimisticLockRequest {
	q.ForceLock = true
	return q
}

func asShared(q *ports.PessimisticLockRequest) *ports.PessimisticLockRequest {
	q.Mutations[0].Kind = ports.KindSharedPessimisticLock
	return q
}

// lockReply awaits the response to a lock request.
func (s *harness) lockReply(gen uint32) *ports.PessimisticLockReply {
	s.t.Helper()
	ev := s.await(gen)
	require.Equal(s.t, ports.EventReply, ev.Kind)
	require.Nil(s.t, ev.Reply.Region())
	return ev.Reply.(*ports.PessimisticLockReply)
}

// mustLock sends a lock request that must succeed.
func (s *harness) mustLock(q *ports.PessimisticLockRequest) {
	s.t.Helper()
	require.Empty(s.t, s.lockReply(s.send(q)).Errors)
}

// lockError awaits the key error of a lock request.
func (s *harness) lockError(gen uint32) *ports.KeyError {
	s.t.Helper()
	reply := s.lockReply(gen)
	require.Len(s.t, reply.Errors, 1)
	return &reply.Errors[0]
}

// runFor runs the world for d.
func (s *harness) runFor(d time.Duration) { s.w.Run(s.w.Now().Add(d), nil) }

// requirePending checks that the requests have no response yet.
func (s *harness) requirePending(gens ...uint32) {
	s.t.Helper()
	for _, gen := range gens {
		require.Empty(s.t, s.events[gen])
	}
}

// sendWaiters sends lock requests in order, and checks that each of them waits.
func (s *harness) sendWaiters(list ...*ports.PessimisticLockRequest) []uint32 {
	s.t.Helper()
	var gens []uint32
	for _, q := range list {
		gens = append(gens, s.send(q))
		s.runFor(2 * time.Millisecond)
	}
	s.requirePending(gens...)
	return gens
}

func (s *harness) release(start ports.Timestamp, key string) {
	s.t.Helper()
	s.await(s.send(&ports.PessimisticRollbackRequest{
		Keys: [][]byte{[]byte(key)}, StartTS: start, ForUpdateTS: ports.MaxTimestamp,
	}))
}

// requireNoWaits drains the world and checks that no request waits at any store.
func (s *harness) requireNoWaits() {
	s.t.Helper()
	s.drain()
	for _, store := range s.w.stores {
		require.Empty(s.t, s.w.server.Waits.At(store).List)
		require.Zero(s.t, s.w.server.Waits.At(store).Queues.Len())
	}
}

// Every command that releases a lock wakes its waiters. Their error has the releasing transaction's start_ts and
// commit_ts.
func TestEveryReleaseWakesWaiters(t *testing.T) {
	keys := [][]byte{[]byte("k")}
	for name, c := range map[string]struct {
		release ports.Request
		commit  ports.Timestamp
	}{
		"commit": {release: &ports.CommitRequest{Keys: keys, StartTS: 10, CommitTS: 40}, commit: 40},
		"commit of a prewritten key": {
			release: &ports.ResolveLockRequest{StartTS: 10, CommitTS: 41, Keys: keys}, commit: 41,
		},
		"rollback":             {release: &ports.BatchRollbackRequest{Keys: keys, StartTS: 10}},
		"pessimistic rollback": {release: &ports.PessimisticRollbackRequest{StartTS: 10, ForUpdateTS: 10}},
		"resolving a region":   {release: &ports.ResolveLockRequest{StartTS: 10}},
		"expiry": {release: &ports.CheckTxnStatusRequest{
			Primary: keys[0], LockTS: 10, CurrentTS: ports.ComposeTimestamp(9000, 0),
		}},
	} {
		t.Run(name, func(t *testing.T) {
			s := newHarness(t, Config{Chooser: Boring{}})
			s.mustLock(lockOf(10, "k"))
			if c.commit != 0 {
				s.await(s.send(&ports.PrewriteRequest{
					Mutations: []ports.Mutation{{Key: keys[0]}}, Primary: keys[0], StartTS: 10, ForUpdateTS: 10,
					Actions: []ports.PessimisticAction{ports.DoPessimisticCheck},
				}))
			}
			gens := s.sendWaiters(lockOf(20, "k"))
			s.await(s.send(c.release))
			require.Equal(t, &ports.KeyError{
				Kind: ports.KeyWriteConflict, Key: keys[0], Primary: keys[0], StartTS: 20, ConflictTS: 10,
				ConflictCommitTS: c.commit, Reason: ports.ConflictPessimisticRetry,
			}, s.lockError(gens[0]))
			require.Nil(t, s.w.Lock(keys[0]), "a request that is woken has locked nothing")
			s.requireNoWaits()
		})
	}
}

// A timeout of 0 means the store's limit, which is also the maximum. A negative timeout means no wait
// (storage/lock_manager/mod.rs: WaitTimeout).
func TestWaitEndsAtTimeout(t *testing.T) {
	for timeout, want := range map[int64]time.Duration{
		0: time.Second, 5000: time.Second, 1001: time.Second, 300: 300 * time.Millisecond, -1: 0,
	} {
		for _, force := range []bool{false, true} {
			s := newHarness(t, Config{Chooser: Boring{}})
			s.mustLock(lockOf(10, "k"))
			q := lockOf(20, "k")
			q.WaitTimeout, q.ForceLock = timeout, force
			begun := s.w.Now()
			reply := s.lockReply(s.send(q))
			require.Equal(t, ports.KeyLocked, reply.Errors[0].Kind)
			require.EqualValues(t, 10, reply.Errors[0].Lock.StartTS)
			require.Zero(t, reply.Errors[0].Lock.DurationToLastUpdate, "no other transaction has locked the key")
			require.InDelta(t, want, s.w.Now().Sub(begun), float64(time.Millisecond))
			if force {
				require.Equal(t, []ports.LockResult{{Kind: ports.LockResultFailed}}, reply.Results)
			}
			s.requireNoWaits()
		}
	}
}

// The first waiter is woken at once. The other waiters that were queued at the release are woken after a delay, and
// their errors name the holder that released the key.
func TestRemainingWaitersWakeAfterDelay(t *testing.T) {
	s := newHarness(t, Config{Chooser: Boring{}, TiKV85: true})
	s.mustLock(lockOf(10, "k"))
	gens := s.sendWaiters(lockOf(30, "k"), lockOf(20, "k"), lockOf(40, "k"))
	s.release(10, "k")
	require.EqualValues(t, 20, s.lockError(gens[1]).StartTS)
	s.requirePending(gens[0], gens[2])
	s.mustLock(lockOf(20, "k"))
	late := s.sendWaiters(lockOf(50, "k"))
	s.runFor(25 * time.Millisecond)
	for _, gen := range []uint32{gens[0], gens[2]} {
		require.EqualValues(t, 10, s.lockError(gen).ConflictTS)
	}
	s.requirePending(late...)
	s.release(20, "k")
	require.EqualValues(t, 20, s.lockError(late[0]).ConflictTS)
	s.requireNoWaits()
	// The waiters now name the second holder, but the detector was not updated. In TiKV 8.5, its edges to the first
	// holder stay until they expire (waiter_manager.rs: handle_update_wait_for, handle_remove_lock_wait).
	require.Equal(t, []ports.WaitFor{waitFor(30, 10, "k"), waitFor(40, 10, "k")}, s.w.server.Waits.Detector.Waits())
}

// A force-lock request resumes when it is woken, and its response has the conflicting version.
func TestForceLockResumesWhenWoken(t *testing.T) {
	s := newHarness(t, Config{Chooser: Boring{}})
	s.mustLock(lockOf(10, "k"))
	gens := s.sendWaiters(withForce(lockOf(20, "k")), withForce(lockOf(30, "k")))
	s.await(s.send(&ports.PrewriteRequest{
		Mutations: []ports.Mutation{{Key: []byte("k"), Value: []byte("v")}}, Primary: []byte("k"), StartTS: 10,
		ForUpdateTS: 10, Actions: []ports.PessimisticAction{ports.DoPessimisticCheck},
	}))
	s.await(s.send(&ports.CommitRequest{Keys: [][]byte{[]byte("k")}, StartTS: 10, CommitTS: 40}))
	reply := s.lockReply(gens[0])
	require.Empty(t, reply.Errors)
	require.Equal(t, []ports.LockResult{
		{Kind: ports.LockResultWithConflict, Value: []byte("v"), Existence: true, ConflictTS: 40},
	}, reply.Results)
	require.EqualValues(t, 20, s.w.Lock([]byte("k")).StartTS)
	require.EqualValues(t, 40, s.w.Lock([]byte("k")).ForUpdateTS)
	s.requirePending(gens[1])
	s.release(20, "k")
	require.Empty(t, s.lockReply(gens[1]).Errors)
	require.EqualValues(t, 30, s.w.Lock([]byte("k")).StartTS)
	s.requireNoWaits()
}

// A force-lock request that resumes late may find the key locked again. It then waits for the rest of its timeout.
func TestResumedForceLockWaitsAgain(t *testing.T) {
	s := newHarness(t, Config{Chooser: Boring{}})
	s.mustLock(lockOf(10, "k"))
	begun := s.w.Now()
	gens := s.sendWaiters(lockOf(20, "k"), withForce(lockOf(30, "k")))
	s.runFor(500 * time.Millisecond)
	s.release(10, "k")
	s.lockError(gens[0])
	s.mustLock(lockOf(20, "k"))
	s.runFor(50 * time.Millisecond)
	s.requirePending(gens[1])
	e := s.lockError(gens[1])
	require.Equal(t, ports.KeyLocked, e.Kind)
	require.EqualValues(t, 20, e.Lock.StartTS, "the lock that is in the way by now")
	require.InDelta(t, 500, e.Lock.DurationToLastUpdate, 10, "which was locked half a second ago")
	require.InDelta(t, time.Second, s.w.Now().Sub(begun), float64(3*time.Millisecond))
	s.requireNoWaits()
}

// A resumed request is rejected if the region's epoch has changed (raftstore: store/util.rs: check_region_epoch).
func TestResumedForceLockChecksEpoch(t *testing.T) {
	s := newHarness(t, Config{Chooser: Boring{}})
	s.mustLock(lockOf(10, "k"))
	gens := s.sendWaiters(withForce(lockOf(20, "k")))
	require.True(t, s.w.Split(s.w.encodeBound([]byte("a"))))
	to, hdr := s.address(s.w.regions.Ordered[1], 0)
	s.await(s.sendTo(to, &hdr, &ports.PessimisticRollbackRequest{StartTS: 10, ForUpdateTS: 10}))
	require.Equal(t, ports.FaultEpochNotMatch, s.regionErr(gens[0]).Kind)
	require.Nil(t, s.w.Lock([]byte("k")))
	s.requireNoWaits()
}

// Only the store at which a request waits can wake it.
func TestWaitsOutliveTheLeader(t *testing.T) {
	for _, force := range []bool{false, true} {
		s := newHarness(t, Config{Chooser: Boring{}})
		s.mustLock(lockOf(10, "k"))
		begun := s.w.Now()
		q := lockOf(20, "k")
		q.ForceLock = force
		gens := s.sendWaiters(q)
		r := s.w.regions.Ordered[0]
		require.True(t, s.w.Transfer(r.ID, r.Peers[1].Store))
		s.release(10, "k")
		s.runFor(900 * time.Millisecond)
		s.requirePending(gens...)
		require.EqualValues(t, 10, s.lockError(gens[0]).Lock.StartTS)
		require.InDelta(t, time.Second, s.w.Now().Sub(begun), float64(3*time.Millisecond))
		require.Nil(t, s.w.Lock([]byte("k")))
		s.requireNoWaits()
	}
}

func TestCrashEndsWaits(t *testing.T) {
	s := newHarness(t, Config{Chooser: Boring{}})
	s.mustLock(lockOf(10, "k"))
	gens := s.sendWaiters(lockOf(20, "k"), withForce(lockOf(30, "k")))
	leader, _ := s.w.regions.Ordered[0].Leading()
	s.w.Crash(leader.Store)
	for _, gen := range gens {
		require.Equal(t, ports.EventLost, s.await(gen).Kind)
	}
	s.w.Restart(leader.Store, "")
	s.w.Run(s.w.Now().Add(5*time.Second), nil)
	require.Equal(t, []ports.Lock{s.w.Lock([]byte("k")).Info([]byte("k"))}, s.w.Locks(), "no request got a lock")
	s.requireNoWaits()
}

// A hanging store wakes no waiters, and its clients eventually abandon it. After resuming, the store responds to the
// clients that are still waiting.
func TestHangingStoreWakesNoWaiter(t *testing.T) {
	s := newHarness(t, Config{Chooser: Boring{}})
	s.mustLock(lockOf(10, "k"))
	gens := s.sendWaiters(withForce(lockOf(20, "k")))
	leader, _ := s.w.regions.Ordered[0].Leading()
	s.w.Hang(leader.Store)
	begun := s.w.Now()
	require.Equal(t, ports.CauseHung, s.await(gens[0]).Cause.Kind)
	require.Equal(t, 2*ports.SilenceLimit, s.w.Now().Sub(begun))
	require.Len(t, s.w.server.Waits.At(s.w.store(leader.Store)).List, 1, "its time is over, but the store hangs")
	s.w.Resume(leader.Store)
	s.requireNoWaits()

	s = newHarness(t, Config{Chooser: Boring{}})
	s.mustLock(lockOf(10, "k"))
	gens = s.sendWaiters(lockOf(20, "k"))
	leader, _ = s.w.regions.Ordered[0].Leading()
	s.w.Hang(leader.Store)
	s.runFor(1200 * time.Millisecond)
	s.requirePending(gens...)
	s.w.Resume(leader.Store)
	require.Equal(t, ports.KeyLocked, s.lockError(gens[0]).Kind)
	s.w.Hang(leader.Store)
	s.w.Crash(leader.Store)
	s.requireNoWaits()
}

// The store is not notified when a client times out, so the waiting request still locks the key.
func TestWaiterLocksAfterClientTimeout(t *testing.T) {
	s := newHarness(t, Config{Chooser: Boring{}})
	s.mustLock(lockOf(10, "k"))
	to, hdr := s.address(s.w.regions.Ordered[0], 0)
	tok := s.tok()
	s.c.Submit(to, &hdr, withForce(lockOf(20, "k")), s.w.Now().Add(100*time.Millisecond), tok, s)
	require.Equal(t, ports.CauseTimeout, s.await(tok.Gen).Cause.Kind)
	s.release(10, "k")
	require.EqualValues(t, 20, s.w.Lock([]byte("k")).StartTS)
	s.requireNoWaits()
	require.Len(t, s.events[tok.Gen], 1, "one answer")
}

// A duplicated request waits twice. The second copy locks the key again after the transaction has released it.
func TestDuplicateWaiterLocksAgain(t *testing.T) {
	s := newHarness(t, Config{Chooser: Boring{}, Faults: FaultsOf(FaultDuplicate)})
	s.mustLock(lockOf(10, "k"))
	s.w.kernel.Chooser = choiceMap{SiteDuplicate: {1}}
	gens := s.sendWaiters(withForce(lockOf(20, "k")))
	leader, _ := s.w.regions.Ordered[0].Leading()
	require.Len(t, s.w.server.Waits.At(s.w.store(leader.Store)).List, 2)
	s.release(10, "k")
	require.Empty(t, s.lockReply(gens[0]).Errors)
	require.Len(t, s.w.server.Waits.At(s.w.store(leader.Store)).List, 1)
	s.release(20, "k")
	require.EqualValues(t, 20, s.w.Lock([]byte("k")).StartTS, "a lock without an answer to its transaction")
	require.Len(t, s.events[gens[0]], 1)
	s.requireNoWaits()
}

// A release that ends in StaleCommand wakes the non-resumable waiters, because the store wakes them before the
// proposal. Resumable waiters keep waiting (scheduler.rs: on_write_finished).
func TestStaleReleaseResumesNoWaiter(t *testing.T) {
	s := newHarness(t, Config{Chooser: Boring{}, Faults: FaultsOf(FaultStaleCommand)})
	s.mustLock(lockOf(10, "k"))
	s.mustLock(lockOf(10, "l"))
	gens := s.sendWaiters(lockOf(20, "k"), withForce(lockOf(20, "l")))
	s.w.kernel.Chooser = choiceMap{SiteStale: {2}}
	fault := s.regionErr(s.send(&ports.PessimisticRollbackRequest{StartTS: 10, ForUpdateTS: 10}))
	require.Equal(t, ports.FaultStaleCommand, fault.Kind)
	require.Empty(t, s.w.Locks())
	require.Equal(t, ports.KeyWriteConflict, s.lockError(gens[0]).Kind)
	require.Equal(t, ports.KeyLocked, s.lockError(gens[1]).Kind)
	s.requireNoWaits()

	// A request that meets a lock is not proposed.
	s.mustLock(lockOf(10, "k"))
	s.w.kernel.Chooser = choiceMap{SiteStale: {2}}
	require.Equal(t, ports.FaultStaleCommand, s.regionErr(s.send(lockOf(20, "k"))).Kind)
	s.requireNoWaits()
}

// Consecutive requests for a shared lock are woken together. In TiKV 8.5 they do not wait for a writer that is
// still queued, but for one that has met their lock.
func TestSharedWaitersWakeTogether(t *testing.T) {
	s := newHarness(t, Config{Chooser: Boring{}, TiKV85: true})
	s.mustLock(lockOf(10, "k"))
	gens := s.sendWaiters(asShared(lockOf(20, "k")), asShared(lockOf(30, "k")), lockOf(40, "k"))
	s.release(10, "k")
	s.lockError(gens[0])
	s.lockError(gens[1])
	s.requirePending(gens[2])
	s.mustLock(asShared(lockOf(20, "k")))
	s.mustLock(asShared(lockOf(30, "k")))
	s.lockError(gens[2]) // woken by the release
	require.Equal(t, ports.KeyLocked, s.lockError(s.send(lockOf(40, "k"))).Kind, "making a lock shrink-only never waits")
	require.True(t, s.w.Lock([]byte("k")).ShrinkOnly())
	gens = s.sendWaiters(lockOf(40, "k"), asShared(lockOf(50, "k")))
	s.release(20, "k")
	s.requirePending(gens...)
	s.release(30, "k")
	require.EqualValues(t, 30, s.lockError(gens[0]).ConflictTS, "the last lock of the set is gone")
	s.lockError(gens[1])
	s.requireNoWaits()
}

func TestScriptFiresOnWaitingRequest(t *testing.T) {
	s := newHarness(t, Config{Chooser: Boring{}})
	s.mustLock(lockOf(10, "k"))
	require.NoError(t, s.w.Script("crash verb=PessimisticLock"))
	require.Equal(t, ports.EventLost, s.await(s.send(lockOf(20, "k"))).Kind)
	s.requireNoWaits()
}

// A resumed request waits for the latch of an in-flight prewrite, and is then blocked by that prewrite's lock.
func TestResumedForceLockWaitsForLatch(t *testing.T) {
	choices := choiceMap{}
	s := newHarness(t, Config{Chooser: choices})
	s.mustLock(lockOf(10, "k"))
	gens := s.sendWaiters(lockOf(20, "k"), withForce(lockOf(30, "k")))
	s.release(10, "k")
	s.lockError(gens[0])
	s.runFor(18500 * time.Microsecond)
	choices[SiteMemoryLock] = []int{7}
	prewritten := s.await(s.send(&ports.PrewriteRequest{
		Mutations: []ports.Mutation{{Key: []byte("k")}}, Primary: []byte("k"), StartTS: 40, UseAsyncCommit: true, TTL: 9000,
	}))
	require.Empty(t, prewritten.Reply.(*ports.PrewriteReply).Errors)
	s.requirePending(gens[1])
	// The error still names the old holder, because the new lock was written while the request was not in the queue
	// (waiter_manager.rs: update_waiter).
	require.EqualValues(t, 10, s.lockError(gens[1]).Lock.StartTS)
	require.EqualValues(t, 40, s.w.Lock([]byte("k")).StartTS)
	s.requireNoWaits()
}

// No request gets a lock from a leader without a majority, even if the key has become free.
func TestNoWaiterResumesWithoutMajority(t *testing.T) {
	s := newHarness(t, Config{Chooser: Boring{}})
	s.mustLock(lockOf(10, "k"))
	gens := s.sendWaiters(lockOf(20, "k"), withForce(lockOf(30, "k")))
	s.release(10, "k")
	s.lockError(gens[0])
	leader, _ := s.w.regions.Ordered[0].Leading()
	s.w.Isolate(leader.Store)
	s.runFor(40 * time.Millisecond)
	require.Nil(t, s.w.Lock([]byte("k")))
	require.Equal(t, ports.KeyLocked, s.lockError(gens[1]).Kind)
	s.requireNoWaits()
}

// A store lists its waiting requests with their keys and lock holders. In TiKV 8.5, a wait for a shared lock has no
// holder.
func TestLockWaitInfoListsWaiters(t *testing.T) {
	s := newHarness(t, Config{Chooser: Boring{}, TiKV85: true})
	s.mustLock(lockOf(10, "k"))
	s.mustLock(asShared(lockOf(11, "l")))
	s.lockError(s.send(lockOf(20, "l"))) // makes the shared lock shrink-only
	gens := s.sendWaiters(lockOf(20, "k"), lockOf(30, "l"))
	ask := func(store ports.StoreID) []ports.WaitFor {
		to := ports.Endpoint{Store: store, Address: s.w.store(store).Address}
		reply := s.await(s.sendTo(to, &ports.Header{}, &ports.LockWaitInfoRequest{})).Reply.(*ports.LockWaitInfoReply)
		require.Nil(t, reply.Region())
		require.Empty(t, reply.Text)
		return reply.Waits
	}
	leader, _ := s.w.regions.Ordered[0].Leading()
	require.Equal(t, []ports.WaitFor{waitFor(20, 10, "k"), waitFor(30, 0, "l")}, ask(leader.Store))
	require.Empty(t, ask(leader.Store%3+1))
	s.requirePending(gens...)
}

// Two releases of a key in quick succession postpone the delayed wake-up, which happens only once.
func TestDelayedWakeUpReportsLastRelease(t *testing.T) {
	s := newHarness(t, Config{Chooser: Boring{}})
	s.mustLock(lockOf(10, "k"))
	gens := s.sendWaiters(lockOf(20, "k"), lockOf(30, "k"), lockOf(40, "k"))
	s.release(10, "k")
	s.lockError(gens[0])
	s.mustLock(lockOf(20, "k"))
	s.runFor(10 * time.Millisecond)
	s.release(20, "k")
	begun := s.w.Now()
	s.lockError(gens[1])
	require.EqualValues(t, 20, s.lockError(gens[2]).ConflictTS)
	require.InDelta(t, 20*time.Millisecond, s.w.Now().Sub(begun), float64(time.Millisecond))
	s.requireNoWaits()
}

// A waiting request's resource group tag appears in the lock wait list and in a deadlock's wait chain.
func TestWaitsCarryResourceGroupTag(t *testing.T) {
	s := newHarness(t, Config{Chooser: Boring{}})
	tagged := func(tag string, q *ports.PessimisticLockRequest) uint32 {
		to, hdr := s.address(s.w.regions.Ordered[0], 0)
		hdr.ResourceGroupTag = []byte(tag)
		gen := s.sendTo(to, &hdr, q)
		s.runFor(2 * time.Millisecond)
		return gen
	}
	s.mustLock(lockOf(10, "a"))
	s.mustLock(lockOf(20, "b"))
	tagged("ten", lockOf(10, "b"))
	waits := s.await(s.send(&ports.LockWaitInfoRequest{})).Reply.(*ports.LockWaitInfoReply).Waits
	require.Len(t, waits, 1)
	require.Equal(t, "ten", string(waits[0].ResourceGroupTag))
	chain := s.lockError(tagged("twenty", lockOf(20, "a"))).WaitChain
	require.Len(t, chain, 2)
	require.Equal(t, "ten", string(chain[0].ResourceGroupTag))
	require.Equal(t, "twenty", string(chain[1].ResourceGroupTag))
}
