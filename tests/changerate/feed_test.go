package changerate

import (
	"bytes"
	"slices"
	"time"

	"github.com/tikvx/tikvx/ports"
)

// feed is a modelled change feed. Each registration covers its whole region. The cluster's mutex guards it.
type feed struct {
	c     *cluster
	store ports.StoreID
	// scans lists the registrations that have not finished their scan, and live maps a region's number to its scanned one.
	scans []scan
	live  map[int]ports.FeedID
	// budget is the time for scans that the store has left in this tick.
	budget time.Duration
	queue  []ports.FeedEvent
	// tok and sink belong to the pending receive, unless sink is nil.
	tok   ports.Tok
	sink  ports.Sink
	ended bool
}

// scan is the scan of a registration. next is the number of its next commit, or 0 before it begins.
type scan struct {
	ports.FeedID
	checkpoint ports.Timestamp
	next       int64
}

// OpenFeed implements [ports.Feeder].
func (c *cluster) OpenFeed(to ports.Endpoint) ports.Feed {
	c.mu.Lock()
	defer c.mu.Unlock()
	f := &feed{c: c, store: to.Store, live: map[int]ports.FeedID{}}
	c.feeds = append(c.feeds, f)
	return f
}

func (f *feed) deliver() {
	if f.sink == nil || len(f.queue) == 0 && !f.ended {
		return
	}
	event := ports.Event{Kind: ports.EventReply, Tok: f.tok, Now: f.c.WallClient.Now()}
	if f.ended {
		event.Kind, event.Cause = ports.EventLost, ports.Cause{Kind: ports.CauseConnection}
	} else {
		n := 0
		for rows := 0; n < len(f.queue) && rows < messageRows; n++ {
			rows += len(f.queue[n].Rows)
		}
		event.Reply = &ports.FeedReply{Events: f.queue[:n:n]}
		f.queue = f.queue[n:]
	}
	sink := f.sink
	f.sink = nil
	sink.Post(event)
}

// Register implements [ports.Feed].
func (f *feed) Register(r *ports.FeedRegistration) {
	f.c.mu.Lock()
	defer f.c.mu.Unlock()
	if r.Region == 0 { // a ping
		f.queue = append(f.queue, ports.FeedEvent{FeedID: r.FeedID, Kind: ports.FeedRegionError})
	} else if !bytes.Equal(r.Range.Start, r.Range.End) {
		f.scans = append(f.scans, scan{FeedID: r.FeedID, checkpoint: r.Checkpoint})
	}
}

// Deregister implements [ports.Feed].
func (f *feed) Deregister(id ports.FeedID) {
	f.c.mu.Lock()
	defer f.c.mu.Unlock()
	f.scans = slices.DeleteFunc(f.scans, func(s scan) bool { return s.FeedID == id })
	if region := f.c.index[id.Region]; f.live[region] == id {
		delete(f.live, region)
	}
}

// More implements [ports.Feed].
func (f *feed) More(tok ports.Tok, sink ports.Sink) {
	f.c.pass(inMachine)
	f.c.mu.Lock()
	defer f.c.mu.Unlock()
	f.tok, f.sink = tok, sink
	f.deliver()
}

// Cancel implements [ports.Feed].
func (f *feed) Cancel() {
	f.c.mu.Lock()
	defer f.c.mu.Unlock()
	f.ended = true
	f.deliver()
}
