package route

import (
	"slices"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// deadlineTimer is a cache's timer for the earliest deadline of its pending lookups.
type deadlineTimer struct {
	// gen is the generation of the timer, 0 if none is set.
	gen uint32
	at  ports.Instant
}

// arm ensures that the timer fires at or before the deadline.
func (a *deadlineTimer) arm(env *sm.Env, deadline ports.Instant, out *sm.Effects) {
	if a.gen != 0 && a.at <= deadline {
		return
	}
	tok := env.Token()
	a.gen, a.at = tok.Gen, deadline
	out.Arm(tok, deadline, "")
}

// fired reports whether a timer event belongs to this timer. If so, the timer is no longer set.
func (a *deadlineTimer) fired(ev *ports.Event) bool {
	if a.gen == 0 || ev.Tok.Gen != a.gen {
		return false
	}
	a.gen = 0
	return true
}

func (a *deadlineTimer) fingerprint(h *sm.Hash) {
	h.Gen(a.gen)
	h.Instant(a.at)
}

// copyAsk returns a deep copy of a lookup.
func copyAsk(ask *ports.Ask) ports.Ask {
	c := *ask
	c.Key, c.Until = slices.Clone(ask.Key), slices.Clone(ask.Until)
	return c
}
