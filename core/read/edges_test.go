package read

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/coretest"
	"github.com/tikvx/tikvx/tests/support/smtest"
)

// A read at MaxTimestamp resolves shared locks, and does not record them as the first lock that it waits for.
func TestSharedLocksAreResolved(t *testing.T) {
	m := new(Get)
	m.Init([]byte("k"), ports.MaxTimestamp, Options{}, 20*second)
	r := newRunner(m)
	r.Play("start")
	member := ports.Lock{Key: []byte("k"), Primary: []byte("p"), StartTS: ms(10), TTL: 3000}
	r.Respond(1, coretest.Reply(&ports.GetReply{
		Err: &ports.KeyError{Kind: ports.KeyLocked, Lock: ports.Lock{StartTS: ms(77), Shared: []ports.Lock{member}}},
	}))
	require.Equal(t, readerResolving, m.state)
	require.Zero(t, m.firstLockTS)
}

// txnRunner returns a runner with the transactional codec and regions split at bounds, which are in PD's key space.
func txnRunner(m rootMachine, bounds ...string) *coretest.Runner {
	r := newRunner(m)
	c := coretest.NewCluster(nil, bounds...)
	c.RefreshCache()
	r.Env.Codec, r.Env.Regions = key.Codec{Mode: key.Txn}, c.Env.Regions
	return r
}

func scanOf(start, end string, reverse bool) *ScanPage {
	m := new(ScanPage)
	m.Init(ports.KeyRange{Start: []byte(start), End: []byte(end)}, ms(100), 5, reverse, false, Options{}, 20*second)
	return m
}

// A region boundary need not be a complete encoded key. Here the upper region has no key below "t", so no user key
// locates the region in which the scan must continue.
func TestReverseScanPassesRegionsWithoutKeys(t *testing.T) {
	m := scanOf("a", "t", true)
	r := txnRunner(m, "t", "t\x00")
	r.Env.Codec.Longest = 3
	text := r.Play("start")
	require.Contains(t, text, `send #1 to store 1, region 1:2.1 peer 1: ScanRequest{Range:["a","s\xff\xff\xff")`)
	r.Play("scan #1 b=1")
	require.Equal(t, "= b=1, the end", status(m))
}

// The scan fails if the region cache returns a region that ends before the key that was looked up.
func TestScanRejectsRegionOutsideRange(t *testing.T) {
	m := scanOf("a", "t", false)
	r := newRunner(m)
	r.Env.Regions = wrongRegion{smtest.Entry("1:1.1 [,a) 11@1*")}
	r.Play("start")
	require.Equal(t, sm.FailProtocol, m.Failure().Code)
}

// A store that cannot decode a key, such as a raw key, returns a key error without a key.
func TestScanReportsKeyErrorWithoutKey(t *testing.T) {
	m := scanOf("a", "t", false)
	r := newRunner(m)
	r.Play("start")
	sent, _ := r.Sent(1)
	keyErr := &ports.KeyError{Kind: ports.KeyAbort, Text: "Error(Txn(Error(Mvcc(Error(Codec(KeyPadding))))))"}
	pairs := []ports.Pair{{Key: []byte("b"), Value: []byte("1")}, {Err: keyErr}}
	r.Feed(ports.Event{Kind: ports.EventReply, Tok: sent.Tok, Reply: &ports.ScanReply{Pairs: pairs}})
	require.Equal(t, sm.FailRejected, m.Failure().Code)
	require.Equal(t, keyErr, m.Failure().KeyError)
}

// wrongRegion is a region view that returns the same region for every lookup.
type wrongRegion struct{ region *sm.Region }

func (v wrongRegion) Find([]byte, ports.Instant) *sm.Region      { return v.region }
func (v wrongRegion) FindByEnd([]byte, ports.Instant) *sm.Region { return v.region }

// The region is split during lock resolution, so the rest of the page lies outside the call's region.
func TestScanContinuesAfterSplit(t *testing.T) {
	m := scanOf("b", "h", false)
	r := newRunner(m)
	r.Play("start\nscan #1 b=1 d!T10\npresent #2 T150")
	r.Env.Regions = coretest.Cache("1:2.1 [,c) 11@1*", "3:2.1 [c,m) 31@1*")
	text := r.Play("status #3 pushed 3000\nscan #4 d=2")
	require.Contains(t, text, `send #4 to store 1, region 3:2.1 peer 31 {ResolvedLocks:[`)
	require.Contains(t, text, `ScanRequest{Range:["d","h") Limit:4`)
	require.Equal(t, "= b=1 d=2, the end", status(m))
}

// A region boundary need not be memcomparable-encoded, for example in a region of raw keys. A forward scan then sends
// an unbounded request, which stops at the region's end.
func TestScanCrossesUnencodedBoundary(t *testing.T) {
	m := scanOf("a", "t", false)
	r := txnRunner(m, "b\x00\x00\x00\x00\x00\x00\x00\x01\x02\x03")
	text := r.Play("start")
	require.Contains(t, text, `region 1:2.1 peer 1: ScanRequest{Range:["a",)`)
	r.Play("scan #1")
	require.Equal(t, `= nothing, then ["b","t")`, status(m))
}

// Pairs read before a failure are not returned.
func TestFailedReadReturnsNoPairs(t *testing.T) {
	scan := scanOf("b", "h", false)
	newRunner(scan).Play("start\nscan #1 b=1 d!T10\ncancel")
	require.Empty(t, scan.Pairs())
	_, more := scan.Next()
	require.False(t, more)

	batch := new(BatchGet)
	batch.Init([][]byte{[]byte("a"), []byte("z")}, ms(100), Options{}, 20*second)
	r := newRunner(batch)
	r.Play("start\nbatch #1 a=1")
	require.Empty(t, batch.Pairs())
	r.Play("cancel")
	require.Equal(t, sm.FailCancelled, batch.Failure().Code)
	require.Empty(t, batch.Pairs())
}

// A request's keys stay within BatchKeyBytes, unless a single key exceeds it.
func TestBatchGetIsSplitBySize(t *testing.T) {
	m := new(BatchGet)
	m.Init([][]byte{[]byte("a"), []byte("b12345"), []byte("c"), []byte("d"), []byte("e")}, ms(100), Options{}, 20*second)
	r := newRunner(m)
	r.Env.Knobs.BatchKeyBytes = 3
	text := r.Play("start")
	for _, keys := range []string{`["a"]`, `["b12345"]`, `["c" "d" "e"]`} {
		require.Contains(t, text, "BatchGetRequest{Keys:"+keys)
	}
}
