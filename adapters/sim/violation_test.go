package sim

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/ports"
)

// A request that makes a real store exit is reported when it is sent, or, if that depends on the stored data, when it
// is executed. The requests include those of the "ends-…" probes, which run on a real TiKV.
func TestFatalRequestsAreViolations(t *testing.T) {
	a, b := []byte("a"), []byte("b")
	twice := [][]byte{b, a, b}
	mutations := []ports.Mutation{{Key: a}, {Key: a}}
	for reason, list := range map[string][]ports.Request{
		"a key is there twice": {
			&ports.PrewriteRequest{Mutations: mutations, Primary: a, StartTS: 5},
			&ports.PessimisticLockRequest{Mutations: mutations, Primary: a, StartTS: 5, ForUpdateTS: 5},
			&ports.FlushRequest{Mutations: mutations, Primary: a, StartTS: 5, Generation: 1},
			&ports.BatchRollbackRequest{Keys: twice, StartTS: 5}, &ports.ResolveLockRequest{Keys: twice, StartTS: 5},
			&ports.RawBatchPutRequest{Pairs: []ports.KV{{Key: a}, {Key: a}}, CF: "lock"},
		},
		"the range begins above its end": {
			&ports.ScanLockRequest{Range: ports.KeyRange{Start: b, End: a}, MaxTS: 5},
			&ports.UnsafeDestroyRangeRequest{Range: ports.KeyRange{Start: b, End: a}},
		},
		"a one-phase commit has no mutation":   {&ports.PrewriteRequest{Primary: a, StartTS: 5, TryOnePC: true}},
		"a lock request has no key":            {&ports.PessimisticLockRequest{Primary: a, StartTS: 5, ForUpdateTS: 5}},
		"keys are resolved without a start_ts": {&ports.ResolveLockRequest{Keys: [][]byte{a}}},
		"the range lacks a bound":              {&ports.UnsafeDestroyRangeRequest{Range: ports.KeyRange{Start: a}}},
		"a timestamp is ahead of PD": {
			&ports.GetRequest{Key: a, TS: 1 << 62}, &ports.CheckTxnStatusRequest{Primary: a, LockTS: 5, CurrentTS: 1 << 62},
		},
		"the transaction holds a lock without data": {&ports.BufferBatchGetRequest{Keys: [][]byte{b}, StartTS: 7}},
		"": {
			&ports.CommitRequest{Keys: twice, Primary: b, StartTS: 5, CommitTS: 6},
			&ports.PessimisticRollbackRequest{Keys: twice, StartTS: 5, ForUpdateTS: 5},
			&ports.RawBatchPutRequest{Pairs: []ports.KV{{Key: a}, {Key: a}}}, &ports.RawBatchDeleteRequest{Keys: twice},
			&ports.BatchGetRequest{Keys: twice, TS: ports.MaxTimestamp},
			&ports.ScanLockRequest{Range: ports.KeyRange{Start: b}, MaxTS: 5},
		},
	} {
		for _, req := range list {
			s := newHarness(t, Config{Chooser: Boring{}, TiKV85: true})
			s.w.engine.PutLock(b, mvcc.Lock{Kind: ports.KindPessimisticLock, Primary: b, StartTS: 7})
			var seen []Violation
			s.w.OnViolation(func(v Violation) { seen = append(seen, v) })
			s.await(s.send(req))
			if reason == "" {
				require.Empty(t, seen, "%T", req)
				continue
			}
			require.Len(t, seen, 1, "%T", req)
			require.Equal(t, reason, seen[0].Reason)
			require.Contains(t, seen[0].String(), req.Verb().Command().Name)
		}
	}
}

// A shared lock must not be its own primary, because rolling it back makes a store of TiKV 8.5 exit.
// The store's own version decides, whatever the rest of the cluster runs.
func TestSharedPrimaryRollbackIsViolation(t *testing.T) {
	k := []byte("k")
	for _, rollback := range []ports.Request{
		&ports.BatchRollbackRequest{Keys: [][]byte{k}, StartTS: 5}, &ports.ResolveLockRequest{Keys: [][]byte{k}, StartTS: 5},
		&ports.ResolveLockRequest{StartTS: 5}, &ports.ResolveLockRequest{Txns: []ports.TxnInfo{{StartTS: 5}}},
	} {
		for version, want := range map[string][]string{"8.5.8": {"a shared lock is its own primary"}, "": nil} {
			s := newHarness(t, Config{Chooser: Boring{}, Stores: 1})
			s.w.SetStoreVersion(1, version)
			require.Empty(t, violationsOf(s, asShared(lockOf(5, "k"))))
			require.Equal(t, want, violationsOf(s, rollback))
		}
	}
}

// violationsOf sends the requests in order, and returns the reasons of their violations.
func violationsOf(s *harness, requests ...ports.Request) (reasons []string) {
	s.w.OnViolation(func(v Violation) { reasons = append(reasons, v.Reason) })
	for _, req := range requests {
		s.await(s.send(req))
	}
	return reasons
}

