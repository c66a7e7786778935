package pd

import (
	"math"
	"slices"
	"time"

	"github.com/tikvx/tikvx/ports"
)

// slottedBucket is a resource group's token bucket in which each client has a slot with a share of the tokens and of
// the fill rate (PD: pkg/mcs/resourcemanager/server/token_buckets.go, v8.5.7 and master).
type slottedBucket struct {
	// initialized is set by the first request. settingsChanged is set by a change of the settings and cleared when the
	// debt is reset.
	initialized, settingsChanged bool
	// tokens is the balance at updatedAt. A negative balance means that future tokens were lent.
	tokens    float64
	updatedAt ports.Instant
	// returned counts tokens that exceeded a slot's burst limit or were withheld by the service limit. The next refill
	// redistributes them.
	returned float64
	slots    []*slot
	// requested is the sum of the slots' requested tokens; 0 gives all slots equal shares. lastExpiryCheck is the time at
	// which expired slots were last deleted. Only QuotaByRequests uses these fields.
	requested       float64
	lastExpiryCheck ports.Instant
	// demands holds each client's demand for QuotaByDemand. An entry outlives the client's slot.
	demands map[uint64]*demand
}

// slot is one client's share of a bucket. Its rate and burst limit are whole numbers.
type slot struct {
	client                         uint64
	lastRequest                    ports.Instant
	rate, burst, tokens, requested float64
}

// grant serves a token request. The reported consumption does not affect the grant.
func (b *slottedBucket) grant(
	now ports.Instant, rule QuotaRule, quota *ports.ResourceGroup, req *ports.TokenRequest,
) ports.TokenGrant {
	fresh := b.refill(now, quota)
	own := b.updateSlot(now, rule, req)
	switch {
	case quota.BurstLimit == 0:
		for _, s := range b.slots {
			s.rate, s.burst = math.Floor(quota.FillRate/float64(len(b.slots))), 0
		}
	case len(b.slots) == 1 || rule == QuotaByRequests && b.requested == 0:
		b.divideEqually(quota)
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

// refill adds the tokens that have accrued since the last request and returns their number (updateTokens). A group
// without a burst limit accrues none, so its clients get only the minimum loan of [slot.take].
func (b *slottedBucket) refill(now ports.Instant, quota *ports.ResourceGroup) (fresh float64) {
	before := b.tokens
	switch {
	case quota.BurstLimit == 0:
	case !b.initialized:
		b.tokens, before = initialTokens, initialTokens
	default:
		b.tokens = min(b.tokens+b.returned+float64(quota.FillRate*now.Sub(b.updatedAt).Seconds()), quota.BurstLimit)
	}
	if !b.initialized {
		b.initialized, b.lastExpiryCheck, b.demands = true, now, map[uint64]*demand{}
	}
	b.updatedAt, b.returned = now, 0
	if b.settingsChanged && b.tokens <= 0 { // resetLoan
		b.settingsChanged, b.tokens, b.requested = false, 0, 0
		for _, s := range b.slots {
			s.tokens = 0
		}
		return 0
	}
	return b.tokens - before
}

// updateSlot creates or refreshes the client's slot and returns it. A request for zero tokens deletes the slot and
// returns nil.
func (b *slottedBucket) updateSlot(now ports.Instant, rule QuotaRule, req *ports.TokenRequest) (own *slot) {
	if b.demands[req.Client] == nil {
		b.demands[req.Client] = &demand{sampledAt: now}
	}
	b.demands[req.Client].sample(now, req.Units)
	switch i := slices.IndexFunc(b.slots, func(s *slot) bool { return s.client == req.Client }); {
	case i >= 0 && req.Units > 0:
		own = b.slots[i]
		own.lastRequest = now
	case i >= 0:
		b.slots, b.requested = slices.Delete(b.slots, i, i+1), 0
	case req.Units > 0:
		own = &slot{client: req.Client, lastRequest: now}
		b.slots, b.requested = append(b.slots, own), 0
	}
	if rule == QuotaByDemand || now.Sub(b.lastExpiryCheck) >= slotExpiry {
		b.lastExpiryCheck = now
		b.slots = slices.DeleteFunc(b.slots, func(s *slot) bool { return now.Sub(s.lastRequest) >= slotExpiry })
	}
	return own
}

// divideEqually gives all slots equal shares of the fill rate and of the balance.
func (b *slottedBucket) divideEqually(quota *ports.ResourceGroup) {
	n := float64(len(b.slots))
	b.requested = 0
	for _, s := range b.slots {
		s.rate, s.burst = math.Floor(quota.FillRate/n), math.Floor(quota.BurstLimit/n)
		s.tokens, s.requested = b.tokens/n, 0
	}
}

// assign gives a slot its share of the quota and of the newly accrued tokens. Tokens above the slot's burst limit
// return to the bucket.
func (b *slottedBucket) assign(s *slot, quota *ports.ResourceGroup, share, fresh float64) {
	burst := float64(share * quota.BurstLimit)
	if excess := s.tokens - burst; burst > 0 && excess > 0 {
		s.tokens = burst
		b.tokens -= excess
		b.returned += excess
	}
	s.tokens += float64(share * fresh)
	s.rate, s.burst = math.Floor(float64(share*quota.FillRate)+1e-9), math.Floor(burst+1e-9)
}

// ratesByDemand returns the fill rate of each slot. Each slot first gets its demand, up to an equal share. The
// remaining rate is divided in proportion to unmet demand, or equally if all demand is met.
func (b *slottedBucket) ratesByDemand(total float64) []float64 {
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

// take grants the slot's tokens and lends the shortfall (assignSlotTokens). A slot whose burst limit is at most its
// rate may owe one period's worth of tokens. Any other slot may first owe twice that amount, at twice its rate.
// Regardless of its debt, a slot can borrow half a period's worth. If the slot had no tokens, the grant trickles in
// over the whole period, even if the grant is small.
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
		credit += float64(rate * period.Seconds())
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

// demand is the moving average of the tokens per second that a client requests (master: keyspace_manager.go,
// ruTracker). It is known after the second request.
type demand struct {
	known     bool
	rate      float64
	sampledAt ports.Instant
}

// demandHalfLife is the half-life of a request's weight in the moving average.
const demandHalfLife = 5 * time.Second

func (d *demand) sample(now ports.Instant, units float64) {
	seconds := now.Sub(d.sampledAt).Seconds()
	d.sampledAt = now
	switch weight := decay(seconds / demandHalfLife.Seconds()); {
	case seconds <= 0:
	case !d.known:
		d.known, d.rate = true, units/seconds
	default:
		d.rate = float64(weight*d.rate) + (1-weight)*units/seconds
		if d.rate < 1 {
			d.rate = 0
		}
	}
}

// decay returns the share that remains after a number of half-lives. It sums the exponential series itself, because the
// last bits of math.Exp2 depend on the processor.
func decay(halfLives float64) float64 {
	whole, fraction := math.Modf(halfLives)
	exponent, sum := -fraction*math.Ln2, 1.0
	for term := 18.0; term > 0; term-- { // further terms are below the precision of a float64
		sum = 1 + sum*exponent/term
	}
	return math.Ldexp(sum, -int(whole))
}
