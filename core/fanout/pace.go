package fanout

import (
	"time"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// Pace is an adaptive concurrency limit (AIMD) for an [Engine]'s requests. The limit starts low, grows by one with each
// fast response, and is halved when a store is busy or responds much more slowly than before. Sending 128 requests of a
// large transaction at once has overloaded clusters. The zero Pace starts at [FirstPace].
type Pace struct {
	limit int
	// usualLatency is the baseline for slow responses. It moves only a little towards each faster response, so that a few
	// fast responses from one store do not make all other stores look slow. The baseline doubles whenever the limit is
	// halved.
	usualLatency time.Duration
	// halvedAt is when the limit was last halved. Requests sent earlier cannot halve it again.
	halvedAt ports.Instant
}

const (
	// FirstPace is the initial limit, and minPace the minimum. A command with fewer requests is not limited, and reveals
	// nothing about the stores' capacity.
	FirstPace = 16
	minPace   = 4
	// A response is slow if it takes more than slowFactor times the usual latency, and more than minSlowLatency.
	slowFactor     = 4
	minSlowLatency = 50 * time.Millisecond
	// Each response that is not slow moves usualLatency toward its own latency, by 1/latencySmoothing of the gap.
	latencySmoothing = 16
)

// Limit returns the maximum number of requests in flight.
func (p *Pace) Limit() int {
	if p.limit == 0 {
		return FirstPace
	}
	return p.limit
}

// Answered updates the limit when a request ends. inFlight is the number of requests in flight, including this one.
// busy means that the store returned ServerIsBusy or did not respond.
func (p *Pace) Answered(sent, now ports.Instant, busy bool, inFlight int) {
	if inFlight < min(p.Limit(), minPace+1) {
		return
	}
	latency := now.Sub(sent)
	if !busy && p.usualLatency == 0 {
		p.usualLatency = latency
	} else if !busy && latency < p.usualLatency {
		p.usualLatency -= (p.usualLatency - latency) / latencySmoothing
	}
	switch slow := latency > minSlowLatency && latency > slowFactor*p.usualLatency; {
	case !busy && !slow:
		if inFlight >= p.Limit() {
			p.limit = p.Limit() + 1
		}
	case sent >= p.halvedAt:
		p.limit, p.halvedAt = max(inFlight/2, minPace), now
		p.usualLatency = max(2*p.usualLatency, minSlowLatency/slowFactor)
	}
}

// Fingerprint implements part of [sm.Machine].
func (p *Pace) Fingerprint(h *sm.Hash) {
	h.Int(p.limit)
	h.Int(int(p.usualLatency))
	h.Instant(p.halvedAt)
}
