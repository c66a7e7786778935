package read

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// txn finds a transaction by its start_ts.
func (c *fakeCluster) txn(start ports.Timestamp) *fakeTxn {
	for _, l := range c.locks {
		if l.txn.start == start {
			return l.txn
		}
	}
	return nil
}

// checkTxnStatus handles CheckTxnStatus. It reports a transaction as alive until its aliveChecks are used up.
func (c *fakeCluster) checkTxnStatus(r *ports.CheckTxnStatusRequest) ports.Reply {
	x := c.txn(r.LockTS)
	switch {
	case x == nil:
		// The transaction has no locks left, so its status does not matter.
		return &ports.CheckTxnStatusReply{Action: ports.ActionLockNotExistRollback}
	case x.aliveChecks > 0:
		x.aliveChecks--
		reply := &ports.CheckTxnStatusReply{TTL: 3000, Lock: &ports.Lock{TTL: 3000}}
		if !x.visible() && r.CallerStartTS == snapshotTS && rapid.Bool().Draw(c.t, "pushed") {
			reply.Action = ports.ActionMinCommitTSPushed
		}
		return reply
	case x.commit == 0:
		return &ports.CheckTxnStatusReply{Action: ports.ActionTTLExpireRollback}
	}
	return &ports.CheckTxnStatusReply{CommitTS: x.commit}
}

// resolveLock handles ResolveLock: it commits or rolls back the locks according to their transaction's outcome.
func (c *fakeCluster) resolveLock(region *ports.Region, r *ports.ResolveLockRequest) {
	for key, l := range c.locks {
		if l.txn.start != r.StartTS || !region.Range.Contains(c.env.Codec.RegionKey(nil, []byte(key))) {
			continue
		}
		named := slices.ContainsFunc(r.Keys, func(k []byte) bool { return string(k) == key })
		if len(r.Keys) > 0 && !named {
			continue
		}
		require.Equal(c.t, l.txn.commit, r.CommitTS)
		switch {
		case !l.txn.visible():
		case l.value == "":
			delete(c.base, key)
		default:
			c.base[key], c.commitTSs[key] = l.value, l.txn.commit
		}
		delete(c.locks, key)
	}
}

// checkRequest checks the invariants of a read request.
func (c *fakeCluster) checkRequest(h *ports.Header, req ports.Request) {
	for _, start := range h.ResolvedLocks {
		if x := c.txn(start); x != nil {
			require.False(c.t, x.visible(), "a lock that is visible to the snapshot is ignored")
		}
	}
	for _, start := range h.CommittedLocks {
		if x := c.txn(start); x != nil {
			require.True(c.t, x.visible(), "a lock that the snapshot does not see is read through")
		}
	}
	switch r := req.(type) {
	case *ports.GetRequest:
		require.Equal(c.t, c.getMayBeReceived, h.IsRetry, "IsRetry is set if a store may have seen the request")
	case *ports.ScanRequest:
		require.Equal(c.t, c.keysOnly, r.KeyOnly, "a store sends what is asked for, and no more")
	}
	r, ok := req.(*ports.BatchGetRequest)
	if !ok {
		return
	}
	require.LessOrEqual(c.t, len(r.Keys), c.env.Knobs.BatchGetKeys)
	require.True(c.t, slices.IsSortedFunc(r.Keys, slices.Compare[[]byte]))
	for _, k := range r.Keys {
		require.False(c.t, c.readKeys[string(k)], "%q is read again", k)
	}
}

// recordDelivery records that a store may have received a get, and which keys of a batch get have been read.
func (c *fakeCluster) recordDelivery(req ports.Request, ev *ports.Event) {
	if _, get := req.(*ports.GetRequest); get && ev.Kind != ports.EventUnsent {
		c.getMayBeReceived = true
	}
	reply, ok := ev.Reply.(*ports.BatchGetReply)
	if !ok || reply.Fault != nil || reply.Err != nil {
		return
	}
	for _, k := range req.(*ports.BatchGetRequest).Keys {
		c.readKeys[string(k)] = true
	}
	for i := range reply.Pairs {
		if err := reply.Pairs[i].Err; err != nil {
			c.readKeys[string(err.Lock.Key)] = false
		}
	}
}

