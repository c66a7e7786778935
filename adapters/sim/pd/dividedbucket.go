package pd

import (
	"math"
	"slices"
	"time"

	"github.com/tikvx/tikvx/ports"
)

// dividedBucket is the token bucket of a resource group in which each client has a slot with a part of the tokens and
// of the fill rate (PD: pkg/mcs/resourcemanager/server/token_buckets.go, v8.5.7 and master).
type dividedBucket struct {
	// begun: a client has asked. changed: the settings have changed, and debts have not been cancelled since.
	begun, changed bool
	// tokens were left at the instant at. Below 0, future ones were granted.
	tokens float64
	at     ports.Instant
	// returned are tokens that slots could not keep, or that the service limit has held back. They are divided again.
	returned float64
	slots    []*slot
	// requested is the sum of the slots' requests; 0 makes them equal. expired is when expired slots were last deleted.
	// Both belong to QuotaByRequests.
	requested float64
	expired   ports.Instant
	// demands belong to QuotaByDemand. They outlive slots.
	demands map[uint64]*demand
}

// slot is a client's part of a bucket. Its rate and burst limit are whole numbers.
type slot struct {
	client                         uint64
	asked                          ports.Instant
	rate, burst, tokens, requested float64
}

// grant answers a request. Reported consumption has no influence on that.
func (b *dividedBucket) grant(
	now ports.Instant, rule QuotaRule, quota *ports.ResourceGroup, req *ports.TokenRequest,
) ports.TokenGrant {
	fresh := b.refill(now, quota)
	own := b.admit(now, rule, req)
	switch {
	case quota.BurstLimit == 0:
		for _, s := range b.slots {
			s.rate, s.burst = math.Floor(quota.FillRate/float64(len(b.slots))), 0
		}
	case len(b.slots) == 1 || rule == QuotaByRequests && b.requested == 0:
		b.level(quota)
	case rule == QuotaByRequests:
		n := float64(len(b.slots))
		for _, s := range b.slots {
			b.assign(s, quota, (1+1/n-s.requested/b.requested)/n, fresh)
		}
	default:
		for i, rate := range b.ratesByDemand(quota.FillRate) {
			b.assign(b.slots[i], quota, rate/max(quota.FillRate, 1), fresh)
		}
	}
	switch {
	case own == nil:
		return ports.TokenGrant{}
	case own.rate == 0 && rule == QuotaByDemand:
		own.tokens = 0
		return ports.TokenGrant{Over: req.Period}
	}
	own.requested += req.Units
	b.requested += req.Units
	g := own.take(req.Units, req.Period)
	b.tokens -= g.Units
	return g
}

// refill returns the tokens that have come since the last request (updateTokens). A group without a burst limit gets
// none: its clients live on what [slot.take] lends at least.
func (b *dividedBucket) refill(now ports.Instant, quota *ports.ResourceGroup) (fresh float64) {
	before := b.tokens
	switch {
	case quota.BurstLimit == 0:
	case !b.begun:
		b.tokens, before = initialTokens, initialTokens
	default:
		b.tokens = min(b.tokens+b.returned+quota.FillRate*now.Sub(b.at).Seconds(), quota.BurstLimit)
	}
	if !b.begun {
		b.begun, b.expired, b.demands = true, now, map[uint64]*demand{}
	}
	b.at, b.returned = now, 0
	if b.changed && b.tokens <= 0 { // resetLoan
		b.changed, b.tokens, b.requested = false, 0, 0
		for _, s := range b.slots {
			s.tokens = 0
		}
		return 0
	}
	return b.tokens - before
}

// admit returns the client's slot. A request for no tokens deletes it.
func (b *dividedBucket) admit(now ports.Instant, rule QuotaRule, req *ports.TokenRequest) (own *slot) {
	if b.demands[req.Client] == nil {
		b.demands[req.Client] = &demand{at: now}
	}
	b.demands[req.Client].sample(now, req.Units)
	switch i := slices.IndexFunc(b.slots, func(s *slot) bool { return s.client == req.Client }); {
	case i >= 0 && req.Units > 0:
		own = b.slots[i]
		own.asked = now
	case i >= 0:
		b.slots, b.requested = slices.Delete(b.slots, i, i+1), 0
	case req.Units > 0:
		own = &slot{client: req.Client, asked: now}
		b.slots, b.requested = append(b.slots, own), 0
	}
	if rule == QuotaByDemand || now.Sub(b.expired) >= clientExpires {
		b.expired = now
		b.slots = slices.DeleteFunc(b.slots, func(s *slot) bool { return now.Sub(s.asked) >= clientExpires })
	}
	return own
}

