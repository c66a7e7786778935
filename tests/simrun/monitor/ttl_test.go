package monitor_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/simrun/monitor"
)

// A client that has seen no expired lock of a transaction must not set RollbackIfNotExist for that transaction.
func TestRollbackIfNotExistNeedsExpiredLock(t *testing.T) {
	const start = 100 // ms
	ts := func(ms int64) ports.Timestamp { return ports.ComposeTimestamp(ms, 0) }
	now := ts(1000)
	locked := func(ttl uint64) *ports.KeyError {
		return &ports.KeyError{Kind: ports.KeyLocked, Lock: ports.Lock{StartTS: ts(start), TTL: ttl}}
	}
	order := &ports.CheckTxnStatusRequest{LockTS: ts(start), CurrentTS: now, RollbackIfNotExist: true}
	shown := func(m *monitor.Invariants, ttl uint64) map[string]func() {
		return map[string]func(){
			"get":       func() { m.Answered(&ports.GetRequest{}, &ports.GetReply{Err: locked(ttl)}) },
			"batch get": func() { m.Answered(&ports.BatchGetRequest{}, &ports.BatchGetReply{Err: locked(ttl)}) },
			"pairs": func() {
				m.Answered(&ports.BatchGetRequest{}, &ports.BatchGetReply{Pairs: []ports.Pair{{}, {Err: locked(ttl)}}})
			},
			"scan": func() {
				m.Answered(&ports.ScanRequest{}, &ports.ScanReply{Pairs: []ports.Pair{{Err: locked(ttl)}}})
			},
			"prewrite": func() {
				m.Answered(&ports.PrewriteRequest{}, &ports.PrewriteReply{Errors: []ports.KeyError{*locked(ttl)}})
			},
			"scan lock": func() {
				m.Answered(&ports.ScanLockRequest{}, &ports.ScanLockReply{Locks: []ports.Lock{locked(ttl).Lock}})
			},
			"shared": func() {
				e := &ports.KeyError{Kind: ports.KeyLocked, Lock: ports.Lock{Shared: []ports.Lock{locked(ttl).Lock}}}
				m.Answered(&ports.GetRequest{}, &ports.GetReply{Err: e})
			},
		}
	}
	monitor := func() *monitor.Invariants {
		return monitor.NewInvariants(newDisk(), func() ports.Timestamp { return now })
	}
	for name := range shown(monitor(), 0) {
		m := monitor()
		shown(m, 899)[name]()
		m.Submitted(order)
		require.Empty(t, m.Lapses, name)

		m = monitor()
		shown(m, 900)[name]()
		m.Submitted(&ports.CheckTxnStatusRequest{LockTS: ts(start), CurrentTS: now})
		require.Empty(t, m.Lapses, name)
		m.Submitted(order)
		require.Len(t, m.Lapses, 1, name)
		require.Contains(t, m.Lapses[0].Text, "is to be rolled back unless it is found")
	}
	m := monitor()
	m.Submitted(order)
	require.Len(t, m.Lapses, 1, "no client has seen a lock")

	m = monitor()
	m.LocksLive(899 * time.Millisecond)
	m.Submitted(&ports.CheckTxnStatusRequest{LockTS: ts(start), CurrentTS: now})
	shown(m, 900)["get"]()
	m.Submitted(order)
	require.Empty(t, m.Lapses, "a query of the outcome began before any lock was seen")
}

// A lock must not be expired when it is written, even if the write happens long after start_ts.
func TestNewLockMustNotBeExpired(t *testing.T) {
	prewrite := func(ttl uint64) *ports.PrewriteRequest { return &ports.PrewriteRequest{StartTS: 10, TTL: ttl} }
	at := func(ms int) ports.Instant { return ports.Instant(1).Add(time.Duration(ms) * time.Millisecond) }
	d := newDisk()
	d.Locking(prewrite(5), at(0))
	d.Locking(prewrite(5), at(5))
	d.Locking(prewrite(9), at(9))
	require.Empty(t, d.Lapses)
	d.Locking(prewrite(5), at(6))
	require.Len(t, d.Lapses, 1)
	require.Contains(t, d.Lapses[0].Text, "10 locks keys for 5 ms after its start, which is 6 ms ago")
}

