package grpc

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/tikvx/tikvx/internal/wire"
	"github.com/tikvx/tikvx/ports"
)

var _ ports.Feeder = (*Network)(nil)

// feed is the gRPC stream of a change feed. Each call of More starts a goroutine that receives one message, and a
// writer goroutine runs while requests are queued. Between receives nothing reads the stream, so flow control slows the
// store down to the pace of the receiver.
type feed struct {
	network *Network
	// conn is nil if no connection can be made; refusal is then the reason.
	conn    *feedConn
	refusal ports.Cause
	ctx     context.Context
	// end cancels ctx and releases the connection, once.
	end func()
	// opening is set by the first call of open, which closes opened once it has set stream or openErr.
	opening atomic.Bool
	opened  chan struct{}
	stream  grpc.ClientStream
	openErr error

	mu sync.Mutex
	// queue holds the encoded requests that wait for the writer. writing is true while that goroutine runs.
	queue   [][]byte
	writing bool
	// scanning holds the registrations whose scans have not ended. The value is false if the receiver expects a region
	// error: for a registration that it has ended, and for a ping, which registers region 0.
	scanning map[ports.FeedID]bool
	// doublings is how often feedMessageLimit is doubled for this feed.
	doublings int32
}

// feedMessageLimit limits the size of a feed's messages. It allows for a value and a previous value of 8 MiB each,
// TiKV's default for raft-entry-max-size.
//
// A message of live changes holds all rows of one write with their previous values, and so can have any size. A message
// above the limit ends the feed, and the scans of the next feed deliver the same rows in messages of about a megabyte.
// That does not help if a single row exceeds the limit. So if an oversize message arrives during a scan, the next feed
// on the connection gets twice the limit. Once a feed has finished its scans, new feeds get the original limit again.
const (
	feedMessageLimit = 20 << 20
	maxFeedDoublings = 6
)

var (
	feedEnded  = ports.Cause{Kind: ports.CauseConnection, Text: "the store has ended the change feed"}
	wrongStore = ports.Cause{Kind: ports.CauseConnection, Text: "the server at the store's address denies its regions"}
)

// OpenFeed implements [ports.Feeder].
func (n *Network) OpenFeed(to ports.Endpoint) ports.Feed {
	f := &feed{network: n, end: func() {}, scanning: map[ports.FeedID]bool{}}
	f.conn, f.refusal = n.useFeedConn(to)
	if f.conn == nil {
		return f
	}
	ctx, cancel := context.WithCancel(f.conn.ctx)
	f.ctx, f.end = ctx, sync.OnceFunc(func() {
		cancel()
		f.conn.release()
	})
	f.doublings = f.conn.doublings.Load()
	f.opened = make(chan struct{})
	return f
}

// open opens the stream on its first call. Other calls wait on a channel, because a wait in [sync.Once] would stop the
// virtual time of testing/synctest.
func (f *feed) open() (grpc.ClientStream, error) {
	if f.opening.CompareAndSwap(false, true) {
		ctx := metadata.AppendToOutgoingContext(f.ctx, wire.FeedFeatures, wire.FeedMultiplexing)
		f.stream, f.openErr = f.conn.client.openStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true},
			wire.ChangeFeed, grpc.MaxCallRecvMsgSize(feedMessageLimit<<f.doublings))
		close(f.opened)
	}
	<-f.opened
	return f.stream, f.openErr
}

// Register implements [ports.Feed].
func (f *feed) Register(r *ports.FeedRegistration) {
	f.mu.Lock()
	f.scanning[r.FeedID] = r.Region != 0
	f.mu.Unlock()
	if f.conn != nil && r.Region != 0 {
		f.conn.registrations.Add(1)
	}
	f.send(wire.AppendFeedRegistration(nil, f.network.clusterID, r))
}

// Deregister implements [ports.Feed].
func (f *feed) Deregister(id ports.FeedID) {
	f.mu.Lock()
	if f.scanning[id] {
		f.scanning[id] = false
	}
	f.mu.Unlock()
	f.send(wire.AppendFeedDeregistration(nil, f.network.clusterID, id))
}

// Cancel implements [ports.Feed].
func (f *feed) Cancel() { f.end() }

// send queues a request, and starts the writer if it is not running.
func (f *feed) send(request []byte) {
	if f.conn == nil || f.ctx.Err() != nil {
		return
	}
	f.mu.Lock()
	idle := !f.writing
	f.queue, f.writing = append(f.queue, request), true
	f.mu.Unlock()
	if idle {
		f.network.start(f.write) // fails only after Close, which ends the feed
	}
}

// write sends requests until the queue is empty. After the stream has failed it discards them; the next receive reports
// the failure.
func (f *feed) write() {
	stream, err := f.open()
	for {
		f.mu.Lock()
		requests := f.queue
		f.queue, f.writing = nil, len(requests) > 0
		f.mu.Unlock()
		if len(requests) == 0 {
			return
		}
		for i := 0; i < len(requests) && err == nil; i++ {
			err = stream.SendMsg(&outgoing{data: &requests[i], pool: &f.network.frames})
		}
	}
}

// More implements [ports.Feed].
func (f *feed) More(tok ports.Tok, sink ports.Sink) {
	switch {
	case f.conn == nil:
		f.fail(ports.EventUnsent, f.refusal, tok, sink)
	case !f.network.start(func() { f.receive(tok, sink) }):
		f.fail(ports.EventLost, networkClosed, tok, sink)
	}
}

