package app

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

// behavior is how the fake cluster treats one request.
type behavior uint8

const (
	served behavior = iota
	// With requestLost, the request never arrives. With replyLost, the request is executed but its response is lost. With
	// unsent, the request fails before it is sent.
	requestLost
	replyLost
	unsent
	// hung: no response arrives before the request's deadline.
	hung
	// busy: the store responds with ServerIsBusy.
	busy
	// unimplemented: the store does not implement the command.
	unimplemented
)

// latency is the delay of every response. Tests run in synctest bubbles, so it takes no real time.
const latency = time.Millisecond

// cluster is a minimal fake TiKV cluster with one store, one region and a PD. Tests can inject a fault into any
// request.
type cluster struct {
	mu    sync.Mutex
	epoch time.Time
	store
	logical int64
	// sent lists the command types of all requests, in the order sent.
	sent []ports.Verb
	// headers holds the header of each request in sent.
	headers []ports.Header
	// behaviorOf chooses the behavior for a request. If it is nil, all requests are served.
	behaviorOf func(ports.Request) behavior
	// pdDown makes all PD requests time out.
	pdDown bool
	// safePoint is the safe point that PD reports.
	safePoint ports.Timestamp
	closed    bool
}

func newCluster() *cluster { return &cluster{epoch: time.Now(), store: newStore()} }

// open returns a client of the cluster, which is closed when the test ends.
func (c *cluster) open(t *testing.T, opts ...ClientOption) *Client {
	t.Helper()
	db, err := New(c.ports(), opts...)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close(context.Background())) })
	return db
}

func (c *cluster) ports() Ports {
	return Ports{Network: c, Oracle: c, Placement: c, Timers: c, Close: func() { c.closed = true }}
}

// count returns the number of requests sent with the given command types, or of all requests if no type is given.
func (c *cluster) count(verbs ...ports.Verb) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	n := 0
	for _, v := range c.sent {
		if len(verbs) == 0 || slices.Contains(verbs, v) {
			n++
		}
	}
	return n
}

// setPDDown makes PD unresponsive, or responsive again.
func (c *cluster) setPDDown(down bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.pdDown = down
}

// setBehaviorForAll sets the behavior for all requests.
func (c *cluster) setBehaviorForAll(f behavior) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.behaviorOf = func(ports.Request) behavior { return f }
}

// on sets the behavior for requests of one command type. All other requests are served.
func (c *cluster) on(verb ports.Verb, f behavior) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.behaviorOf = func(r ports.Request) behavior {
		if r.Verb() == verb {
			return f
		}
		return served
	}
}

func (c *cluster) Now() ports.Instant { return ports.Instant(time.Since(c.epoch)) + 1 }

func (c *cluster) Arm(at ports.Instant, tok ports.Tok, sink ports.Sink) {
	c.postAfter(at.Sub(c.Now()), sink, ports.Event{Kind: ports.EventTimer, Tok: tok})
}

func (c *cluster) postAfter(after time.Duration, sink ports.Sink, ev ports.Event) {
	time.AfterFunc(after, func() { sink.Post(ev) })
}

func (c *cluster) Timestamp(deadline ports.Instant, tok ports.Tok, sink ports.Sink) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.pdDown {
		c.postAfter(deadline.Sub(c.Now()), sink, ports.Event{
			Kind: ports.EventRefused, Tok: tok, Cause: ports.Cause{Kind: ports.CauseTimeout},
		})
		return
	}
	c.postAfter(latency, sink, ports.Event{Kind: ports.EventTimestamp, Tok: tok, TS: c.timestamp()})
}

func (c *cluster) SafePoint(deadline ports.Instant, tok ports.Tok, sink ports.Sink) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.pdDown {
		c.postAfter(deadline.Sub(c.Now()), sink, ports.Event{
			Kind: ports.EventRefused, Tok: tok, Cause: ports.Cause{Kind: ports.CauseTimeout},
		})
		return
	}
	c.postAfter(latency, sink, ports.Event{Kind: ports.EventPlaced, Tok: tok, TS: c.safePoint})
}

// timestamp allocates a timestamp. The caller holds mu.
func (c *cluster) timestamp() ports.Timestamp {
	c.logical++
	return ports.ComposeTimestamp(time.Now().UnixMilli(), c.logical)
}

func (c *cluster) Ask(q *ports.Query, deadline ports.Instant, tok ports.Tok, sink ports.Sink) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.pdDown {
		c.postAfter(deadline.Sub(c.Now()), sink, ports.Event{
			Kind: ports.EventRefused, Tok: tok, Cause: ports.Cause{Kind: ports.CauseTimeout},
		})
		return
	}
	ev := ports.Event{Kind: ports.EventPlaced, Tok: tok}
	switch q.Kind {
	case ports.QueryRegion, ports.QueryRegionByEnd, ports.QueryRegionByID, ports.QueryRegions:
		ev.Regions = []ports.Region{{
			RegionVersion: ports.RegionVersion{ID: 1, Epoch: ports.Epoch{ConfVer: 1, Version: 1}},
			Peers:         []ports.Peer{{ID: 2, Store: 3}}, Leader: 2,
		}}
	case ports.QueryStore, ports.QueryStores:
		ev.Stores = []ports.Store{{ID: 3, Address: "store3"}}
	}
	c.postAfter(latency, sink, ev)
}

func (c *cluster) Submit(_ ports.Endpoint, hdr *ports.Header, req ports.Request, deadline ports.Instant,
	tok ports.Tok, sink ports.Sink) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.sent, c.headers = append(c.sent, req.Verb()), append(c.headers, *hdr)
	f := served
	if c.behaviorOf != nil {
		f = c.behaviorOf(req)
	}
	reply := ports.Event{Kind: ports.EventReply, Tok: tok}
	lost := ports.Event{Kind: ports.EventLost, Tok: tok, Cause: ports.Cause{Kind: ports.CauseConnection, Text: "reset"}}
	switch f {
	case served:
		reply.Reply = c.serve(req)
		c.postAfter(latency, sink, reply)
	case busy:
		fault := &ports.RegionFault{Kind: ports.FaultServerIsBusy}
		reply.Reply = &ports.GetReply{ReplyHeader: ports.ReplyHeader{Fault: fault}}
		c.postAfter(latency, sink, reply)
	case replyLost:
		c.serve(req)
		c.postAfter(latency, sink, lost)
	case requestLost:
		c.postAfter(latency, sink, lost)
	case unsent:
		lost.Kind = ports.EventUnsent
		c.postAfter(latency, sink, lost)
	case unimplemented:
		lost.Cause = ports.Cause{Kind: ports.CauseUnimplemented, Text: "gRPC: Unimplemented"}
		c.postAfter(latency, sink, lost)
	case hung:
		lost.Cause = ports.Cause{Kind: ports.CauseTimeout}
		c.postAfter(deadline.Sub(c.Now()), sink, lost)
	}
}

func (c *cluster) Probe(_ ports.Endpoint, _ ports.Instant, tok ports.Tok, sink ports.Sink) {
	c.postAfter(latency, sink, ports.Event{Kind: ports.EventProbed, Tok: tok})
}

func (c *cluster) Watch(ports.Sink) {}

func (c *cluster) Forget(ports.Endpoint) {}

// b formats a key or value.
func b(format string, args ...any) []byte { return fmt.Appendf(nil, format, args...) }
