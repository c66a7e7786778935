package app

import (
	"sync/atomic"
	"time"

	"github.com/tikvx/tikvx/core/read"
	"github.com/tikvx/tikvx/ports"
)

// resolvedAge is the age beyond which a timestamp counts as resolved on all leaders, regardless of the safe timestamps
// that stores report. Each leader raises max_ts to a new timestamp every resolved-ts.advance-ts-interval, by default 20
// s (tikv: components/resolved_ts/src/advance.rs).
const resolvedAge = 30 * time.Second

// resolvedTS tracks the newest timestamps that stores have reported as resolved: no transaction can commit at or below
// them any more.
type resolvedTS struct {
	// cluster is resolved on all stores, and zone on the stores in the client's zone.
	cluster, zone atomic.Uint64
	// stores is the last store list that PD returned to [Client.StaleTimestamp].
	stores atomic.Pointer[[]ports.Store]
	// nextWarning is the earliest instant at which a lagging store is logged again.
	nextWarning atomic.Int64
}

// storeMax atomically raises newest to ts if ts is greater.
func storeMax(newest *atomic.Uint64, ts ports.Timestamp) {
	for {
		old := newest.Load()
		if uint64(ts) <= old || newest.CompareAndSwap(old, uint64(ts)) {
			return
		}
	}
}

// readOptions returns the options of a read request at the snapshot's timestamp. With withTS the response includes each
// value's commit_ts.
//
// A stale read must not reach a leader before its timestamp is resolved: the leader would serve it without raising
// max_ts, so an async commit could still get a lower commit_ts (tikv: store/worker/read.rs; src/storage/mod.rs:
// prepare_snap_ctx). The client never knows for certain which peer is the leader. It therefore sends a read at an
// unresolved timestamp as a replica read, whose read index request does raise max_ts.
func (s *Snapshot) readOptions(withTS bool) read.Options {
	o := s.options.readOptions(withTS)
	r := o.Attributes.Replicas
	if r == nil || !r.Stale || s.client.resolvedEverywhere(s.ts) {
		return o
	}
	adjusted := *r
	if uint64(s.ts) <= s.client.resolved.zone.Load() {
		adjusted.StaleOn = []ports.Label{zoneLabel(s.client.settings.zone)}
	} else {
		adjusted.Stale = false
	}
	o.Attributes.Replicas = &adjusted
	return o
}

// resolvedEverywhere reports whether ts is resolved on all stores, so that no transaction can commit at or below it.
func (c *Client) resolvedEverywhere(ts ports.Timestamp) bool {
	if uint64(ts) <= c.resolved.cluster.Load() {
		return true
	}
	clock := c.driver.Views().Clock
	current := clock.TS.Physical() + c.driver.Now().Sub(clock.At).Milliseconds()
	return clock.TS != 0 && current-ts.Physical() > resolvedAge.Milliseconds()
}
