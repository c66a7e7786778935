package read

import (
	"bytes"
	"slices"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/coretest"
	"github.com/tikvx/tikvx/tests/support/smtest"
)

// snapshotTS is the read timestamp of all reads from a readCluster.
var snapshotTS = ms(1000)

// farDeadline is a deadline that no run reaches.
const farDeadline = ports.Instant(1) << 60

// readCluster is the fake cluster around a read. It has random values, locks and regions, and checks the read's
// requests. Region boundaries are in PD's key space and may be truncated keys.
type readCluster struct {
	*coretest.Cluster
	txns map[ports.Timestamp]*lockingTxn
	// commitTS holds the commit_ts of each key's version in the snapshot.
	commitTS map[string]ports.Timestamp
	// readKeys are the keys for which a batch get has received a result.
	readKeys map[string]bool
	// keysOnly is true if the current scan needs no values.
	keysOnly bool
	// getMayBeReceived is true if a store may have received the current get.
	getMayBeReceived bool
	// deadline is the current read's deadline, or 0 if it is not checked.
	deadline ports.Instant
}

// lockingTxn is a transaction that has left locks. Its outcome is fixed: commit is its commit_ts, or 0 for a rollback.
// The first aliveChecks status checks still report it as alive.
type lockingTxn struct {
	commit      ports.Timestamp
	aliveChecks int
	// inMemory marks memory locks, which cause a response-level error and cannot be read through.
	inMemory bool
}

// visible reports whether the transaction's writes are visible to the snapshot.
func (x *lockingTxn) visible() bool { return x.commit != 0 && x.commit <= snapshotTS }

func newReadCluster(t *rapid.T) *readCluster {
	c := &readCluster{
		Cluster: coretest.NewCluster(t), txns: map[ports.Timestamp]*lockingTxn{}, commitTS: map[string]ports.Timestamp{},
		readKeys: map[string]bool{},
	}
	knobs := c.Env.Knobs
	knobs.Workers, knobs.BatchGetKeys, knobs.ScanPage = c.Draw(1, 4, "workers"), c.Draw(1, 5, "keys"), c.Draw(1, 6, "page")
	knobs.ResolveLiteKeys, knobs.BatchKeyBytes = 2, c.Draw(0, 6, "key bytes")
	c.Env.Codec, c.LastTS, c.Observe, c.Serve = key.Codec{Longest: 3}, ms(1500), c.observe, c.serve
	c.fill()
	for range c.Draw(0, 5, "splits") {
		c.split()
	}
	rejected := func(_ *coretest.Cluster, _ *sm.Effect) ports.Event {
		return coretest.RegionError(ports.RegionFault{Kind: rapid.SampledFrom([]ports.FaultKind{
			ports.FaultRegionNotFound, ports.FaultServerIsBusy, ports.FaultReadIndexNotReady, ports.FaultStaleCommand,
		}).Draw(t, "region error")})
	}
	c.FaultsLeft, c.Faults = c.Draw(0, 12, "faults"), []coretest.Fault{
		nil, coretest.Unsent(), coretest.Lost(coretest.NotExecuted), coretest.Lost(coretest.Executed), rejected, nil, nil,
	}
	return c
}

// drawKey returns one of about a hundred short keys, some of which are prefixes of others.
func (c *readCluster) drawKey(label string) string { return shortKeys.Draw(c.T, label) }

var shortKeys = rapid.StringOfN(rapid.SampledFrom([]rune("ab\x00d")), 1, 3, -1)

