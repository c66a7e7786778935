package grpc

import (
	"sync"
	"time"

	"github.com/tikvx/tikvx/internal/wire"
	"github.com/tikvx/tikvx/ports"
)

// Bounds of a store's health score. TiKV's slow score is 1 for a healthy store, doubles while its disk or its Raft
// threads are slow, and falls within minutes (components/health_controller, slow_score.rs).
const (
	minScore = 1
	maxScore = 100
	// scoreStep is the minimum score change that is reported. A return to minScore is always reported.
	scoreStep = 10
	// scoreRepeat is the time after which a score above minScore is reported again, since reports expire.
	scoreRepeat = 10 * time.Second
)

// storeFeedback is the state of one store's health feedback, which arrives on all connections to the store.
type storeFeedback struct {
	// sequence is the number of the last accepted feedback that had one, and acceptedAt is its time.
	sequence   uint64
	acceptedAt ports.Instant
	// score is the last reported slow score, or 0 if none was reported. scoredAt is the time of that report.
	score    uint8
	scoredAt ports.Instant
	// blames means that the last reported list of noisy groups was not empty.
	blames bool
}

// feedbacks holds the feedback state of each store. Safe for concurrent use.
type feedbacks struct {
	// mu is also held while facts are posted, which keeps them in the order of their sequence numbers.
	mu     sync.Mutex
	stores map[ports.Endpoint]storeFeedback
}

func (f *feedbacks) forget(to ports.Endpoint) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.stores, to)
}

// onFeedback handles the health feedback that a store sends about once a second while it serves requests. It notifies
// the Watch sink of a changed slow score, of noisy groups, or of a store ID that differs from the expected ID.
func (c *conn) onFeedback(f *wire.HealthFeedback, now ports.Instant) {
	n := c.network
	if f.StoreId != 0 && f.StoreId != uint64(c.to.Store) {
		n.notify(&ports.Fact{Kind: ports.FactStoreMismatch, Store: c.to.Store})
		return
	}
	n.feedbacks.mu.Lock()
	defer n.feedbacks.mu.Unlock()
	s := n.feedbacks.stores[c.to]
	if !s.accept(f.FeedbackSeqNo, now) {
		return
	}
	score := uint8(min(max(f.SlowScore, minScore), maxScore))
	if scoreChanged(s.score, score) || score > minScore && now >= s.scoredAt.Add(scoreRepeat) {
		s.score, s.scoredAt = score, now
		n.notify(&ports.Fact{Kind: ports.FactStoreScore, Store: c.to.Store, Score: score})
	}
	if f.Noisy != nil && (s.blames || len(f.Noisy.Names) > 0) {
		s.blames = len(f.Noisy.Names) > 0
		n.notify(&ports.Fact{Kind: ports.FactValue, Store: c.to.Store, Value: f.Noisy})
	}
	n.feedbacks.stores[c.to] = s
}

// accept records a feedback's sequence number, unless the feedback was overtaken on another connection. A lower number
// is accepted once the last feedback has expired, because a restarted store may begin with one. The number 0 is unset.
func (s *storeFeedback) accept(sequence uint64, now ports.Instant) bool {
	if sequence == 0 {
		return true
	}
	if sequence <= s.sequence && now < s.acceptedAt.Add(ports.HealthFeedbackTTL) {
		return false
	}
	s.sequence, s.acceptedAt = sequence, now
	return true
}

// scoreChanged reports whether score differs enough from last, the last reported score. last is 0 before the first
// report.
func scoreChanged(last, score uint8) bool {
	switch {
	case last == 0, score == minScore:
		return score != last
	case score > last:
		return score-last >= scoreStep
	default:
		return last-score >= scoreStep
	}
}
