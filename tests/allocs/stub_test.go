package allocs

import (
	"bytes"
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/ports"
)

// stubCluster is a cluster that replies immediately and does not allocate after a warm-up. Every get returns the same
// value, every scan returns the same rows, and every write succeeds.
type stubCluster struct {
	// Placement is nil. It stands for the administrative calls, which no test makes.
	ports.Placement
	// regions is the number of regions. Region i holds the keys that begin with the byte i, and the last region holds all
	// remaining keys.
	regions int

	mu         sync.Mutex
	free       []*replyBuffer
	regionList []ports.Region
	ts         ports.Timestamp
	sent       int
	// rows are the keys that forward scans return.
	rows [][]byte
}

// replyBuffer is the reusable memory of one reply. The reply's event carries it as its lease.
type replyBuffer struct {
	cluster  *stubCluster
	get      ports.GetReply
	batch    ports.BatchGetReply
	lock     ports.PessimisticLockReply
	prewrite ports.PrewriteReply
	commit   ports.CommitReply
	scan     ports.ScanReply
	rawGet   ports.RawGetReply
	rawBatch ports.RawBatchGetReply
	rawScan  ports.RawScanReply
	rawWrite ports.RawWriteReply
}

// Release implements [ports.Lease].
func (a *replyBuffer) Release() {
	a.cluster.mu.Lock()
	defer a.cluster.mu.Unlock()
	a.cluster.free = append(a.cluster.free, a)
}

// Expense implements [ports.Metered]. Like TiKV, the stub reports some times and work.
func (*replyBuffer) Expense() ports.Expense {
	return ports.Expense{Sent: 80, Received: 120, Queued: 200, Served: 300, Work: ports.Work{Keys: 1, Versions: 1}}
}

var value = "0123456789abcdef"

func (w *stubCluster) takeBuffer() *replyBuffer {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.sent++
	if last := len(w.free) - 1; last >= 0 {
		a := w.free[last]
		w.free = w.free[:last]
		return a
	}
	a := &replyBuffer{cluster: w}
	a.get.Value, a.rawGet.Value = []byte(value), []byte(value)
	return a
}

func (w *stubCluster) Submit(_ ports.Endpoint, _ *ports.Header, req ports.Request, _ ports.Instant, tok ports.Tok,
	sink ports.Sink) {
	sink.Post(w.reply(req, tok))
}

// reply returns the event with the reply to a request.
func (w *stubCluster) reply(req ports.Request, tok ports.Tok) ports.Event {
	a := w.takeBuffer()
	ev := ports.Event{Kind: ports.EventReply, Tok: tok, Lease: a}
	switch req := req.(type) {
	case *ports.GetRequest:
		ev.Reply = &a.get
	case *ports.BatchGetRequest:
		a.batch.Pairs = a.pairs(a.batch.Pairs, req.Keys)
		ev.Reply = &a.batch
	case *ports.ScanRequest:
		a.scan.Pairs = a.pairs(a.scan.Pairs, w.page(req.Range.Start, int(req.Limit)))
		ev.Reply = &a.scan
	case *ports.PessimisticLockRequest:
		ev.Reply = &a.lock
	case *ports.PrewriteRequest:
		a.prewrite.OnePCCommitTS = 0
		ev.Reply = &a.prewrite
	case *ports.TxnHeartBeatRequest:
		ev.Reply = &ports.TxnHeartBeatReply{}
	case *ports.CommitRequest:
		a.commit.CommitTS = req.CommitTS
		ev.Reply = &a.commit
	case *ports.RawGetRequest:
		ev.Reply = &a.rawGet
	case *ports.RawBatchGetRequest:
		a.rawBatch.Pairs = a.pairs(a.rawBatch.Pairs, req.Keys)
		ev.Reply = &a.rawBatch
	case *ports.RawScanRequest:
		a.rawScan.Pairs = a.pairs(a.rawScan.Pairs, w.page(req.Range.Start, int(req.Limit)))
		ev.Reply = &a.rawScan
	case *ports.RawPutRequest, *ports.RawBatchPutRequest:
		a.rawWrite.Of = req.Verb()
		ev.Reply = &a.rawWrite
	}
	return ev
}

