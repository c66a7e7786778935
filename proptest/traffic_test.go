package proptest

import (
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/simrun/pairs"
)

// traffic is a cluster monitor that measures the traffic of the current call.
type traffic struct {
	// since is the start time of the call. Replies to abandoned requests of earlier calls are not counted.
	since ports.Instant
	// scanned is the number of pairs in the replies to raw scans.
	scanned int
	// primaries, if not nil, is shown the executed requests.
	primaries *pairs.BlockedPrimaries
}

// watchPrimaries makes the player's monitor find the commits that are rolled back while their primaries are blocked.
func (p *player) watchPrimaries() {
	p.traffic.primaries = &pairs.BlockedPrimaries{}
	p.w.Watch(&p.traffic)
}

func (c *traffic) Answered(a *sim.Attempt, reply ports.Reply) {
	if r, ok := reply.(*ports.RawScanReply); ok && a.Sent >= c.since {
		c.scanned += len(r.Pairs)
	}
}

func (c *traffic) Executed(_ *ports.Header, request ports.Request, reply ports.Reply) {
	if c.primaries != nil {
		c.primaries.Executed(request, reply)
	}
}

func (*traffic) Submitted(*sim.Attempt)                              {}
func (*traffic) Unanswered(*sim.Attempt, ports.CauseKind)            {}
func (*traffic) Asked(*sim.Client, *ports.Query)                     {}
func (*traffic) Probing(*sim.Client, ports.Endpoint)                 {}
func (*traffic) Probed(*sim.Client, ports.Endpoint, ports.CauseKind) {}
