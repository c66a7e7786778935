package proptest

import (
	"slices"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/ports"
)

// maxOutage is the longest outage. It is much shorter than defaultTimeout, so calls with that timeout outlast it.
const maxOutage = 40 * time.Second

// outages are the steps that make a store, PD or a connection unavailable for some time, while the script continues.
// Outages can overlap.
var outages = []call{
	{"cluster", "crash", "nu"}, {"cluster", "hang", "nu"}, {"cluster", "isolate", "nu"}, {"cluster", "overload", "nu"},
	{"cluster", "disconnect", "nu"}, {"cluster", "silence-pd", "u"}, {"cluster", "refuse-pd", "u"},
}

// isOutage reports whether a step begins an outage.
func (s *step) isOutage() bool {
	return s.who == "cluster" && slices.ContainsFunc(outages, func(c call) bool { return c.verb == s.verb })
}

// outage starts an outage and schedules its end.
func (p *player) outage(s *step) {
	id := ports.StoreID(1 + s.at%len(p.w.Stores()))
	var end func(ports.StoreID)
	switch s.verb {
	case "crash":
		p.w.Crash(id)
		end = func(id ports.StoreID) { p.w.Restart(id, "") }
	case "hang":
		p.w.Hang(id)
		end = p.w.Resume
	case "isolate":
		p.w.Isolate(id)
		end = p.w.Rejoin
	case "overload":
		p.w.Overload(id)
		end = p.w.Relieve
	case "disconnect":
		for _, c := range p.processes {
			p.w.Disconnect(c, id, sim.BothWays, s.within)
		}
		return
	case "silence-pd":
		p.w.SilencePD(s.within)
		return
	case "refuse-pd":
		p.w.RestartPD(s.within)
		return
	}
	p.w.After(p.w.Now().Add(s.within), func() { end(id) })
}