func (c *readCluster) fill() {
	for range c.Draw(0, 25, "values") {
		k := c.drawKey("key")
		c.commitTS[k] = ms(50)
		c.Put([]byte(k), c.drawKey("value"), ms(40), ms(50))
	}
	for i := range int64(c.Draw(0, 4, "txns")) {
		x := &lockingTxn{aliveChecks: c.Draw(0, 3, "alive"), inMemory: c.Draw(0, 4, "memory") == 0}
		x.commit = []ports.Timestamp{0, ms(200 + i), ms(2000 + i)}[c.Draw(0, 2, "outcome")]
		l := mvcc.Lock{StartTS: ms(100 + i), TTL: 3000, TxnSize: 3}
		c.txns[l.StartTS] = x
		for range c.Draw(1, 5, "locks") {
			k := []byte(c.drawKey("locked"))
			if c.Data.Lock(k) != nil {
				continue
			}
			if l.Primary == nil {
				l.Primary = k
			}
			if l.Kind, l.Value = ports.KindDelete, nil; c.Flip("put") {
				l.Kind, l.Value = ports.KindPut, []byte(c.drawKey("new value"))
			}
			if c.Data.PutLock(k, l); x.visible() {
				c.commitTS[string(k)] = x.commit
			}
		}
	}
}

// snapshot returns the contents of the snapshot, for a reader that knows the outcome of every transaction.
func (c *readCluster) snapshot() map[string]string {
	s, reply, all := mvcc.Snapshot{TS: snapshotTS}, ports.ScanReply{}, map[string]string{}
	for start, x := range c.txns {
		if x.visible() {
			s.Committed = append(s.Committed, start)
		} else {
			s.Resolved = append(s.Resolved, start)
		}
	}
	c.Data.Scan(&ports.ScanRequest{Limit: 1000}, mvcc.Extent{}, &s, &reply)
	for _, p := range reply.Pairs {
		all[string(p.Key)] = string(p.Value)
	}
	return all
}

// split splits a region at a random key, or at a truncated encoded key.
func (c *readCluster) split() {
	bound := c.Env.Codec.RegionKey(nil, []byte(c.drawKey("split")))
	if c.Draw(0, 9, "below all keys") == 0 {
		bound = c.Env.Codec.RegionKey(nil, []byte{0})
	}
	if c.Draw(0, 3, "truncated") == 0 {
		bound = bound[:c.Draw(1, len(bound), "length")]
	}
	c.Split(bound)
}

// runToResult runs a machine until it has a result. It randomly replaces the machine with a clone along the way.
func runToResult[T any, P sm.Cloneable[T]](c *readCluster, m P) P {
	for c.Start(m); c.Answers == 0; {
		c.step()
		if c.Draw(0, 9, "clone") == 0 {
			clone := P(new(T))
			m.CloneInto(clone)
			m, c.Machine = clone, clone
		}
	}
	return m
}

// drain runs a machine that has a result until it is done.
func (c *readCluster) drain() {
	for !c.Machine.Done() {
		c.step()
	}
	require.Equal(c.T, 1, c.Answers)
}

// step responds to one random effect. Before that it may split a region or run GC.
func (c *readCluster) step() {
	if c.Draw(0, 9, "split") == 0 && len(c.Regions) < 12 {
		c.split()
	}
	c.maybeRunGC()
	e := c.Pick()
	ev := c.Respond(e)
	switch q := e.Request.(type) {
	case *ports.GetRequest:
		c.getMayBeReceived = c.getMayBeReceived || ev.Kind != ports.EventUnsent
	case *ports.BatchGetRequest:
		if reply, ok := ev.Reply.(*ports.BatchGetReply); ok && reply.Err == nil {
			for _, k := range q.Keys {
				locked := func(p ports.Pair) bool { return p.Err != nil && bytes.Equal(p.Err.Lock.Key, k) }
				c.readKeys[string(k)] = !slices.ContainsFunc(reply.Pairs, locked)
			}
		}
	}
	c.Complete(ev)
}