func cloneRequest(req ports.Request) ports.Request {
	switch r := req.(type) {
	case *ports.GetRequest:
		c := *r
		c.Key = slices.Clone(r.Key)
		return &c
	case *ports.BatchGetRequest:
		return &ports.BatchGetRequest{Keys: cloneKeys(r.Keys), TS: r.TS, NeedCommitTS: r.NeedCommitTS}
	case *ports.ScanRequest:
		c := *r
		c.Range = ports.KeyRange{Start: slices.Clone(r.Range.Start), End: slices.Clone(r.Range.End)}
		return &c
	case *ports.CheckTxnStatusRequest:
		c := *r
		c.Primary = slices.Clone(r.Primary)
		return &c
	case *ports.ResolveLockRequest:
		c := *r
		c.Keys = cloneKeys(r.Keys)
		return &c
	}
	return req
}

func cloneKeys(keys [][]byte) [][]byte {
	c := slices.Clone(keys)
	for i := range c {
		c[i] = slices.Clone(c[i])
	}
	return c
}

// regionErrorEvent returns a reply to req with the given region error.
func regionErrorEvent(req ports.Request, fault *ports.RegionFault) ports.Event {
	h := ports.ReplyHeader{Fault: fault}
	ev := ports.Event{Kind: ports.EventReply}
	switch req.(type) {
	case *ports.GetRequest:
		ev.Reply = &ports.GetReply{ReplyHeader: h}
	case *ports.BatchGetRequest:
		ev.Reply = &ports.BatchGetReply{ReplyHeader: h}
	case *ports.ScanRequest:
		ev.Reply = &ports.ScanReply{ReplyHeader: h}
	case *ports.CheckTxnStatusRequest:
		ev.Reply = &ports.CheckTxnStatusReply{ReplyHeader: h}
	default:
		ev.Reply = &ports.ResolveLockReply{ReplyHeader: h}
	}
	return ev
}

// farDeadline is a deadline that no run reaches.
const farDeadline = ports.Instant(1) << 60

// runToResult runs a machine until it has a result. It randomly replaces the machine with a clone along the way.
func runToResult[T any, P sm.Cloneable[T]](c *fakeCluster, m P) P {
	c.answers = 0
	c.feed(m, ports.Event{Kind: ports.EventStart})
	for steps := 0; c.answers == 0; steps++ {
		require.Less(c.t, steps, 3000, "no end: %s", m)
		c.step(m)
		if rapid.IntRange(0, 9).Draw(c.t, "clone") == 0 {
			clone := new(T)
			m.CloneInto(clone)
			m = clone
		}
	}
	return m
}

// drain runs a machine that has a result until it is done.
func drain(c *fakeCluster, m sm.Machine) {
	for steps := 0; !m.Done(); steps++ {
		require.Less(c.t, steps, 3000, "no end: %s", m)
		c.step(m)
	}
	require.Equal(c.t, 1, c.answers)
	c.pending, c.pastEvents = nil, nil
}

func TestGetMatchesModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := newFakeCluster(t)
		snapshot, name := c.snapshot(), c.drawKey("get")
		withCommitTS, committed := rapid.Bool().Draw(t, "commit-ts"), c.commitTSOf(name)
		m := new(Get)
		m.Init([]byte(name), snapshotTS, Options{CommitTS: withCommitTS}, farDeadline)
		m = runToResult(c, m)
		for range 2 {
			require.False(t, m.Failure().Failed(), "%+v", m.Failure())
			value, found := m.Value()
			want, exists := snapshot[name]
			require.Equal(t, exists, found)
			require.Equal(t, want, string(value))
			require.Equal(t, withCommitTS && found, m.CommitTS() != 0)
			require.True(t, m.CommitTS() == 0 || m.CommitTS() == committed)
			drain(c, m)
		}
		require.Equal(t, snapshot, c.snapshot())
	})
}