// fail ends the feed and posts the failure.
func (f *feed) fail(kind ports.EventKind, cause ports.Cause, tok ports.Tok, sink ports.Sink) {
	f.end()
	sink.Post(failureEvent(kind, tok, f.network.clock.Now(), cause))
}

// receive waits for the next message and posts the result.
func (f *feed) receive(tok ports.Tok, sink ports.Sink) {
	if f.ctx.Err() != nil { // gRPC would still deliver the messages that it has buffered
		f.fail(ports.EventLost, f.causeOf(nil, true), tok, sink)
		return
	}
	n := f.network
	f.conn.awaitedSince.CompareAndSwap(0, int64(n.clock.Now()))
	stream, err := f.open()
	if err != nil {
		f.fail(ports.EventUnsent, f.causeOf(err, false), tok, sink)
		return
	}
	in := incoming{unary: true}
	if err := stream.RecvMsg(&in); err != nil {
		if status.Code(err) == codes.ResourceExhausted {
			f.onOversizeMessage()
		}
		f.fail(ports.EventLost, f.causeOf(err, true), tok, sink)
		return
	}
	f.conn.awaitedSince.Store(0)
	f.conn.received.Add(int64(in.buffer.Len()))
	m, ok := n.feedMessages.Get().(*feedMessage)
	if !ok {
		m = &feedMessage{pool: &n.feedMessages}
	}
	m.buffer = in.buffer
	reply, err := m.decoder.Decode(in.buffer.ReadOnlyData())
	if err != nil {
		m.Release()
		f.fail(ports.EventLost, malformedResponse, tok, sink)
		return
	}
	if !f.checkRole(reply.Events) {
		m.Release()
		f.fail(ports.EventLost, wrongStore, tok, sink)
		return
	}
	f.noteEndedScans(reply.Events)
	sink.Post(ports.Event{Kind: ports.EventReply, Tok: tok, Now: n.clock.Now(), Reply: reply, Lease: m})
}

// checkRole retires the connection if the responses to registrations may come from a wrong server. That leaves its
// feeds running: a watch closes a feed that has no registration left or keeps denying a region, and its next feed dials
// again. checkRole returns false if the feed must end at once, because the server is wrong and the receiver would take
// its responses for ordinary changes of leaders.
func (f *feed) checkRole(events []ports.FeedEvent) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	for i := range events {
		switch e := &events[i]; {
		case e.Kind == ports.FeedOtherCluster:
			f.conn.retired.Store(true)
		case !f.scanning[e.FeedID]:
		case e.Kind == ports.FeedRows:
			f.conn.denials.reset()
		case deniesRegion(e):
			suspect, wrong := f.conn.denials.record(f.network.clock.Now(), denial{e.Region, e.Fault.Kind})
			if suspect {
				f.conn.retired.Store(true)
			}
			if wrong {
				return false
			}
		}
	}
	return true
}

// onOversizeMessage doubles the message size limit for the next feed if a scan is running, because the message may have
// been a single row of that scan.
func (f *feed) onOversizeMessage() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.scanning) > 0 {
		f.conn.doublings.Store(min(f.doublings+1, maxFeedDoublings))
	}
}

// noteEndedScans removes the registrations whose scans have ended from f.scanning. When none is left, it resets the
// message size limit for later feeds.
func (f *feed) noteEndedScans(events []ports.FeedEvent) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.scanning) == 0 {
		return
	}
	initialized := func(row ports.FeedRow) bool { return row.Kind == ports.RowInitialized }
	for i := range events {
		if e := &events[i]; e.Kind > ports.FeedResolved || slices.ContainsFunc(e.Rows, initialized) {
			delete(f.scanning, e.FeedID)
		}
	}
	if len(f.scanning) == 0 {
		f.conn.doublings.CompareAndSwap(f.doublings, 0)
	}
}

// causeOf converts an error of the stream, or of the attempt to open it, to a cause. If the error shows that the
// connection has failed or may lead to a wrong server, causeOf also retires the connection.
func (f *feed) causeOf(err error, opened bool) ports.Cause {
	switch {
	case f.network.ctx.Err() != nil:
		return networkClosed
	case errors.Is(context.Cause(f.ctx), errStoreMoved):
		return storeMoved
	case f.ctx.Err() != nil:
		return streamEnded
	case errors.Is(err, io.EOF):
		return feedEnded
	case !opened:
		f.conn.retired.Store(true)
		return f.network.dialCause(f.conn.to.Address, err)
	case !answeredByStore(err), deniesService(err):
		f.conn.retired.Store(true)
	}
	cause := causeOf(err)
	if cause.Kind != ports.CauseUnimplemented {
		cause.Kind = ports.CauseConnection
	}
	return cause
}

// feedMessage holds the memory of a reply. It implements [ports.Lease].
type feedMessage struct {
	pool    *sync.Pool
	buffer  mem.Buffer
	decoder wire.FeedDecoder
}

// Release implements [ports.Lease].
func (m *feedMessage) Release() {
	m.decoder.Forget()
	m.buffer.Free()
	m.buffer = nil
	m.pool.Put(m)
}
