package run

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/tikvx/tikvx/app/lease"
	"github.com/tikvx/tikvx/tests/simrun/verdict"
)

const (
	// electionTTLs is the number of TTLs within which some candidate must lead, if one is healthy.
	electionTTLs = 3
	// warningInterval is the longest time for which a failing campaign may be silent.
	warningInterval = time.Minute
)

// leaseProgress checks that an election makes progress, or else warns.
type leaseProgress struct {
	// history gets the violations.
	history   *leaseHistory
	campaigns []*campaignLog
	// ended is when the candidates were stopped.
	ended time.Time
}

// tenure is one run of a leader's function. ended is zero while it runs.
type tenure struct {
	began, ended time.Time
	cause        error
}

// campaignLog is the record of one candidate, and the log handler of its client.
type campaignLog struct {
	began   time.Time
	tenures []*tenure
	// healthy is set if an acquisition or renewal takes the candidate less than a quarter of the TTL.
	healthy bool

	mu sync.Mutex
	// warnings has the times of the warnings that are about a lease and have a cause.
	warnings []time.Time
}

// Enabled implements [slog.Handler].
func (*campaignLog) Enabled(_ context.Context, level slog.Level) bool { return level >= slog.LevelWarn }

// WithAttrs implements [slog.Handler].
func (c *campaignLog) WithAttrs([]slog.Attr) slog.Handler { return c }

// WithGroup implements [slog.Handler].
func (c *campaignLog) WithGroup(string) slog.Handler { return c }

// Handle implements [slog.Handler].
func (c *campaignLog) Handle(_ context.Context, r slog.Record) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for a := range r.Attrs {
		if a.Key == "error" && strings.Contains(r.Message, "lease") {
			c.warnings = append(c.warnings, r.Time)
		}
	}
	return nil
}

func (c *campaignLog) warningTimes() []time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.warnings)
}

func (p *leaseProgress) hasLeader() bool {
	return slices.ContainsFunc(p.history.tenures, func(l *lease.Lease) bool { return l.Context().Err() == nil })
}

// check checks that a healthy holder keeps its lease, and that each loss is logged. It also checks that a time without
// a leader is short if a candidate is healthy, and has a warning each minute while campaigns fail. They do not fail
// while they wait for the record of a lost lease, which can stay live for a TTL.
func (p *leaseProgress) check() {
	var led, explained []tenure
	healthySince := p.ended
	for i, c := range p.campaigns {
		warnings := c.warningTimes()
		for _, t := range c.tenures {
			led = append(led, *t)
			if !errors.Is(t.cause, lease.ErrLost) {
				continue
			}
			explained = append(explained, tenure{began: t.ended, ended: t.ended.Add(p.history.ttl)})
			switch {
			case c.healthy:
				p.history.failf(verdict.HealthyHolder, "candidate %d is healthy, and has lost its lease: %v", i+1, t.cause)
			case !slices.ContainsFunc(warnings, t.ended.Equal):
				p.history.failf(verdict.LeaseWarnings, "candidate %d has lost its lease without a warning: %v", i+1, t.cause)
			}
		}
		for _, at := range warnings {
			explained = append(explained, tenure{began: at, ended: at})
		}
		if c.healthy && c.began.Before(healthySince) {
			healthySince = c.began
		}
	}
	if gap := p.longestGap(led, healthySince); gap > electionTTLs*p.history.ttl {
		p.history.failf(verdict.ElectionsEnd, "no leader for %v, although a candidate is healthy", gap)
	}
	if gap := p.longestGap(append(explained, led...), p.campaigns[0].began); gap > warningInterval {
		p.history.failf(verdict.LeaseWarnings, "no leader and no warning for %v", gap)
	}
}

// longestGap returns the longest time between from and the end of the run that no period covers.
func (p *leaseProgress) longestGap(periods []tenure, from time.Time) (longest time.Duration) {
	slices.SortFunc(periods, func(a, b tenure) int { return a.began.Compare(b.began) })
	for _, t := range periods {
		if t.began.Before(p.ended) && t.ended.After(from) {
			longest, from = max(longest, t.began.Sub(from)), t.ended
		}
	}
	return max(longest, p.ended.Sub(from))
}