// No effect of a read has a deadline later than the read's own, whatever faults occur.
func TestEffectsRespectReadDeadline(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := newFakeCluster(t)
		c.faults, c.deadline = 1000, ports.Instant(rapid.IntRange(1, 500).Draw(t, "ms"))*ports.Instant(time.Millisecond)
		m := new(Get)
		m.Init([]byte(c.drawKey("get")), snapshotTS, Options{}, c.deadline)
		runToResult(c, m)
	})
}

func TestBatchGetMatchesModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := newFakeCluster(t)
		snapshot := c.snapshot()
		var keys [][]byte
		for range rapid.IntRange(0, 20).Draw(t, "number") {
			keys = append(keys, []byte(c.drawKey("get")))
		}
		slices.SortFunc(keys, slices.Compare[[]byte])
		keys = slices.CompactFunc(keys, slices.Equal[[]byte])
		withCommitTS := rapid.Bool().Draw(t, "commit-ts")
		var want []ports.KV
		var committed []ports.Timestamp
		for _, k := range keys {
			if v, ok := snapshot[string(k)]; ok {
				want, committed = append(want, ports.KV{Key: k, Value: []byte(v)}), append(committed, c.commitTSOf(string(k)))
			}
		}
		if !withCommitTS {
			committed = nil
		}
		m := new(BatchGet)
		m.Init(keys, snapshotTS, Options{CommitTS: withCommitTS}, farDeadline)
		m = runToResult(c, m)
		for range 2 {
			require.False(t, m.Failure().Failed(), "%+v", m.Failure())
			require.Equal(t, len(want), len(m.Pairs()))
			for i, p := range m.Pairs() {
				require.Equal(t, want[i], p)
			}
			require.ElementsMatch(t, committed, m.CommitTS())
			drain(c, m)
		}
		require.Equal(t, snapshot, c.snapshot())
	})
}

// isProperSubrange reports whether a lies within b and differs from it.
func isProperSubrange(a, b ports.KeyRange) bool {
	start := bytes.Compare(a.Start, b.Start)
	end := bytes.Compare(a.End, b.End)
	if len(b.End) == 0 {
		end = -len(a.End)
	}
	return start >= 0 && end <= 0 && (start > 0 || end < 0)
}

func TestScanMatchesModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := newFakeCluster(t)
		snapshot := c.snapshot()
		rng := ports.KeyRange{}
		if rapid.Bool().Draw(t, "from") {
			rng.Start = []byte(c.drawKey("start"))
		}
		if rapid.Bool().Draw(t, "until") {
			rng.End = []byte(c.drawKey("end"))
		}
		reverse, keysOnly := rapid.Bool().Draw(t, "reverse"), rapid.Bool().Draw(t, "keys only")
		limit := rapid.IntRange(1, 10).Draw(t, "limit")
		var got []ports.KV
		for more, left := true, rng; more; {
			m := new(ScanPage)
			c.keysOnly = keysOnly
			m.Init(left, snapshotTS, limit, reverse, keysOnly, Options{}, farDeadline)
			m = runToResult(c, m)
			require.False(t, m.Failure().Failed(), "%+v", m.Failure())
			got = append(got, m.Pairs()...)
			require.LessOrEqual(t, len(m.Pairs()), min(limit, c.env.Knobs.LongPage()))
			before := left
			left, more = m.Next()
			require.True(t, !more || isProperSubrange(left, before), "a page made no progress")
			drain(c, m)
		}
		var want []ports.KV
		for _, k := range c.keys(rng, reverse) {
			v, ok := snapshot[k]
			if !ok {
				continue
			}
			kv := ports.KV{Key: []byte(k)}
			if !keysOnly {
				kv.Value = []byte(v)
			}
			want = append(want, kv)
		}
		require.Equal(t, want, got)
	})
}
