package pd

import (
	"time"

	"github.com/tikvx/tikvx/adapters/sim/choose"
	"github.com/tikvx/tikvx/ports"
)

// Down returns why PD does not answer, [ports.CauseNone] when it does.
func (d *Driver) Down() ports.CauseKind {
	switch {
	case d.silent:
		return ports.CauseTimeout
	case d.refusing:
		return ports.CauseConnection
	}
	return ports.CauseNone
}

// Serves reports whether PD answers.
func (d *Driver) Serves() bool { return !d.silent && !d.refusing }

// Silence lets PD answer nothing for a time, or, when it is [ports.Forever], until [Driver.Resume].
func (d *Driver) Silence(length time.Duration) {
	d.Count(choose.FaultSilentPD)
	d.silent = true
	d.endAfter(length, &d.outage, d.serve)
}

// Restart lets PD refuse everything for a time, or, when it is [ports.Forever], until [Driver.Resume].
func (d *Driver) Restart(length time.Duration) {
	d.Count(choose.FaultRestartPD)
	d.refusing = true
	d.endAfter(length, &d.outage, d.serve)
}

// endAfter ends a condition after a time, unless it has begun anew by then.
func (d *Driver) endAfter(length time.Duration, count *uint64, end func()) {
	*count++
	own := *count
	if length == ports.Forever {
		return
	}
	d.After(d.Now().Add(length), func() {
		if *count == own {
			end()
		}
	})
}

// Resume ends an outage of PD, and the lag of its followers.
func (d *Driver) Resume() {
	d.serve()
	d.lagging = nil
}

func (d *Driver) serve() {
	if d.refusing {
		d.succeed()
	}
	if d.silent || d.refusing {
		d.Hear()
	}
	d.silent, d.refusing = false, false
}

// Lag stops the updates of PD's followers for a time, or, when it is [ports.Forever], until [Driver.Resume]. They
// answer with their old state, unless a request asks for fresh answers (pkg/syncer/client.go).
func (d *Driver) Lag(length time.Duration) {
	d.Count(choose.FaultLagPD)
	if d.lagging == nil {
		known := d.known[len(d.known)-1]
		d.lagging = &known
	}
	d.endAfter(length, &d.lag, func() { d.lagging = nil })
}
