package sim

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/ports"
)

// A request that makes a real store exit is reported when it is sent, or, if it is fatal only with a certain lock, when
// it meets that lock. The requests include those of the "ends-…" probes, which run on a real TiKV.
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
		"the range begins above its end": {&ports.ScanLockRequest{Range: ports.KeyRange{Start: b, End: a}, MaxTS: 5}},
		"the range lacks a bound":        {&ports.UnsafeDestroyRangeRequest{Range: ports.KeyRange{Start: a}}},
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
			s := newHarness(t, Config{Chooser: Boring{}})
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

// A shared lock must not be its own primary, because rolling it back makes a real store exit.
func TestSharedPrimaryRollbackIsViolation(t *testing.T) {
	k := []byte("k")
	for _, rollback := range []ports.Request{
		&ports.BatchRollbackRequest{Keys: [][]byte{k}, StartTS: 5}, &ports.ResolveLockRequest{Keys: [][]byte{k}, StartTS: 5},
		&ports.ResolveLockRequest{StartTS: 5}, &ports.ResolveLockRequest{Txns: []ports.TxnInfo{{StartTS: 5}}},
	} {
		s := newHarness(t, Config{Chooser: Boring{}})
		var seen []Violation
		s.w.OnViolation(func(v Violation) { seen = append(seen, v) })
		s.await(s.send(&ports.PessimisticLockRequest{
			Mutations: []ports.Mutation{{Kind: ports.KindSharedPessimisticLock, Key: k}}, Primary: k, StartTS: 5,
			ForUpdateTS: 5, TTL: 1000, WaitTimeout: -1,
		}))
		require.Empty(t, seen)
		s.await(s.send(rollback))
		require.Len(t, seen, 1)
		require.Equal(t, "a shared lock is its own primary", seen[0].Reason)
	}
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
	s, a := newHarness(t, Config{Chooser: Boring{}}), []byte("a")
	require.PanicsWithValue(t, "sim: client c has sent a request that ends the process of a TiKV: a key is there twice: "+
		`s1 Prewrite r4.1 start 0.5 primary "a" keys "a" "a"`, func() {
		s.send(&ports.PrewriteRequest{Mutations: []ports.Mutation{{Key: a}, {Key: a}}, Primary: a, StartTS: 5})
	})
}
