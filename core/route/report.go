package route

import (
	"time"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// minUnansweredTime is how long a request must have been in flight before a cancelled call reports it as unanswered.
// Calls are also cancelled for reasons unrelated to stores.
const minUnansweredTime = 10 * time.Millisecond

// maxTrackedPeers is the number of a region's peers for which the region cache tracks failures, one bit each.
const maxTrackedPeers = 64

// reportUnservedPeers tells the region cache which peers failed to serve the call in its final round. Otherwise the
// next call would repeat the same attempts, and calls with short deadlines would never get past them.
//
// The leader is not reported if another peer confirmed it in this round. The detour may be why time ran out, so the
// next call goes straight to the leader with its full timeout. The region is still reloaded from PD: a follower returns
// NotLeader before it compares epochs, so the key may belong to another region by now.
func (c *Call) reportUnservedPeers(out *sm.Effects) {
	if c.region == nil {
		return
	}
	c.reportUnservedFollowers(out)
	c.reportUnservedLeader(out)
	if t := c.stateOf(c.leader); t.attempts > 0 && t.confirmed {
		// A fact without a peer only triggers the reload.
		reportFact(ports.Fact{Kind: ports.FactUnserved, Region: c.region.RegionVersion, Key: c.region.Range.Start}, out)
	}
}

// reportUnservedLeader reports the leader if it failed to serve the call. It also runs after a replica has served a
// read, because nothing else would tell the region cache that the leader may have changed.
func (c *Call) reportUnservedLeader(out *sm.Effects) {
	if t := c.stateOf(c.leader); t.attempts > 0 && !t.confirmed {
		c.reportUnserved(c.leader, out)
	}
}

// reportUnservedFollowers reports the peers other than the leader that did not respond.
func (c *Call) reportUnservedFollowers(out *sm.Effects) {
	for i := range c.peerStates {
		if t := &c.peerStates[i]; i != c.leader && t.failed && (t.attempts > 0 || !t.triedAsReplica) {
			c.reportUnserved(i, out)
		}
	}
}

func (c *Call) reportUnserved(i int, out *sm.Effects) {
	reportFact(ports.Fact{
		Kind: ports.FactUnserved, Region: c.region.RegionVersion, Key: c.region.Range.Start, Peer: c.region.Peers[i],
	}, out)
}
