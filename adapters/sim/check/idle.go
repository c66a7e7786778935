package check

import (
	"slices"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/ports"
)

// stall is the end of an attempt after which another peer can serve: its store was silent, or did not lead and knew no
// leader.
type stall struct {
	at      ports.Instant
	version ports.RegionVersion
}

// stalls notes how an attempt has ended; f is nil if there was no answer.
func (e *errand) stalls(t *sim.Attempt, f *ports.RegionFault) {
	e.stall = stall{}
	if t.Client.Locating() {
		return // the call may wait for the answer to that question
	}
	if f == nil || f.Kind == ports.FaultNotLeader && f.Leader == (ports.Peer{}) {
		e.stall = stall{t.Client.Now(), t.Header.Region}
	}
}

// breath is how long a call may pause although another peer can serve: an election takes longer.
const breath = 20 * time.Millisecond

// idles reports a call that has paused after such an end, although a voter on a store that serves had not been asked. A
// client that asks PD meanwhile does not pause.
func (m *Stores) idles(a *clientState, e *errand, t *sim.Attempt) {
	s := e.stall
	if s.at == 0 || t.Sent.Sub(s.at) <= breath || s.version != t.Header.Region || a.located >= s.at ||
		t.Client.Locating() {
		return
	}
	r := m.region(t.Header.Region.ID)
	if r == nil || r.RegionVersion != t.Header.Region {
		return
	}
	for _, p := range r.Peers {
		o := a.store(p.Store)
		if !slices.Contains(e.asked, p.Store) && o.offers(p, t) && o.since < s.at {
			m.report(t.Client, "pauses for %v before it asks for region %d again, and has not asked store %d",
				t.Sent.Sub(s.at), r.ID, p.Store)
			return
		}
	}
}
