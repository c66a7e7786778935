package read

import (
	"bytes"
	"cmp"
	"slices"
	"sort"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/sm/smtest"
	"github.com/tikvx/tikvx/ports"
)

// snapshotTS is the read timestamp of all reads from the fakeCluster.
var snapshotTS = ms(1000)

// initialCommitTS is the commit_ts of a fakeCluster's initial data.
var initialCommitTS = ms(50)

// fakeCluster is a minimal cluster: a map of values, a set of locks, regions that split at random, and a limited number
// of injected faults. Region boundaries are in PD's key space and may be truncated keys.
type fakeCluster struct {
	t   *rapid.T
	env sm.Env
	now ports.Instant
	// base holds the values committed before the snapshot. locks holds the locks on top of them.
	base  map[string]string
	locks map[string]*fakeLock
	// commitTSs holds the commit_ts of the keys in base that were once locked. All others have initialCommitTS.
	commitTSs map[string]ports.Timestamp
	// regions are the cluster's actual regions. env.Regions is the client's region cache.
	regions    []ports.Region
	faults     int
	pending    []pendingEffect
	pastEvents []ports.Event
	answers    int
	// safePoint is PD's GC safe point. The client sees it only after a lookup.
	safePoint ports.Timestamp
	// readKeys are the keys for which a batch get has received a result.
	readKeys map[string]bool
	// keysOnly is true if the current scan needs no values.
	keysOnly bool
	// getMayBeReceived is true if a store may have received the current get.
	getMayBeReceived bool
	// deadline is the current read's deadline, or 0 if it is not checked.
	deadline ports.Instant
}

// fakeTxn is a transaction that has left locks. Its outcome is fixed: commit is its commit_ts, or 0 for a rollback. The
// first aliveChecks status checks still report it as alive.
type fakeTxn struct {
	start, commit ports.Timestamp
	primary       string
	aliveChecks   int
}

// visible reports whether the transaction's writes are visible to the snapshot.
func (x *fakeTxn) visible() bool { return x.commit != 0 && x.commit <= snapshotTS }

type fakeLock struct {
	txn   *fakeTxn
	value string // empty for a delete
	// inMemory marks a memory lock, which causes a response-level error.
	inMemory bool
}

// pendingEffect is an outstanding effect. It holds copies, because a machine's requests are valid only until they are
// submitted.
type pendingEffect struct {
	kind   sm.EffectKind
	tok    ports.Tok
	at     ports.Instant
	header ports.Header
	req    ports.Request
}

func newFakeCluster(t *rapid.T) *fakeCluster {
	c := &fakeCluster{
		t: t, base: map[string]string{}, locks: map[string]*fakeLock{}, commitTSs: map[string]ports.Timestamp{},
		readKeys: map[string]bool{},
	}
	knobs := sm.DefaultKnobs()
	knobs.Workers, knobs.BatchGetKeys = rapid.IntRange(1, 4).Draw(t, "workers"), rapid.IntRange(1, 5).Draw(t, "keys")
	knobs.ScanPage = rapid.IntRange(1, 6).Draw(t, "page")
	knobs.ResolveLiteKeys, knobs.BatchKeyBytes = 2, rapid.IntRange(0, 6).Draw(t, "key bytes")
	c.env = sm.Env{
		Codec: key.Codec{Longest: 3}, Knobs: &knobs, Rand: sm.NewRand(1), Stores: smtest.Up(1), Txns: smtest.Txns{},
	}
	c.regions = []ports.Region{{
		RegionVersion: ports.RegionVersion{ID: 1, Epoch: ports.Epoch{ConfVer: 1, Version: 1}},
		Peers:         []ports.Peer{{ID: 1, Store: 1}}, Leader: 1,
	}}
	c.fill()
	for range rapid.IntRange(0, 5).Draw(t, "splits") {
		c.split()
	}
	c.refreshRegionCache()
	c.faults = rapid.IntRange(0, 12).Draw(t, "faults")
	return c
}

// drawKey returns one of about a hundred short keys, some of which are prefixes of others.
func (c *fakeCluster) drawKey(label string) string {
	return rapid.StringOfN(rapid.SampledFrom([]rune("ab\x00d")), 1, 3, -1).Draw(c.t, label)
}

