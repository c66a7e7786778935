package limit

import (
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// group is a resource group with its tokens.
//
//	unknown ──settings──▶ limited ◀── quota or none ──▶ free
//	   ▲  └──────────────no such group──▶ missing
//	   └───────── a claim, after Period ─────┘
//
// After the first settings, each grant says whether the group is limited: the service limit of a keyspace also holds
// for groups without a quota. PD grants tokens for use at once, or evenly during a time. While PD does not answer,
// tokens go on to come at the last known rate, as those of PD's own client do in its degraded mode.
type group struct {
	name  string
	state groupState
	// quota are the settings, which were last asked for at the instant read. reading: the question is for them.
	quota   ports.ResourceGroup
	read    ports.Instant
	reading bool
	// question and timer are the generations that are awaited, 0 if none; wake is the instant of the timer.
	question, timer uint32
	wake            ports.Instant
	// tokens were left at the instant at, and rate more come in a second, until an instant.
	tokens, rate float64
	at, until    ports.Instant
	demand
	// silent: PD has not answered the last question. asked is when tokens were last requested.
	silent bool
	asked  ports.Instant
	// queue are the claims that wait, in the order in which they came.
	queue []claim
	// used was not reported yet, sent is in the report under way.
	used, sent ports.Consumption
	// last is when the group was last used.
	last      ports.Instant
	penalties penalties
}

type groupState uint8

const (
	groupUnknown groupState = iota
	groupLimited
	groupFree
	groupMissing
)

// claim is what one request waits for.
type claim struct {
	waiter   ports.Waiter
	units    float64
	deadline ports.Instant
}

func (p *group) idle() bool {
	return len(p.queue) == 0 && p.question == 0 && p.used == ports.Consumption{}
}

func (p *group) claim(now ports.Instant, c claim) {
	if p.state == groupMissing && now >= p.read.Add(Period) {
		p.state = groupUnknown
	}
	p.queue = append(p.queue, c)
}

// spend takes what was not paid before.
func (p *group) spend(now ports.Instant, s *Spent) {
	if p.state == groupMissing {
		return
	}
	p.refill(now)
	p.used.Add(&s.Used)
	p.lately += s.Used.Units()
	p.tokens -= s.Used.Units() - s.Paid
}

// withdraw removes the claims of an operation that has ended, and reports whether it had any.
func (p *group) withdraw(op uint64) bool {
	n := len(p.queue)
	p.queue = slices.DeleteFunc(p.queue, func(c claim) bool { return c.waiter.Op == op })
	return len(p.queue) < n
}

// refill adds the tokens that have come. Those of a grant end with its time. While PD owes an answer, they go on at the
// steady rate, up to what a period brings.
func (p *group) refill(now ports.Instant) {
	if end := min(now, p.until); end > p.at {
		p.tokens += p.rate * end.Sub(p.at).Seconds()
		p.at = end
	}
	if now > p.at && (p.silent || p.question != 0 && p.rate > 0) {
		most := max(p.steady()*Period.Seconds(), p.first()) - p.tokens
		p.tokens += max(min(p.steady()*now.Sub(p.at).Seconds(), most), 0)
	}
	p.at = max(p.at, now)
}

// steady returns how many tokens come in a second while PD does not answer: as many as before, but not more than the
// whole group gets.
func (p *group) steady() float64 {
	if p.rate == 0 {
		return p.quota.FillRate
	}
	return min(p.rate, p.quota.FillRate)
}

// coming returns the tokens of the last grant that have not come yet.
func (p *group) coming(now ports.Instant) float64 { return p.rate * max(p.until.Sub(now).Seconds(), 0) }

// queued returns what all claims need.
func (p *group) queued() (units float64) {
	for i := range p.queue {
		units += p.queue[i].units
	}
	return units
}

// first returns what the first claim needs.
func (p *group) first() float64 {
	if len(p.queue) == 0 {
		return 0
	}
	return p.queue[0].units
}

// serve answers claims in their order as far as there are tokens, and those at once that will not get any in time.
func (p *group) serve(now ports.Instant, out *sm.Effects) {
	p.refill(now)
	served := 0
	for served < len(p.queue) && p.serves(&p.queue[served]) {
		out.Tell(p.queue[served].waiter, ports.Cause{})
		served++
	}
	p.queue = slices.Delete(p.queue, 0, served)
	p.starved = p.starved || len(p.queue) > 0
	missing, settled := -p.tokens, len(p.queue) > 0 && p.settled(now)
	p.queue = slices.DeleteFunc(p.queue, func(c claim) bool {
		cause := ports.Cause{Kind: ports.CauseTimeout}
		switch {
		case p.state == groupMissing:
			cause = ports.Cause{
				Kind: ports.CauseNotFound, Text: "PD knows no resource group " + strconv.Quote(p.name),
			}
		case now < c.deadline && (!settled || now.Add(p.after(now, missing+c.units)) <= c.deadline):
			missing += c.units
			return false
		}
		p.rejected = max(p.rejected, c.units)
		out.Tell(c.waiter, cause)
		return true
	})
}

// serves takes the tokens of the first claim, if that can go on.
func (p *group) serves(c *claim) bool {
	switch {
	case p.state == groupFree || p.state == groupUnknown && p.silent:
		return true
	case p.state == groupLimited && p.tokens >= c.units:
		p.tokens -= c.units
		return true
	}
	return false
}

// after returns in which time so many tokens will come.
func (p *group) after(now ports.Instant, units float64) time.Duration {
	seconds, rate := 0.0, p.rate
	if coming := p.coming(now); units > coming {
		seconds, units, rate = max(p.until.Sub(now).Seconds(), 0), units-coming, p.steady()
		if p.scarce() && !p.silent { // such a grant comes after each interval
			rate = max(rate, min(p.granted/interval.Seconds(), p.quota.FillRate))
		}
	}
	if units > 0 {
		seconds += units / rate
	}
	if seconds > math.MaxInt32 { // also without any rate
		return math.MaxInt32 * time.Second
	}
	return time.Duration(seconds*float64(time.Second)) + time.Microsecond
}

// ask asks PD for what is due: the settings of the group, or tokens, with a report of what was used.
func (p *group) ask(env *sm.Env, now ports.Instant, client uint64, out *sm.Effects) {
	tokens := p.tokensDue(now)
	if !tokens && !p.settingsDue(now) {
		return
	}
	req := &ports.AdminRequest{Kind: ports.AdminResourceGroup, Keyspace: ports.NullKeyspace, Name: p.name}
	if k := env.Codec.Keyspace; k != nil {
		req.Keyspace = k.ID
	}
	if tokens {
		req.Kind = ports.AdminAcquireTokens
		p.sent, p.used = p.used, ports.Consumption{}
		if p.wants = p.wanted(now); p.resting(now) {
			// PD may forget the debts of a slot that it deletes, so lent tokens that were not used must not be kept.
			p.tokens, p.rate = min(p.supply(now), p.reserve()), 0
		}
		p.asked, p.slot = now, p.slot || p.wants > 0
		req.Tokens = ports.TokenRequest{Client: client, Units: p.wants, Period: Period, Used: p.sent}
	} else {
		p.read = now
	}
	tok := env.Token()
	p.question, p.reading = tok.Gen, !tokens
	out.Administer(tok, req, now.Add(env.Knobs.PDTimeout))
}

// arm sets the timer for the first claim that can be answered without PD, or for the next request of tokens.
func (p *group) arm(env *sm.Env, now ports.Instant, out *sm.Effects) {
	at := p.nextRequest(now)
	for i := range p.queue {
		at = min(at, p.queue[i].deadline)
	}
	missing := p.first() - p.tokens
	if len(p.queue) > 0 && (p.silent || p.rate > 0 && (p.question != 0 || missing <= p.coming(now))) {
		at = min(at, now.Add(p.after(now, missing)))
	}
	if at == ports.Never || p.timer != 0 && p.wake <= at {
		return
	}
	tok := env.Token()
	p.timer, p.wake = tok.Gen, at
	out.Arm(tok, at, "")
}

// awaits takes a timer or PD's answer. It returns false for those of others.
func (p *group) awaits(ev *ports.Event) bool {
	switch {
	case ev.Kind == ports.EventTimer && ev.Tok.Gen == p.timer && p.timer != 0:
		p.timer = 0
		return true
	case ev.Kind == ports.EventTimer || ev.Tok.Gen != p.question || p.question == 0:
		return false
	}
	p.refill(ev.Now)
	p.question = 0
	switch {
	case ev.Kind == ports.EventRefused && ev.Cause.Kind == ports.CauseUnimplemented:
		p.state, p.silent = groupFree, false // a PD without resource groups
		p.used, p.sent, p.slot = ports.Consumption{}, ports.Consumption{}, false
	case ev.Kind == ports.EventRefused || ev.Admin == nil || ev.Admin.Refusal == ports.AdminRefusedOther:
		if !p.reading || p.state == groupUnknown { // else the last settings do
			p.onSilence()
		}
	case p.reading:
		p.onSettings(ev.Admin)
	default:
		p.silent = false
		p.onTokens(ev.Now, ev.Admin)
	}
	return true
}

// onSilence keeps what was not reported for the next report. It counts twice if only the answer was lost.
func (p *group) onSilence() {
	p.silent = true
	p.used.Add(&p.sent)
	p.sent = ports.Consumption{}
}

// onSettings takes the settings. If they have changed, the last grant says nothing about the next one.
func (p *group) onSettings(a *ports.AdminReply) {
	found := a.Refusal == ports.AdminAccepted
	if found && p.quota != a.Resources {
		p.quota, p.lent, p.granted = a.Resources, false, p.wants
	}
	if p.state != groupUnknown {
		return
	}
	switch p.silent = false; {
	case !found:
		p.state, p.used = groupMissing, ports.Consumption{}
	case p.quota.BurstLimit < 0:
		p.state = groupFree
	default:
		p.state, p.tokens = groupLimited, min(p.tokens, 0)
	}
}

// onTokens takes new tokens, and those of the last grant that have not come yet. A group that was deleted has the quota
// of the default group, which has none.
func (p *group) onTokens(now ports.Instant, a *ports.AdminReply) {
	grant, coming := &a.Tokens, p.coming(now)
	p.sent, p.rate, p.until = ports.Consumption{}, 0, now
	p.onGrant(grant)
	switch {
	case a.Refusal != ports.AdminAccepted || grant.Unlimited:
		p.state, p.tokens = groupFree, 0
	case p.state == groupFree: // it is limited now, by settings that are read at once
		p.state, p.tokens, p.read = groupLimited, 0, now.Add(-settingsAge)
	case grant.Over > 0:
		p.rate, p.until = (grant.Units+coming)/grant.Over.Seconds(), now.Add(grant.Over)
	default:
		p.tokens += grant.Units + coming
	}
}

func (p *group) fingerprint(h *sm.Hash) {
	h.Text(p.name)
	h.Uint(uint64(p.state))
	h.Text(p.quota.Name)
	for _, f := range [...]float64{p.quota.FillRate, p.quota.BurstLimit, p.tokens, p.rate} {
		h.Uint(math.Float64bits(f))
	}
	h.Gen(p.question)
	h.Gen(p.timer)
	for _, at := range [...]ports.Instant{p.wake, p.at, p.until, p.asked, p.read, p.last} {
		h.Instant(at)
	}
	h.Uint(uint64(p.quota.Priority))
	p.demand.fingerprint(h)
	p.penalties.fingerprint(h)
	h.Bool(p.reading)
	h.Bool(p.silent)
	h.Int(len(p.queue))
	for i := range p.queue {
		h.Waiter(p.queue[i].waiter)
		h.Uint(math.Float64bits(p.queue[i].units))
		h.Instant(p.queue[i].deadline)
	}
	h.Consumption(&p.used)
	h.Consumption(&p.sent)
}
