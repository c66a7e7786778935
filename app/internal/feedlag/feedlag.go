// Package feedlag passes the positions of a client's feeds (package app/feed) to its watches and metrics.
package feedlag

import (
	"context"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tikvx/tikvx/ports"
)

// Progress is how far one run of a feed has come. It is safe for concurrent use.
type Progress struct {
	through atomic.Uint64
	movedAt atomic.Int64
	dueAt   atomic.Int64
	// failedAt is 0 unless the run has ended with an error.
	failedAt atomic.Int64
}

// Move records a step, after which all changes up to through are applied.
func (p *Progress) Move(through ports.Timestamp, now ports.Instant) {
	p.through.Store(max(p.through.Load(), uint64(through)))
	p.movedAt.Store(int64(now))
}

// Through returns the timestamp up to which all changes are applied.
func (p *Progress) Through() ports.Timestamp { return ports.Timestamp(p.through.Load()) }

// SetDue records when the first attempt at a step must end, or 0 once it has ended.
func (p *Progress) SetDue(at ports.Instant) { p.dueAt.Store(int64(at)) }

// IsMoving reports whether the last step has ended within the timeout before now, or the next one still has time.
func (p *Progress) IsMoving(now ports.Instant, timeout time.Duration) bool {
	return now < ports.Instant(p.dueAt.Load()) || now.Sub(ports.Instant(p.movedAt.Load())) <= timeout
}

// Fail marks a run that has ended with an error. It stays in its [Set] for keepFailed.
func (p *Progress) Fail(now ports.Instant) { p.failedAt.Store(max(int64(now), 1)) }

// keepFailed covers the pause between the runs of a feed that keeps failing. Later, another process may have the feed.
const keepFailed = 10 * time.Minute

type contextKey struct{}

// With returns the context for the watch of a feed.
func With(ctx context.Context, p *Progress) context.Context {
	return context.WithValue(ctx, contextKey{}, p)
}

// Of returns the progress of the feed to which a watch with this context belongs, or nil.
func Of(ctx context.Context) *Progress {
	p, _ := ctx.Value(contextKey{}).(*Progress)
	return p
}

// Set has the runs of a client's feeds. The zero value is empty. It is safe for concurrent use.
type Set struct {
	mu sync.Mutex
	// keys maps each run to the key of its feed.
	keys map[*Progress]string
}

// Add adds a run of the feed with this key, in place of its failed runs.
func (s *Set) Add(key []byte, p *Progress) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.removeFailed(key)
	if s.keys == nil {
		s.keys = map[*Progress]string{}
	}
	s.keys[p] = string(key)
}

// Remove removes a run, and the failed runs of the feed with this key. p may be nil.
func (s *Set) Remove(key []byte, p *Progress) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.removeFailed(key)
	delete(s.keys, p)
}

func (s *Set) removeFailed(key []byte) {
	maps.DeleteFunc(s.keys, func(p *Progress, k string) bool { return k == string(key) && p.failedAt.Load() != 0 })
}

// Oldest returns the lowest position of all runs, or 0 if there is none.
func (s *Set) Oldest(now ports.Instant) (oldest ports.Timestamp) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for p := range s.keys {
		if failedAt := ports.Instant(p.failedAt.Load()); failedAt != 0 && now.Sub(failedAt) > keepFailed {
			delete(s.keys, p)
		} else if oldest == 0 || p.Through() < oldest {
			oldest = p.Through()
		}
	}
	return oldest
}