// What counts is the write that is applied: these requests name no key twice.
func TestEndingTwoSharedLocksInOneWriteIsViolation(t *testing.T) {
	share := func(start ports.Timestamp) ports.Request {
		return &ports.PessimisticLockRequest{
			Mutations: []ports.Mutation{{Kind: ports.KindSharedPessimisticLock, Key: []byte("k")}}, Primary: []byte("p"),
			StartTS: start, ForUpdateTS: start, TTL: 1000, WaitTimeout: -1,
		}
	}
	for _, end := range []ports.Request{
		&ports.PrepareFlashbackToVersionRequest{StartTS: 9, Version: 1},
		&ports.ResolveLockRequest{Txns: []ports.TxnInfo{{StartTS: 5}, {StartTS: 6}}},
	} {
		require.Empty(t, violationsOf(newHarness(t, Config{Chooser: Boring{}, TiKV85: true}), share(5), end))
		require.Equal(t, []string{"a key is there twice"},
			violationsOf(newHarness(t, Config{Chooser: Boring{}, TiKV85: true}), share(5), share(6), end))
		require.Empty(t, violationsOf(newHarness(t, Config{Chooser: Boring{}}), share(5), share(6), end), "on master")
	}
}

func TestRequestsInAFatalOrderAreViolations(t *testing.T) {
	a, b := []byte("a"), []byte("b")
	prewrite := func(key []byte, start ports.Timestamp) ports.Request {
		return &ports.PrewriteRequest{Mutations: []ports.Mutation{{Key: key, Value: key}}, Primary: key, StartTS: start}
	}
	commit := func(key []byte, start, commit ports.Timestamp) ports.Request {
		return &ports.CommitRequest{Keys: [][]byte{key}, Primary: key, StartTS: start, CommitTS: commit}
	}
	prepare := &ports.PrepareFlashbackToVersionRequest{StartTS: 10, Version: 1}
	finish := &ports.FlashbackToVersionRequest{StartTS: 10, CommitTS: 11, Version: 1}
	for reason, requests := range map[string][]ports.Request{
		"a transaction commits below the min_commit_ts that it has broadcast": {
			prewrite(a, 5), &ports.BroadcastTxnStatusRequest{Statuses: []ports.TxnStatus{{StartTS: 5, MinCommitTS: 9}}},
			commit(a, 5, 8),
		},
		"a secondary has both a pessimistic lock and a record of the lock's transaction": {
			prewrite(a, 5), commit(a, 5, 6),
			&ports.PessimisticLockRequest{
				Mutations: []ports.Mutation{{Kind: ports.KindPessimisticLock, Key: a}}, Primary: b, StartTS: 5, ForUpdateTS: 7,
			},
			&ports.CheckSecondaryLocksRequest{Keys: [][]byte{a}, StartTS: 5},
		},
		"a key has changed after the flashback's commit_ts": {
			prewrite(a, 5), commit(a, 5, 6), prewrite(b, 7), commit(b, 7, 12), prepare, finish,
		},
		"a lock is rolled back although its transaction has committed the key": {
			prewrite(a, 5), commit(a, 5, 6), prepare, finish, prepare,
			&ports.PrepareFlashbackToVersionRequest{StartTS: 20, Version: 1},
		},
	} {
		require.Equal(t, []string{reason}, violationsOf(newHarness(t, Config{Chooser: Boring{}}), requests...))
	}
}

// A primary key's rollback only marks the record that was committed at its start_ts, which the safe-ts of TiKV 8.5 does
// not notice.
func TestSafeTSTracksALockWhoseRollbackOverlapsACommit(t *testing.T) {
	keys := [][]byte{[]byte("a")}
	prewrite := func(start ports.Timestamp) ports.Request {
		return &ports.PrewriteRequest{Mutations: []ports.Mutation{{Key: keys[0]}}, Primary: keys[0], StartTS: start}
	}
	onBothVersions(t, func(s *harness, release bool) {
		require.Empty(s.t, violationsOf(s, prewrite(5), &ports.CommitRequest{Keys: keys, StartTS: 5, CommitTS: 6},
			prewrite(6), &ports.BatchRollbackRequest{Keys: keys, StartTS: 6}))
		require.Nil(s.t, s.w.Lock(keys[0]))
		require.Equal(s.t, release, s.w.engine.Oldest(mvcc.Extent{}, nil) == 6)
		require.Empty(s.t, violationsOf(s, prewrite(7), &ports.CommitRequest{Keys: keys, StartTS: 7, CommitTS: 8}))
		require.Equal(s.t, ports.MaxTimestamp, s.w.engine.Oldest(mvcc.Extent{}, nil))
	})
}

// A world that runs in real time does not panic on a violation.
func TestViolationsPassInRealTime(t *testing.T) {
	w, err := New(Config{Chooser: Boring{}})
	require.NoError(t, err)
	wall := NewWall(w)
	defer wall.Close()
	wall.Do(func(w *World) { require.NotPanics(t, func() { w.server.Violated(Violation{}) }) })
}

// A world without a violation handler panics on the first violation.
func TestViolationsPanic(t *testing.T) {
	s, a := newHarness(t, Config{Chooser: Boring{}, TiKV85: true}), []byte("a")
	require.PanicsWithValue(t, "sim: client c has sent a request that ends the process of a TiKV: a key is there twice: "+
		`s1 Prewrite r4.1 start 0.5 primary "a" keys "a" "a"`, func() {
		s.await(s.send(&ports.PrewriteRequest{Mutations: []ports.Mutation{{Key: a}, {Key: a}}, Primary: a, StartTS: 5}))
	})
}