// level gives all slots equal parts of the rate, and of the tokens or debts.
func (b *dividedBucket) level(quota *ports.ResourceGroup) {
	n := float64(len(b.slots))
	b.requested = 0
	for _, s := range b.slots {
		s.rate, s.burst = math.Floor(quota.FillRate/n), math.Floor(quota.BurstLimit/n)
		s.tokens, s.requested = b.tokens/n, 0
	}
}

// assign gives a slot a part of the quota and of the fresh tokens, and takes back what exceeds its burst limit.
func (b *dividedBucket) assign(s *slot, quota *ports.ResourceGroup, part, fresh float64) {
	burst := part * quota.BurstLimit
	if excess := s.tokens - burst; burst > 0 && excess > 0 {
		s.tokens = burst
		b.tokens -= excess
		b.returned += excess
	}
	s.tokens += part * fresh
	s.rate, s.burst = math.Floor(part*quota.FillRate+1e-9), math.Floor(burst+1e-9)
}

// ratesByDemand returns the fill rates of the slots. The rate that is left when each has its demand, up to an equal
// part, goes to those that demand more, in proportion; or to all, if none does.
func (b *dividedBucket) ratesByDemand(total float64) []float64 {
	n := len(b.slots)
	rates, unmet := make([]float64, n), make([]float64, n)
	equal, left, allUnmet := total/float64(n), total, 0.0
	for i, s := range b.slots {
		rates[i] = equal
		if d := b.demands[s.client]; d.known {
			rates[i], unmet[i] = min(d.rate, equal), max(d.rate-equal, 0)
		}
		left, allUnmet = left-rates[i], allUnmet+unmet[i]
	}
	for i := range rates {
		if allUnmet > 0 {
			rates[i] += left * unmet[i] / allUnmet
		} else {
			rates[i] += left / float64(n)
		}
	}
	return rates
}

// take grants the slot's tokens, and lends what is missing (assignSlotTokens). A slot whose burst limit is at most its
// rate may owe what a period brings. Another one may first owe twice as much, at twice its rate. Whatever it owes, it
// is lent what half a period brings. Tokens of a slot that had none come over the whole period, however few they are.
func (s *slot) take(units float64, period time.Duration) ports.TokenGrant {
	if s.tokens >= units {
		s.tokens -= units
		return ports.TokenGrant{Units: units}
	}
	speeds := []float64{2, 1}
	if s.burst > 0 && s.burst <= s.rate {
		speeds = speeds[1:]
	}
	granted, credit, seconds := max(s.tokens, 0), 0.0, 0.0
	for _, speed := range speeds {
		rate := speed * s.rate
		credit += rate * period.Seconds()
		room := credit + s.tokens - granted
		switch {
		case room <= 0 || granted >= units || seconds >= period.Seconds():
		case room > units-granted:
			granted, seconds = units, seconds+units/rate
		default:
			lent := min(room, rate*(period.Seconds()-seconds))
			granted, seconds = granted+lent, seconds+lent/rate
		}
	}
	g := ports.TokenGrant{Units: max(granted, min(units, s.rate*period.Seconds()/2)), Over: period}
	if s.tokens > 0 {
		g.Over = min(period, time.Duration(seconds*1000)*time.Millisecond)
	}
	s.tokens -= g.Units
	return g
}

// demand is the moving average of the tokens that a client requests in a second (master: keyspace_manager.go,
// ruTracker). It is known from the second request on.
type demand struct {
	known bool
	rate  float64
	at    ports.Instant
}

// demandHalfLife is the age at which a request has half of its weight.
const demandHalfLife = 5 * time.Second

func (d *demand) sample(now ports.Instant, units float64) {
	seconds := now.Sub(d.at).Seconds()
	d.at = now
	switch weight := math.Exp2(-seconds / demandHalfLife.Seconds()); {
	case seconds <= 0:
	case !d.known:
		d.known, d.rate = true, units/seconds
	default:
		if d.rate = weight*d.rate + (1-weight)*units/seconds; d.rate < 1 {
			d.rate = 0
		}
	}
}
