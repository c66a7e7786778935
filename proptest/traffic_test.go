package proptest

import (
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/ports"
)

// traffic is a cluster monitor that measures the traffic of the current call.
type traffic struct {
	// since is the start time of the call. Replies to abandoned requests of earlier calls are not counted.
	since ports.Instant
	// scanned is the number of pairs in the replies to raw scans.
	scanned int
}

func (c *traffic) Answered(a *sim.Attempt, reply ports.Reply) {
	if r, ok := reply.(*ports.RawScanReply); ok && a.Sent >= c.since {
		c.scanned += len(r.Pairs)
	}
}

func (*traffic) Submitted(*sim.Attempt)                              {}
func (*traffic) Executed(*ports.Header, ports.Request, ports.Reply)  {}
func (*traffic) Unanswered(*sim.Attempt, ports.CauseKind)            {}
func (*traffic) Asked(*sim.Client, *ports.Query)                     {}
func (*traffic) Probing(*sim.Client, ports.Endpoint)                 {}
func (*traffic) Probed(*sim.Client, ports.Endpoint, ports.CauseKind) {}
