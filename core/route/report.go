package route

import (
	"time"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// promptTime is how long a request may take before a cancelled call says that it had no
// answer. Calls are also cancelled for reasons that have nothing to do with stores.
const promptTime = 10 * time.Millisecond

// unservedPeers is the number of peers of a region of which the table keeps whether they
// have served.
const unservedPeers = 64

// report tells the region table which peers have not served the call in this round. The call ends with it: without
// this, the next call would make the same attempts, and callers with short deadlines would never get beyond them.
//
// When another peer has named the leader in this round, the leader is not reported. The
// next call then asks it at once, and has its whole time for that: the detour may be the
// reason why there was no time left. PD is asked about the region all the same: a follower
// names its leader before it compares epochs, so the key may belong to another region by now.
func (c *Call) report(out *sm.Effects) {
	if c.region == nil {
		return
	}
	c.reportOthers(out)
	c.reportLeader(out)
	if t := c.at(c.leading); t.attempts > 0 && t.confirmed {
		// Without a peer the fact marks none.
		learn(ports.Fact{Kind: ports.FactUnserved, Region: c.region.RegionVersion, Key: c.region.Range.Start}, out)
	}
}

// reportLeader reports the leader if it has not served the call. A read that a replica has served then reports it too:
// nothing else tells the next reads, and the table, that another peer may lead.
func (c *Call) reportLeader(out *sm.Effects) {
	if t := c.at(c.leading); t.attempts > 0 && !t.confirmed {
		c.learnUnserved(c.leading, out)
	}
}

// reportOthers reports the peers that gave no answer, without the leader.
func (c *Call) reportOthers(out *sm.Effects) {
	for i := range c.tries {
		if t := &c.tries[i]; i != c.leading && t.failed && (t.attempts > 0 || !t.read) {
			c.learnUnserved(i, out)
		}
	}
}

func (c *Call) learnUnserved(i int, out *sm.Effects) {
	learn(ports.Fact{
		Kind: ports.FactUnserved, Region: c.region.RegionVersion, Key: c.region.Range.Start, Peer: c.region.Peers[i],
	}, out)
}