// observe checks the invariants of a read's effects, and caches some of the statuses that the read reports.
func (c *readCluster) observe(e *sm.Effect) {
	if c.deadline != 0 && c.Answers == 0 {
		require.LessOrEqual(c.T, e.At, c.deadline, "effect %d lasts longer than the read may", e.Kind)
	}
	if e.Kind == sm.EffectLearn && e.Fact.Kind == ports.FactTxn && c.Flip("remember") {
		c.Env.Txns.(smtest.Txns)[e.Fact.StartTS] = sm.TxnStatus{CommitTS: e.Fact.CommitTS}
	}
	if e.Kind != sm.EffectSend {
		return
	}
	for _, start := range e.Header.ResolvedLocks {
		require.False(c.T, c.txns[start].visible(), "a lock that is visible to the snapshot is ignored")
	}
	for _, start := range e.Header.CommittedLocks {
		require.True(c.T, c.txns[start].visible(), "a lock that the snapshot does not see is read through")
	}
	switch q := e.Request.(type) {
	case *ports.GetRequest:
		require.Equal(c.T, c.getMayBeReceived, e.Header.IsRetry, "IsRetry is set if a store may have seen the request")
	case *ports.ScanRequest:
		require.Equal(c.T, c.keysOnly, q.KeyOnly, "a store sends what is asked for, and no more")
		require.False(c.T, q.Range.Empty())
	case *ports.BatchGetRequest:
		require.LessOrEqual(c.T, len(q.Keys), c.Env.Knobs.BatchGetKeys)
		require.True(c.T, slices.IsSortedFunc(q.Keys, bytes.Compare))
		for _, k := range q.Keys {
			require.False(c.T, c.readKeys[string(k)], "%q is read again", k)
		}
	}
}

// serve executes a request. The transactions have their fixed outcomes, and pairs may come in any order that the
// protocol allows.
func (c *readCluster) serve(region ports.KeyRange, e *sm.Effect) ports.Reply {
	switch q := e.Request.(type) {
	case *ports.CheckTxnStatusRequest:
		return c.status(q)
	case *ports.ResolveLockRequest:
		require.Equal(c.T, c.txns[q.StartTS].commit, q.CommitTS)
		c.Execute(region, e)
		return &ports.ResolveLockReply{}
	case *ports.ScanRequest:
		q.KeyOnly = false // the client must drop values that it has not asked for
	}
	e.Header.CommittedLocks = slices.DeleteFunc(slices.Clone(e.Header.CommittedLocks), func(start ports.Timestamp) bool {
		return c.txns[start].inMemory
	})
	reply := c.Execute(region, e)
	switch r := reply.(type) {
	case *ports.BatchGetReply:
		if r.Pairs, r.Err = c.cutAtMemoryLock(r.Pairs); len(r.Pairs) > 1 && c.Flip("shuffled") {
			r.Pairs = rapid.Permutation(r.Pairs).Draw(c.T, "order")
		}
	case *ports.ScanReply:
		if r.Pairs, r.Err = c.cutAtMemoryLock(r.Pairs); c.Flip("locked first") {
			// The pair of a locked key has no Key.
			slices.SortStableFunc(r.Pairs, func(a, b ports.Pair) int { return min(len(a.Key), 1) - min(len(b.Key), 1) })
		}
	}
	return reply
}

// cutAtMemoryLock returns the pairs before the first memory lock, and the error of that lock.
func (c *readCluster) cutAtMemoryLock(pairs []ports.Pair) ([]ports.Pair, *ports.KeyError) {
	for i, p := range pairs {
		if p.Err != nil && c.txns[p.Err.Lock.StartTS].inMemory {
			return pairs[:i], p.Err
		}
	}
	return pairs, nil
}

// status reports a transaction as alive until its aliveChecks are used up.
func (c *readCluster) status(q *ports.CheckTxnStatusRequest) ports.Reply {
	switch x := c.txns[q.LockTS]; {
	case x.aliveChecks > 0:
		x.aliveChecks--
		reply := &ports.CheckTxnStatusReply{TTL: 3000, Lock: &ports.Lock{TTL: 3000}}
		if !x.visible() && q.CallerStartTS == snapshotTS && c.Flip("pushed") {
			reply.Action = ports.ActionMinCommitTSPushed
		}
		return reply
	case x.commit == 0:
		return &ports.CheckTxnStatusReply{Action: ports.ActionTTLExpireRollback}
	default:
		return &ports.CheckTxnStatusReply{CommitTS: x.commit}
	}
}
