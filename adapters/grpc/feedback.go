package grpc

import (
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"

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

// onFeedback handles the health feedback that a store sends about once a second while it serves requests. It notifies
// the Watch sink of a changed slow score, or of a store ID that differs from the expected ID.
func (c *conn) onFeedback(f *kvrpcpb.HealthFeedback, now ports.Instant) {
	if f.StoreId != 0 && f.StoreId != uint64(c.to.Store) {
		c.network.notify(&ports.Fact{Kind: ports.FactStoreMismatch, Store: c.to.Store})
		return
	}
	score := uint8(min(max(f.SlowScore, minScore), maxScore))
	c.mu.Lock()
	changed := scoreChanged(c.score, score) || score > minScore && now >= c.scoredAt.Add(scoreRepeat)
	if changed {
		c.score, c.scoredAt = score, now
	}
	c.mu.Unlock()
	if changed {
		c.network.notify(&ports.Fact{Kind: ports.FactStoreScore, Store: c.to.Store, Score: score})
	}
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