func (c *fakeCluster) fill() {
	for range rapid.IntRange(0, 25).Draw(c.t, "values") {
		c.base[c.drawKey("key")] = c.drawKey("value")
	}
	for i := range rapid.IntRange(0, 4).Draw(c.t, "txns") {
		x := &fakeTxn{start: ms(int64(100 + i)), aliveChecks: rapid.IntRange(0, 3).Draw(c.t, "alive")}
		switch rapid.IntRange(0, 2).Draw(c.t, "fate") {
		case 1:
			x.commit = ms(int64(200 + i))
		case 2:
			x.commit = ms(int64(2000 + i))
		}
		for range rapid.IntRange(1, 5).Draw(c.t, "locks") {
			key := c.drawKey("locked")
			if c.locks[key] != nil {
				continue
			}
			if x.primary == "" {
				x.primary = key
			}
			l := &fakeLock{txn: x, inMemory: rapid.IntRange(0, 4).Draw(c.t, "memory") == 0}
			if rapid.Bool().Draw(c.t, "put") {
				l.value = c.drawKey("new value")
			}
			c.locks[key] = l
		}
	}
}

// snapshot returns the expected contents of the snapshot.
func (c *fakeCluster) snapshot() map[string]string {
	all := map[string]string{}
	for k, v := range c.base {
		all[k] = v
	}
	for k, l := range c.locks {
		switch {
		case !l.txn.visible():
		case l.value == "":
			delete(all, k)
		default:
			all[k] = l.value
		}
	}
	return all
}

// commitTSOf returns the commit_ts of the key's value in the snapshot.
func (c *fakeCluster) commitTSOf(key string) ports.Timestamp {
	if l := c.locks[key]; l != nil && l.txn.visible() {
		return l.txn.commit
	}
	return cmp.Or(c.commitTSs[key], initialCommitTS)
}

// split splits a region at a random key, or at a truncated encoded key.
func (c *fakeCluster) split() {
	bound := c.env.Codec.RegionKey(nil, []byte(c.drawKey("split")))
	if rapid.IntRange(0, 9).Draw(c.t, "below all keys") == 0 {
		bound = c.env.Codec.RegionKey(nil, []byte{0})
	}
	if rapid.IntRange(0, 3).Draw(c.t, "crooked") == 0 {
		bound = bound[:rapid.IntRange(1, len(bound)).Draw(c.t, "cut")]
	}
	i := slices.IndexFunc(c.regions, func(r ports.Region) bool { return r.Range.Contains(bound) })
	if bytes.Equal(c.regions[i].Range.Start, bound) {
		return
	}
	left := c.regions[i]
	left.Epoch.Version++
	right := left
	right.ID = ports.RegionID(len(c.regions) + 1)
	right.Peers = []ports.Peer{{ID: ports.PeerID(right.ID), Store: 1}}
	right.Leader = right.Peers[0].ID
	left.Range.End, right.Range.Start = bound, bound
	c.regions[i] = left
	c.regions = slices.Insert(c.regions, i+1, right)
}

// refreshRegionCache gives the client the cluster's current regions.
func (c *fakeCluster) refreshRegionCache() {
	var view smtest.Regions
	for _, r := range c.regions {
		view = append(view, &sm.Region{Region: r, Expiry: ports.Never})
	}
	c.env.Regions = view
}

// feed steps the machine with one event and records its effects.
func (c *fakeCluster) feed(m sm.Machine, ev ports.Event) {
	ev.Now = c.now
	var out sm.Effects
	m.Step(&c.env, &ev, &out)
	for i := range out.List {
		e := &out.List[i]
		if c.deadline != 0 && c.answers == 0 {
			require.LessOrEqual(c.t, e.At, c.deadline, "effect %d lasts longer than the read may", e.Kind)
		}
		switch e.Kind {
		case sm.EffectSend:
			c.checkRequest(e.Header, e.Request)
			c.pending = append(c.pending, pendingEffect{e.Kind, e.Tok, e.At, *e.Header, cloneRequest(e.Request)})
		case sm.EffectTimestamp, sm.EffectArm, sm.EffectQuery, sm.EffectProbe, sm.EffectAsk:
			c.pending = append(c.pending, pendingEffect{kind: e.Kind, tok: e.Tok, at: e.At})
		case sm.EffectAnswer:
			c.answers++
		case sm.EffectLearn:
			if e.Fact.Kind == ports.FactTxn && rapid.Bool().Draw(c.t, "remember") {
				c.env.Txns.(smtest.Txns)[e.Fact.StartTS] = sm.TxnStatus{CommitTS: e.Fact.CommitTS}
			}
		case sm.EffectTell, sm.EffectForget:
		}
	}
}

// step responds to one random effect. Before that it may split a region, replay an old event or run GC.
func (c *fakeCluster) step(m sm.Machine) {
	switch rapid.IntRange(0, 9).Draw(c.t, "turn") {
	case 0:
		if len(c.regions) < 12 {
			c.split()
		}
	case 1:
		if len(c.pastEvents) > 0 {
			c.feed(m, rapid.SampledFrom(c.pastEvents).Draw(c.t, "old"))
		}
	}
	c.maybeRunGC()
	require.NotEmpty(c.t, c.pending, "nothing can wake %s", m)
	i := rapid.IntRange(0, len(c.pending)-1).Draw(c.t, "effect")
	e := c.pending[i]
	c.pending = slices.Delete(c.pending, i, i+1)
	ev := c.perform(&e)
	ev.Tok = e.tok
	c.recordDelivery(e.req, &ev)
	c.pastEvents = append(c.pastEvents, ev)
	c.feed(m, ev)
}