// A transaction that runs longer than its locks' TTL must send heartbeats.
func TestLongTxnMustSendHeartbeats(t *testing.T) {
	q := &ports.PrewriteRequest{
		StartTS: 10, TTL: 400, Primary: []byte("a"), Mutations: []ports.Mutation{{Key: []byte("a")}},
	}
	other := *q
	other.Mutations = []ports.Mutation{{Key: []byte("b")}}
	at := func(ms int) ports.Instant { return ports.Instant(1).Add(time.Duration(ms) * time.Millisecond) }
	refused := &ports.PrewriteReply{Errors: []ports.KeyError{{}}}
	elsewhere := &ports.PrewriteReply{Fault: &ports.RegionFault{}}

	d := newDisk()
	d.Locked(&other, &ports.PrewriteReply{}, at(0))
	d.Locked(q, refused, at(0))
	d.Locked(q, elsewhere, at(0))
	d.Working(10, at(5000))
	d.Locked(q, &ports.PrewriteReply{}, at(5000))
	d.Working(10, at(6000))
	require.Empty(t, d.Lapses)
	d.Working(10, at(6001))
	require.Len(t, d.Lapses, 1)
	require.Contains(t, d.Lapses[0].Text, "the lock of 10 was to live for 400ms, 1.001s ago, and is not kept alive")
	d.Renewed(&ports.TxnHeartBeatRequest{StartTS: 10, AdviseLockTTL: 4400}, at(6001))
	d.Working(10, at(9000))
	require.Len(t, d.Lapses, 1)
}

// After a heartbeat, the checker uses the TTL that the reply returned.
func TestHeartbeatExtendsTTL(t *testing.T) {
	at := func(ms int) ports.Instant { return ports.Instant(1).Add(time.Duration(ms) * time.Millisecond) }
	q := &ports.PrewriteRequest{
		StartTS: 10, TTL: 400, Primary: []byte("a"), Mutations: []ports.Mutation{{Key: []byte("a")}},
	}
	d := newDisk()
	d.Locking(q, at(0))
	d.Locked(q, &ports.PrewriteReply{}, at(0))
	beat := &ports.TxnHeartBeatRequest{StartTS: 10, AdviseLockTTL: 600}
	d.Renewed(beat, at(200))
	d.Prolonged(beat, &ports.TxnHeartBeatReply{TTL: 600}, at(200))
	d.Working(10, at(1200))
	require.Empty(t, d.Lapses)
	d.Working(10, at(1201))
	require.Len(t, d.Lapses, 1)
	d.Renewed(&ports.TxnHeartBeatRequest{StartTS: 10, AdviseLockTTL: 1}, at(300))
	require.Len(t, d.Lapses, 2)
	require.Contains(t, d.Lapses[1].Text, "10 asks for a life of 1 ms after its start, which is 300 ms ago")
}

// A heartbeat's TTL is limited by a new lock's TTL and by the transaction's age. PD's clock is ahead of the simulated
// clock in this test.
func TestHeartbeatTTLIsLimited(t *testing.T) {
	at := func(ms int) ports.Instant { return ports.Instant(0).Add(time.Duration(ms) * time.Millisecond) }
	start := ports.Timestamp(9000 << ports.LogicalBits)
	for _, c := range []struct {
		beaten int
		ttl    uint64
		wrong  int
	}{{500, 3500, 0}, {500, 3600, 1}, {3000, 12000, 0}, {3000, 12100, 1}, {1500, 21500, 1}} {
		d := newDisk()
		d.now = start
		d.Locking(&ports.PrewriteRequest{StartTS: start, TTL: 3000}, at(0))
		d.Renewed(&ports.TxnHeartBeatRequest{StartTS: start, AdviseLockTTL: c.ttl}, at(c.beaten))
		require.Len(t, d.Lapses, c.wrong, "%+v", c)
	}
}

// A transaction's age counts from its start_ts, even if PD allocates no other timestamp for a long time.
func TestTxnAgeCountsFromStartTS(t *testing.T) {
	at := func(ms int) ports.Instant { return ports.Instant(0).Add(time.Duration(ms) * time.Millisecond) }
	d := newDisk()
	d.now = ports.ComposeTimestamp(9000, 0)
	d.Clock(d.now, at(0))
	d.Locking(&ports.PrewriteRequest{StartTS: d.now, TTL: 1100}, at(600))
	d.Renewed(&ports.TxnHeartBeatRequest{StartTS: d.now, AdviseLockTTL: 2100}, at(1100))
	require.Empty(t, d.Lapses)
}