// pairs fills list with one pair per key, all with the same value.
func (a *replyBuffer) pairs(list []ports.Pair, keys [][]byte) []ports.Pair {
	list = list[:0]
	for _, k := range keys {
		list = append(list, ports.Pair{Key: k, Value: a.get.Value})
	}
	return list
}

// page returns up to limit rows, beginning at start.
func (w *stubCluster) page(start []byte, limit int) [][]byte {
	from, _ := slices.BinarySearchFunc(w.rows, start, bytes.Compare)
	return w.rows[from:min(from+limit, len(w.rows))]
}

func (w *stubCluster) Probe(_ ports.Endpoint, _ ports.Instant, tok ports.Tok, sink ports.Sink) {
	sink.Post(ports.Event{Kind: ports.EventProbed, Tok: tok})
}

func (w *stubCluster) Watch(ports.Sink) {}

func (w *stubCluster) Forget(ports.Endpoint) {}

// Now implements [ports.Timers]. The clock never advances, and no timer fires.
func (w *stubCluster) Now() ports.Instant { return 1 }

func (w *stubCluster) Arm(ports.Instant, ports.Tok, ports.Sink) {}

func (w *stubCluster) Timestamp(_ ports.Instant, tok ports.Tok, sink ports.Sink) {
	sink.Post(ports.Event{Kind: ports.EventTimestamp, Tok: tok, TS: w.nextTimestamp(1 << ports.LogicalBits)})
}

// nextTimestamp returns a timestamp that exceeds the previous one by step.
func (w *stubCluster) nextTimestamp(step ports.Timestamp) ports.Timestamp {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.ts += step
	return w.ts
}

func (w *stubCluster) HasTimestampService() bool { return false }

func (w *stubCluster) ClusterID() uint64 { return 0 }

func (w *stubCluster) Lacking(context.Context, ports.Features) (string, error) { return "", nil }

func (w *stubCluster) SafePoint(_ ports.Instant, tok ports.Tok, sink ports.Sink) {
	sink.Post(ports.Event{Kind: ports.EventPlaced, Tok: tok, TS: 1})
}

func (w *stubCluster) Ask(q *ports.Query, _ ports.Instant, tok ports.Tok, sink ports.Sink) {
	ev := ports.Event{Kind: ports.EventPlaced, Tok: tok}
	if q.Kind == ports.QueryStore {
		ev.Stores = []ports.Store{{ID: q.Store, Address: "store"}}
		sink.Post(ev)
		return
	}
	for _, r := range w.allRegions() {
		if r.Range.Contains(q.Key) || q.Kind == ports.QueryRegions && len(ev.Regions) > 0 {
			ev.Regions = append(ev.Regions, r)
		}
	}
	sink.Post(ev)
}

// allRegions returns the regions in key order.
func (w *stubCluster) allRegions() []ports.Region {
	w.mu.Lock()
	defer w.mu.Unlock()
	for i := len(w.regionList); i < w.regions; i++ {
		id := uint64(10 * (i + 1))
		r := ports.Region{
			ID: ports.RegionID(id), Epoch: ports.Epoch{ConfVer: 1, Version: 1},
			Peers: []ports.Peer{{ID: ports.PeerID(id + 1), Store: 1}}, Leader: ports.PeerID(id + 1),
		}
		if i > 0 {
			r.Range.Start = key.AppendMemcomparable(nil, []byte{byte(i)})
		}
		if i < w.regions-1 {
			r.Range.End = key.AppendMemcomparable(nil, []byte{byte(i + 1)})
		}
		w.regionList = append(w.regionList, r)
	}
	return w.regionList
}

// newStubCluster returns a cluster whose timestamps begin long after the safe point, so that all reads are young.
func newStubCluster(regions int) *stubCluster {
	return &stubCluster{regions: regions, ts: ports.ComposeTimestamp(time.Hour.Milliseconds(), 0)}
}

// open returns a client of a new stub cluster.
func open(t testing.TB, regions int, opts ...app.ClientOption) (*app.Client, *stubCluster) {
	w := newStubCluster(regions)
	c, err := app.New(app.Ports{Network: w, Oracle: w, Placement: w, Timers: w}, append(opts, app.WithSeed(1))...)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close(t.Context())) })
	return c, w
}