func (c *fakeCluster) perform(e *pendingEffect) ports.Event {
	switch e.kind {
	case sm.EffectTimestamp:
		return ports.Event{Kind: ports.EventTimestamp, TS: ms(1500)}
	case sm.EffectArm:
		c.now = max(c.now, e.at)
		return ports.Event{Kind: ports.EventTimer}
	case sm.EffectAsk:
		c.refreshRegionCache()
		c.env.SafePoint.TS = c.safePoint
		return ports.Event{Kind: ports.EventTell}
	case sm.EffectSend:
		return c.serve(e)
	case sm.EffectQuery, sm.EffectProbe, sm.EffectLearn, sm.EffectTell, sm.EffectForget, sm.EffectAnswer:
	}
	c.t.Fatalf("effect %d is unexpected in a read", e.kind)
	return ports.Event{}
}

// serve delivers a request to the store, and may inject a fault on the way.
func (c *fakeCluster) serve(e *pendingEffect) ports.Event {
	cause := ports.Cause{Kind: ports.CauseConnection}
	faultKind := 0
	if c.faults > 0 {
		faultKind = rapid.IntRange(0, 6).Draw(c.t, "trouble")
	}
	if faultKind > 0 && faultKind < 5 {
		c.faults--
	}
	switch faultKind {
	case 1:
		return ports.Event{Kind: ports.EventUnsent, Cause: cause}
	case 2:
		return ports.Event{Kind: ports.EventLost, Cause: cause}
	case 3:
		c.execute(e)
		return ports.Event{Kind: ports.EventLost, Cause: cause}
	case 4:
		kind := rapid.SampledFrom([]ports.FaultKind{
			ports.FaultRegionNotFound, ports.FaultServerIsBusy, ports.FaultReadIndexNotReady, ports.FaultStaleCommand,
		}).Draw(c.t, "fault")
		return regionErrorEvent(e.req, &ports.RegionFault{Kind: kind})
	}
	return c.execute(e)
}

// execute checks the region epoch as TiKV does, and then runs the request.
func (c *fakeCluster) execute(e *pendingEffect) ports.Event {
	i := slices.IndexFunc(c.regions, func(r ports.Region) bool { return r.ID == e.header.Region.ID })
	region := c.regions[i]
	if region.Epoch != e.header.Region.Epoch {
		fault := &ports.RegionFault{Kind: ports.FaultEpochNotMatch}
		if rapid.Bool().Draw(c.t, "regions told") {
			fault.Regions = c.regions
		}
		return regionErrorEvent(e.req, fault)
	}
	var reply ports.Reply
	switch r := e.req.(type) {
	case *ports.GetRequest:
		c.checkKeysInRegion(&region, r.Key)
		reply = c.get(&e.header, r)
	case *ports.BatchGetRequest:
		c.checkKeysInRegion(&region, r.Keys...)
		reply = c.batchGet(&e.header, r)
	case *ports.ScanRequest:
		c.checkScanRange(&region, r)
		require.False(c.t, r.Range.Empty())
		reply = c.scan(&region, &e.header, r)
	case *ports.CheckTxnStatusRequest:
		c.checkKeysInRegion(&region, r.Primary)
		reply = c.checkTxnStatus(r)
	case *ports.ResolveLockRequest:
		c.checkKeysInRegion(&region, r.Keys...)
		c.resolveLock(&region, r)
		reply = &ports.ResolveLockReply{}
	default:
		c.t.Fatalf("request %T is unexpected in a read", e.req)
	}
	return ports.Event{Kind: ports.EventReply, Reply: reply}
}

// checkScanRange checks, as TiKV does, that a scan stays within its region (src/storage/txn/store.rs: verify_range).
// Only a forward scan may be unbounded.
func (c *fakeCluster) checkScanRange(region *ports.Region, r *ports.ScanRequest) {
	codec, in := c.env.Codec, region.Range
	require.GreaterOrEqual(c.t, bytes.Compare(codec.RegionKey(nil, r.Range.Start), in.Start), 0, "begins below the region")
	switch {
	case len(in.End) == 0:
	case len(r.Range.End) > 0:
		require.LessOrEqual(c.t, bytes.Compare(codec.RegionKey(nil, r.Range.End), in.End), 0,
			"%q is behind the region", r.Range.End)
	default:
		require.False(c.t, r.Reverse, "the end of a reverse scan is the greatest key")
	}
}

