package limit

import (
	"math"
	"time"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// This file decides when a group asks PD, and for how many tokens. It rests on these rules of PD
// (pkg/mcs/resourcemanager/server/token_buckets.go):
//
//   - Each client that asks for tokens has a slot with a share of the fill rate, until it asks for none or has not
//     asked for ten minutes.
//   - The share depends on what the client asks for, not on what it reports as used. PD 8.5 gives less to a client that
//     has asked for more than the others, and PD's master branch to one that asks for less than an equal part.
//   - Tokens that a slot does not have are lent. They come over the whole Period, however few they are: a client gets
//     its share only if it asks for much more than it is using.
//   - However much a slot owes, it is lent what its share brings in half a Period. So a client that asks after each
//     half Period gets its share, and one that asks more often gets more than that.

const (
	// Period is for how long tokens are asked for at a time, and how often consumption is reported (PD's client:
	// defaultTargetPeriod).
	Period = 5 * time.Second
	// interval is the time between two requests while PD lends tokens.
	interval = Period / 2
	// ahead is how early tokens are asked for (trickleReserveDuration).
	ahead = Period / 4
	// growth is by how much more is asked for than was used, so that use can grow.
	growth = 1.25
	// reservePart of the fill rate, up to maxReserve tokens, is what a client holds at least while it uses a group, and
	// at most afterwards.
	reservePart, maxReserve = 0.1, 200
	// While claims wait although PD has lent all that was asked for, the client asks for rampFactor times as much after
	// rampTime. A client that makes a single call thus takes few tokens, and a busy one has its share within a second.
	rampFactor, rampTime = 4, 100 * time.Millisecond
	// surplus is by how much more a client asks for than PD has been able to grant. With that it asks for about as
	// much in a second as PD's own client does, and so gets the same share.
	surplus = 1.5
	// settingsAge is how often the settings of a group in use are read.
	settingsAge = 2 * Period
	// restTime is how long a client keeps its share without using it. Calls that come more rarely start from the
	// reserve, and wait for PD if they need more.
	restTime = time.Minute
	// silence is how long PD is left alone after it has not answered.
	silence = time.Second
)

// demand is what a client needs of a group, and what became of its last request for tokens.
type demand struct {
	// pace is how many units are used in a second, lately how many since the last measurement.
	pace, lately float64
	// wants is what was asked for and granted the answer. lent: those tokens come over the whole Period.
	wants, granted float64
	lent           bool
	// starved: a claim has had to wait since the last grant. rejected is the largest one that got no tokens.
	starved  bool
	rejected float64
	// slot: PD may keep a share for the client. closed: the client needs no more tokens.
	slot, closed bool
}

// need returns how many units are used in a second.
func (d *demand) need() float64 { return max(d.pace, d.lately) }

// measure is called every second.
func (d *demand) measure() { d.pace, d.lately = (d.pace+d.lately)/2, 0 }

// scarce reports whether PD has granted less than was asked for, apart from rounding.
func (d *demand) scarce() bool { return d.granted < d.wants*0.999 }

// paced reports whether requests have to keep the interval.
func (d *demand) paced() bool { return d.lent || d.scarce() }

func (d *demand) onGrant(g *ports.TokenGrant) {
	d.granted, d.lent, d.slot = g.Units, g.Over >= Period, d.wants > 0
	d.starved, d.rejected = false, 0
}

func (d *demand) fingerprint(h *sm.Hash) {
	for _, f := range [...]float64{d.pace, d.lately, d.wants, d.granted, d.rejected} {
		h.Uint(math.Float64bits(f))
	}
	for _, b := range [...]bool{d.lent, d.starved, d.slot, d.closed} {
		h.Bool(b)
	}
}

// supply returns the tokens that are there or will come without another request.
func (p *group) supply(now ports.Instant) float64 { return p.tokens + p.coming(now) }

func (p *group) reserve() float64 { return min(reservePart*p.quota.FillRate, maxReserve) }

// resting reports whether the client needs no tokens, so that its share should go to the others: it is closed, or it
// has not used the group for restTime and has no debts.
func (p *group) resting(now ports.Instant) bool {
	return p.closed || p.state == groupFree || len(p.queue) == 0 && now >= p.last.Add(restTime) && p.supply(now) >= 0
}

// wanted returns how many tokens to ask for.
func (p *group) wanted(now ports.Instant) float64 {
	if p.resting(now) {
		return 0
	}
	queued, supply := p.queued(), p.supply(now)
	if p.starved && p.scarce() {
		// Clients that are short of tokens ask for the same amount, whatever their queues hold. It is at least what the
		// group gets in a second, so that a small share grows quickly.
		return max(max(surplus*p.granted, p.quota.FillRate)-max(p.tokens-queued-p.rejected, 0), 0)
	}
	units := max(growth*p.need()*Period.Seconds(), p.reserve())
	if p.starved && p.lent {
		units = max(units, min(supply+rampFactor*p.wants, growth*p.quota.FillRate*Period.Seconds()))
	}
	return max(units+queued-supply, 0)
}

// ramping reports whether the next request need not keep the interval. Each such request is larger than the one before,
// and the tokens that come count against it, so there are few of them.
func (p *group) ramping(now ports.Instant) bool {
	return !p.scarce() && len(p.queue) > 0 && p.wanted(now) > p.wants
}

// settled reports whether no answer of PD is about to change how fast tokens come.
func (p *group) settled(now ports.Instant) bool {
	return p.question == 0 && p.state == groupLimited && !p.settingsDue(now) &&
		(p.silent || p.paced() && now < p.asked.Add(interval) && !p.ramping(now))
}

// tokensDue reports whether tokens have to be requested now, or use reported.
func (p *group) tokensDue(now ports.Instant) bool {
	since, unreported := now.Sub(p.asked), p.used != ports.Consumption{}
	switch {
	case p.question != 0 || p.state == groupUnknown || p.state == groupMissing:
		return false
	case p.closed:
		return (p.slot || unreported) && !p.silent
	case p.resting(now):
		return (p.slot || unreported) && since >= Period
	case p.silent && since < silence:
		return false
	case p.paced() && since < interval:
		return since >= rampTime && p.ramping(now)
	}
	return p.starved && p.paced() || p.supply(now) < p.queued()+p.need()*ahead.Seconds() ||
		(unreported || p.silent) && since >= Period
}

// nextRequest returns when the passing of time makes a request of a starved client due. Other requests can wait for the
// next sweep.
func (p *group) nextRequest(now ports.Instant) ports.Instant {
	if p.question != 0 || p.state != groupLimited || !p.starved || !p.paced() {
		return ports.Never
	}
	if at := p.asked.Add(rampTime); now < at && p.ramping(now) {
		return at
	}
	if at := p.asked.Add(interval); now < at {
		return at
	}
	return ports.Never
}

// settingsDue reports whether the settings have to be read now.
func (p *group) settingsDue(now ports.Instant) bool {
	switch {
	case p.question != 0 || p.closed || p.state == groupMissing:
		return false
	case p.state == groupUnknown:
		return !p.silent || now >= p.read.Add(silence)
	}
	return !p.silent && now >= p.read.Add(settingsAge) && now < p.last.Add(Period)
}
