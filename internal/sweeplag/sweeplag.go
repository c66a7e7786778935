// Package sweeplag passes the lag of the sweeps of a client's tables (package app/table) to its metrics.
package sweeplag

import (
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tikvx/tikvx/ports"
)

const (
	// probeInterval is the time after which a writer measures the lag of an index again. probeGap is the shortest time
	// between two such measurements of one client, which may have a table for each tenant.
	probeInterval = 5 * time.Minute
	probeGap      = time.Second
	// keep is the time for which a measurement counts.
	keep = 2 * probeInterval
)

// Set has the latest lag of each index of expiry times. It holds nothing unless it is watched, and is safe for
// concurrent use.
type Set struct {
	watchers atomic.Int32

	mu      sync.Mutex
	byIndex map[string]measurement
	// nextProbe is the instant from which [Set.StartProbe] may report true again, and nextPrune that of the next removal
	// of old measurements.
	nextProbe, nextPrune ports.Instant
}

type measurement struct {
	lag time.Duration
	// at is when lag was measured, and due is when a writer should measure it again. isKnown is false if no attempt has
	// succeeded.
	at, due ports.Instant
	isKnown bool
}

// Of returns the set of the client behind an app.Access.
func Of(access interface{ Shared(any, func() any) any }) *Set {
	type id struct{}
	return access.Shared(id{}, func() any { return &Set{byIndex: map[string]measurement{}} }).(*Set)
}

// Watch makes the set collect measurements until stop is called.
func (s *Set) Watch() (stop func()) {
	s.watchers.Add(1)
	return sync.OnceFunc(func() { s.watchers.Add(-1) })
}

// StartProbe reports whether the caller should measure the lag of an index.
func (s *Set) StartProbe(index string, now ports.Instant) bool {
	if s.watchers.Load() == 0 {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	m := s.byIndex[index]
	if now < m.due || now < s.nextProbe {
		return false
	}
	m.due, s.nextProbe = now.Add(probeInterval), now.Add(probeGap)
	s.store(index, m, now)
	return true
}

// Note records how long the oldest expired record of an index has waited, or 0 if there is none.
func (s *Set) Note(index string, lag time.Duration, now ports.Instant) {
	if s.watchers.Load() == 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.store(index, measurement{lag: lag, at: now, due: now.Add(probeInterval), isKnown: true}, now)
}

func (s *Set) store(index string, m measurement, now ports.Instant) {
	if now >= s.nextPrune {
		maps.DeleteFunc(s.byIndex, func(_ string, old measurement) bool { return now.Sub(old.due) > keep })
		s.nextPrune = now.Add(keep)
	}
	s.byIndex[index] = m
}

// Longest returns the longest lag among the recent measurements, and false if there are none.
func (s *Set) Longest(now ports.Instant) (longest time.Duration, found bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, m := range s.byIndex {
		if m.isKnown && now.Sub(m.at) <= keep {
			longest, found = max(longest, m.lag), true
		}
	}
	return longest, found
}
