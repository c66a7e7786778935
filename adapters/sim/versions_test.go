package sim

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

// onBothVersions runs a test on stores of TiKV's master branch and on stores of 8.5.
func onBothVersions(t *testing.T, test func(s *harness, release bool)) {
	for name, release := range map[string]bool{"master": false, "8.5": true} {
		t.Run(name, func(t *testing.T) { test(newHarness(t, Config{Chooser: Boring{}, TiKV85: release}), release) })
	}
}

func TestTiKV85DetectsNoDeadlockThroughSharedLock(t *testing.T) {
	onBothVersions(t, func(s *harness, release bool) {
		s.mustLock(asShared(lockOf(10, "k")))
		s.mustLock(lockOf(30, "x"))
		s.lockError(s.send(lockOf(30, "k"))) // in TiKV 8.5, only later requests wait
		s.sendWaiters(lockOf(10, "x"))
		want := map[bool]ports.KeyErrorKind{false: ports.KeyDeadlock, true: ports.KeyLocked}
		require.Equal(s.t, want[release], s.lockError(s.send(lockOf(30, "k"))).Kind)
		s.requireNoEdges()
	})
}

func TestTiKV85ReportsMissingLockAsText(t *testing.T) {
	onBothVersions(t, func(s *harness, release bool) {
		keys := [][]byte{[]byte("ab")}
		want := &ports.KeyError{Kind: ports.KeyTxnLockNotFound, Key: keys[0]}
		if release {
			want = &ports.KeyError{Kind: ports.KeyRetryable, Text: "Error(Txn(Error(Mvcc(Error(TxnLockNotFound { " +
				"start_ts: TimeStamp(1), commit_ts: TimeStamp(2), key: [97, 98] })))))"}
		}
		commit := s.await(s.send(&ports.CommitRequest{Keys: keys, StartTS: 1, CommitTS: 2}))
		require.Equal(s.t, want, commit.Reply.(*ports.CommitReply).Err)
		require.Equal(s.t, release, commit.Lease.(ports.Metered).Expense().Work.Versions == 0)
		resolve := s.await(s.send(&ports.ResolveLockRequest{Keys: keys, StartTS: 1, CommitTS: 2}))
		require.Equal(s.t, want, resolve.Reply.(*ports.ResolveLockReply).Err)
	})
}

func TestTiKV85OmitsOverlappedRollbacks(t *testing.T) {
	onBothVersions(t, func(s *harness, release bool) {
		key := []byte("k")
		s.await(s.send(&ports.PrewriteRequest{Mutations: []ports.Mutation{{Key: key}}, Primary: key, StartTS: 10}))
		s.await(s.send(&ports.CommitRequest{Keys: [][]byte{key}, StartTS: 10, CommitTS: 20}))
		s.await(s.send(&ports.CheckTxnStatusRequest{Primary: key, LockTS: 20, RollbackIfNotExist: true}))
		s.await(s.send(&ports.PrewriteRequest{
			Mutations: []ports.Mutation{{Kind: ports.KindLock, Key: key}}, Primary: key, StartTS: 30, ForUpdateTS: 30,
			Actions: make([]ports.PessimisticAction, 1),
		}))
		info := s.await(s.send(&ports.MvccGetByKeyRequest{Key: key})).Reply.(*ports.MvccGetByKeyReply).Info
		require.Equal(s.t, !release, info.Writes[0].HasOverlappedRollback)
		require.Equal(s.t, !release, info.Writes[0].HasGCFence)
		require.Zero(s.t, info.Lock.VersionsToLastChange, "the prewrite has not read the key's records")
	})
}

func TestTiKV85SwapsInsteadOfDeleting(t *testing.T) {
	onBothVersions(t, func(s *harness, release bool) {
		key := []byte("k")
		s.await(s.send(&ports.RawPutRequest{Key: key, Value: key}))
		s.await(s.send(&ports.RawCompareAndSwapRequest{Key: key, Previous: key, Delete: true}))
		require.Equal(s.t, !release, s.await(s.send(&ports.RawGetRequest{Key: key})).Reply.(*ports.RawGetReply).NotFound)
		lacking, err := s.w.Client("other").Lacking(t.Context(), ports.FeatureRawCompareAndDelete)
		require.NoError(s.t, err)
		require.Equal(s.t, release, lacking != "")
	})
}

func TestSharedLockOnOlderPatchIsViolation(t *testing.T) {
	s := newHarness(t, Config{Chooser: Boring{}, TiKV85: true, Stores: 1})
	var reasons []string
	s.w.OnViolation(func(v Violation) { reasons = append(reasons, v.Reason) })
	s.mustLock(asShared(lockOf(10, "a")))
	s.w.SetStoreVersion(1, "8.5.5")
	s.runFor(time.Millisecond)
	s.mustLock(lockOf(10, "b"))
	s.mustLock(asShared(lockOf(10, "c")))
	require.Equal(t, []string{"TiKV 8.5.5 is too old for shared locks"}, reasons)
}

func TestOlderPatchReturnsNoCommitTimestamps(t *testing.T) {
	s := newHarness(t, Config{Chooser: Boring{}, TiKV85: true, Stores: 1})
	keys := [][]byte{[]byte("k")}
	put := []ports.Mutation{{Kind: ports.KindPut, Key: keys[0], Value: keys[0]}}
	s.await(s.send(&ports.PrewriteRequest{Mutations: put, Primary: keys[0], StartTS: 10}))
	s.await(s.send(&ports.CommitRequest{Keys: keys, StartTS: 10, CommitTS: 18}))
	for version, want := range map[string]ports.Timestamp{"8.5.5": 0, "8.5.6": 18, "": 18} {
		s.w.SetStoreVersion(1, version)
		one := s.await(s.send(&ports.GetRequest{Key: keys[0], TS: 20, NeedCommitTS: true})).Reply.(*ports.GetReply)
		require.Equal(t, keys[0], one.Value, version)
		require.Equal(t, want, one.CommitTS, version)
		many := s.await(s.send(&ports.BatchGetRequest{Keys: keys, TS: 20, NeedCommitTS: true})).Reply
		require.Equal(t, want, many.(*ports.BatchGetReply).Pairs[0].CommitTS, version)
	}
}

// A lock keeps the last change that it found when it was created.
func TestLockKeepsItsLastChange(t *testing.T) {
	onBothVersions(t, func(s *harness, _ bool) {
		keys := [][]byte{[]byte("k")}
		deletion := []ports.Mutation{{Kind: ports.KindDelete, Key: keys[0]}}
		s.await(s.send(&ports.PrewriteRequest{Mutations: deletion, Primary: keys[0], StartTS: 10}))
		s.await(s.send(&ports.CommitRequest{Keys: keys, StartTS: 10, CommitTS: 18}))
		s.mustLock(lockOf(30, "k"))
		s.await(s.send(&ports.BatchRollbackRequest{Keys: keys, StartTS: 20}))
		info := s.await(s.send(&ports.MvccGetByKeyRequest{Key: keys[0]})).Reply.(*ports.MvccGetByKeyReply).Info
		require.Len(s.t, info.Writes, 2)
		require.EqualValues(s.t, 18, info.Lock.LastChangeTS)
		require.EqualValues(s.t, 1, info.Lock.VersionsToLastChange)
	})
}