func (c *fakeCluster) checkKeysInRegion(r *ports.Region, keys ...[]byte) {
	for _, k := range keys {
		require.True(c.t, r.Range.Contains(c.env.Codec.RegionKey(nil, k)), "%q is not in the region", k)
	}
}

// value returns a key's value, or the lock that blocks the read. A read that needs commit_ts cannot read through a
// lock.
func (c *fakeCluster) value(h *ports.Header, key string, commitTS bool) (string, *ports.KeyError) {
	l := c.locks[key]
	switch {
	case l == nil || slices.Contains(h.ResolvedLocks, l.txn.start):
		return c.base[key], nil
	case slices.Contains(h.CommittedLocks, l.txn.start) && !l.inMemory && !commitTS:
		return l.value, nil
	}
	return "", &ports.KeyError{Kind: ports.KeyLocked, Lock: ports.Lock{
		Key: []byte(key), Primary: []byte(l.txn.primary), StartTS: l.txn.start, TTL: 3000, TxnSize: 3,
	}}
}

func (c *fakeCluster) get(h *ports.Header, r *ports.GetRequest) ports.Reply {
	v, err := c.value(h, string(r.Key), r.NeedCommitTS)
	reply := &ports.GetReply{Value: []byte(v), NotFound: v == "" && err == nil, Err: err}
	if r.NeedCommitTS && v != "" {
		reply.CommitTS = c.commitTSOf(string(r.Key))
	}
	return reply
}

func (c *fakeCluster) batchGet(h *ports.Header, r *ports.BatchGetRequest) ports.Reply {
	reply := &ports.BatchGetReply{}
	for _, k := range r.Keys {
		v, err := c.value(h, string(k), r.NeedCommitTS)
		if err != nil && c.locks[string(k)].inMemory {
			return &ports.BatchGetReply{Pairs: reply.Pairs, Err: err}
		}
		reply.Pairs = appendPair(reply.Pairs, string(k), v, err)
		if r.NeedCommitTS && v != "" {
			reply.Pairs[len(reply.Pairs)-1].CommitTS = c.commitTSOf(string(k))
		}
	}
	c.shuffle(reply.Pairs)
	return reply
}

// shuffle randomly reorders the pairs of a batch get, because TiKV guarantees no order.
func (c *fakeCluster) shuffle(pairs []ports.Pair) {
	if rapid.Bool().Draw(c.t, "disorder") {
		for i := range pairs {
			j := rapid.IntRange(0, i).Draw(c.t, "place")
			pairs[i], pairs[j] = pairs[j], pairs[i]
		}
	}
}

// lockedFirst randomly moves the locked keys of a scan to the front.
func (c *fakeCluster) lockedFirst(pairs []ports.Pair) {
	if rapid.Bool().Draw(c.t, "locked first") {
		slices.SortStableFunc(pairs, func(a, b ports.Pair) int {
			switch {
			case a.Err != nil && b.Err == nil:
				return -1
			case a.Err == nil && b.Err != nil:
				return 1
			}
			return 0
		})
	}
}

func (c *fakeCluster) scan(region *ports.Region, h *ports.Header, r *ports.ScanRequest) ports.Reply {
	reply := &ports.ScanReply{}
	for _, k := range c.keys(r.Range, r.Reverse) {
		if len(reply.Pairs) == int(r.Limit) {
			break
		}
		if !region.Range.Contains(c.env.Codec.RegionKey(nil, []byte(k))) {
			continue
		}
		v, err := c.value(h, k, false)
		if err != nil && c.locks[k].inMemory {
			return &ports.ScanReply{Pairs: reply.Pairs, Err: err}
		}
		reply.Pairs = appendPair(reply.Pairs, k, v, err)
	}
	c.lockedFirst(reply.Pairs)
	return reply
}

func appendPair(pairs []ports.Pair, key, value string, err *ports.KeyError) []ports.Pair {
	switch {
	case err != nil:
		return append(pairs, ports.Pair{Err: err})
	case value == "":
		return pairs
	}
	return append(pairs, ports.Pair{Key: []byte(key), Value: []byte(value)})
}

// keys lists the keys of a range that have a value or a lock.
func (c *fakeCluster) keys(rng ports.KeyRange, reverse bool) []string {
	var keys []string
	for k := range c.base {
		keys = append(keys, k)
	}
	for k := range c.locks {
		if _, ok := c.base[k]; !ok {
			keys = append(keys, k)
		}
	}
	keys = slices.DeleteFunc(keys, func(k string) bool { return !rng.Contains([]byte(k)) })
	sort.Strings(keys)
	if reverse {
		slices.Reverse(keys)
	}
	return keys
}
